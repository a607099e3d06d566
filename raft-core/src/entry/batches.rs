//! The in-memory cache of a log's newest entries. It keeps them in the batches in which they were
//! appended, so that most reads need no copy.

use std::collections::VecDeque;
use std::hash::{Hash, Hasher};
use std::ops::Range;

use super::{Entries, Entry};
use crate::collections::queue::{ShortQueue, pop_front_if};
use crate::id::LogIndex;

/// Consecutive entries, in the batches in which they were appended. A reader usually wants exactly
/// one of them, and then shares its memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct Batches {
    batches: ShortQueue<Batch>,
    /// The size of all entries.
    bytes: usize,
    /// Purged batches that are not freed yet. They are freed gradually, because freeing a hundred
    /// thousand entries takes milliseconds.
    leaving: VecDeque<Batch>,
}

/// Entries that were appended together, or what is left of them: at least one.
#[derive(Clone, Debug)]
struct Batch {
    entries: Entries,
    /// The index of the last entry, so that a search need not read the entries.
    last: LogIndex,
    /// Their size.
    bytes: usize,
}

/// The number of purged bytes that are freed for each appended byte. It is more than one, so that
/// `leaving` shrinks.
const FREED_FOR_NEW: usize = 2;
/// The least number of bytes that are freed with each new batch.
const FREED_MIN: usize = 64 << 10;
/// The number of batches that a search looks at from the end, before it bisects.
const SCANNED_MAX: usize = 4;

impl Batches {
    /// The index of the oldest entry.
    pub(crate) fn first(&self) -> Option<LogIndex> {
        self.batches.front().map(Batch::first)
    }

    /// The newest entry.
    pub(crate) fn last(&self) -> Option<&Entry> {
        self.batches.back()?.entries.last()
    }

    /// The size of the entries, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The entry at `index`.
    pub(crate) fn get(&self, index: LogIndex) -> Option<&Entry> {
        let (at, skipped) = self.find(index);
        let found = self.batches.get(at)?.entries.get(skipped);
        found.filter(|entry| entry.index() == index)
    }

    /// All entries, the oldest first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.batches.iter().flat_map(|batch| &batch.entries)
    }

    /// Adds entries, which follow the newest one.
    pub(crate) fn push(&mut self, entries: Entries) {
        if entries.is_empty() {
            return;
        }
        let before = self.bytes;
        self.add(entries);
        let mut to_free = FREED_MIN.max(FREED_FOR_NEW * (self.bytes - before));
        while let Some(batch) = pop_front_if(&mut self.leaving, |_| to_free > 0) {
            to_free = to_free.saturating_sub(batch.bytes);
        }
    }

    /// Adds all entries of `next`, which follow the newest one.
    pub(crate) fn append(&mut self, mut next: Self) {
        for batch in next.batches.pop_each() {
            self.add(batch.entries);
        }
    }

    fn add(&mut self, entries: Entries) {
        let Some(last) = entries.last().map(Entry::index) else {
            return;
        };

        let bytes = bytes_of(&entries);
        self.bytes += bytes;
        self.batches.push_back(Batch {
            entries,
            last,
            bytes,
        });
    }

    /// Removes the entry at `from` and all later ones, and returns them.
    pub(crate) fn split_off(&mut self, from: LogIndex) -> Self {
        let (at, kept) = self.find(from);
        let mut removed = Self::default();
        for mut batch in self.batches.split_off(at).pop_each() {
            self.bytes -= batch.bytes;
            if removed.batches.is_empty() && kept > 0 {
                let mut before = batch.entries.clone();
                before.truncate(kept);
                self.add(before);
                batch.entries.advance(kept);
            }
            removed.add(batch.entries);
        }
        removed
    }

    /// Removes the entry at `through` and all earlier ones.
    pub(crate) fn remove_through(&mut self, through: LogIndex) {
        if self.first().is_none_or(|first| first > through) {
            return;
        }
        while let Some(batch) = self.batches.front_mut() {
            // Read only a batch that is removed in part. The entries of old batches have long left
            // the CPU's caches.
            if batch.last > through {
                let removed = batch
                    .entries
                    .partition_point(|entry| entry.index() <= through);
                let bytes = bytes_of(batch.entries.get(..removed).unwrap_or_default());
                batch.entries.advance(removed);
                batch.bytes -= bytes;
                self.bytes -= bytes;
                return;
            }
            if let Some(batch) = self.batches.pop_front() {
                self.bytes -= batch.bytes;
                self.leaving.push_back(batch);
            }
        }
    }

    /// Removes the oldest entries until the rest has at most `bytes_max`, but none after `through`.
    /// The memory of a batch is free when its last entry is removed.
    pub(crate) fn shrink(&mut self, bytes_max: usize, through: LogIndex) {
        while self.bytes > bytes_max
            && let Some(batch) = self.batches.front_mut()
            && batch.first() <= through
        {
            let is_whole = batch.last <= through && self.bytes - batch.bytes >= bytes_max;
            let (count, bytes) = if is_whole {
                (batch.entries.len(), batch.bytes)
            } else {
                (1, batch.entries.first().map_or(0, Entry::record_bytes))
            };

            batch.entries.advance(count);
            batch.bytes -= bytes;
            self.bytes -= bytes;
            if batch.entries.is_empty() {
                self.batches.pop_front();
            }
        }
    }

    /// The entries of `range` from its start on: as many as fit into `bytes_max`, but at least one.
    /// None if the first is not here.
    pub(crate) fn read(&self, range: &Range<LogIndex>, bytes_max: usize) -> Entries {
        let (at, skipped) = self.find(range.start);
        let is_here = self.first().is_some_and(|first| first <= range.start);
        let Some(batch) = self.batches.get(at).filter(|_| is_here) else {
            return Entries::default();
        };

        let mut part = batch.entries.clone();
        part.advance(skipped);
        let is_newest = at + 1 == self.batches.len();
        let ends_here = batch.last.next() == range.end || (is_newest && batch.last < range.end);
        if ends_here && batch.bytes <= bytes_max {
            return part; // Most calls want the rest of one batch, so its entries need not be counted.
        }

        let later = self.batches.iter_from(at + 1);
        let entries = part.iter().chain(later.flat_map(|batch| &batch.entries));
        let mut bytes = 0;
        let fitting = entries.clone().take_while(|entry| {
            let fits = bytes == 0 || bytes + entry.record_bytes() <= bytes_max;
            bytes += entry.record_bytes();
            fits && entry.index() < range.end
        });
        let count = fitting.count();

        if count > part.len() {
            return entries.take(count).cloned().collect();
        }
        part.truncate(count);
        part
    }

    /// The position of the first batch that ends at or after `index`, and the number of its entries
    /// before `index`.
    fn find(&self, index: LogIndex) -> (usize, usize) {
        let ends_before = |batch: &Batch| batch.last < index;
        // Most calls want one of the newest batches, and a binary search would miss the cache at
        // each step.
        let mut newest = (0..self.batches.len()).rev().take(SCANNED_MAX);
        let at = match newest.find(|at| self.batches.get(*at).is_some_and(ends_before)) {
            Some(before) => before + 1,
            None => self.batches.partition_point(ends_before),
        };

        let first = self.batches.get(at).map_or(index, Batch::first);
        let skipped = index.get().saturating_sub(first.get());
        (at, usize::try_from(skipped).unwrap_or(usize::MAX))
    }
}

impl Batch {
    fn first(&self) -> LogIndex {
        self.last.minus(self.entries.len() as u64 - 1)
    }
}

/// The same entries have the same hash, whatever the batches are. Checksums are chained, so hashing
/// the last entry is enough.
impl Hash for Batches {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.first(), self.bytes, self.last()).hash(state);
    }
}

fn bytes_of(entries: &[Entry]) -> usize {
    entries.iter().map(Entry::record_bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::entry::Proposal;
    use crate::id::{ChainLink, Term};
    use crate::memory::fixtures::commands;
    use crate::time::ClusterTime;

    /// Batches of these sizes.
    fn batches(sizes: &[usize]) -> Batches {
        let mut batches = Batches::default();
        for size in sizes {
            let last = batches.last().map_or(ChainLink::ORIGIN, Entry::link);
            batches.push(commands(last, 1, *size).into());
        }
        batches
    }

    fn indexes(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.index().get()).collect()
    }

    fn all(batches: &Batches) -> Vec<u64> {
        let first = batches.first().unwrap_or_default();
        let found = batches.read(&(first..LogIndex::new(u64::MAX)), usize::MAX);
        assert_eq!(bytes_of(&found), batches.bytes());
        indexes(&found)
    }

    fn range(from: u64, to: u64) -> Range<LogIndex> {
        LogIndex::new(from)..LogIndex::new(to)
    }

    #[test]
    fn a_read_within_a_batch_shares_it_and_one_over_several_is_whole() {
        let batches = batches(&[1, 3, 2]);
        let entry_bytes = batches.bytes() / 6;
        let shared = batches.read(&range(2, 5), usize::MAX);
        assert_eq!(indexes(&shared), [2, 3, 4]);
        let again = batches.read(&range(3, 4), usize::MAX);
        assert!(std::ptr::eq(&raw const shared[1], &raw const again[0]));
        let over = batches.read(&range(1, 9), 4 * entry_bytes);
        assert_eq!(indexes(&over), [1, 2, 3, 4]);
        assert_eq!(batches.read(&range(6, 9), 0).len(), 1, "at least one");
        assert!(batches.read(&range(7, 9), usize::MAX).is_empty());
    }

    #[test]
    fn entries_leave_at_both_ends_whatever_the_batches_are() {
        for sizes in [vec![6], vec![1; 6], vec![2, 4], vec![3, 1, 2]] {
            for at in 0..=8 {
                let mut kept = batches(&sizes);
                let removed = kept.split_off(LogIndex::new(at));
                let last = at.saturating_sub(1).min(6);
                assert_eq!(all(&kept), (1..=last).collect::<Vec<_>>(), "{sizes:?} {at}");
                assert_eq!(all(&removed), (last + 1..=6).collect::<Vec<_>>());
                kept.append(removed);
                assert_eq!(all(&kept), [1, 2, 3, 4, 5, 6]);
                kept.remove_through(LogIndex::new(at));
                assert_eq!(all(&kept), (at + 1..=6).collect::<Vec<_>>());
                assert_eq!(kept.get(LogIndex::new(at)), None);
                assert_eq!(kept.get(LogIndex::new(6)).is_some(), at < 6);
            }
        }
    }

    #[test]
    fn a_limit_in_bytes_removes_the_oldest_and_spares_the_newest() {
        let mut batches = batches(&[2, 4]);
        let entry_bytes = batches.bytes() / 6;
        batches.shrink(3 * entry_bytes, LogIndex::new(9));
        assert_eq!(all(&batches), [4, 5, 6]);
        batches.shrink(0, LogIndex::new(5));
        assert_eq!(all(&batches), [6]);
    }

    /// However small the removed batches and however large the new ones are.
    #[test]
    fn removed_entries_are_freed_faster_than_new_ones_come() {
        let bytes_of_leaving =
            |batches: &Batches| -> usize { batches.leaving.iter().map(|batch| batch.bytes).sum() };
        let mut batches = batches(&[1; 9_000]);
        let small = batches.bytes();
        batches.remove_through(LogIndex::new(8_999));
        let mut last = batches.last().unwrap().link();
        for left in [5, 4, 3, 2, 1, 0] {
            let proposal = Proposal::command(vec![7; small / 10]);
            let entry = Entry::new(last, Term::new(1), ClusterTime::ZERO, proposal);
            last = entry.link();
            batches.push([entry].into());
            assert!(bytes_of_leaving(&batches) <= left * small / 5);
            batches.shrink(0, last.id.index);
        }
        assert!(batches.leaving.is_empty());
    }
}
