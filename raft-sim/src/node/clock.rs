//! A node's own clock. It has an arbitrary offset, runs a little fast or slow, and can jump, so
//! that no code can rely on synchronized clocks.

use std::time::Duration;

use raft_core::time::Timestamp;

/// Converts between the time of the simulation and the time of a node.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    offset_nanos: i64,
    /// The nanoseconds that the clock gains or loses in each millisecond.
    drift: i64,
}

impl Clock {
    pub(crate) fn new(offset_nanos: u64, drift: i64) -> Self {
        Self {
            offset_nanos: i64::try_from(offset_nanos).unwrap_or(i64::MAX / 2),
            drift,
        }
    }

    /// Whether the clock runs fast or slow.
    pub(crate) fn drifts(&self) -> bool {
        self.drift != 0
    }

    /// Makes the clock jump by this time. It continues from there.
    pub(crate) fn jump(&mut self, by: Duration, is_forward: bool) {
        let by = i64::try_from(by.as_nanos()).unwrap_or(0);
        self.offset_nanos += if is_forward { by } else { -by };
    }

    pub(crate) fn local(&self, world: Timestamp) -> Timestamp {
        let nanos = i128::from(world.as_nanos());
        let drifted = nanos + divide(nanos * i128::from(self.drift), 1_000_000);
        let local = drifted + i128::from(self.offset_nanos);
        Timestamp::from_nanos(u64::try_from(local.max(0)).unwrap_or(u64::MAX))
    }

    /// The first time of the simulation at which this clock shows at least `local`.
    pub(crate) fn earliest(&self, local: Timestamp) -> Timestamp {
        let world = self.world(local);
        let before = Timestamp::from_nanos(world.as_nanos().saturating_sub(1));
        if self.local(before) >= local {
            before
        } else {
            world
        }
    }

    /// As [`Clock::earliest`], or a nanosecond later: a slow clock shows some times twice.
    pub(crate) fn world(&self, local: Timestamp) -> Timestamp {
        let since_start = i128::from(local.as_nanos()) - i128::from(self.offset_nanos);
        let world = divide(since_start.max(0) * 1_000_000, 1_000_000 + self.drift);
        let mut world = Timestamp::from_nanos(u64::try_from(world).unwrap_or(u64::MAX));
        while self.local(world) < local {
            world = Timestamp::from_nanos(world.as_nanos() + 1);
        }
        world
    }
}

/// Avoids the slow division of 128 bits where 64 are enough.
fn divide(number: i128, by: i64) -> i128 {
    i64::try_from(number).map_or_else(|_| number / i128::from(by), |small| (small / by).into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_jumps_shows_the_time_after_the_jump() {
        let mut clock = Clock::new(1_000_000, 0);
        let second = Timestamp::from_nanos(1_000_000_000);
        for (by, is_forward, shown) in [(7, true, 8), (3, false, 5)] {
            clock.jump(Duration::from_millis(by), is_forward);
            let expected = Timestamp::from_nanos(1_000_000_000 + shown * 1_000_000);
            assert_eq!(clock.local(second), expected);
            assert_eq!(clock.world(expected), second);
        }
    }

    #[test]
    fn a_slow_clock_does_not_date_a_reading_after_the_moment_it_was_taken() {
        let clock = Clock::new(12_345, -100_000);
        for now in (1_000..1_100).map(Timestamp::from_nanos) {
            assert!(clock.earliest(clock.local(now)) <= now);
        }
    }

    #[test]
    fn a_local_deadline_is_never_reached_too_early() {
        for drift in [-100_000, -7, 0, 3, 100_000] {
            let clock = Clock::new(12_345, drift);
            for local in [20_000, 1_000_003, 999_999_999_999] {
                let local = Timestamp::from_nanos(local);
                assert!(clock.local(clock.world(local)) >= local, "drift {drift}");
            }
        }
    }
}
