//! The steps of a run, and the time at which each write is due. All times count from the beginning of the first step.

use std::ops::Range;
use std::time::Duration;

/// A client gives up this long after its write was due.
pub(super) const DEADLINE: Duration = Duration::from_secs(2);

/// A time with a fixed rate.
#[derive(Clone, Debug)]
pub(super) struct Step {
    pub(super) multiple: f64,
    /// Writes per second, at least 1.
    rate: u64,
    pub(super) time: Range<Duration>,
}

const NANOS_A_SECOND: u64 = 1_000_000_000;

/// A step for each multiple of `base_rate`, and then the first one again for twice as long.
pub(super) fn steps(base_rate: f64, multiples: &[f64], seconds: u32) -> Vec<Step> {
    let length = Duration::from_secs(seconds.into());
    let rising = multiples.iter().map(|multiple| (*multiple, length));
    let recovery = multiples.first().map(|multiple| (*multiple, 2 * length));

    let mut steps = Vec::new();
    let mut start = Duration::ZERO;
    for (multiple, length) in rising.chain(recovery) {
        #[expect(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "it is a positive whole number, far below the limit"
        )]
        let rate = (base_rate * multiple).round().max(1.0) as u64;
        steps.push(Step {
            multiple,
            rate,
            time: start..start + length,
        });
        start += length;
    }
    steps
}

impl Step {
    pub(super) fn rate(&self) -> u64 {
        self.rate
    }

    /// The time at which the step's write with this number is due.
    pub(super) fn due(&self, number: u64) -> Duration {
        let seconds = Duration::from_secs(number / self.rate);
        let rest = Duration::from_nanos(number % self.rate * NANOS_A_SECOND / self.rate);
        self.time.start + seconds + rest
    }

    /// The number of the step's writes that are due before `time`.
    pub(super) fn due_before(&self, time: Duration) -> u64 {
        let passed = time.min(self.time.end).saturating_sub(self.time.start);
        let rest = u64::from(passed.subsec_nanos()) * self.rate;
        passed.as_secs() * self.rate + rest.div_ceil(NANOS_A_SECOND)
    }

    /// The part of the step that its figures cover. At first even a server without any limit on its queue answers in time,
    /// and writes of the previous step still end.
    pub(super) fn measured(&self) -> Range<Duration> {
        let half = self.time.end.saturating_sub(self.time.start) / 2;
        self.time.start + DEADLINE.min(half)..self.time.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_step_is_repeated_at_the_end_for_twice_as_long() {
        let steps = steps(150.6, &[0.5, 10.0], 4);

        let rates = Vec::from_iter(steps.iter().map(Step::rate));
        let ends = Vec::from_iter(steps.iter().map(|step| step.time.end.as_secs()));
        assert_eq!(rates, [75, 1_506, 75]);
        assert_eq!(ends, [4, 8, 16]);
    }

    #[test]
    fn a_write_counts_as_due_just_after_its_time() {
        let step = &steps(7.0, &[0.5, 1.0], 3)[1];

        for number in 0..21 {
            let due = step.due(number);
            assert_eq!(step.due_before(due), number);
            assert_eq!(step.due_before(due + Duration::from_nanos(1)), number + 1);
        }
        assert_eq!(step.due_before(Duration::ZERO), 0);
        assert_eq!(step.due_before(Duration::MAX), 21);
    }
}
