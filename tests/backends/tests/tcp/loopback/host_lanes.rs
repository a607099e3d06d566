//! The connections of a host: how they are found, shared and ended.

use std::io::Cursor;

use bytes::Bytes;
use raft_core::Identity;
use raft_core::id::{GroupId, NodeId, RecoveryEpoch};
use raft_core::membership::Peer;
use raft_core::memory::MemoryStores;
use raft_core::message::Message;
use raft_core::transport::{Envelope, Inbound, Transport};
use raft_core::units::HumanDuration;
use raft_core::wire::{FrameKind, Hello, Lane, RefusalReason};

use super::end::unhurried;
use super::kind::TransportConfig;
use super::snapshots::{meta, outbound, state};
use super::strangers::Raw;
use super::{End, Setup, TIMEOUT, heartbeat, identity};

fn host(id: u64, groups: &[u64]) -> End {
    End::host(id, groups, |_| {})
}

fn lone(id: u64, group: u64) -> End {
    lone_stating(id, group, "")
}

fn lone_stating(id: u64, group: u64, address: &str) -> End {
    let mut config = unhurried(TransportConfig::default());
    config.advertise = address.into();
    End::start_as(
        id,
        Setup::with(|it| (it.group, it.config) = (group, config)),
    )
}

fn heartbeat_in(group: u64, from: &End, to: &Peer, round: u64) -> Message {
    let group = GroupId::new(group);
    Message {
        group,
        ..heartbeat(from.id, to.id, round)
    }
}

/// Sends a heartbeat from a host.
fn beat(from: &End, to: &Peer, group: u64, round: u64) {
    let (epoch, message) = (RecoveryEpoch::new(0), heartbeat_in(group, from, to, round));
    from.transport
        .send_envelope(to, Envelope::Message { epoch, message });
}

pub(crate) fn greet(from: &End, to: &Peer) {
    from.transport
        .send_envelope(to, Envelope::Host(Bytes::from_static(b"hello")));
}

/// Skips everything before the first input for which `is_it` is true.
async fn until(end: &mut End, is_it: impl Fn(&Inbound) -> bool) -> Inbound {
    loop {
        let next = end.control().await;
        if is_it(&next) {
            return next;
        }
    }
}

pub(crate) async fn greeted(end: &mut End) {
    until(end, |it| matches!(it, Inbound::HostMessage { .. })).await;
}

/// Sends a small snapshot of a group from a host, and returns the outcome.
async fn transfer(from: &mut End, to: &End, group: u64, bytes: Vec<u8>) -> Result<(), String> {
    let (identity, inbox) = from.inbox.of_group(GroupId::new(group)).unwrap();
    let snapshot = Box::new(outbound(meta(&state(bytes.len())), Cursor::new(bytes)));
    let envelope = Envelope::Snapshot {
        identity,
        inbox,
        snapshot,
    };
    from.transport.send_envelope(&to.peer(), envelope);
    loop {
        if let Inbound::OfGroup { notice, .. } = from.control().await
            && let Inbound::SnapshotSent { outcome, .. } = *notice
        {
            return outcome;
        }
    }
}

#[tokio::test]
async fn a_host_message_overtakes_the_control_messages_that_wait() {
    let (one, mut two) = (host(1, &[]), host(2, &[]));
    beat(&one, &two.peer(), 1, 7);
    greet(&one, &two.peer());
    assert!(matches!(two.control().await, Inbound::HostMessage { .. }));
    assert!(matches!(two.control().await, Inbound::Envelope { .. }));
}

#[tokio::test]
async fn a_host_without_an_address_is_answered_at_the_one_in_its_hello() {
    let (mut one, mut two) = (host(1, &[]), host(2, &[]));
    greet(&two, &one.peer_at(""));
    assert_eq!(two.transport.stats().dropped_unreachable, 1);
    greet(&one, &two.peer());
    greeted(&mut two).await;
    greet(&two, &one.peer_at(""));
    greeted(&mut one).await;
}

#[tokio::test]
async fn lone_nodes_of_one_id_keep_a_connection_each() {
    let (mut one, mut lones) = (host(1, &[7, 8]), [(7, lone(2, 7)), (8, lone(2, 8))]);
    for round in 0..10 {
        for (group, two) in &mut lones {
            let message = heartbeat_in(*group, two, &one.peer(), round);
            two.transport.send(&one.peer(), message);
            assert_eq!(one.round().await, round);
            // Each is found at the address in its own hello, too.
            let peer = if round % 2 == 0 {
                two.peer()
            } else {
                two.peer_at("")
            };
            beat(&one, &peer, *group, round);
            assert_eq!(two.round().await, round);
        }
    }
    // A stall opens a further connection for a moment.
    one.counts(|stats| (stats.inbound_open, stats.outbound_open) == (2, 2))
        .await;
}

#[tokio::test]
async fn a_host_states_its_address_for_all_groups_and_a_lone_node_for_its_own() {
    let mut one = host(1, &[0]);
    let two = End::host(2, &[], |config| config.advertise = "two:1".into());
    greet(&two, &one.peer());
    assert!(
        matches!(one.control().await, Inbound::AddressStated { address, .. } if address == "two:1")
    );
    greeted(&mut one).await;
    let three = lone_stating(3, 0, "three:1");
    three.beat(&one.peer(), 7);
    assert!(matches!(one.control().await, Inbound::LoneNode(_)));
    let Inbound::OfGroup { notice, .. } = one.control().await else {
        panic!("the address did not go to the group");
    };
    assert!(matches!(*notice, Inbound::AddressStated { address, .. } if address == "three:1"));
}

#[tokio::test]
async fn a_copy_of_a_host_is_rejected() {
    let (member, mut two) = (host(1, &[]), host(2, &[]));
    let copy = End::host(1, &[], |config| config.advertise = "copy:1".into());
    two.transport.set_members(&[member.peer()]);
    greet(&copy, &two.peer());
    assert!(matches!(two.control().await, Inbound::DuplicateNode { .. }));
    copy.is_rejected(RefusalReason::DuplicateNode).await;
}

#[tokio::test]
async fn two_addresses_of_one_host_come_to_share_a_connection() {
    let (one, mut two) = (host(1, &[]), host(2, &[]));
    let port = two.transport.listen_address().port();
    let peers = [two.peer(), two.peer_at(format!("127.0.0.1:0{port}"))];
    for peer in &peers {
        greet(&one, peer);
        greeted(&mut two).await;
    }
    // The second connection has replaced the first.
    one.counts(|stats| stats.outbound_open == 1).await;
    let before = one.transport.stats().dialed;
    for peer in peers.iter().cycle().take(20) {
        greet(&one, peer);
        greeted(&mut two).await;
    }
    assert!(one.transport.stats().dialed < before + 10);
}

#[tokio::test]
async fn a_lone_node_of_a_foreign_group_is_not_dialed_for_each_host_message() {
    let mut one = End::host(1, &[], |config| {
        config.backoff_max = HumanDuration::from_millis(50);
    });
    let two = lone(2, 7);
    for _ in 0..5 {
        greet(&one, &two.peer());
        until(&mut one, |it| matches!(it, Inbound::LoneNode(_))).await;
    }
    assert!(one.transport.stats().dials_failed < 3);
}

#[tokio::test]
async fn a_lone_node_is_rejected_once_the_replica_has_a_different_epoch_or_is_gone() {
    for reason in [RefusalReason::WrongEpoch, RefusalReason::WrongGroup] {
        let (one, mut two) = (lone(1, 0), host(2, &[0]));
        one.reaches(&mut two, 7).await;
        two.inbox.remove_group(GroupId::new(0));
        if reason == RefusalReason::WrongEpoch {
            let epoch = RecoveryEpoch::new(1);
            let recovered = Identity {
                epoch,
                ..identity(2, "test", 0)
            };
            two.inbox
                .add_group(recovered, 2, MemoryStores::new().open().snapshots);
        }
        one.beat(&two.peer(), 8);
        one.is_rejected(reason).await;
        assert_eq!(two.transport.stats().messages_received, 1);
    }
}

#[tokio::test]
async fn a_lone_node_ignores_the_frames_of_hosts() {
    let mut two = lone(2, 0);
    let mut raw = Raw::introduced(&two, Lane::Control).await;
    let [first, second] = [7, 8].map(|round| heartbeat(1, NodeId::new(2), round));
    raw.say(|out| {
        out.put_envelope(RecoveryEpoch::new(0), &first).unwrap();
        out.put_host_message(Bytes::new()).unwrap();
        out.put_message(&second).unwrap();
    })
    .await;
    assert_eq!(two.round().await, 8);
}

/// Plays host 1, which has dialed host 2.
async fn raw_host(two: &End) -> Raw {
    let hello = Hello::of_host(identity(1, "test", 0), NodeId::new(2), Lane::Control);
    let mut raw = Raw::dial(two).await;
    raw.say(|out| out.put_hello(&hello)).await;
    assert!(raw.frame().await.hello().unwrap().is_of_host());
    raw
}

#[tokio::test]
async fn a_host_keeps_a_connection_until_its_successor_is_used() {
    let mut two = host(2, &[]);
    let (mut old, mut new) = (raw_host(&two).await, raw_host(&two).await);
    for raw in [&mut old, &mut new] {
        raw.say(|out| out.put_host_message(Bytes::new()).unwrap())
            .await;
        greeted(&mut two).await;
    }
    two.counts(|stats| stats.inbound_open == 1).await;
}

#[tokio::test]
async fn a_host_that_reads_a_backlog_sends_a_keepalive_unasked() {
    let two = host(2, &[]);
    let mut raw = raw_host(&two).await;
    raw.say(|out| (0..1_000).for_each(|_| out.put_host_message(Bytes::new()).unwrap()))
        .await;
    let frame = tokio::time::timeout(TIMEOUT, raw.frame()).await;
    assert_eq!(frame.unwrap().kind(), FrameKind::Ping);
}

#[tokio::test]
async fn small_snapshots_share_a_connection_that_a_failed_one_does_not_break() {
    let groups: Vec<u64> = (0..20).collect();
    let (mut one, two) = (host(1, &groups), host(2, &[]));
    for group in groups {
        let stores = MemoryStores::new().open().snapshots;
        let mut replica = identity(2, "test", group);
        let mut bytes = state(1_000);
        match group % 4 {
            1 => replica.epoch = RecoveryEpoch::new(1),
            2 => bytes.reverse(),
            _ => {}
        }
        two.inbox.add_group(replica, 1, stores);
        let outcome = transfer(&mut one, &two, group, bytes).await;
        assert_eq!(
            outcome.is_err(),
            matches!(group % 4, 1 | 2),
            "{group}: {outcome:?}"
        );
    }
    assert_eq!(two.transport.stats().snapshots_received, 10);
    // It is one, unless the machine stalls for longer than a spare connection lasts.
    assert!(one.transport.stats().dialed < 10);
    one.counts(|stats| stats.outbound_open == 0).await;
}
