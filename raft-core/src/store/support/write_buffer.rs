//! Merges a log's calls since the last sync into one change, so that a store can commit them
//! atomically.

use std::ops::Range;

use crate::entry::{Batches, Entries, Entry};
use crate::id::{ChainLink, LogIndex};
use crate::store::{LogBounds, StoreError};

/// Keeps a log store's calls in memory until the store syncs. Then it gives the content of one
/// atomic commit: [two ranges](WriteBuffer::removals) to remove, the
/// [entries](WriteBuffer::entries) to insert, and the new [bounds](WriteBuffer::bounds).
///
/// ```text
///  durable log     first ............................ last
///  becomes             purged | .... kept |
///                                         | entries ... | the new last
/// ```
///
/// The calls are those of [`crate::store::LogStore`]; a store that uses this buffer only reads
/// links from its medium and commits.
#[derive(Debug)]
pub struct WriteBuffer {
    durable: LogBounds,
    purged: ChainLink,
    /// The last durable entry that stays; the last purged one if none stays.
    kept: LogIndex,
    entries: Batches,
    last: ChainLink,
}

impl WriteBuffer {
    /// An empty buffer for a durable log with these bounds.
    pub fn new(durable: LogBounds) -> Self {
        Self {
            durable,
            purged: durable.purged,
            kept: durable.last.id.index,
            entries: Batches::default(),
            last: durable.last,
        }
    }

    /// The bounds of the log after the commit.
    pub fn bounds(&self) -> LogBounds {
        LogBounds {
            purged: self.purged,
            last: self.last,
        }
    }

    /// Whether there is nothing to commit.
    pub fn is_empty(&self) -> bool {
        self.entries.last().is_none() && self.bounds() == self.durable
    }

    /// Whether the commit purges entries.
    pub fn purges(&self) -> bool {
        self.purged != self.durable.purged
    }

    /// The entries to insert, after the removals.
    pub fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// The durable entries to remove: a range at the beginning and one at the end. Either may be
    /// empty.
    pub fn removals(&self) -> [Range<LogIndex>; 2] {
        let Range { start, end } = self.durable.range();
        let purged = self.purged.id.index.next().clamp(start, end);
        let kept = self.kept.next().clamp(start, end);
        [start..purged, kept.max(purged)..end]
    }

    /// Empties the buffer, because everything is durable.
    pub fn committed(&mut self) {
        *self = Self::new(self.bounds());
    }

    /// As [`crate::store::LogStore::append`].
    ///
    /// # Errors
    /// [`StoreError::Misuse`].
    pub fn append(&mut self, entries: &[Entry], place: &str) -> Result<(), StoreError> {
        self.append_shared(&entries.iter().cloned().collect(), place)
    }

    /// As [`crate::store::LogStore::append_shared`]. The buffer shares the memory of `entries`, and
    /// copies none of them.
    ///
    /// # Errors
    /// [`StoreError::Misuse`].
    pub fn append_shared(&mut self, entries: &Entries, place: &str) -> Result<(), StoreError> {
        self.last = self.bounds().extended_by(entries, place)?;
        self.entries.push(entries.clone());
        Ok(())
    }

    /// As [`crate::store::LogStore::truncate_suffix`]. `durable_link` reads the link of a durable
    /// entry.
    ///
    /// # Errors
    /// [`StoreError::Purged`], and those of `durable_link`.
    pub fn truncate(
        &mut self,
        from: LogIndex,
        durable_link: impl FnOnce(LogIndex) -> Result<ChainLink, StoreError>,
    ) -> Result<(), StoreError> {
        self.bounds().check_not_purged(from)?;
        if from > self.last.id.index {
            return Ok(());
        }
        let last = from.previous();
        if last == self.purged.id.index {
            self.last = self.purged;
        } else if last <= self.kept {
            self.last = durable_link(last)?;
        }
        self.entries.split_off(from);
        self.kept = self.kept.min(last);
        self.last = self.entries.last().map_or(self.last, Entry::link);
        Ok(())
    }

    /// As [`crate::store::LogStore::purge_prefix`]. `durable_link` reads the link of a durable
    /// entry.
    ///
    /// # Errors
    /// The errors of `durable_link`.
    pub fn purge(
        &mut self,
        through: ChainLink,
        durable_link: impl FnOnce(LogIndex) -> Result<ChainLink, StoreError>,
    ) -> Result<(), StoreError> {
        let index = through.id.index;
        if index <= self.purged.id.index {
            return Ok(());
        }

        let held = if index > self.last.id.index {
            None
        } else if index <= self.kept {
            Some(durable_link(index)?)
        } else {
            self.entries.get(index).map(Entry::link)
        };
        if held == Some(through) {
            self.entries.remove_through(index);
        } else {
            self.entries = Batches::default();
            self.kept = index;
            self.last = through;
        }

        self.kept = self.kept.max(index);
        self.purged = through;
        Ok(())
    }
}
