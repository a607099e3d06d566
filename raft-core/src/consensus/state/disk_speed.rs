//! Measures whether a node's disk is steadily slower than those of the other voters. The rules are
//! in `slow_disk`.
//!
//! Safety depends on none of this, so the model check ignores it.

use std::hash::{Hash, Hasher};
use std::time::Duration;

use crate::id::{LogIndex, NodeId};
use crate::time::Timestamp;

/// A write is slow if the leader's disk takes this many times as long as a quorum of followers
/// takes, including their network round trips.
const SLOW_FACTOR: u32 = 4;
/// A write is slow only if the leader's disk also takes at least this much longer. A smaller
/// difference is not worth a change of leader.
const SLOW_DIFFERENCE_MIN: Duration = Duration::from_millis(10);

/// A value that is left out of the state's hash. Safety does not depend on it, so the model check
/// need not tell states apart by it.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Unhashed<T>(pub(crate) T);

/// A leader's comparison of its disk with those of its followers. It times one write at a time.
#[derive(Clone, Debug, Default)]
pub(crate) struct DiskRace {
    /// The write that is being timed, if any.
    timed: Option<TimedWrite>,
    /// `None` while the leader's disk keeps up.
    pub(crate) streak: Option<Box<SlowStreak>>,
}

#[derive(Clone, Copy, Debug)]
struct TimedWrite {
    /// The index of the write's last entry.
    last: LogIndex,
    began: Timestamp,
    /// When the write was committed. `None` until then.
    committed: Option<Timestamp>,
}

/// A period in which most of a leader's writes were slow.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlowStreak {
    pub(crate) score: SlowScore,
    /// The ends of the first and of the last slow write.
    pub(crate) first: Timestamp,
    pub(crate) last: Timestamp,
    /// The duration of the last slow write.
    pub(crate) took: Duration,
    /// The followers that had the last timed write when it was committed.
    pub(crate) faster: Vec<NodeId>,
}

/// A score that rises by one for each slow write and falls by three for each fast one. So it grows
/// as long as more than three writes in four are slow.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SlowScore(u8);

/// A node's memory of the leaderships that it has given up for its slow disk.
#[derive(Clone, Debug, Default)]
pub(crate) struct SlowHistory(pub(crate) Option<Box<SlowHandover>>);

/// The last of those handovers.
#[derive(Clone, Debug)]
pub(crate) struct SlowHandover {
    pub(crate) at: Timestamp,
    /// The number of handovers in a row.
    pub(crate) count: u32,
    /// The duration of a write at that time.
    pub(crate) took: Duration,
    /// Scores the writes since that handover.
    pub(crate) score: SlowScore,
    /// The last time at which those were steadily slow.
    pub(crate) slow_at: Timestamp,
    /// Whether `take_slow_disk_report` has returned this handover.
    pub(crate) is_reported: bool,
}

impl DiskRace {
    /// Begins to time the append of the entries through `last`, unless a write is being timed
    /// already.
    #[inline]
    pub(crate) fn note_append(&mut self, now: Timestamp, last: LogIndex) {
        self.timed.get_or_insert(TimedWrite {
            last,
            began: now,
            committed: None,
        });
    }

    /// Records that the log is committed through `index`. `holders` lists the followers that have a
    /// given entry; it is a closure because it is rarely needed.
    #[inline]
    pub(crate) fn note_commit(
        &mut self,
        now: Timestamp,
        index: LogIndex,
        holders: impl FnOnce(LogIndex) -> Vec<NodeId>,
    ) {
        if let Some(timed) = &mut self.timed
            && timed.last <= index
            && timed.committed.is_none()
        {
            timed.committed = Some(now);
            if let Some(streak) = &mut self.streak {
                streak.faster = holders(timed.last);
            }
        }
    }

    /// The leader's disk has the log through `index`.
    #[inline]
    pub(crate) fn note_durable(&mut self, now: Timestamp, index: LogIndex) {
        if let Some(timed) = self.timed.take_if(|timed| timed.last <= index)
            && (timed.committed.is_some() || self.streak.is_some())
        {
            self.judge(now, timed);
        }
    }

    /// Classifies a completed write as slow or fast, and updates the streak.
    fn judge(&mut self, now: Timestamp, timed: TimedWrite) {
        let own = now.since(timed.began);
        let others = timed.committed.unwrap_or(now).since(timed.began);
        if own >= others + SLOW_DIFFERENCE_MIN && own >= SLOW_FACTOR * others {
            let begin = || {
                Box::new(SlowStreak {
                    first: now,
                    ..SlowStreak::default()
                })
            };
            let streak = self.streak.get_or_insert_with(begin);
            streak.score.note(true);
            streak.last = now;
            streak.took = own;
        } else if let Some(streak) = &mut self.streak {
            streak.score.note(false);
            if streak.score.0 == 0 {
                self.streak = None;
            }
        }
    }
}

impl SlowScore {
    const STEADY: u8 = 8;
    const MAX: u8 = 16;
    const FAST_WRITE_WEIGHT: u8 = 3;

    pub(crate) fn note(&mut self, is_slow: bool) {
        self.0 = match is_slow {
            true => (self.0 + 1).min(Self::MAX),
            false => self.0.saturating_sub(Self::FAST_WRITE_WEIGHT),
        };
    }

    pub(crate) fn is_steady(self) -> bool {
        self.0 >= Self::STEADY
    }
}

impl<T> Hash for Unhashed<T> {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Hash for DiskRace {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Hash for SlowHistory {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a leader is steadily slow after these writes. Each has the milliseconds of the
    /// followers, and of the leader.
    fn is_slow(writes: &[(u64, u64)]) -> bool {
        let mut race = DiskRace::default();
        for (number, (others, own)) in (1..).zip(writes) {
            let index = LogIndex::new(number);
            let after = |millis| Timestamp::from_millis(1_000 * number + millis);
            race.note_append(after(0), index);
            race.note_commit(after(*others), index, |_| Vec::new());
            race.note_durable(after(*own), index);
        }
        race.streak.is_some_and(|streak| streak.score.is_steady())
    }

    #[test]
    fn a_disk_is_slow_only_by_a_large_factor_and_a_noticeable_time() {
        assert!(is_slow(&[(1, 11); 8]));
        assert!(!is_slow(&[(1, 10); 8]));
        assert!(is_slow(&[(50, 200); 8]));
        assert!(!is_slow(&[(50, 199); 8]));
    }

    #[test]
    fn a_disk_is_slow_only_if_most_of_many_recent_writes_are() {
        let slow = (1, 100);
        let fast = (1, 1);
        assert!(!is_slow(&[slow; 7]));
        assert!(!is_slow(&[fast, slow, slow, slow].repeat(20)));
        assert!(is_slow(&[fast, slow, slow, slow, slow].repeat(20)));
        assert!(!is_slow(&[vec![slow; 100], vec![fast; 3]].concat()));
    }
}
