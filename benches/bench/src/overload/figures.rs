//! The figures that follow from a timeline.

use std::ops::Range;
use std::time::Duration;

use serde::Serialize;

use super::schedule::Step;
use super::timeline::{SLOT, Slot, Timeline};

/// The writes within some time.
#[derive(Debug, Serialize)]
pub(super) struct Writes {
    pub(super) due_a_second: u64,
    pub(super) offered_a_second: f64,
    pub(super) in_time_a_second: f64,
    /// Of the writes in time. `None` if there are none.
    pub(super) p99_millis: Option<f64>,
    pub(super) rejected_a_second: f64,
    pub(super) timed_out_a_second: f64,
    pub(super) failed_a_second: f64,
}

#[derive(Debug, Serialize)]
pub(super) struct StepFigures {
    pub(super) multiple: f64,
    #[serde(flatten)]
    pub(super) writes: Writes,
    /// The writes in time, divided by the capacity.
    pub(super) share_of_capacity: f64,
    /// Whether the load generator could not offer the rate.
    pub(super) generator_is_limit: bool,
    /// `None` if no server has answered at the end of the step. The next step with an answer then includes them.
    pub(super) elections: Option<u64>,
    pub(super) peak_memory_mib: f64,
}

/// One second of a run.
#[derive(Debug, Serialize)]
pub(super) struct Second {
    pub(super) second: u64,
    #[serde(flatten)]
    pub(super) writes: Writes,
    pub(super) peak_memory_mib: f64,
}

#[derive(Debug, Default, Serialize)]
pub(super) struct Recovery {
    /// The highest latency that counts as normal. `None` if no write of the first step has succeeded.
    pub(super) normal_millis: Option<f64>,
    /// The time from the end of the peak until the latency is normal. `None` if the last step ends before.
    pub(super) recovery_seconds: Option<f64>,
}

/// Below this share of the due writes, the generator counts as the limit.
const OFFERED_MIN: f64 = 0.98;
/// A latency is normal up to twice the p99 of the first step, and at least up to this much above that p99.
const NORMAL_MARGIN_MILLIS: f64 = 20.0;
/// A slot is normal if this percentage of its due writes succeed with a normal latency.
const NORMAL_PERCENT: u64 = 90;
/// The servers have recovered when this many slots in a row are normal. A later pause is not the peak's fault.
const NORMAL_SLOTS: usize = 8;

impl Writes {
    fn of(timeline: &Timeline, step: &Step, time: &Range<Duration>) -> Self {
        let slots = timeline.during(time);
        let seconds = time.end.saturating_sub(time.start).as_secs_f64();
        let rate = |count: fn(&Slot) -> u64| slots.clone().map(count).sum::<u64>() as f64 / seconds;

        let mut micros =
            Vec::from_iter(slots.clone().flat_map(|slot| &slot.micros_by_end).copied());
        micros.sort_unstable();
        let p99 = micros.iter().rev().nth(micros.len() / 100);

        Self {
            due_a_second: step.rate(),
            offered_a_second: rate(|slot| slot.offered),
            in_time_a_second: micros.len() as f64 / seconds,
            p99_millis: p99.copied().map(millis),
            rejected_a_second: rate(|slot| slot.rejected),
            timed_out_a_second: rate(|slot| slot.timed_out),
            failed_a_second: rate(|slot| slot.failed),
        }
    }
}

impl StepFigures {
    pub(super) fn of(
        timeline: &Timeline,
        step: &Step,
        capacity: f64,
        elections: Option<u64>,
    ) -> Self {
        let time = step.measured();
        let writes = Writes::of(timeline, step, &time);
        let offered: u64 = timeline.during(&time).map(|slot| slot.offered).sum();
        let due = step.due_before(time.end) - step.due_before(time.start);

        Self {
            multiple: step.multiple,
            share_of_capacity: writes.in_time_a_second / capacity,
            writes,
            generator_is_limit: (offered as f64) < OFFERED_MIN * due as f64,
            elections,
            peak_memory_mib: peak_memory_mib(timeline, &step.time),
        }
    }
}

impl Second {
    pub(super) fn all(timeline: &Timeline, steps: &[Step]) -> Vec<Self> {
        let mut seconds = Vec::new();
        for step in steps {
            for second in step.time.start.as_secs()..step.time.end.as_secs() {
                let time = Duration::from_secs(second)..Duration::from_secs(second + 1);
                seconds.push(Self {
                    second,
                    writes: Writes::of(timeline, step, &time),
                    peak_memory_mib: peak_memory_mib(timeline, &time),
                });
            }
        }
        seconds
    }
}

impl Recovery {
    /// Compares the last step with the first.
    pub(super) fn of(timeline: &Timeline, steps: &[Step]) -> Self {
        let [first, .., last] = steps else {
            return Self::default();
        };
        let Some(p99) = Writes::of(timeline, first, &first.measured()).p99_millis else {
            return Self::default();
        };
        let normal_millis = p99 + p99.max(NORMAL_MARGIN_MILLIS);

        let mut are_normal = Vec::new();
        let mut start = last.time.start;
        for slot in timeline.during(&last.time) {
            let due = last.due_before(start + SLOT) - last.due_before(start);
            let latencies = slot.micros_by_due.iter().copied().map(millis);
            let normal = latencies.filter(|millis| *millis <= normal_millis).count();
            are_normal.push(100 * normal as u64 >= NORMAL_PERCENT * due);
            start += SLOT;
        }

        let slots_before = are_normal
            .windows(NORMAL_SLOTS)
            .position(|slots| !slots.contains(&false));
        Self {
            normal_millis: Some(normal_millis),
            recovery_seconds: slots_before.map(|slots| slots as f64 * SLOT.as_secs_f64()),
        }
    }
}

fn peak_memory_mib(timeline: &Timeline, time: &Range<Duration>) -> f64 {
    let kib = timeline.during(time).map(|slot| slot.memory_kib).max();
    kib.unwrap_or_default() as f64 / 1024.0
}

fn millis(micros: u32) -> f64 {
    f64::from(micros) / 1e3
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::{pending, ready};

    use tokio::time::{Instant, advance, sleep_until};

    use super::*;
    use crate::overload::generator::offer;
    use crate::overload::schedule::steps;
    use crate::overload::timeline::Outcome;

    const CAPACITY: f64 = 100.0;
    const COMMAND: Duration = Duration::from_millis(10);

    /// The figures of steps of 4 s, with the peak at `multiple`.
    async fn run<F>(
        multiple: f64,
        waiting_max: usize,
        write: impl Fn() -> F,
    ) -> (Vec<StepFigures>, Recovery)
    where
        F: Future<Output = Outcome> + Send + 'static,
    {
        let steps = steps(CAPACITY, &[0.5, multiple], 4);
        let timeline = offer(steps.clone(), Instant::now(), waiting_max, write).await;
        let timeline = timeline.unwrap();

        let figures = steps
            .iter()
            .map(|step| StepFigures::of(&timeline, step, CAPACITY, None));
        (figures.collect(), Recovery::of(&timeline, &steps))
    }

    /// Runs against a server that works in order, and rejects a write that would wait longer than `queue_max`.
    async fn run_queue(multiple: f64, queue_max: Duration) -> (Vec<StepFigures>, Recovery) {
        let free_at = Cell::new(Instant::now());
        let write = || {
            let now = Instant::now();
            let is_admitted = free_at.get().saturating_duration_since(now) <= queue_max;
            if is_admitted {
                free_at.set(free_at.get().max(now) + COMMAND);
            }

            let done = free_at.get();
            async move {
                if !is_admitted {
                    return Outcome::Rejected;
                }
                sleep_until(done).await;
                Outcome::InTime
            }
        };
        run(multiple, usize::MAX, write).await
    }

    #[tokio::test(start_paused = true)]
    async fn a_bounded_queue_keeps_its_capacity_and_recovers_when_it_is_empty() {
        let (steps, recovery) = run_queue(10.0, Duration::from_millis(500)).await;

        let shares = Vec::from_iter(steps.iter().map(|step| step.share_of_capacity));
        assert_eq!(shares[..2], [0.5, 1.0]);
        assert_eq!(steps[1].writes.rejected_a_second, 900.0);
        assert_eq!(steps[1].writes.p99_millis, Some(510.0));
        assert!(steps.iter().all(|step| !step.generator_is_limit));

        // Half of the capacity is free for the queue of half a second.
        assert_eq!(recovery.normal_millis, Some(30.0));
        assert_eq!(recovery.recovery_seconds, Some(1.0));
    }

    #[tokio::test(start_paused = true)]
    async fn an_unbounded_queue_collapses_within_a_short_step_and_does_not_recover() {
        let (steps, recovery) = run_queue(10.0, Duration::MAX).await;

        // Only the first 222 writes of the peak end in time, and 199 of them before its figures begin.
        assert_eq!(steps[1].writes.in_time_a_second, 11.5);
        assert_eq!(steps[2].writes.timed_out_a_second, 50.0);
        assert_eq!(steps[2].writes.p99_millis, None);
        assert_eq!(recovery.recovery_seconds, None);
    }

    #[tokio::test(start_paused = true)]
    async fn a_server_that_keeps_up_needs_no_time_to_recover() {
        let (_, recovery) = run_queue(0.9, Duration::MAX).await;

        assert_eq!(recovery.recovery_seconds, Some(0.0));
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_server_gets_a_bounded_number_of_writes_and_the_run_ends() {
        let began = Instant::now();
        let (steps, recovery) = run(10.0, 200, pending).await;

        let limits = Vec::from_iter(steps.iter().map(|step| step.generator_is_limit));
        assert_eq!(limits, [false, true, false]);
        assert!((95.0..=100.0).contains(&steps[1].writes.offered_a_second));
        assert_eq!(recovery.normal_millis, None);
        assert!(began.elapsed() <= Duration::from_secs(18));
    }

    #[tokio::test(start_paused = true)]
    async fn a_generator_that_is_held_up_leaves_writes_out_and_is_the_limit() {
        let hold_up = async {
            sleep_until(Instant::now() + Duration::from_millis(6_500)).await;
            advance(Duration::from_millis(1_100)).await;
        };
        let measure = run(2.0, usize::MAX, || ready(Outcome::InTime));
        let ((), (steps, _)) = tokio::join!(hold_up, measure);

        let peak = &steps[1];
        assert!(peak.generator_is_limit);
        assert!((99.0..=101.0).contains(&peak.writes.offered_a_second));
        // The latency counts from the time at which a write was due.
        assert!(peak.writes.p99_millis >= Some(85.0), "{peak:?}");
    }
}
