//! One group's part of the log, which its log store and its stable store share.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, LogReader, StoreError, WriteBuffer};

use crate::draft::Draft;
use crate::reader::WalReader;
use crate::wal::Wal;

/// A group of an open log.
#[derive(Debug)]
pub(crate) struct Group {
    wal: Arc<Wal>,
    id: GroupId,
    /// New stable records and their encoded form, which the next commit makes durable.
    with_log: Mutex<Option<(StableRecords, Vec<u8>)>>,
}

impl Group {
    pub(crate) fn new(wal: Arc<Wal>, id: GroupId) -> Self {
        let with_log = Mutex::default();
        Self { wal, id, with_log }
    }

    /// The log's directory, for errors.
    pub(crate) fn place(&self) -> &str {
        self.wal.place()
    }

    /// The bounds of the log.
    pub(crate) fn bounds(&self) -> LogBounds {
        self.wal.look(self.id, |group| group.log.bounds)
    }

    /// The stable records.
    pub(crate) fn stable(&self) -> StableRecords {
        self.wal.look(self.id, |group| group.stable.clone())
    }

    /// Makes the calls of a log store durable, and the stable records that were set with them.
    pub(crate) fn commit_log(&self, unsynced: &WriteBuffer) -> Result<(), StoreError> {
        const OPERATION: &str = "sync the log";
        if unsynced.is_empty() {
            return self.commit_stable(OPERATION);
        }
        let mut draft = Draft::new(self.id);
        if let Some(stable) = self.with_log().take() {
            draft.set_stable(self.place(), stable)?;
        }
        let entries: Vec<&Entry> = unsynced.entries().collect();
        draft.set_log(self.place(), unsynced.bounds(), &entries)?;
        draft.purges = unsynced.purges();
        self.wal.commit(OPERATION, draft)
    }

    /// Makes new stable records durable with the next commit.
    pub(crate) fn set_with_log(&self, stable: StableRecords) -> Result<(), StoreError> {
        let sealed = records::encode_stable(self.place(), self.id, &stable)?;
        *self.with_log() = Some((stable, sealed));
        Ok(())
    }

    /// Commits the new stable records, if there are any.
    pub(crate) fn commit_stable(&self, operation: &'static str) -> Result<(), StoreError> {
        let Some(stable) = self.with_log().take() else {
            return Ok(());
        };
        let mut draft = Draft::new(self.id);
        draft.set_stable(self.place(), stable)?;
        self.wal.commit(operation, draft)
    }

    /// The link of a durable entry.
    pub(crate) fn link(&self, index: LogIndex) -> Result<ChainLink, StoreError> {
        let found = self.reader().read(index..index.next(), 1)?;
        let missing = || self.bounds().missing(index, self.place());
        found.first().map(Entry::link).ok_or_else(missing)
    }

    /// A reader for another thread.
    pub(crate) fn reader(&self) -> WalReader {
        WalReader::new(&self.wal, self.id)
    }

    fn with_log(&self) -> MutexGuard<'_, Option<(StableRecords, Vec<u8>)>> {
        self.with_log.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
