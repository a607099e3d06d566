//! Checks that messages and snapshots pass again after a partition, and that other links work
//! meanwhile. The tests are skipped unless the backend's network [can be
//! cut](TransportBackend::cut).

use super::backend::{TransportBackend, Verdict};
use super::make::{append, heartbeat};
use super::running::run;
use super::sending::{Source, TestSnapshot};

/// Other links continue to work.
pub fn a_cut_link_carries_nothing_and_a_healed_one_carries_again(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let mut one = net.node(1);
        let (mut two, mut three) = (net.node(2), net.node(3));
        for _ in 0..3 {
            one.outbox.deliver(&mut two, heartbeat()).await;
            two.outbox.deliver(&mut one, append(10)).await;
            let Some(heal) = net.cut(1, 2) else {
                return Verdict::Skipped(CUT);
            };
            two.drain();
            let mut lost = Vec::new();
            for _ in 0..20 {
                lost.push(one.outbox.send_new(&two.peer(), heartbeat()));
                lost.push(one.outbox.send_new(&two.peer(), append(1_000)));
                one.outbox.deliver(&mut three, heartbeat()).await;
            }
            two.drain();
            let arrived = one.outbox.arrived(&lost);
            assert_eq!(arrived, 0, "messages passed a link that is cut");
            heal();
            one.outbox.deliver(&mut two, append(10)).await;
            two.outbox.deliver(&mut one, heartbeat()).await;
        }
        Verdict::Held
    })
}

/// The part that arrived before the cut is not sent again.
pub fn a_snapshot_over_a_cut_link_fails_and_goes_on_after_healing(
    backend: &mut dyn TransportBackend,
) -> Verdict {
    run(backend, async |net| {
        let state = TestSnapshot::of(12 << 20);
        let half = state.size / 2;
        let (mut throttle, mut one, two) = net.pair_with_throttle(half);
        let id = one.outbox.send_snapshot(&two.peer(), state);
        let what = "half of a snapshot arrives";
        net.time_limit().wait(throttle.reached(half), what).await;
        let Some(heal) = net.cut(1, 2) else {
            return Verdict::Skipped(CUT);
        };
        drop(throttle);
        let outcome = one.outcome(&two.peer(), id).await;
        assert!(outcome.is_err(), "a snapshot passed a link that is cut");
        heal();
        let (source, read, _) = Source::watched(state);
        assert_eq!(one.transfer(&two.peer(), source).await, Ok(()));
        two.snapshot_store.assert_holds(state);
        let began_at = read.began_at();
        assert!(
            began_at >= half,
            "resumed after {began_at} bytes, {half} had arrived"
        );
        Verdict::Held
    })
}

const CUT: &str = "network that can be cut";
