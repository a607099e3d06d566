//! Checks a transport against head-of-line blocking. A heartbeat that waits behind entries or a
//! snapshot would cause a needless election, so each kind of traffic has its own *lane*. The tests
//! block one lane or one peer, and check that the others still pass and that memory stays bounded.

use std::thread;

use raft_core::id::Term;
use raft_core::membership::Peer;
use tokio::runtime::Handle;
use tokio::sync::oneshot;

use super::backend::{TransportBackend, Verdict};
use super::make::{self, append, append_of, heartbeat};
use super::receiving::ReceivedSnapshots;
use super::running::run;
use super::sending::TestSnapshot;
use super::test_node::{Outbox, Setup};

/// The snapshot has [`TransportBackend::snapshot_bytes`]. Its receiver repeatedly stops writing until a
/// heartbeat has passed in each direction. Other heartbeats pass while it writes.
pub fn heartbeats_pass_while_a_huge_snapshot_is_under_way(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    const HALTS: u64 = 16;
    run(backend, async |net| {
        let state = TestSnapshot::of(net.backend.snapshot_bytes());
        let (snapshot_store, mut throttle) = ReceivedSnapshots::forgetting(state.size / HALTS);
        let mut one = net.node(1);
        let mut two = net.start(Setup::of(2).with_snapshot_store(snapshot_store.clone()));
        let id = one.outbox.send_snapshot(&two.peer(), state);
        for halt in 1..HALTS {
            let at = state.size / HALTS * halt;
            let what = format!("byte {at} of a snapshot of {} arrives", state.size);
            net.time_limit().wait(throttle.reached(at), &what).await;
            one.outbox.deliver(&mut two, heartbeat()).await;
            two.outbox.deliver(&mut one, heartbeat()).await;
            throttle.open_to(state.size / HALTS * (halt + 1));
            one.outbox.deliver(&mut two, heartbeat()).await;
        }
        drop(throttle);
        let outcome = one.outcome(&two.peer(), id).await;
        assert_eq!(outcome, Ok(()), "the snapshot was not sent");
        snapshot_store.assert_holds(state);
        Verdict::Held
    })
}

/// Entries that a node does not accept must not delay heartbeats.
pub fn heartbeats_pass_a_receiver_that_takes_no_entries(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.node(1), net.start(full()));
        flood(&one.outbox, &two.peer(), FLOOD_BYTES).await;
        for _ in 0..20 {
            one.outbox.deliver(&mut two, heartbeat()).await;
            two.outbox.deliver(&mut one, heartbeat()).await;
        }
        two.drain();
        one.outbox.deliver(&mut two, append(10)).await;
        Verdict::Held
    })
}

/// A node whose disk accepts no more of a snapshot still receives entries.
pub fn entries_pass_while_a_snapshot_is_held_up(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut throttle, mut one, mut two) = net.pair_with_throttle(100_000);
        let id = one
            .outbox
            .send_snapshot(&two.peer(), TestSnapshot::of(LARGE));
        let what = "the first bytes of a snapshot arrive";
        net.time_limit().wait(throttle.reached(100_000), what).await;
        for bytes in [10, 100_000, 500_000] {
            one.outbox.deliver(&mut two, append(bytes)).await;
        }
        drop(throttle);
        assert_eq!(one.outcome(&two.peer(), id).await, Ok(()));
        Verdict::Held
    })
}

/// A snapshot helps a node that is behind, so it must not need room in that node's inbox.
pub fn a_snapshot_passes_a_receiver_that_takes_no_entries(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.node(1), net.start(full()));
        flood(&one.outbox, &two.peer(), FLOOD_BYTES).await;
        assert_eq!(
            one.transfer(&two.peer(), TestSnapshot::of(LARGE)).await,
            Ok(())
        );
        two.received().await;
        Verdict::Held
    })
}

/// The blocked peer delays neither the sender's messages to others nor messages from others.
pub fn a_peer_that_takes_nothing_holds_up_no_other(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two, mut three) = (net.node(1), net.start(full()), net.node(3));
        for outbox in [&one.outbox, &three.outbox] {
            flood(outbox, &two.peer(), FLOOD_BYTES).await;
        }
        one.outbox.deliver(&mut three, append(100_000)).await;
        one.outbox.deliver(&mut three, heartbeat()).await;
        three.outbox.deliver(&mut two, heartbeat()).await;
        two.outbox.deliver(&mut one, append(100_000)).await;
        Verdict::Held
    })
}

/// The event loop calls `send`, so it must not block. A message for which there is no room is dropped.
pub fn sending_never_waits(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (one, two) = (net.node(1), net.start(full()));
        let (outbox, peer) = (one.outbox.clone(), two.peer());
        let (done, sent) = oneshot::channel();
        let (runtime, bytes) = (Handle::current(), 2 * net.backend.held_bytes_max());
        // The test uses a thread of its own, which it abandons if the call blocks.
        let sending = thread::Builder::new().name("sends without end".into());
        let sending = sending.spawn(move || {
            let _runtime = runtime.enter();
            for body in pieces(bytes) {
                outbox.send_new(&peer, body);
            }
            done.send(())
        });
        drop(sending.expect("a thread"));
        let what = "every call of send returns, though the receiver takes nothing";
        let sent = net.time_limit().wait(sent, what).await;
        sent.expect("the thread that sends");
        Verdict::Held
    })
}

/// At most [`TransportBackend::held_bytes_max`] bytes are on their way, in all queues together. The test
/// measures this at the receiver: when it accepts entries again, no more bytes arrive.
pub fn a_peer_that_takes_nothing_costs_bounded_memory(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (one, mut two) = (net.node(1), net.start(full()));
        let held_max = net.backend.held_bytes_max();
        let numbers = flood(&one.outbox, &two.peer(), 3 * held_max).await;
        two.drain();
        one.outbox.deliver(&mut two, append(10)).await;
        two.drain();
        let held = one.outbox.arrived(&numbers) * PIECE_BYTES;
        assert!(
            held <= held_max,
            "{held} bytes were held for a peer that takes nothing, the bound is {held_max}"
        );
        Verdict::Held
    })
}

/// Every message arrives or is counted by its sender.
pub fn what_is_dropped_is_counted(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (one, mut two) = (net.node(1), net.start(full()));
        if one.outbox.endpoint.drop_count().is_none() {
            return Verdict::Skipped("count of dropped messages");
        }
        let numbers = flood(&one.outbox, &two.peer(), 2 * net.backend.held_bytes_max()).await;
        let sent = numbers.len() as u64;
        let counted = || one.outbox.endpoint.drop_count().unwrap_or(0);
        let arrived = || one.outbox.arrived(&numbers) as u64;
        let all = async {
            while arrived() + counted() < sent {
                two.next_entries().await;
            }
        };
        let what = format!("each of {sent} messages arrives or is counted");
        net.time_limit().wait(all, &what).await;
        let (arrived, counted) = (arrived(), counted());
        assert_eq!(
            arrived + counted,
            sent,
            "{sent} messages were sent, {arrived} arrived and {counted} were dropped"
        );
        assert!(counted > 0, "a peer that takes nothing was sent everything");
        Verdict::Held
    })
}

/// More bytes than sockets and their buffers hold.
const LARGE: u64 = 24 << 20;
/// Many times the number of bytes that fit into the inbox of [`full`].
const FLOOD_BYTES: usize = 16 << 20;
const PIECE_BYTES: usize = 256 << 10;

/// A node whose inbox is full after one message of entries.
fn full() -> Setup {
    Setup::of(2).with_inbox(1_000)
}

/// Sends this many bytes of entries, and lets the transport work in between. Returns the numbers of the messages.
async fn flood(outbox: &Outbox, to: &Peer, bytes: usize) -> Vec<Term> {
    let mut numbers = Vec::new();
    for body in pieces(bytes) {
        numbers.push(outbox.send_new(to, body));
        tokio::task::yield_now().await;
    }
    numbers
}

/// Messages with this many bytes of entries in total, which share one payload.
fn pieces(bytes: usize) -> impl Iterator<Item = raft_core::message::Body> {
    let body = append_of(make::payload(PIECE_BYTES));
    std::iter::repeat_n(body, bytes / PIECE_BYTES)
}
