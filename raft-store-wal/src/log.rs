//! The log store.

use std::sync::Arc;

use raft_core::entry::{Entries, Entry, LogOutline};
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{LogBounds, LogReader, LogStore, StoreError, WriteBuffer};

use crate::group::Group;

/// Keeps calls in memory until the sync, which is one commit.
#[derive(Debug)]
pub(crate) struct WalLog {
    group: Arc<Group>,
    unsynced: WriteBuffer,
    /// The outline that the opening has made. Empty once it was taken, or the log has changed.
    outline: LogOutline,
}

impl WalLog {
    pub(crate) fn new(group: Arc<Group>, outline: LogOutline) -> Self {
        let unsynced = WriteBuffer::new(group.bounds());
        Self {
            group,
            unsynced,
            outline,
        }
    }
}

impl LogStore for WalLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.unsynced.bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.unsynced.append(entries, self.group.place())
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.unsynced.append_shared(entries, self.group.place())
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.unsynced.truncate(from, |index| self.group.link(index))
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.unsynced.purge(through, |index| self.group.link(index))
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.outline = LogOutline::default();
        self.group.commit_log(&self.unsynced)?;
        self.unsynced.committed();
        Ok(())
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        Ok(std::mem::take(&mut self.outline))
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(self.group.reader()))
    }
}
