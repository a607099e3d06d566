//! Properties of snapshots that are continued after an interruption, or end early because nobody needs
//! them.

use raft_core::id::Term;

use super::backend::{TransportBackend, Verdict};
use super::make::heartbeat;
use super::running::{TestNetwork, run};
use super::sending::{Reading, SENT_IN, Source, TestSnapshot};

/// The next leader continues it, and does not send again what has arrived.
pub fn a_snapshot_that_was_cut_off_is_gone_on_with(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(12 << 20);
        let (source, read, _) = Source::watched(state);
        cut_off_and_sent_again(net, state, source).await;
        let (began_at, half) = (read.began_at(), state.size / 2);
        assert!(
            began_at >= half,
            "{half} bytes had arrived, and the second attempt began after {began_at}"
        );
        assert_read(&read, state.size - half);
        Verdict::Held
    })
}

/// A reader may be able to start only at the beginning.
pub fn a_reader_that_cannot_go_on_in_the_middle_starts_over(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(12 << 20);
        let source = Source::from(state).only_from_the_beginning();
        cut_off_and_sent_again(net, state, source).await;
        Verdict::Held
    })
}

/// A leader needs this to distinguish a slow receiver from one that is gone.
pub fn the_sender_is_told_that_the_receiver_moves_on(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let (mut one, two) = (net.node(1), net.node(2));
        assert_eq!(
            one.transfer(&two.peer(), TestSnapshot::of(16 << 20)).await,
            Ok(())
        );
        let told = one.times_progressed(&two.peer(), SENT_IN);
        assert!(told > 0, "16 MiB arrived, and no progress was reported");
        Verdict::Held
    })
}

/// The sender of the snapshot is no longer the leader.
pub fn a_snapshot_of_an_earlier_term_is_refused(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let (mut one, mut two) = (net.node(1), net.node(2));
        two.is_at(SENT_IN.next(), 0);
        let outcome = one.transfer(&two.peer(), TestSnapshot::of(5 << 20)).await;
        assert!(
            outcome.is_err(),
            "a snapshot of an earlier term was accepted"
        );
        assert_eq!(two.snapshot_store.finished(), []);
        one.outbox.deliver(&mut two, heartbeat()).await;
        Verdict::Held
    })
}

/// The receiver has the whole state from elsewhere. The sender is told of success without sending anything.
pub fn a_snapshot_that_is_not_needed_is_not_sent(backend: &mut dyn TransportBackend) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(24 << 20);
        let (mut one, mut two) = (net.node(1), net.node(2));
        two.is_at(SENT_IN, state.index);
        let (source, read, _) = Source::watched(state);
        assert_eq!(one.transfer(&two.peer(), source).await, Ok(()));
        assert_read(&read, state.size / 2);
        assert_eq!(two.snapshot_store.finished(), []);
        one.outbox.deliver(&mut two, heartbeat()).await;
        Verdict::Held
    })
}

/// If the snapshot is no longer needed, the sender is told of success. If its leader was deposed, the
/// transfer fails.
pub fn a_snapshot_that_becomes_stale_on_its_way_ends(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(64 << 20);
        for (term, committed, is_success) in
            [(SENT_IN, state.index, true), (SENT_IN.next(), 0, false)]
        {
            let (mut throttle, mut one, two) = net.pair_with_throttle(1 << 20);
            two.is_at(Term::new(1), 0);
            let id = one.outbox.send_snapshot(&two.peer(), state);
            let what = "the first bytes of a snapshot arrive";
            net.time_limit().wait(throttle.reached(1 << 20), what).await;
            two.is_at(term, committed);
            drop(throttle);
            let outcome = one.outcome(&two.peer(), id).await;
            assert_eq!(outcome.is_ok(), is_success, "{outcome:?}");
            two.snapshot_store
                .assert_empty("a snapshot that became stale was accepted");
        }
        Verdict::Held
    })
}

/// Half of the state arrives before its sender stops. Then another node sends `again`.
async fn cut_off_and_sent_again(net: &mut TestNetwork<'_>, state: TestSnapshot, again: Source) {
    let half = state.size / 2;
    let (mut throttle, one, mut two) = net.pair_with_throttle(half);
    one.outbox.send_snapshot(&two.peer(), state);
    let what = "half of a snapshot arrives";
    net.time_limit().wait(throttle.reached(half), what).await;
    let mut one = net.restart(one).await;
    drop(throttle);
    assert_eq!(one.transfer(&two.peer(), again).await, Ok(()));
    two.received().await;
    two.snapshot_store.assert_holds(state);
}

fn assert_read(read: &Reading, bytes_max: u64) {
    let bytes = read.bytes();
    assert!(
        bytes <= bytes_max,
        "{bytes} bytes of a snapshot were read, at most {bytes_max} were needed"
    );
}
