//! The index of a lone node's log: finds the frames that hold an entry. It stores ranges instead of
//! single entries, so that a long log takes little memory.

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use raft_core::id::LogIndex;

/// The places of all entries of one log. A clone shares all spans but the newest few, so each
/// commit can give one to the readers.
#[derive(Clone, Debug, Default)]
pub(crate) struct Index {
    /// The entries that are valid. The first spans may hold only purged ones.
    entries: Range<LogIndex>,
    /// The spans before `newest`, in chunks of [`CHUNK_SPANS`].
    older: Arc<VecDeque<Arc<[Span]>>>,
    /// The last spans. At least one if there are entries.
    newest: Vec<Span>,
    /// Whether entries were cut off at the end. The next entry then begins another span.
    is_cut: bool,
}

/// Consecutive frames of one segment, which hold entries from `first` on. Where the next span
/// overlaps, its entries have replaced these.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Span {
    pub(crate) first: LogIndex,
    pub(crate) segment: u64,
    /// The position of the first frame.
    pub(crate) offset: u64,
    /// The length, through the end of the last frame.
    pub(crate) length: u64,
    /// The size of those frames without the padding or other frames between them.
    pub(crate) own_bytes: u64,
}

/// A span ends after about this many bytes. To read one entry, its whole span is read.
const SPAN_BYTES: u64 = 64 << 10;
const CHUNK_SPANS: usize = 16;

impl Index {
    /// Keeps only the entries in `kept`. Returns whether entries at the end were removed.
    pub(crate) fn keep(&mut self, kept: &Range<LogIndex>) -> bool {
        let is_truncated = kept.end < self.entries.end;
        self.entries = self.entries.start.max(kept.start)..self.entries.end.min(kept.end);
        if self.entries.is_empty() {
            *self = Self::default();
            return is_truncated;
        }
        if is_truncated {
            self.cut();
        }
        while self
            .chunks()
            .nth(1)
            .is_some_and(|next| begins_by(next, kept.start))
        {
            Arc::make_mut(&mut self.older).pop_front();
        }
        is_truncated
    }

    /// Removes the spans after the last entry.
    fn cut(&mut self) {
        let last = self.entries.end.previous();
        while !begins_by(&self.newest, last)
            && let Some(chunk) = Arc::make_mut(&mut self.older).pop_back()
        {
            self.newest = chunk.to_vec();
        }
        self.newest.retain(|span| span.first <= last);
        self.is_cut = true;
    }

    /// Adds entries that are all in one frame. `place.first` is the first of them, and `end` is the
    /// index after the last. If they do not follow the last entry, the index begins with them.
    pub(crate) fn extend(&mut self, end: LogIndex, place: Span) {
        if self.entries.end != place.first {
            *self = Self::default();
            self.entries.start = place.first;
        }
        self.entries.end = end;
        if !std::mem::take(&mut self.is_cut)
            && let Some(span) = self.newest.last_mut()
            && span.goes_on_with(&place)
        {
            span.length = place.offset + place.length - span.offset;
            span.own_bytes += place.own_bytes;
            return;
        }
        if self.newest.len() == CHUNK_SPANS {
            Arc::make_mut(&mut self.older).push_back(self.newest.drain(..).collect());
        }
        self.newest.push(place);
    }

    /// The span that holds the entry `index`, and the index of the first entry after that span.
    pub(crate) fn find(&self, index: LogIndex) -> Option<(Span, LogIndex)> {
        let mut spans = self.spans_from(index);
        let span = spans.next().filter(|_| self.entries.contains(&index))?;
        let end = spans.next().map_or(self.entries.end, |next| next.first);
        Some((*span, end))
    }

    /// The first range of `entries` without a place. `None` if all have one.
    pub(crate) fn first_gap(&self, entries: Range<LogIndex>) -> Option<Range<LogIndex>> {
        let before = entries.start..self.entries.start.min(entries.end);
        let after = self.entries.end.max(entries.start)..entries.end;
        [before, after].into_iter().find(|gap| !gap.is_empty())
    }

    /// The size of the frames that hold the entries.
    pub(crate) fn bytes(&self) -> u64 {
        let spans = self.spans_from(self.entries.start);
        spans.map(|span| span.own_bytes).sum()
    }

    /// The memory that the spans take.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.chunks().map(size_of_val).sum()
    }

    /// The first segment that holds an entry.
    pub(crate) fn first_segment(&self) -> Option<u64> {
        Some(self.spans_from(self.entries.start).next()?.segment)
    }

    /// The last segment that holds an entry.
    pub(crate) fn last_segment(&self) -> Option<u64> {
        Some(self.newest.last()?.segment)
    }

    fn chunks(&self) -> impl Iterator<Item = &[Span]> {
        let older = self.older.iter().map(AsRef::as_ref);
        older.chain([self.newest.as_slice()])
    }

    /// The last span that begins at or before `index`, and all later ones.
    fn spans_from(&self, index: LogIndex) -> impl Iterator<Item = &Span> {
        let begun = self.older.partition_point(|chunk| begins_by(chunk, index));
        let older = self.older.range(begun.saturating_sub(1)..);
        let spans = older.flat_map(|chunk| chunk.iter()).chain(&self.newest);
        let begun = spans.clone().take_while(|span| span.first <= index);
        spans.skip(begun.count().saturating_sub(1))
    }
}

/// Whether the first of these spans begins at or before `index`.
fn begins_by(spans: &[Span], index: LogIndex) -> bool {
    spans.first().is_some_and(|span| span.first <= index)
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

    /// The range that is kept begins and ends at every position of several chunks.
    #[test]
    fn any_range_can_be_kept_and_a_clone_stays_as_it_was() {
        // Each span has two entries, and a segment of its own.
        let place = |entry: u64| span(entry / 2 * 2, entry / 2, 0, 1);
        let all = 2..6 * CHUNK_SPANS as u64 + 6;
        let mut whole = Index::default();
        for first in all.clone().step_by(2) {
            whole.extend(index(first + 2), place(first));
        }
        let ranges = all
            .clone()
            .flat_map(|start| (start + 1..=all.end).map(move |end| start..end));
        for kept in ranges {
            let mut part = whole.clone();
            let is_truncated = part.keep(&(index(kept.start)..index(kept.end)));
            assert_eq!(is_truncated, kept.end < all.end);
            let spans = kept.end.div_ceil(2) - kept.start / 2;
            assert_eq!(part.bytes(), spans);
            assert!(part.chunks().count() as u64 <= spans / CHUNK_SPANS as u64 + 2);
            assert_eq!(part.first_segment(), Some(kept.start / 2));
            for entry in 0..=all.end {
                let end = index(kept.end.min(entry / 2 * 2 + 2));
                let expected = kept.contains(&entry).then_some((place(entry), end));
                assert_eq!(part.find(index(entry)), expected, "{entry} of {kept:?}");
            }
        }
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
