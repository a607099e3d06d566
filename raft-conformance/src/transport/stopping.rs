//! Checks that a transport stops cleanly, even under load. A stop must return at once, nothing may
//! be delivered or sent after it, and the transport must drop the inbox and all snapshot readers,
//! so that a node can restart in the same process.

use std::thread;
use std::time::Duration;

use raft_core::membership::Peer;
use tokio::runtime::Handle;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::backend::{TransportBackend, Verdict};
use super::hanging::Hanging;
use super::make::{append, heartbeat, identity};
use super::receiving::ReceivedSnapshots;
use super::running::{TestNetwork, run};
use super::sending::{Source, TestSnapshot};
use super::test_node::{Setup, TestNode};

/// Either end is stopped while its queues are full of entries, a snapshot is being sent, and other peers hang.
pub fn stopping_while_sending_returns_at_once(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        for stops_first in [0, 1] {
            let (one, two, _throttle) = busy(net).await;
            let hanging = Hanging::beside(&two);
            hanging.are_called_by(&one).await;
            let mut nodes = [&one, &two];
            nodes.rotate_left(stops_first);
            for node in nodes {
                stop_on_a_thread(net, node).await;
                node.stop().await;
            }
        }
        Verdict::Held
    })
}

/// This includes messages that were waiting for room in the inbox.
pub fn a_stopped_transport_delivers_nothing(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let mut two = net.start(Setup::of(2).with_inbox(1_000));
        let mut three = net.node(3);
        one.outbox.deliver(&mut two, heartbeat()).await;
        flood(&one, &two.peer()).await;
        two.stop().await;
        two.drain();
        for _ in 0..20 {
            one.outbox.send_new(&two.peer(), heartbeat());
            one.outbox.send_new(&two.peer(), append(100));
            one.outbox.deliver(&mut three, heartbeat()).await;
            one.outbox.deliver(&mut three, append(100)).await;
        }
        let late = two.drain();
        assert_eq!(late.len(), 0, "messages were delivered after the stop");
        Verdict::Held
    })
}

/// Neither messages nor snapshots are sent, and the readers of the snapshots are dropped.
pub fn sending_after_a_stop_does_nothing(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let one = net.node(1);
        let (mut two, mut three) = (net.node(2), net.node(3));
        one.outbox.deliver(&mut two, heartbeat()).await;
        one.stop().await;
        let mut sent = Vec::new();
        for _ in 0..20 {
            sent.push(one.outbox.send_new(&two.peer(), heartbeat()));
            sent.push(one.outbox.send_new(&two.peer(), append(100)));
            three.outbox.deliver(&mut two, heartbeat()).await;
            two.outbox.deliver(&mut three, append(100)).await;
        }
        let (source, _, given_back) = Source::watched(TestSnapshot::of(1 << 20));
        one.outbox.send_snapshot(&two.peer(), source);
        let what = "the reader of a snapshot is given back after a stop";
        // An error means that the other end was dropped, as expected.
        let _ = net.time_limit().wait(given_back, what).await;
        two.drain();
        let arrived = one.outbox.arrived(&sent);
        assert_eq!(arrived, 0, "messages that were sent after the stop arrived");
        two.snapshot_store
            .assert_empty("a snapshot was sent after the stop");
        Verdict::Held
    })
}

/// Also, a late stop of an earlier transport does not affect the next one of the same node.
pub fn stopping_twice_or_unstarted_is_harmless(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let unstarted = net.backend.open(identity(5), None);
        unstarted.transport().stop();
        unstarted.transport().stop();
        let mut one = net.node(1);
        let two = net.node(2);
        let former = two.outbox.clone();
        two.stop().await;
        two.stop().await;
        let mut two = net.restart(two).await;
        one.outbox.deliver(&mut two, heartbeat()).await;
        former.stop().await;
        one.outbox.deliver(&mut two, append(100)).await;
        two.outbox.deliver(&mut one, append(100)).await;
        Verdict::Held
    })
}

/// Once the transport was stopped and dropped, nobody holds the inbox, so no task is left that could
/// deliver to it.
pub fn a_stopped_transport_gives_back_the_inbox(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        for stops_first in [0, 1] {
            let (one, two, throttle) = busy(net).await;
            let mut nodes = [one, two];
            nodes.rotate_left(stops_first);
            for node in &nodes {
                node.stop().await;
            }
            drop(throttle);
            for node in nodes {
                let mut receiver = node.into_receiver();
                let given_back = async {
                    while receiver.control.recv().await.is_some() {}
                    while receiver.bulk.recv().await.is_some() {}
                };
                let what = "a transport that was stopped and dropped releases the inbox";
                net.time_limit().wait(given_back, what).await;
            }
        }
        Verdict::Held
    })
}

/// This includes readers of snapshots that are being sent and of those that are queued. None of these
/// snapshots arrives.
pub fn the_reader_of_a_snapshot_is_given_back_on_a_stop(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (mut throttle, one, two) = net.pair_with_throttle(100_000);
        let mut held = Vec::new();
        let send = |held: &mut Vec<_>| {
            let (source, _, given_back) = Source::watched(TestSnapshot::of(24 << 20));
            one.outbox.send_snapshot(&two.peer(), source);
            held.push(given_back);
        };
        for _ in 0..20 {
            send(&mut held);
        }

        // The transport may reject some of so many snapshots. Then there is room for one more.
        let begins = async {
            while timeout(AGAIN, throttle.reached(100_000)).await.is_err() {
                send(&mut held);
            }
        };
        let what = "the first bytes of a snapshot arrive";
        net.time_limit().wait(begins, what).await;

        one.stop().await;
        drop(throttle);

        for given_back in held {
            let what = "the reader of a snapshot is given back on a stop";
            // An error means that the other end was dropped, as expected.
            let _ = net.time_limit().wait(given_back, what).await;
        }

        let what = "the receiver stops writing a snapshot whose sender has stopped";
        net.time_limit().wait(two.snapshot_store.idle(), what).await;
        two.snapshot_store
            .assert_empty("a snapshot was sent although its sender had stopped");
        Verdict::Held
    })
}

/// A leader must know that it has to send the snapshot again.
pub fn a_receiver_that_stops_half_way_is_told_to_the_sender(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(24 << 20);
        let (mut throttle, mut one, two) = net.pair_with_throttle(100_000);
        let mut three = net.node(3);
        let id = one.outbox.send_snapshot(&two.peer(), state);
        let what = "the first bytes of a snapshot arrive";
        net.time_limit().wait(throttle.reached(100_000), what).await;
        two.stop().await;
        drop(throttle);
        let outcome = one.outcome(&two.peer(), id).await;
        assert!(
            outcome.is_err(),
            "a snapshot was sent to a node that stopped half way"
        );
        assert_eq!(two.snapshot_store.finished(), []);
        one.outbox.deliver(&mut three, append(100)).await;
        Verdict::Held
    })
}

/// The pause before a further snapshot is sent in place of the rejected ones.
const AGAIN: Duration = Duration::from_millis(500);

/// Two nodes that send each other as much as they can, and a snapshot that is blocked.
async fn busy(net: &mut TestNetwork<'_>) -> (TestNode, TestNode, super::throttle::Throttle) {
    let (snapshot_store, mut throttle) = ReceivedSnapshots::keeping(100_000);
    let mut one = net.start(Setup::of(1).with_inbox(1_000));
    let mut two = net.start(
        Setup::of(2)
            .with_inbox(1_000)
            .with_snapshot_store(snapshot_store),
    );
    one.outbox.deliver(&mut two, append(10)).await;
    two.outbox.deliver(&mut one, append(10)).await;
    one.outbox
        .send_snapshot(&two.peer(), TestSnapshot::of(24 << 20));
    let what = "the first bytes of a snapshot arrive";
    net.time_limit().wait(throttle.reached(100_000), what).await;
    flood(&one, &two.peer()).await;
    flood(&two, &one.peer()).await;
    (one, two, throttle)
}

async fn flood(from: &TestNode, to: &Peer) {
    for _ in 0..50 {
        from.outbox.send_new(to, append(100_000));
        from.outbox.send_new(to, heartbeat());
        tokio::task::yield_now().await;
    }
}

/// Stops the transport on a thread of its own, which is abandoned if the call blocks.
async fn stop_on_a_thread(net: &TestNetwork<'_>, node: &TestNode) {
    let (done, stopped) = oneshot::channel();
    let (endpoint, runtime) = (node.outbox.endpoint.clone(), Handle::current());
    let stopping = thread::Builder::new().name("stops".into()).spawn(move || {
        let _runtime = runtime.enter();
        endpoint.transport().stop();
        done.send(())
    });
    drop(stopping.expect("a thread"));
    let stopped = net
        .time_limit()
        .wait(stopped, "the call of stop returns")
        .await;
    stopped.expect("the thread that stops");
}
