//! Checks the group's clock, on which session expiry depends. Leaders stamp each entry with the
//! group's time, which must never go back. Under one leader it must pass as fast as true time, and
//! it must never be ahead of the true time since the group began. Both limits allow for clock
//! drift.
//!
//! After a change of the leader the group's time may pass faster than true time. A node remembers the times
//! in entries that it has discarded, and continues from there when it leads.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogIndex, Term};
use raft_core::restoration::Restoration;
use raft_core::time::{ClusterTime, Timestamp};

use super::{CheckResult, broken};

const PROPERTY: &str = "the group's time passes as true time does";

/// The time in each entry, by the entry's index and checksum.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupTime(BTreeMap<(LogIndex, u32), Stamp>);

#[derive(Clone, Copy, Debug, Default)]
struct Stamp {
    term: Term,
    time: ClusterTime,
    /// When the leader created the entry.
    at: Timestamp,
}

/// The limits for the clocks of a run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clocks {
    /// The most that a clock gains or loses, in nanoseconds for each millisecond.
    pub(crate) drift: u64,
    /// Whether clocks may jump. If so, the only check is that the group's time never goes back.
    pub(crate) jump: bool,
}

/// Times in entries are rounded to microseconds.
const ROUNDING: u64 = 10;

impl GroupTime {
    /// Checks the times of entries that a node has stored. The leader always stores an entry first,
    /// at the moment when it creates it.
    pub(crate) fn stamped(
        &mut self,
        entries: &[Entry],
        now: Timestamp,
        clocks: Clocks,
    ) -> CheckResult {
        for entry in entries {
            let ChainLink { id, checksum } = entry.link();
            if self.0.contains_key(&(id.index, checksum)) {
                continue;
            }

            let stamp = Stamp {
                term: id.term,
                time: entry.time(),
                at: now,
            };
            self.0.insert((id.index, checksum), stamp);
            self.0.extend(
                entry
                    .landing()
                    .map(|landing| ((landing.id.index, landing.checksum), stamp)),
            );

            let before = (id.index.previous(), entry.previous_checksum());
            let is_first = before.0 == LogIndex::ZERO;
            let before = self.0.get(&before).copied();
            if let Some(before) = before.or(is_first.then(Stamp::default)) {
                judge(entry, before, stamp, clocks)?;
            }
        }
        Ok(())
    }

    /// Checks the group `time` that a read returned on a node whose last applied entry is `last`.
    /// That entry must have been created at `after` or later, and `time` must not exceed the
    /// entry's timestamp.
    pub(crate) fn told(&self, last: ChainLink, time: ClusterTime, after: Timestamp) -> CheckResult {
        let stamp = self.0.get(&(last.id.index, last.checksum));
        let stamp = stamp.copied().unwrap_or_default();
        if time <= stamp.time && stamp.at >= after {
            return Ok(());
        }
        let detail = format!(
            "a read is told {time}, the last entry is {last} of {} and was made at {}, not after {after}",
            stamp.time, stamp.at
        );
        broken("a read is told the group's time", detail)
    }
}

fn judge(entry: &Entry, before: Stamp, stamp: Stamp, clocks: Clocks) -> CheckResult {
    let id = entry.id();
    if stamp.time < before.time {
        let (time, earlier) = (stamp.time, before.time);
        let detail = format!("entry {id} is stamped {time}, and the one before it {earlier}");
        return broken("the group's time never goes back", detail);
    }

    if clocks.jump {
        return Ok(());
    }
    let micros = |time: Duration| u64::try_from(time.as_micros()).unwrap_or(u64::MAX);
    let (since_start, passed) = (
        micros(stamp.at.since(Timestamp::ZERO)),
        micros(stamp.at.since(before.at)),
    );
    let time = stamp.time.as_micros();
    if time > since_start + clocks.drift_in(since_start) {
        let detail = format!("entry {id} is stamped {time}us, {since_start}us after the start");
        return broken(PROPERTY, detail);
    }

    // Restoring a backup may move the group's time, which continues from the time in the backup.
    let is_moved = matches!(
        entry.payload().as_restoration(),
        Some(Restoration::End { .. } | Restoration::Jump { .. })
    );
    let stamped = time - before.time.as_micros();
    let is_of_one_leader = stamp.term == before.term && !is_moved;
    if !is_of_one_leader || stamped.abs_diff(passed) <= clocks.drift_in(passed) {
        return Ok(());
    }

    let detail =
        format!("{passed}us pass before entry {id}, and the group's time goes on by {stamped}us");
    broken(PROPERTY, detail)
}

impl Clocks {
    /// The largest error of a clock after this many microseconds.
    fn drift_in(self, micros: u64) -> u64 {
        micros.saturating_mul(self.drift) / 1_000_000 + ROUNDING
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::entry::{Payload, Proposal};

    const CLOCKS: Clocks = Clocks {
        drift: 100_000,
        jump: false,
    };

    /// Checks entries with these terms and times, each created this many milliseconds after the start.
    fn judge_all(entries: &[(u64, u64, u64)]) -> CheckResult {
        let (mut times, mut last) = (GroupTime::default(), ChainLink::ORIGIN);
        for (term, stamp, at) in entries {
            let time = ClusterTime::from_micros(stamp * 1_000);
            let entry = Entry::new(last, Term::new(*term), time, Proposal::new(Payload::Blank));
            last = entry.link();
            times.stamped(&[entry], Timestamp::from_millis(*at), CLOCKS)?;
        }
        Ok(())
    }

    #[test]
    fn time_passes_while_one_node_leads_and_stands_still_between_two() {
        judge_all(&[(1, 0, 500), (1, 100, 600), (2, 100, 9_000), (2, 195, 9_100)]).unwrap();
    }

    #[test]
    fn time_that_goes_back_stands_still_or_runs_ahead_is_noticed() {
        judge_all(&[(1, 100, 500), (2, 99, 600)]).unwrap_err();
        judge_all(&[(1, 100, 500), (1, 100, 600)]).unwrap_err();
        judge_all(&[(1, 100, 500), (1, 300, 600)]).unwrap_err();
        judge_all(&[(1, 600, 500)]).unwrap_err();
    }
}
