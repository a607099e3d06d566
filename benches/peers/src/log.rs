//! A store in memory, for every version of openraft.

use std::collections::VecDeque;
use std::ops::{Bound, RangeBounds};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};

/// The log and the vote of one node. A clone is a handle to the same store.
#[derive(Clone)]
pub(crate) struct MemoryStore<E, Id, Vote>(Arc<Mutex<Stored<E, Id, Vote>>>);

pub(crate) struct Stored<E, Id, Vote> {
    pub(crate) log: MemoryLog<E>,
    pub(crate) purged: Option<Id>,
    pub(crate) vote: Option<Vote>,
}

/// Entries with consecutive indexes.
pub(crate) struct MemoryLog<E> {
    /// The index of the first entry.
    first: u64,
    entries: VecDeque<E>,
}

impl<E, Id, Vote> MemoryStore<E, Id, Vote> {
    pub(crate) fn new() -> Self {
        let (first, entries) = (0, VecDeque::new());
        let (log, purged, vote) = (MemoryLog { first, entries }, None, None);
        Self(Arc::new(Mutex::new(Stored { log, purged, vote })))
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Stored<E, Id, Vote>> {
        self.0.lock()
    }
}

impl<E: Clone> MemoryLog<E> {
    /// Appends entries. The first one gives an empty log its index.
    pub(crate) fn append(&mut self, entries: impl IntoIterator<Item = E>, index: fn(&E) -> u64) {
        let was_empty = self.entries.is_empty();
        self.entries.extend(entries);
        if was_empty && let Some(first) = self.entries.front() {
            self.first = index(first);
        }
    }

    /// The entries of `range` that the log has.
    pub(crate) fn read(&self, range: &impl RangeBounds<u64>) -> Vec<E> {
        let start = match range.start_bound() {
            Bound::Included(index) => *index,
            Bound::Excluded(index) => index + 1,
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(index) => index + 1,
            Bound::Excluded(index) => *index,
            Bound::Unbounded => u64::MAX,
        };
        let (start, end) = (self.offset(start), self.offset(end));
        self.entries.range(start..end.max(start)).cloned().collect()
    }

    /// Removes the entries from `index` on.
    pub(crate) fn truncate(&mut self, index: u64) {
        self.entries.truncate(self.offset(index));
    }

    /// Removes the entries through `index`.
    pub(crate) fn purge(&mut self, index: u64) {
        let purged = self.offset(index + 1);
        self.entries.drain(..purged);
        self.first += purged as u64;
    }

    pub(crate) fn last(&self) -> Option<&E> {
        self.entries.back()
    }

    /// The position of an index, at most the number of entries.
    fn offset(&self, index: u64) -> usize {
        let offset = usize::try_from(index.saturating_sub(self.first)).unwrap_or(usize::MAX);
        offset.min(self.entries.len())
    }
}
