//! The places of entries in the segments. It keeps ranges, not single entries, so that a long log takes
//! little memory.

use std::collections::VecDeque;
use std::ops::Range;

use raft_core::id::LogIndex;

/// The places of all entries of one log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    runs: VecDeque<Run>,
}

/// Entries that were appended one after the other, without a truncation between them.
#[derive(Clone, Debug)]
struct Run {
    /// The entries that are valid. Later ones in the same frames were replaced.
    entries: Range<LogIndex>,
    /// Their places, in order. At least one.
    spans: VecDeque<Span>,
    /// Whether entries were cut off at the end. The next entry then begins another run.
    is_cut: bool,
}

/// Consecutive frames of one segment, which hold entries from `first` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: LogIndex,
    pub(crate) segment: u64,
    /// The position of the first frame.
    pub(crate) offset: u64,
    /// The length, through the end of the last frame.
    pub(crate) length: u64,
    /// The size of those frames without the frames of other groups between them.
    pub(crate) own_bytes: u64,
}

/// A span ends after about this many bytes. To read one entry, its whole span is read.
const SPAN_BYTES: u64 = 64 << 10;

impl Index {
    /// Keeps only the entries in `kept`. Returns whether entries at the end were removed.
    pub(crate) fn keep(&mut self, kept: &Range<LogIndex>) -> bool {
        let mut is_truncated = false;
        while let Some(last) = self.runs.back_mut() {
            if last.entries.end <= kept.end {
                break;
            }
            is_truncated = true;
            if last.entries.start < kept.end {
                last.cut(kept.end);
                break;
            }
            self.runs.pop_back();
        }
        while let Some(first) = self.runs.front_mut() {
            if first.entries.end > kept.start {
                first.begin_at(kept.start);
                break;
            }
            self.runs.pop_front();
        }
        is_truncated
    }

    /// Adds entries that are all in one frame. `place.first` is the first of them, and `end` is the index
    /// after the last.
    pub(crate) fn extend(&mut self, end: LogIndex, place: Span) {
        if let Some(run) = self.runs.back_mut()
            && !run.is_cut
            && run.entries.end == place.first
        {
            run.entries.end = end;
            match run.spans.back_mut() {
                Some(span) if span.goes_on_with(&place) => {
                    span.length = place.offset + place.length - span.offset;
                    span.own_bytes += place.own_bytes;
                }
                Some(_) | None => run.spans.push_back(place),
            }
            return;
        }
        self.runs.push_back(Run {
            entries: place.first..end,
            spans: VecDeque::from([place]),
            is_cut: false,
        });
    }

    /// The span that holds the entry `index`, and the index of the first entry after that span.
    pub(crate) fn find(&self, index: LogIndex) -> Option<(Span, LogIndex)> {
        let run = self.runs.partition_point(|run| run.entries.end <= index);
        let run = self
            .runs
            .get(run)
            .filter(|run| run.entries.contains(&index))?;
        let after = run.spans.partition_point(|span| span.first <= index);
        let span = run.spans.get(after.checked_sub(1)?)?;
        let end = run
            .spans
            .get(after)
            .map_or(run.entries.end, |next| next.first);
        Some((*span, end))
    }

    /// The first range of `entries` without a place. `None` if all have one.
    pub(crate) fn first_gap(&self, entries: Range<LogIndex>) -> Option<Range<LogIndex>> {
        let mut next = entries.start;
        for run in &self.runs {
            if run.entries.start > next {
                return Some(next..run.entries.start.min(entries.end));
            }
            next = next.max(run.entries.end);
        }
        (next < entries.end).then_some(next..entries.end)
    }

    /// The size of the frames that hold the entries.
    pub(crate) fn bytes(&self) -> u64 {
        let spans = self.runs.iter().flat_map(|run| &run.spans);
        spans.map(|span| span.own_bytes).sum()
    }

    /// The memory that this index takes.
    pub(crate) fn memory_bytes(&self) -> usize {
        let spans: usize = self.runs.iter().map(|run| run.spans.capacity()).sum();
        self.runs.capacity() * size_of::<Run>() + spans * size_of::<Span>()
    }

    /// The first segment that holds an entry.
    pub(crate) fn first_segment(&self) -> Option<u64> {
        Some(self.runs.front()?.spans.front()?.segment)
    }
}

impl Run {
    fn cut(&mut self, end: LogIndex) {
        self.entries.end = end;
        self.is_cut = true;
        while self.spans.len() > 1 && self.spans.back().is_some_and(|span| span.first >= end) {
            self.spans.pop_back();
        }
    }

    fn begin_at(&mut self, start: LogIndex) {
        self.entries.start = self.entries.start.max(start);
        while self.spans.get(1).is_some_and(|next| next.first <= start) {
            self.spans.pop_front();
        }
    }
}

impl Span {
    fn goes_on_with(&self, next: &Self) -> bool {
        self.segment == next.segment && next.offset + next.length - self.offset <= SPAN_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn index(index: u64) -> LogIndex {
        LogIndex::new(index)
    }

    fn span(first: u64, segment: u64, offset: u64, length: u64) -> Span {
        Span {
            first: index(first),
            segment,
            offset,
            length,
            own_bytes: length,
        }
    }

    /// Entries 1 to 9, three in each frame.
    fn nine() -> Index {
        let mut entries = Index::default();
        entries.extend(index(4), span(1, 1, 0, 100));
        entries.extend(index(7), span(4, 1, 100, 100));
        entries.extend(index(10), span(7, 2, 0, 100));
        entries
    }

    #[test]
    fn neighbouring_frames_share_a_span_within_a_segment() {
        let entries = nine();
        assert_eq!(entries.find(index(5)), Some((span(1, 1, 0, 200), index(7))));
        assert_eq!(
            entries.find(index(7)),
            Some((span(7, 2, 0, 100), index(10)))
        );
        assert_eq!(entries.find(index(10)), None);
        assert_eq!(entries.first_gap(index(1)..index(10)), None);
    }

    #[test]
    fn entries_after_a_truncation_never_hide_among_those_that_they_replace() {
        let mut entries = nine();
        entries.keep(&(index(1)..index(5)));
        entries.extend(index(7), span(5, 2, 100, 50));
        assert_eq!(entries.find(index(4)), Some((span(1, 1, 0, 200), index(5))));
        assert_eq!(
            entries.find(index(5)),
            Some((span(5, 2, 100, 50), index(7)))
        );
        assert_eq!(entries.first_gap(index(1)..index(7)), None);
    }

    #[test]
    fn purged_entries_need_no_segment() {
        let mut entries = nine();
        entries.keep(&(index(6)..index(10)));
        assert_eq!(entries.first_segment(), Some(1));
        entries.keep(&(index(8)..index(10)));
        assert_eq!(entries.first_segment(), Some(2));
        let gap = entries.first_gap(index(7)..index(12));
        assert_eq!(gap, Some(index(7)..index(8)));
        let gap = entries.first_gap(index(8)..index(12));
        assert_eq!(gap, Some(index(10)..index(12)));
        entries.keep(&(index(20)..index(20)));
        assert_eq!(entries.first_segment(), None);
        assert_eq!(entries.first_gap(index(20)..index(20)), None);
    }
}
