//! Estimates the group's current time without a message.
//!
//! The estimate is for deadlines that must not come early, so it is an upper bound. The group's time runs no faster than its
//! leader's clock. So if an entry was written after some moment, the group's time is at most that of the entry plus the time since
//! that moment.
//!
//! The arrival of an entry proves no such moment, because its message may have waited for any time. These events do:
//!
//! | entry | was written after |
//! |---|---|
//! | one that this replica appends as the leader | the beginning of that step |
//! | one for a command that this replica has forwarded, and every later one | the command was sent |
//! | one of the current term that arrives before its commit | the replica's start |

use std::time::Duration;

use crate::consensus::LogEnd;
use crate::id::{LogId, LogIndex};
use crate::message::ForwardId;
use crate::time::{ClusterTime, Timestamp};

/// One replica's upper bound on the group's time.
#[derive(Debug)]
pub(crate) struct GroupClock {
    /// Every entry that this replica has yet to see was written after this moment.
    since: Timestamp,
    /// The group's time was no later than this at `since`.
    time: Option<ClusterTime>,
    /// The end of the log at the last call. `None` before the first call, which sees the stored log.
    last_seen: Option<LogIndex>,
    probe: Option<Probe>,
}

/// A bound on the group's time at one moment of this node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Sample {
    pub(super) time: ClusterTime,
    pub(super) at: Timestamp,
}

/// A forwarded command whose entry will tighten the bound.
#[derive(Debug)]
struct Probe {
    forward: ForwardId,
    sent_at: Timestamp,
    /// `None` until the leader has named the entry.
    entry: Option<LogId>,
}

/// After this time a probe counts as lost.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
/// A leader keeps a bound that is ahead by less than this, because publishing a new one invalidates
/// the readers' cache line.
const TOLERANCE: Duration = Duration::from_millis(10);
/// The leader's clock may be faster than this node's by one part in this many.
const DRIFT_DIVISOR: u32 = 1_000;

impl GroupClock {
    /// The clock of a replica that starts `now`.
    pub(crate) fn new(now: Timestamp) -> Self {
        Self {
            since: now,
            time: None,
            last_seen: None,
            probe: None,
        }
    }

    /// Drops the bound, because the group's time may have jumped.
    pub(crate) fn forget(&mut self) {
        *self = Self::new(self.since);
    }

    /// Commands are leaving for the leader.
    pub(crate) fn forwarded(&mut self, forward: ForwardId, now: Timestamp) {
        let is_lost = |probe: &Probe| now.since(probe.sent_at) > PROBE_TIMEOUT;
        if self.probe.as_ref().is_none_or(is_lost) {
            self.probe = Some(Probe {
                forward,
                sent_at: now,
                entry: None,
            });
        }
    }

    /// The leader has appended the first of these commands as `entry`.
    pub(crate) fn appended(&mut self, forward: ForwardId, entry: LogId) {
        if let Some(probe) = self.probe.as_mut().filter(|probe| probe.forward == forward) {
            probe.entry = Some(entry);
        }
    }

    /// Called after each step. Returns the sample to publish, if it has changed.
    #[inline]
    pub(crate) fn observe(&mut self, end: LogEnd, now: Timestamp) -> Option<Sample> {
        let is_new = self.last_seen.replace(end.id.index)? != end.id.index;

        let has_arrived = |entry: LogId| entry.term == end.id.term && entry.index <= end.id.index;
        if let Some(probe) = self
            .probe
            .take_if(|probe| probe.entry.is_some_and(has_arrived))
        {
            return Some(self.set(end.time, probe.sent_at));
        }
        if !is_new {
            return None;
        }

        let at = self.since;
        let estimate = self.time.map(|time| Sample { time, at }.time_at(now));
        if end.is_in_flight && end.is_own {
            let tolerated = end.time..end.time.plus(TOLERANCE);
            let is_good = estimate.is_some_and(|time| tolerated.contains(&time));
            return (!is_good).then(|| self.set(end.time, now));
        }

        // An entry beyond the bound comes from a leader with a fast clock, or follows a restore.
        let is_informative = estimate.map_or(end.is_in_flight, |time| time < end.time);
        is_informative.then(|| self.set(end.time, at))
    }

    fn set(&mut self, time: ClusterTime, at: Timestamp) -> Sample {
        self.time = Some(time);
        self.since = at;
        Sample { time, at }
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
    use crate::memory::fixtures::log_id;

    /// A replica that has started at the local time zero. All times are in seconds, and an entry's index is its time.
    struct Replica {
        clock: GroupClock,
        published: Option<Sample>,
    }

    impl Replica {
        fn start() -> Self {
            let mut replica = Self {
                clock: GroupClock::new(Timestamp::ZERO),
                published: None,
            };
            replica.see(in_flight(50), 0);
            replica
        }

        fn see(&mut self, end: LogEnd, at: u64) {
            self.published = self.clock.observe(end, local(at)).or(self.published);
        }

        fn estimate(&self, now: u64) -> Option<u64> {
            Some(self.published?.time_at(local(now)).as_micros() / 1_000_000)
        }
    }

    fn local(seconds: u64) -> Timestamp {
        Timestamp::from_millis(seconds * 1_000)
    }

    fn in_flight(time: u64) -> LogEnd {
        LogEnd {
            id: log_id(1, time),
            time: ClusterTime::from_micros(time * 1_000_000),
            is_in_flight: true,
            is_own: false,
        }
    }

    #[test]
    fn stored_and_committed_entries_have_an_unknown_age() {
        let mut replica = Replica::start();
        replica.see(in_flight(50), 1);
        let committed = LogEnd {
            is_in_flight: false,
            ..in_flight(60)
        };
        replica.see(committed, 2);
        assert_eq!(replica.estimate(3), None);
    }

    #[test]
    fn a_leader_knows_the_time_with_a_margin_for_drift() {
        let mut replica = Replica::start();
        let own = LogEnd {
            is_own: true,
            ..in_flight(100)
        };
        replica.see(own, 7);
        assert_eq!(replica.estimate(5_007), Some(5_105));
    }

    #[test]
    fn entries_that_have_waited_for_a_paused_process_never_make_the_estimate_early() {
        let mut replica = Replica::start();

        // The group's time is the local time plus 100, and each entry waits for 300 s.
        for at in [300, 600, 900] {
            replica.see(in_flight(at - 200), at);
            assert_eq!(replica.estimate(at), Some(at + 100));
        }
    }

    #[test]
    fn the_entry_of_a_forwarded_command_tightens_the_estimate() {
        let mut replica = Replica::start();
        replica.see(in_flight(100), 40);
        assert_eq!(replica.estimate(41), Some(141));

        replica.clock.forwarded(ForwardId(1), local(41));
        replica.clock.appended(ForwardId(1), log_id(1, 102));
        replica.see(in_flight(101), 42);
        assert_eq!(replica.estimate(42), Some(142));

        replica.see(in_flight(102), 300);
        assert_eq!(replica.estimate(300), Some(361));
    }

    #[test]
    fn an_entry_beyond_the_estimate_moves_it_forward() {
        let mut replica = Replica::start();
        replica.see(in_flight(100), 0);
        replica.see(in_flight(900), 5);
        assert_eq!(replica.estimate(5), Some(905));
    }
}
