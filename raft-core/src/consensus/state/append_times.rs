//! Remembers when a leader has appended the entries that some member still lacks, so that lag can
//! be measured as a time. It keeps only a few samples, called marks.

use std::collections::VecDeque;
use std::time::Duration;

use crate::id::LogIndex;
use crate::time::Timestamp;

/// The append times of a leader's entries. It may report a later time than the true one, but never
/// an earlier one, so no lag is overstated.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppendTimes {
    /// The time of the first append after the last mark.
    opened: Timestamp,
    /// The time of the last append.
    latest: Timestamp,
    /// The marks, oldest first. `None` while every member keeps up, so that an idle group allocates
    /// nothing for them.
    #[expect(clippy::box_collection, reason = "most leaders have none")]
    marks: Option<Box<VecDeque<TimeMark>>>,
}

/// The log had all entries through an index at this time.
#[derive(Clone, Copy, Debug)]
struct TimeMark {
    through: LogIndex,
    at: Timestamp,
}

/// The appends within this time share a mark.
const RESOLUTION: Duration = Duration::from_millis(100);
/// Beyond this many, every second mark is dropped.
const MARKS_MAX: usize = 64;

impl AppendTimes {
    /// The times of a new leader. Entries from before its election count as appended at
    /// `elected_at`.
    pub(crate) fn since(elected_at: Timestamp) -> Self {
        Self {
            opened: elected_at,
            latest: elected_at,
            marks: None,
        }
    }

    /// Records that entries are appended after the index `last`. `stored_by_all` returns the index
    /// that every member has stored; it is a closure because it is rarely needed.
    #[inline]
    pub(crate) fn note(
        &mut self,
        last: LogIndex,
        now: Timestamp,
        stored_by_all: impl FnOnce() -> LogIndex,
    ) {
        if now.since(self.opened) >= RESOLUTION {
            self.mark(last, stored_by_all());
            self.opened = now;
        }
        self.latest = now;
    }

    /// The time of the entry after `index`, which must exist.
    #[inline]
    pub(crate) fn after(&self, index: LogIndex) -> Timestamp {
        let mark = self
            .marks
            .as_deref()
            .and_then(|marks| marks.get(marks.partition_point(|mark| mark.through <= index)));
        mark.map_or(self.latest, |mark| mark.at)
    }

    /// Frees the marks of the entries that every member has.
    pub(crate) fn forget_through(&mut self, stored_by_all: LogIndex) {
        if let Some(marks) = &mut self.marks {
            marks.retain(|mark| mark.through > stored_by_all);
        }
        self.marks.take_if(|marks| marks.is_empty());
    }

    #[cold]
    fn mark(&mut self, last: LogIndex, stored_by_all: LogIndex) {
        if stored_by_all < last {
            let marks = self.marks.get_or_insert_default();
            if marks.len() >= MARKS_MAX {
                **marks = marks.iter().copied().step_by(2).collect();
            }
            marks.push_back(TimeMark {
                through: last,
                at: self.latest,
            });
        }
        self.forget_through(stored_by_all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Entry n is appended after n seconds, and one member has none.
    fn with_entries(count: u64) -> AppendTimes {
        let mut times = AppendTimes::since(Timestamp::ZERO);
        for entry in 1..=count {
            let now = Timestamp::from_millis(1_000 * entry);
            times.note(LogIndex::new(entry - 1), now, || LogIndex::ZERO);
        }
        times
    }

    fn second_of(times: &AppendTimes, entry: u64) -> u64 {
        let at = times.after(LogIndex::new(entry - 1));
        at.since(Timestamp::ZERO).as_secs()
    }

    #[test]
    fn an_entry_has_the_time_of_its_append() {
        let times = with_entries(10);
        assert!((1..=10).all(|entry| second_of(&times, entry) == entry));
    }

    #[test]
    fn the_marks_are_bounded_and_make_no_entry_older() {
        let mut times = with_entries(1_000);
        assert!(times.marks.as_ref().unwrap().len() <= MARKS_MAX);
        assert!((1..=1_000).all(|entry| second_of(&times, entry) >= entry));
        assert_eq!(second_of(&times, 1), 1);

        times.forget_through(LogIndex::new(1_000));
        assert!(times.marks.is_none());
    }
}
