//! Checks snapshot transfers. A leader waits for the outcome of each, so a snapshot must either
//! arrive completely, or its sender must be told that it did not. The tests make the reader, the
//! receiver's store or the peer fail.

use std::time::Duration;

use tokio::time::Instant;

use super::backend::{TransportBackend, Verdict};
use super::hanging::Hanging;
use super::make::{append, heartbeat};
use super::receiving::ReceivedSnapshots;
use super::running::{run, run_if_applicable};
use super::sending::{SENT_IN, Source, TestSnapshot};
use super::test_node::{Setup, TestNode};
use super::throttle::Throttle;

/// The snapshot arrives byte for byte, with its sender and the term in which it was sent.
pub fn a_snapshot_arrives_whole_and_both_nodes_are_told(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        arrives(
            &mut net.node(1),
            &mut net.node(2),
            TestSnapshot::of(5_000_003),
        )
        .await;
        Verdict::Held
    })
}

/// A state machine may have no data.
pub fn an_empty_snapshot_arrives(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        arrives(&mut net.node(1), &mut net.node(2), TestSnapshot::of(0)).await;
        Verdict::Held
    })
}

/// One node sends to three others, and one of these sends a snapshot back.
pub fn several_snapshots_arrive_at_once(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let mut others = [net.node(2), net.node(3), net.node(4)];
        let state = |node: &TestNode| TestSnapshot {
            size: 4 << 20,
            index: 20 + node.outbox.local.node.get(),
        };
        let mut sent = Vec::new();
        for other in &others {
            let id = one.outbox.send_snapshot(&other.peer(), state(other));
            sent.push((other.peer(), id));
        }
        let [two, ..] = &mut others;
        let back = two
            .outbox
            .send_snapshot(&one.peer(), TestSnapshot::of(3 << 20));
        for (peer, id) in sent {
            assert_eq!(one.outcome(&peer, id).await, Ok(()), "to node {}", peer.id);
        }
        assert_eq!(two.outcome(&one.peer(), back).await, Ok(()), "the way back");
        one.snapshot_store.assert_holds(TestSnapshot::of(3 << 20));
        for other in &mut others {
            other.received().await;
            other.snapshot_store.assert_holds(state(other));
        }
        Verdict::Held
    })
}

/// The disk of the sender or of the receiver is slow.
pub fn a_snapshot_that_is_held_up_holds_up_no_other(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(12 << 20);
        let (snapshot_store, mut takes_nothing) = ReceivedSnapshots::keeping(100_000);
        let (mut reads_nothing, gate) = Throttle::new(1 << 20);
        let mut one = net.node(1);
        let (two, mut three) = (net.node(2), net.node(3));
        let four = net.start(Setup::of(4).with_snapshot_store(snapshot_store));
        let source = Source::from(state);
        let halts = one.outbox.send_snapshot(&two.peer(), source.through(gate));
        one.outbox.send_snapshot(&four.peer(), state);
        let what = "the first bytes of a snapshot are read";
        net.time_limit()
            .wait(reads_nothing.reached(1 << 20), what)
            .await;
        let what = "the first bytes of a snapshot arrive";
        net.time_limit()
            .wait(takes_nothing.reached(100_000), what)
            .await;
        arrives(&mut one, &mut three, state).await;
        drop((takes_nothing, reads_nothing));
        for held_up in [&two, &four] {
            assert_eq!(one.outcome(&held_up.peer(), halts).await, Ok(()));
            held_up.snapshot_store.assert_holds(state);
        }
        Verdict::Held
    })
}

/// A leader must learn that its snapshot cannot be read.
pub fn a_failing_reader_is_told_as_not_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(3 << 20);
        let (mut one, mut two) = (net.node(1), net.node(2));
        for fails_at in [0, 2_000_000] {
            let source = Source::from(state).failing_at(fails_at);
            fails(&mut one, &two, source, "its reader failed").await;
        }
        arrives(&mut one, &mut two, state).await;
        Verdict::Held
    })
}

/// The snapshot has too few bytes, or was changed on its way.
pub fn bytes_that_are_not_the_announced_ones_are_told_as_not_sent(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(3 << 20);
        let (mut one, mut two) = (net.node(1), net.node(2));
        for ends_at in [0, state.size - 1] {
            let source = Source::from(state).ending_at(ends_at);
            fails(&mut one, &two, source, "it was not all there").await;
        }
        let source = Source::from(state).with_a_wrong_checksum();
        fails(&mut one, &two, source, "its bytes were wrong").await;
        arrives(&mut one, &mut two, state).await;
        Verdict::Held
    })
}

/// The sender is told, and the other lanes continue.
pub fn a_receiver_that_cannot_write_is_told_as_not_sent(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (snapshot_store, _open) = ReceivedSnapshots::failing_at(300_000);
        let mut one = net.node(1);
        let mut two = net.start(Setup::of(2).with_snapshot_store(snapshot_store));
        let source = Source::from(TestSnapshot::of(20 << 20));
        fails(&mut one, &two, source, "its receiver has no room").await;
        one.outbox.deliver(&mut two, heartbeat()).await;
        one.outbox.deliver(&mut two, append(100)).await;
        Verdict::Held
    })
}

/// Nothing listens at the address, or the peer there hangs.
pub fn a_snapshot_to_an_absent_node_is_told_as_not_sent(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let two = net.node(2);
        let hanging = Hanging::beside(&two);
        two.stop().await;

        // Both transfers may have to wait for a timeout, so they run at the same time.
        let hung = hanging
            .peers
            .first()
            .map(|peer| (peer, one.outbox.send_snapshot(peer, TestSnapshot::of(100))));
        let source = Source::from(TestSnapshot::of(100));
        fails(&mut one, &two, source, "its receiver has stopped").await;

        if let Some((peer, id)) = hung {
            let outcome = one.outcome(peer, id).await;
            assert!(outcome.is_err(), "a snapshot was sent to a peer that hangs");
        }
        Verdict::Held
    })
}

/// Four receivers share one limit. A snapshot that would take minutes ends once the limit is removed.
pub fn the_snapshot_rate_is_shared_and_can_be_lifted(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run_if_applicable(backend, async |net| {
        if !net.backend.limits_snapshot_rate() {
            return Verdict::Skipped("limit on the rate of snapshots");
        }
        let (mut throttle, mut one, two) = net.pair_with_throttle(1);
        let others = [3, 4, 5, 6].map(|node| net.node(node));

        // This takes two seconds. A limiter may allow a burst of one second, and a slow machine only adds time.
        one.transport().set_snapshot_rate(Some(4 << 20));
        let began = Instant::now();
        let ids = others.each_ref().map(|other| {
            one.outbox
                .send_snapshot(&other.peer(), TestSnapshot::of(2 << 20))
        });
        for (other, id) in others.iter().zip(ids) {
            assert_eq!(one.outcome(&other.peer(), id).await, Ok(()));
        }
        let taken = began.elapsed();
        assert!(
            taken > Duration::from_millis(700),
            "8 MiB passed in {taken:?}, at a limit of 4 MiB/s"
        );

        one.transport().set_snapshot_rate(Some(128 << 10));
        let id = one
            .outbox
            .send_snapshot(&two.peer(), TestSnapshot::of(24 << 20));
        net.time_limit()
            .wait(throttle.reached(1), "the first bytes of a snapshot arrive")
            .await;
        one.transport().set_snapshot_rate(None);
        drop(throttle);
        assert_eq!(one.outcome(&two.peer(), id).await, Ok(()));
        Verdict::Held
    })
}

async fn arrives(one: &mut TestNode, two: &mut TestNode, state: TestSnapshot) {
    let id = one.outbox.send_snapshot(&two.peer(), state);
    let (from, term, meta) = two.received().await;
    let expected = (one.outbox.local.node, SENT_IN, state.meta());
    assert_eq!((from, term, meta), expected, "what the receiver is told");
    let outcome = one.outcome(&two.peer(), id).await;
    assert_eq!(outcome, Ok(()), "what the sender is told");
    two.snapshot_store.assert_holds(state);
}

async fn fails(one: &mut TestNode, two: &TestNode, source: Source, because: &str) {
    let outcome = one.transfer(&two.peer(), source).await;
    let reason = outcome.expect_err("the sender is told why");
    assert!(!reason.is_empty(), "the sender is told why");
    let finished = two.snapshot_store.finished();
    assert_eq!(finished, [], "a snapshot is there although {because}");
}
