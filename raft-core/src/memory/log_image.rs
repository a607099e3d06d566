//! The log of the memory stores. It can undo the calls since the last sync, to simulate a power
//! loss.

use std::ops::Range;

use crate::entry::{Batches, Entries, Entry};
use crate::id::{ChainLink, LogIndex};
use crate::store::{LogBounds, StoreError};

/// The place in errors of these stores.
pub(super) const PLACE: &str = "memory store";

/// The contents of the log, and how to undo the calls that were not synced.
#[derive(Default)]
pub(super) struct LogImage {
    purged: ChainLink,
    /// The log, and the entries that were purged since the last sync.
    entries: Batches,
    unsynced: Vec<Undo>,
}

/// The way to undo one call.
enum Undo {
    Append {
        first: LogIndex,
    },
    Truncate {
        removed: Batches,
    },
    Purge {
        purged: ChainLink,
        /// All entries, if the purge removed them because the log did not have the entry to purge
        /// through.
        removed: Option<Batches>,
    },
}

impl LogImage {
    pub(super) fn bounds(&self) -> LogBounds {
        let purged = self.purged;
        let last = self.entries.last().map(Entry::link);
        let last = last.filter(|last| last.id.index > purged.id.index);
        let last = last.unwrap_or(purged);
        LogBounds { purged, last }
    }

    /// Simulates a loss of power after the first `kept` unsynced calls have reached the disk.
    pub(super) fn lose_unsynced(&mut self, kept: usize) {
        let lost = self.unsynced.split_off(kept.min(self.unsynced.len()));
        self.unsynced.clear();
        for undo in lost.into_iter().rev() {
            match undo {
                Undo::Append { first } => drop(self.entries.split_off(first)),
                Undo::Truncate { removed } => self.entries.append(removed),
                Undo::Purge { purged, removed } => {
                    self.purged = purged;
                    // The calls after the purge are undone already, so no later entry is lost here.
                    self.entries = removed.unwrap_or_else(|| std::mem::take(&mut self.entries));
                }
            }
        }
    }

    pub(super) fn append(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.bounds().extended_by(entries, PLACE)?;
        if let Some(first) = entries.first().map(Entry::index) {
            self.entries.push(entries.clone());
            self.unsynced.push(Undo::Append { first });
        }
        Ok(())
    }

    /// Makes all calls so far survive a crash.
    pub(super) fn sync(&mut self) {
        self.unsynced.clear();
        self.entries.remove_through(self.purged.id.index);
    }

    pub(super) fn truncate(&mut self, from: LogIndex) -> Result<(), StoreError> {
        let bounds = self.bounds();
        bounds.check_not_purged(from)?;
        if from <= bounds.last.id.index {
            let removed = self.entries.split_off(from);
            self.unsynced.push(Undo::Truncate { removed });
        }
        Ok(())
    }

    pub(super) fn purge(&mut self, through: ChainLink) {
        let purged = self.purged;
        if through.id.index <= purged.id.index {
            return;
        }
        let held = self.entries.get(through.id.index);
        let is_held = held.is_some_and(|entry| entry.link() == through);
        let removed = (!is_held).then(|| std::mem::take(&mut self.entries));
        self.purged = through;
        self.unsynced.push(Undo::Purge { purged, removed });
    }

    pub(super) fn read(
        &self,
        range: &Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        let bounds = self.bounds();
        bounds.check_not_purged(range.start)?;
        let found = self.entries.read(range, bytes_max);
        let next = found.last().map_or(range.start, |last| last.index().next());
        if next > bounds.last.id.index && next < range.end {
            return Err(bounds.missing(next, PLACE));
        }
        Ok(found.to_vec())
    }
}
