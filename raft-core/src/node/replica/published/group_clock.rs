//! Estimates the group's current time without a message.
//!
//! The time in the log stands still while the group is idle. But an entry of the current term that is not committed when it
//! arrives was written a moment ago, so it ties the group's time to this node's clock.
//!
//! The estimate is for deadlines that must not come early, so it errs on the late side. A delayed message makes a sample too early,
//! and therefore the sample that is furthest ahead counts. An election sets the group's time back to that of the last entry, and
//! therefore samples age out, but only while newer ones arrive.

use std::time::Duration;

use crate::id::LogIndex;
use crate::time::{ClusterTime, Timestamp};

/// The samples of one replica.
#[derive(Debug, Default)]
pub(crate) struct GroupClock {
    /// The end of the log at the last call. `None` before the first call, which sees the stored log.
    last_seen: Option<LogIndex>,
    window_began: Timestamp,
    /// The sample of the current window that is furthest ahead.
    current: Option<Sample>,
    /// The same of the previous window, however long ago that was.
    previous: Option<Sample>,
}

/// The group's time at one moment of this node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(super) time: ClusterTime,
    pub(super) at: Timestamp,
}

/// Longer than a process needs after a pause to work through the messages that have waited for it.
const WINDOW: Duration = Duration::from_secs(10);
/// The leader's clock may be faster than this node's by one part in this many.
const DRIFT_DIVISOR: u32 = 1_000;

impl GroupClock {
    /// Takes the index of the log's last entry, and its time if it is an uncommitted entry of the current term.
    /// Returns the sample to publish, if it may have changed.
    #[inline]
    pub(crate) fn observe(
        &mut self,
        last: LogIndex,
        in_flight: Option<ClusterTime>,
        now: Timestamp,
    ) -> Option<Sample> {
        let is_new = self.last_seen.replace(last)? != last;
        let time = in_flight.filter(|_| is_new)?;

        match self.current {
            Some(best) if now.since(self.window_began) < WINDOW => {
                if best.time_at(now) >= time {
                    return None;
                }
            }
            ended => {
                self.previous = ended;
                self.window_began = now;
            }
        }
        self.current = Some(Sample { time, at: now });

        self.previous
            .filter(|previous| previous.time_at(now) > time)
            .or(self.current)
    }
}

impl Sample {
    /// The estimate of the group's time at `now`.
    pub(super) fn time_at(self, now: Timestamp) -> ClusterTime {
        let age = now.since(self.at);
        self.time.plus(age + age / DRIFT_DIVISOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The estimate at `now`, after entries given as (the group's time, whether in flight, the local time). All are in seconds.
    fn estimate(entries: &[(u64, bool, u64)], now: u64) -> Option<u64> {
        let local = |seconds| Timestamp::from_millis(seconds * 1_000);
        let mut clock = GroupClock::default();
        let mut published = None;
        for &(time, is_in_flight, at) in entries {
            let index = LogIndex::new(time);
            let time = ClusterTime::from_micros(time * 1_000_000);
            published = clock
                .observe(index, is_in_flight.then_some(time), local(at))
                .or(published);
        }
        Some(published?.time_at(local(now)).as_micros() / 1_000_000)
    }

    const STORED: (u64, bool, u64) = (50, true, 0);

    #[test]
    fn stored_and_committed_entries_have_an_unknown_age() {
        assert_eq!(estimate(&[STORED, (50, true, 1), (60, false, 2)], 3), None);
    }

    #[test]
    fn the_estimate_advances_in_an_idle_group_with_a_margin_for_drift() {
        assert_eq!(estimate(&[STORED, (100, true, 1)], 5_001), Some(5_105));
    }

    #[test]
    fn entries_that_have_waited_for_a_paused_process_do_not_set_the_estimate_back() {
        let entries = [STORED, (100, true, 0), (101, true, 300), (104, true, 301)];
        assert_eq!(estimate(&entries, 302), Some(402));
    }

    #[test]
    fn the_estimate_follows_a_leader_that_continues_from_an_earlier_time() {
        let entries = [STORED, (100, true, 0), (101, true, 300), (111, true, 310)];
        assert_eq!(estimate(&entries, 311), Some(112));
    }
}
