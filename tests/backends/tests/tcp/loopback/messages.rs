//! The delivery of messages, and the independence of lanes.

use raft_core::id::NodeId;
use raft_core::transport::Transport;
use raft_core::units::ByteSize;

use super::end::two_at;
use super::kind::TransportConfig;
use super::{End, Setup, append, heartbeat};

#[tokio::test]
async fn messages_of_a_lane_arrive_as_they_were_sent_and_in_order() {
    let one = End::start(1);
    let mut two = End::start(2);
    for round in 1..=1_000 {
        one.beat(&two.peer(), round);
    }
    for round in 1..=1_000 {
        assert_eq!(two.round().await, round);
    }
    let stats = one.counts(|stats| stats.messages_sent == 1_000).await;
    assert_eq!((stats.dialed, stats.dropped_full), (1, 0));
    assert_eq!(one.transport.connections(), Some(1));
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
async fn both_directions_work_at_once() {
    let mut one = End::start(1);
    let mut two = End::start(2);
    let (first, second) = (one.peer(), two.peer());
    one.beat(&second, 1);
    two.beat(&first, 2);
    assert_eq!((two.round().await, one.round().await), (1, 2));
}

#[tokio::test]
async fn a_receiver_that_takes_no_entries_still_hears_heartbeats() {
    let one = End::start_with(1, |config| config.queue_max = ByteSize(1 << 20));
    let mut two = End::start_as(2, Setup::with(|it| it.inbox_bytes_max = 1_000));
    let peer = two.peer();
    // The inbox, the buffers of the sockets and the queue fill up. From then on entries are dropped.
    while one.transport.stats().dropped_full == 0 {
        one.append(&peer, 100_000);
        tokio::task::yield_now().await;
    }
    for round in 1..=100 {
        one.reaches(&mut two, round).await;
    }
    assert!(two.bulk().await == append(1, NodeId::new(2), 100_000));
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
async fn a_message_over_the_frame_limit_is_dropped_and_does_no_harm() {
    let one = End::start_with(1, |config| config.frame_max = ByteSize(10_000));
    let mut two = End::start(2);
    one.append(&two.peer(), 10_000);
    assert_eq!(one.transport.stats().dropped_too_large, 1);
    one.append(&two.peer(), 1_000);
    assert!(two.bulk().await == append(1, NodeId::new(2), 1_000));
}

#[tokio::test]
async fn a_changed_address_is_dialed_and_the_old_connection_ends() {
    let one = End::start(1);
    let mut old = End::start(2);
    one.reaches(&mut old, 1).await;
    let mut new = End::start(2);
    one.reaches(&mut new, 2).await;
    old.counts(|stats| stats.inbound_open == 0).await;
}

#[tokio::test]
async fn a_restarted_peer_is_reached_again_and_its_loss_is_told() {
    let mut one = End::start(1);
    let mut two = End::start(2);
    let peer = two.peer();
    one.reaches(&mut two, 1).await;
    two.stop().await;
    one.told_unreachable(2).await;
    let mut two = End::start_at(2, &peer.address);
    one.reaches(&mut two, 2).await;
    assert_eq!(one.transport.stats().dialed, 2);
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
