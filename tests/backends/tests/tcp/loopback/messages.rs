//! The queues, counters and notices of messages. The conformance suite tests their delivery.

use raft_core::id::NodeId;
use raft_core::transport::Transport;
use raft_core::units::ByteSize;

use super::end::two_at;
use super::kind::TransportConfig;
use super::{End, append, heartbeat};

#[tokio::test]
async fn sent_messages_oversized_ones_and_reconnects_are_counted() {
    let mut one = End::start_with(1, |config| config.frame_max = ByteSize(10_000));
    let mut two = End::start(2);
    let peer = two.peer();

    for round in 1..=1_000 {
        one.beat(&peer, round);
    }
    for round in 1..=1_000 {
        assert_eq!(two.round().await, round);
    }
    let stats = one.counts(|stats| stats.messages_sent == 1_000).await;
    assert_eq!((stats.dialed, stats.dropped_full), (1, 0));
    assert_eq!(one.transport.connections(), Some(1));

    two.stop().await;
    one.told_unreachable(2).await;
    let mut two = End::start_at(2, &peer.address);
    one.reaches(&mut two, 1).await;
    assert_eq!(one.transport.stats().dialed, 2);

    one.append(&peer, 10_000);
    assert_eq!(one.transport.stats().dropped_too_large, 1);
}

#[tokio::test]
async fn entries_of_any_size_arrive_identical() {
    let one = End::start(1);
    let mut two = End::start(2);
    for bytes in [0, 1, 4_096, 4_097, 100_000, 5 << 20] {
        one.append(&two.peer(), bytes);
        assert!(
            two.bulk().await == append(1, NodeId::new(2), bytes),
            "{bytes} bytes changed"
        );
    }
}

#[tokio::test]
async fn messages_wait_for_the_connection_and_the_rest_is_dropped() {
    let one = End::start_with(1, |config| config.queue_messages_max = 10);
    let mut two = End::start(2);
    for round in 1..=25 {
        one.beat(&two.peer(), round);
    }
    assert_eq!(one.transport.stats().dropped_full, 15);
    for round in 1..=10 {
        assert_eq!(two.round().await, round);
    }
}

#[tokio::test]
async fn an_absent_peer_is_told_and_found_when_it_appears() {
    // Over QUIC only a timeout shows that nobody listens.
    let mut one = End::start_with(1, |config| *config = TransportConfig::default());
    let listen = {
        let placeholder = End::start(2);
        placeholder.stop().await;
        placeholder.peer().address
    };
    let peer = two_at(&listen);
    one.beat(&peer, 1);
    one.told_unreachable(2).await;
    assert!(one.transport.stats().dials_failed > 0);
    assert!(one.transport.stats().dropped_unreachable > 0);
    let mut two = End::start_at(2, &listen);
    one.reaches(&mut two, 2).await;
}

#[tokio::test]
async fn a_message_for_nobody_is_no_harm() {
    let mut one = End::start(1);
    let nowhere = two_at("not an address");
    one.transport.send(&nowhere, heartbeat(1, nowhere.id, 1));
    one.told_unreachable(2).await;
}
