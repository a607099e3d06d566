//! The core's timers. They only store deadlines: the caller of the core reads the clock, and comes
//! back at the earliest deadline ([`Raft::deadline`](crate::consensus::Raft::deadline)).

use std::hash::{Hash, Hasher};
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

use crate::time::Timestamp;

/// The timers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timer {
    /// No leader was heard for too long (thesis §3.4).
    Election,
    /// The leader must send a heartbeat.
    Heartbeat,
    /// A transfer of leadership has taken too long.
    Transfer,
    /// Reads that were forwarded to the leader are sent again, or given up.
    Reads,
    /// The leader asks all peers to confirm reads, because the chosen voters are late.
    ReadQuorum,
    /// Proposals that were forwarded to the leader are given up.
    Forwards,
    /// A snapshot is due: `snapshot_interval` has passed, or space must be freed.
    Snapshot,
}

const COUNT: usize = Timer::Snapshot as usize + 1;
/// The deadline of a timer that is not running. With `Option`, the table would not fit into a cache
/// line.
const STOPPED: Timestamp = Timestamp::from_nanos(u64::MAX);
const LATEST: Timestamp = Timestamp::from_nanos(u64::MAX - 1);

/// The deadline of each running timer, and the random numbers for elections.
#[derive(Clone, Debug)]
pub(crate) struct Timers {
    deadlines: [Timestamp; COUNT],
    rng: Pcg64Mcg,
}

/// States that differ only in their future random numbers are equal. The model check relies on
/// this.
impl Hash for Timers {
    fn hash<H: Hasher>(&self, state: &mut H) {
        let Self { deadlines, rng: _ } = self;
        deadlines.hash(state);
    }
}

impl Timers {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            deadlines: [STOPPED; COUNT],
            rng: Pcg64Mcg::seed_from_u64(seed),
        }
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "the table has a place for every timer"
    )]
    pub(crate) fn set(&mut self, timer: Timer, deadline: Timestamp) {
        self.deadlines[timer as usize] = deadline.min(LATEST);
    }

    /// Moves the deadline of `timer` forward to `deadline`, unless it is earlier already. Starts a
    /// timer that is not running.
    pub(crate) fn bring_forward(&mut self, timer: Timer, deadline: Timestamp) {
        let known = self.deadline(timer).unwrap_or(deadline);
        self.set(timer, known.min(deadline));
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "the table has a place for every timer"
    )]
    pub(crate) fn stop(&mut self, timer: Timer) {
        self.deadlines[timer as usize] = STOPPED;
    }

    #[expect(
        clippy::indexing_slicing,
        reason = "the table has a place for every timer"
    )]
    pub(crate) fn deadline(&self, timer: Timer) -> Option<Timestamp> {
        Some(self.deadlines[timer as usize]).filter(|deadline| *deadline != STOPPED)
    }

    /// The deadline of `timer` if it has passed. The timer is then stopped.
    pub(crate) fn take_due(&mut self, timer: Timer, now: Timestamp) -> Option<Timestamp> {
        let deadline = self.deadline(timer).filter(|deadline| *deadline <= now)?;
        self.stop(timer);
        Some(deadline)
    }

    /// The earliest deadline.
    pub(crate) fn next(&self) -> Option<Timestamp> {
        let first = self.deadlines.iter().copied().fold(STOPPED, Timestamp::min);
        (first != STOPPED).then_some(first)
    }

    /// A random time between `least` and twice that. It is drawn again each time, so that two nodes
    /// that collide once do not collide again (thesis §3.4, §9.3).
    pub(crate) fn randomised(&mut self, least: Duration) -> Duration {
        let nanos = u64::try_from(least.as_nanos())
            .unwrap_or(u64::MAX / 2)
            .max(1);
        least + Duration::from_nanos(self.rng.next_u64() % nanos)
    }

    /// A random time up to `most`.
    pub(crate) fn random_up_to(&mut self, most: Duration) -> Duration {
        let nanos = u64::try_from(most.as_nanos()).unwrap_or(u64::MAX).max(1);
        Duration::from_nanos(self.rng.next_u64() % nanos)
    }

    /// A random number. If the seed is new, this node has most likely not used it before its last
    /// start.
    pub(crate) fn random_number(&mut self) -> u64 {
        self.rng.next_u64() >> 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_wait_is_drawn_again_and_differs_between_nodes() {
        const LEAST: Duration = Duration::from_millis(300);
        let draw = |seed| {
            let mut timers = Timers::new(seed);
            [(); 8].map(|()| timers.randomised(LEAST))
        };
        let (one, other) = (draw(1), draw(2));
        for waits in [one, other] {
            assert!(waits.iter().all(|wait| (LEAST..2 * LEAST).contains(wait)));
            assert!(waits.windows(2).all(|pair| pair[0] != pair[1]), "{waits:?}");
        }
        let collisions = one.iter().zip(other).filter(|(a, b)| **a == *b);
        assert_eq!(collisions.count(), 0);
    }
}
