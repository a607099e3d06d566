//! Two processes that claim to be the same node.

use raft_core::transport::{Inbound, Transport};
use raft_core::units::HumanDuration;
use raft_core::wire::RefusalReason;

use super::End;

/// Node 1, which states this address.
fn stating(address: &str) -> End {
    End::start_with(1, |config| config.advertise = address.into())
}

/// Waits for the report of a duplicate. No message may arrive before it.
async fn duplicate(end: &mut End) -> (String, String) {
    match end.control().await {
        Inbound::DuplicateNode {
            address, duplicate, ..
        } => (address, duplicate),
        other => panic!("not a duplicate: {other:?}"),
    }
}

#[tokio::test]
async fn a_copy_is_rejected_while_the_member_answers_and_both_are_named() {
    for member in [stating("member:1"), End::start(1)] {
        let (copy, mut two) = (stating("copy:1"), End::start(2));
        two.transport.set_members(&[member.peer()]);
        copy.beat(&two.peer(), 7);
        assert_eq!(
            duplicate(&mut two).await,
            (member.peer().address, "copy:1".into())
        );
        copy.is_rejected(RefusalReason::DuplicateNode).await;
        member.reaches(&mut two, 8).await;
    }
}

#[tokio::test]
async fn a_copy_does_not_take_the_place_of_a_member_that_restarts() {
    let (member, copy) = (End::start(1), stating("copy:1"));
    let mut two = End::start_with(2, |config| {
        config.connect_timeout = HumanDuration::from_millis(500);
    });
    two.transport.set_members(&[member.peer()]);
    copy.beat(&two.peer(), 7);
    duplicate(&mut two).await;
    drop((member, copy));
    let again = stating("copy:1");
    again.beat(&two.peer(), 8);
    again.is_rejected(RefusalReason::DuplicateNode).await;
    assert_eq!(two.transport.stats().messages_received, 0);
}

#[tokio::test]
async fn one_process_with_two_addresses_is_not_a_copy() {
    let (member, mut two) = (stating("outer:1"), End::start(2));
    two.transport.set_members(&[member.peer()]);
    member.reaches(&mut two, 7).await;
}

#[tokio::test]
async fn a_member_whose_address_a_different_node_has_taken_has_moved() {
    let (moved, mut two, three) = (stating("new:1"), End::start(2), End::start(3));
    let former = moved.peer_at(three.peer().address);
    two.transport.set_members(&[former]);
    moved.reaches(&mut two, 7).await;
}

#[tokio::test]
async fn a_copy_is_rejected_behind_a_wrapper_that_does_not_forward_the_members() {
    let mut member = stating("member:1");
    let copy = stating("copy:1");
    let mut two = End::start(2);
    two.reaches(&mut member, 6).await;
    copy.beat(&two.peer(), 7);
    duplicate(&mut two).await;
    copy.is_rejected(RefusalReason::DuplicateNode).await;
    member.reaches(&mut two, 8).await;
}
