//! Nodes that have moved, while this one knows their old addresses.

use raft_core::transport::{Inbound, Transport};

use super::End;
use super::identity;
use super::kind::Listener;

/// An address where no program listens.
fn deserted() -> String {
    End::start(9).peer().address
}

#[tokio::test]
async fn a_peer_that_has_moved_is_answered_where_it_says_that_it_is() {
    let mut one = End::start(1);
    let mut two = End::start(2);
    one.reaches(&mut two, 7).await;
    let former = one.peer_at(deserted());
    two.beat(&former, 8);
    assert_eq!(one.round().await, 8);
    two.append(&former, 10);
    one.bulk().await;
}

#[tokio::test]
async fn a_peer_whose_place_another_node_has_taken_is_found() {
    let mut one = End::start(1);
    let mut two = End::start(2);
    let three = End::start(3);
    one.reaches(&mut two, 7).await;
    two.beat(&one.peer_at(three.peer().address), 8);
    assert_eq!(one.round().await, 8);
    assert_eq!(three.transport.stats().messages_received, 0);
}

#[tokio::test]
async fn a_peer_whose_former_place_never_answers_is_found() {
    let mut one = End::start(1);
    let mut two = End::start_with(2, |config| {
        config.connect_timeout = raft_core::units::HumanDuration::from_millis(500);
    });
    let mute = Listener::bind(identity(1, "test", 0)).await;
    one.reaches(&mut two, 7).await;
    two.beat(&one.peer_at(mute.address()), 8);
    assert_eq!(one.round().await, 8);
}

/// This happens if addresses are translated and the settings do not state the outer one.
#[tokio::test]
async fn a_peer_that_names_a_wrong_address_is_reached_where_the_membership_says() {
    let nowhere = deserted();
    let mut one = End::start_with(1, |config| config.advertise = nowhere);
    let mut two = End::start(2);
    one.reaches(&mut two, 7).await;
    two.reaches(&mut one, 8).await;
}

/// A learner that was moved while there was no leader has nothing to send, and the other nodes know
/// only its old address.
#[tokio::test]
async fn a_peer_that_has_moved_and_has_nothing_to_send_is_found() {
    let one = End::start_with(1, |config| config.advertise = "elsewhere:1".into());
    let mut two = End::start(2);
    one.transport.connect(&two.peer());
    let stated = two.control().await;
    assert!(
        matches!(&stated, Inbound::AddressStated { node, address }
            if node.get() == 1 && address == "elsewhere:1"),
        "{stated:?}"
    );
    // Asking for a connection that exists makes no other.
    one.transport.connect(&two.peer());
    one.reaches(&mut two, 7).await;
    assert_eq!(one.transport.stats().dialed, 1);
}

/// If all nodes move at once, no node can state its address to any other.
#[tokio::test]
async fn a_peer_that_has_never_dialed_is_found_at_its_configured_address() {
    let (one, mut two) = (End::start(1), End::start(2));
    one.transport.set_fallback_addresses(&[two.peer()]);
    one.beat(&two.peer_at(deserted()), 7);
    assert_eq!(two.round().await, 7);
}
