//! Presents a lone node's WAL as an [`Engine`], on which `raft-storage-common` builds the log store
//! and the stable store.

use std::ops::Range;
use std::sync::{Arc, Weak};

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::StableRecords;
use raft_core::store::{LogBounds, LogReader, StoreError, WriteBuffer};
use raft_storage_common::{Engine, StableUpdate, upgrade};

use crate::reader::{SpanReader, read_changing};
use crate::state::{FIRST_GROUP, GroupLog};
use crate::wal::Wal;
use crate::writer::draft::Draft;

/// The only group of an open log.
#[derive(Debug)]
pub(crate) struct Group {
    wal: Arc<Wal>,
    /// The outline computed when the log was opened. Empty once it was taken, or the log has
    /// changed.
    outline: Mutex<LogOutline>,
}

/// Takes no lock. Between two calls it keeps the open file and the frames that it has read last.
#[derive(Debug)]
struct GroupReader {
    wal: Weak<Wal>,
    log: Arc<ArcSwap<GroupLog>>,
    spans: SpanReader,
}

impl Group {
    pub(crate) fn new(wal: Arc<Wal>) -> Self {
        let outline = Mutex::new(wal.take_outline());
        Self { wal, outline }
    }

    fn take_outline(&self) -> LogOutline {
        std::mem::take(&mut self.outline.lock())
    }

    fn group_reader(&self) -> GroupReader {
        GroupReader {
            wal: Arc::downgrade(&self.wal),
            log: self.wal.look(|group| Arc::clone(&group.published)),
            spans: SpanReader::new(FIRST_GROUP),
        }
    }
}

impl Engine for Group {
    fn place(&self) -> &str {
        self.wal.place()
    }

    fn group(&self) -> GroupId {
        FIRST_GROUP
    }

    fn load(&self) -> Result<(LogBounds, StableRecords), StoreError> {
        Ok(self
            .wal
            .look(|group| (group.log.bounds, group.stable.clone())))
    }

    fn commit(
        &self,
        operation: &'static str,
        log: Option<&WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        let mut draft = Draft::default();
        if let Some(stable) = stable {
            draft.set_stable(self.place(), stable)?;
        }
        if let Some(log) = log {
            drop(self.take_outline());
            let entries: Vec<&Entry> = log.entries().collect();
            draft.set_log(self.place(), log.bounds(), &entries)?;
            draft.purges = log.purges();
        }
        self.wal.commit(operation, draft)
    }

    fn read(&self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.group_reader().read(range, bytes_max)
    }

    fn reclaim(&self, _: u64, _: u64) -> Result<bool, StoreError> {
        self.wal.remove_spares().map(|()| true)
    }

    fn outline(&self) -> Result<LogOutline, StoreError> {
        Ok(self.take_outline())
    }

    fn reader(self: &Arc<Self>) -> Box<dyn LogReader> {
        Box::new(self.group_reader())
    }
}

impl LogReader for GroupReader {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let wal = upgrade(&self.wal)?;
        let log = || self.log.load_full();
        let read = read_changing(wal.directory(), &mut self.spans, log, range, bytes_max);
        self.spans.release_large_buffer();
        read
    }
}
