//! The log in memory.

use std::ops::Range;

use super::disk::Handle;
use crate::entry::{Entries, Entry};
use crate::id::{ChainLink, LogIndex};
use crate::store::{LogBounds, LogReader, LogStore, StoreError};

/// Implements [`LogStore`] and [`LogReader`] on the shared disk.
pub(super) struct MemoryLog(pub(super) Handle);

impl LogStore for MemoryLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.0.read()?.log.bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.append_shared(&entries.iter().cloned().collect())
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.0.write("append")?.log.append(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.0.write("truncate")?.log.truncate(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.0.write("purge")?.log.purge(through);
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.write("sync")?.log.sync();
        Ok(())
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(Self(self.0.clone())))
    }

    fn may_block(&self) -> bool {
        false
    }
}

impl LogReader for MemoryLog {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.0.read()?.log.read(&range, bytes_max)
    }
}
