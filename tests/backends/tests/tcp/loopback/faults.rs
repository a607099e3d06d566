//! Stops, silence and misuse.

use std::io;

use raft_core::id::NodeId;
use raft_core::memory::MemoryStores;
use raft_core::transport::{Inbox, Transport};
use raft_core::units::HumanDuration;
use raft_core::wire::{FrameKind, Hello, Lane};
use raft_test_support::sampled;
use tokio::io::AsyncWriteExt as _;

use super::end::two_at;
use super::kind::{self, Listener, TransportConfig};
use super::strangers::{Raw, encoded, hello};
use super::{End, append, identity};

/// Long enough for one turn of the runtime.
const SOON: HumanDuration = HumanDuration::from_millis(1);

fn quick(config: &mut TransportConfig) {
    config.keepalive = HumanDuration::from_millis(50);
    config.idle_timeout = HumanDuration::from_millis(1_000);
}

#[tokio::test]
async fn stop_ends_every_task_and_closes_every_connection() {
    let one = End::start(1);
    let mut two = End::start(2);
    let peer = two.peer();
    for round in 1..=500 {
        one.beat(&peer, round);
        one.append(&peer, 10_000);
    }
    assert_eq!(two.round().await, 1);
    one.stop().await;
    assert_eq!(one.transport.stats().outbound_open, 0);
    two.counts(|stats| stats.inbound_open == 0).await;
    one.beat(&peer, 501);
    one.transport.stop();
    assert_eq!(one.transport.stats().outbound_open, 0);
}

#[tokio::test]
async fn the_port_is_free_as_soon_as_stop_returns() {
    let mut listen = "127.0.0.1:0".to_owned();
    for _ in 0..20 {
        let end = End::start_at(1, &listen);
        listen = end.peer().address;
        end.transport.stop();
        if !kind::PORT_IS_FREE_AT_ONCE {
            end.transport.ended().await;
        }
    }
}

#[tokio::test]
async fn an_address_in_use_is_named() {
    let one = End::start(1);
    let listen = one.peer().address;
    let error =
        kind::bind(&listen, TransportConfig::default(), identity(2, "test", 0)).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::AddrInUse);
    assert!(error.to_string().contains(&listen), "{error}");
}

#[test]
fn settings_that_contradict_each_other_are_refused() {
    let mut config = TransportConfig::default();
    config.backoff_max = HumanDuration::from_millis(1);
    let error = kind::bind("127.0.0.1:0", config, identity(1, "test", 0)).unwrap_err();
    assert!(
        error.to_string().starts_with("backoff_max (1ms)"),
        "{error}"
    );
}

#[test]
fn starting_outside_a_runtime_is_an_error() {
    let config = TransportConfig::default();
    let transport = kind::bind("127.0.0.1:0", config, identity(1, "test", 0)).unwrap();
    let (inbox, _receiver) = Inbox::new(1, MemoryStores::new().open().snapshots);
    assert!(transport.start(identity(1, "test", 0), inbox).is_err());
}

#[tokio::test]
async fn an_idle_connection_shows_that_it_is_alive() {
    let one = End::start_with(1, quick);
    let mut two = End::start_with(2, quick);
    one.reaches(&mut two, 1).await;
    let before = two.transport.stats().bytes_received;
    // So many keepalives take twice as long as the longest permitted silence.
    two.counts(|stats| stats.bytes_received >= before + 40 * 28)
        .await;
    assert_eq!(
        (
            one.transport.stats().dialed,
            two.transport.stats().inbound_open
        ),
        (1, 1)
    );
}

#[tokio::test]
async fn a_node_shows_that_the_parts_of_a_large_entry_arrive() {
    let two = End::start_with(2, |config| {
        config.keepalive = HumanDuration::from_millis(50);
    });
    let mut slow = Raw::introduced(&two, Lane::Bulk).await;
    let entry = append(1, NodeId::new(2), 4_000);
    let bytes = encoded(|out| out.put_message(&entry).unwrap());

    for part in bytes.chunks(1_000).take(3) {
        slow.stream.write_all(part).await.unwrap();
        slow.stream.flush().await.unwrap();
        assert_eq!(slow.frame().await.kind(), FrameKind::Ping);
    }
}

#[tokio::test]
async fn a_caller_that_falls_silent_is_let_go() {
    let two = End::start_with(2, quick);
    let mut silent = Raw::dial(&two).await;
    silent.say(|out| out.put_hello(&hello(Lane::Control))).await;
    two.counts(|stats| stats.accepted == 1).await;
    two.counts(|stats| stats.inbound_open == 0).await;
}

#[tokio::test]
async fn a_called_node_that_falls_silent_is_given_up() {
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let mut one = End::start_with(1, quick);
    let peer = two_at(listener.address());
    one.beat(&peer, 1);
    let mut silent = Raw::over(listener.accept().await);
    let answer = Hello::new(identity(2, "test", 0), NodeId::new(1), Lane::Control);
    silent.say(|out| out.put_hello(&answer)).await;
    one.counts(|stats| stats.dialed == 1).await;
    one.told_unreachable(2).await;
}

#[tokio::test]
async fn the_newest_connection_of_a_peer_takes_the_place_of_the_older() {
    let mut two = End::start(2);
    let first = End::start(1);
    first.reaches(&mut two, 1).await;
    // The same node again, as after its machine was disconnected and came back.
    let second = End::start(1);
    second.reaches(&mut two, 2).await;
    two.counts(|stats| stats.inbound_open == 1).await;
}

#[tokio::test]
async fn a_node_that_is_gone_ends_its_connections() {
    let one = End::start(1);
    let mut two = End::start(2);
    one.reaches(&mut two, 1).await;
    let (_, gone) = Inbox::new(1, MemoryStores::new().open().snapshots);
    two.receiver = gone;
    one.beat(&two.peer(), 2);
    two.counts(|stats| stats.inbound_open == 0).await;
}

#[tokio::test]
async fn hundreds_of_reconnects_leave_nothing_open() {
    let one = End::start_with(1, |config| {
        (config.backoff_min, config.backoff_max) = (SOON, SOON);
    });
    let mut listener = Listener::bind(identity(2, "test", 0)).await;
    let peer = two_at(listener.address());
    let reconnects = sampled(40, 200);
    for _ in 0..reconnects {
        // Waiting messages are dropped when a connection fails, so the message is repeated until it
        // arrives.
        let calling = async {
            loop {
                one.beat(&peer, 1);
                tokio::task::yield_now().await;
            }
        };
        tokio::select! {
            accepted = listener.accept() => drop(accepted),
            () = calling => {}
        }
    }
    drop(listener);
    one.counts(|stats| stats.dials_failed >= reconnects).await;
    assert_eq!(one.transport.stats().outbound_open, 0);
}
