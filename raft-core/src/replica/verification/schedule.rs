//! Decides when a group's states are compared automatically. A comparison reads the whole state, so
//! the pauses grow, and the groups of a host take turns (`host/groups/comparisons.rs`).
//!
//! Only a leader compares, but every member keeps a schedule. A follower asks its leader once after its start, so the end of a
//! rollout is compared whichever member has started last.

use std::time::Duration;

use crate::id::LogIndex;
use crate::time::Timestamp;

/// One replica's schedule of automatic comparisons.
#[derive(Debug, Default)]
pub(crate) struct Schedule {
    pub(crate) stage: Stage,
    /// The last entry that has changed the state.
    changed_at: LogIndex,
    /// No comparison begins earlier.
    due: Timestamp,
    /// The beginning of the last comparison that this replica has led.
    pub(crate) begun: Option<Timestamp>,
    /// How long that comparison kept this member busy. Kept until the host collects it.
    pub(crate) cost: Option<Duration>,
    /// The number of times that the pause between comparisons has doubled.
    doublings: u8,
    /// Whether this replica has asked a leader for a comparison since its start.
    pub(crate) has_asked: bool,
    /// Whether the replica is in its host's queue for comparisons, even if it no longer needs one.
    pub(crate) is_queued: bool,
    /// Whether the last comparison is still being timed for `cost`.
    pub(crate) is_timed: bool,
    /// Whether the state machine is known to have a digest.
    pub(crate) has_digest: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Nothing has changed since the last complete comparison.
    #[default]
    Compared,
    /// The next comparison is due at `Schedule::due`.
    Waiting,
    /// A comparison is due, but this replica does not lead. It has nothing to do until the
    /// leadership changes.
    Parked,
    /// A comparison is due, and waits until the host lets this group run it.
    NeedsTurn,
    /// No automatic comparisons: the state machine has no digest, or the group is an internal one.
    Off,
}

/// A change is compared after this time at the earliest, so that the comparison covers the commands that follow it.
const FIRST_PAUSE: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(24 * 60 * 60);

impl Schedule {
    /// The entry at `index` has changed the state.
    #[inline]
    pub(crate) fn note_change(&mut self, index: LogIndex, now: Timestamp) {
        self.changed_at = self.changed_at.max(index);
        if self.stage == Stage::Compared {
            self.wait(now);
        }
    }

    /// Delays a pending comparison after a change of leadership, because a group has a backlog
    /// right after an election.
    pub(crate) fn note_leadership(&mut self, now: Timestamp) {
        if matches!(
            self.stage,
            Stage::Waiting | Stage::Parked | Stage::NeedsTurn
        ) {
            self.wait(now);
        }
    }

    fn wait(&mut self, now: Timestamp) {
        self.stage = Stage::Waiting;
        self.due = self.due.max(now + FIRST_PAUSE);
    }

    /// Records that all members were compared at the entry `at`. No further comparison is due,
    /// unless this member's state has changed since.
    pub(crate) fn note_compared(&mut self, at: LogIndex) {
        if self.changed_at < at && self.stage != Stage::Off {
            self.stage = Stage::Compared;
        }
    }

    /// Begins again with the shortest pause, because a member has started or runs new code. `applied` counts as a change.
    pub(crate) fn restart(&mut self, applied: LogIndex, now: Timestamp) {
        let is_recent = |begun: Timestamp| now.since(begun) < FIRST_PAUSE;
        if self.begun.is_some_and(is_recent) {
            // A member asks no sooner than `FIRST_PAUSE` after its start, so the recent comparison
            // has already covered that start.
            self.doublings = 1;
            self.due = self.due.min(now + FIRST_PAUSE);
        } else if self.stage != Stage::Off {
            self.doublings = 0;
            self.due = now;
            self.changed_at = self.changed_at.max(applied);
            self.stage = Stage::Waiting;
        }
    }

    #[inline]
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        (self.stage == Stage::Waiting).then_some(self.due)
    }

    /// Sets the time of the next comparison, which takes place if this one is incomplete or a command follows.
    pub(crate) fn begin(&mut self, now: Timestamp) {
        let pause = FIRST_PAUSE.saturating_mul(2_u32.saturating_pow(self.doublings.into()));
        self.due = now + pause.min(PAUSE_MAX);
        self.doublings = self.doublings.saturating_add(1);
        self.begun = Some(now);
        self.stage = Stage::Waiting;
    }

    /// Tries again after `FIRST_PAUSE`, without doubling the pause.
    pub(crate) fn postpone(&mut self, now: Timestamp) {
        self.wait(now);
    }

    /// Ends the timing when a comparison ends. If this member has computed no digest, it has only
    /// waited, as in a partition, so the cost is zero.
    pub(crate) fn abandon_timing(&mut self) {
        if std::mem::take(&mut self.is_timed) {
            self.cost = Some(Duration::ZERO);
        }
    }

    /// Records the cost, once this member has done its own part of the comparison that it leads.
    pub(crate) fn stop_timing(&mut self, now: Timestamp) {
        if std::mem::take(&mut self.is_timed) {
            self.cost = self.begun.map(|begun| now.since(begun));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(time: Timestamp) -> u64 {
        time.since(Timestamp::ZERO).as_secs()
    }

    #[test]
    fn the_pauses_of_a_busy_group_double_up_to_a_day() {
        let mut schedule = Schedule::default();
        schedule.note_change(LogIndex::new(3), Timestamp::ZERO);

        let mut times = Vec::new();
        for _ in 0..300 {
            let due = schedule.deadline().unwrap();
            times.push(seconds(due));
            schedule.begin(due);
        }

        assert_eq!(times[..4], [10, 20, 40, 80]);
        assert_eq!(times[299] - times[298], PAUSE_MAX.as_secs());
    }

    #[test]
    fn a_comparison_that_fails_before_its_digest_costs_nothing() {
        let mut schedule = Schedule::default();
        schedule.begin(Timestamp::ZERO);
        schedule.is_timed = true;

        schedule.abandon_timing();
        schedule.stop_timing(Timestamp::from_millis(9_000));

        assert_eq!(schedule.cost, Some(Duration::ZERO));
    }

    #[test]
    fn only_a_comparison_after_the_last_change_ends_the_wait() {
        let mut schedule = Schedule::default();
        assert_eq!(schedule.deadline(), None);

        schedule.note_change(LogIndex::new(5), Timestamp::ZERO);
        schedule.note_compared(LogIndex::new(4));
        assert!(schedule.deadline().is_some());

        schedule.note_compared(LogIndex::new(6));
        assert_eq!(schedule.deadline(), None);
    }
}
