//! The index of one group's entries in a host's log: which frame holds which entries.

use std::collections::VecDeque;
use std::ops::Range;

use raft_core::id::LogIndex;

use crate::state::FramePosition;

/// Disjoint ranges of entries, sorted by index. Old entries are copied to newer segments, so the
/// segments are in no particular order. During a replay there are gaps until all segments are read.
#[derive(Debug, Default)]
pub(super) struct Extents {
    list: VecDeque<Extent>,
    bytes: u64,
    /// From the first entry to the last one, so that an append need not read the list.
    span: Range<LogIndex>,
}

/// Consecutive entries in one frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Extent {
    pub(super) first: LogIndex,
    pub(super) end: LogIndex,
    pub(super) place: FramePosition,
}

/// Most groups are idle and have few extents, so lists up to this length keep no spare capacity.
const SHORT: usize = 8;

impl Extents {
    /// The size of the frames that hold the entries.
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Extent> {
        self.list.iter()
    }

    pub(super) fn find(&self, index: LogIndex) -> Option<Extent> {
        let found = self.list.get(self.ending_by(index)).copied();
        found.filter(|extent| extent.first <= index)
    }

    /// Whether the extents cover exactly `range`, without a gap.
    pub(super) fn cover(&self, range: &Range<LogIndex>) -> bool {
        let follow = |next, extent: &Extent| (extent.first == next).then_some(extent.end);
        self.list.iter().try_fold(range.start, follow) == Some(range.end)
    }

    /// Forgets the entries outside `kept`. Returns whether there were any.
    pub(super) fn keep(&mut self, kept: &Range<LogIndex>) -> bool {
        self.remove(kept.end..self.span.end) | self.remove(LogIndex::ZERO..kept.start)
    }

    /// Records where these entries are. Returns whether any of them was recorded elsewhere before.
    pub(super) fn insert(&mut self, extent: Extent) -> bool {
        let replaces = self.remove(extent.first..extent.end);
        self.add(extent);
        replaces
    }

    fn add(&mut self, extent: Extent) {
        if extent.first >= extent.end {
            return;
        }
        if self.list.len() < SHORT {
            self.list.reserve_exact(1);
        }
        self.bytes += extent.place.length;

        if self.list.is_empty() || extent.first < self.span.start {
            self.span.start = extent.first;
        }
        if self.span.end <= extent.first {
            self.span.end = extent.end;
            self.list.push_back(extent);
        } else {
            self.list.insert(self.ending_by(extent.first), extent);
        }
    }

    fn remove(&mut self, range: Range<LogIndex>) -> bool {
        // An append removes nothing, and must not pay for searches in a long list.
        let is_outside = self.span.end <= range.start || self.span.start >= range.end;
        if range.is_empty() || is_outside {
            return false;
        }
        let from = self.ending_by(range.start);
        let to = self.list.partition_point(|extent| extent.first < range.end);
        if from >= to {
            return false;
        }
        let ends = [from, to - 1].map(|at| self.list.get(at).copied());
        let removed = self.list.drain(from..to).map(|extent| extent.place.length);
        self.bytes -= removed.sum::<u64>();
        self.span = self.find_span();
        if let [Some(mut before), Some(mut after)] = ends {
            (before.end, after.first) = (range.start, range.end);
            self.add(before);
            self.add(after);
        }
        if self.list.capacity() > 4 * self.list.len() {
            self.list.shrink_to_fit();
        }
        true
    }

    fn find_span(&self) -> Range<LogIndex> {
        let ends = self.list.front().zip(self.list.back());
        ends.map(|(front, back)| front.first..back.end)
            .unwrap_or_default()
    }

    /// The number of extents that end before the entry `index`.
    fn ending_by(&self, index: LogIndex) -> usize {
        self.list.partition_point(|extent| extent.end <= index)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn extent(entries: Range<u64>, segment: u64) -> Extent {
        let (offset, length) = (0, 1);
        Extent {
            first: LogIndex::new(entries.start),
            end: LogIndex::new(entries.end),
            place: FramePosition {
                segment,
                offset,
                length,
            },
        }
    }

    #[test]
    fn any_range_can_be_replaced_or_kept() {
        let ranges = (1..10).flat_map(|first| (first..=10).map(move |end| first..end));
        for range in ranges {
            let [mut replaced, mut kept] = [(); 2].map(|()| {
                let mut extents = Extents::default();
                for first in [4, 7, 1] {
                    assert!(!extents.insert(extent(first..first + 3, first)));
                }
                extents
            });

            let new = extent(range.clone(), 99);
            assert_eq!(replaced.insert(new), !range.is_empty());
            assert_eq!(kept.keep(&(new.first..new.end)), range != (1..10));
            assert!(replaced.cover(&(LogIndex::new(1)..LogIndex::new(10))));
            assert!(kept.cover(&(new.first..new.end)));
            assert_eq!(replaced.span, replaced.find_span());
            assert_eq!(kept.span, kept.find_span());
            assert_eq!(kept.bytes(), kept.iter().count() as u64);

            for index in 1..10 {
                let segment = |extents: &Extents| {
                    extents
                        .find(LogIndex::new(index))
                        .map(|extent| extent.place.segment)
                };
                let old = Some((index - 1) / 3 * 3 + 1);
                let expected = if range.contains(&index) {
                    (Some(99), old)
                } else {
                    (old, None)
                };
                assert_eq!(
                    (segment(&replaced), segment(&kept)),
                    expected,
                    "{index} of {range:?}"
                );
            }
        }
    }
}
