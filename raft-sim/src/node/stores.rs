//! Implements the store traits on a simulated [`Disk`], for the product's start-up code, log writer
//! and applier.
//!
//! The node owns the disk, and lends it to the stores while they work. Nothing else happens during that
//! time. Everything that the stores write is durable at once. The writes that a crash may lose wait in
//! [`Disk::write`] until their sync ends, and are stored then.

use std::io::{self, Cursor};
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use raft_core::FormerIncarnations;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogId, LogIndex};
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    LogBounds, LogReader, LogStore, SnapshotRead, SnapshotSink, SnapshotStore, StableKey,
    StableRecord, StableStore, StoreError, Stores,
};
use raft_core::{HardState, Identity};

use super::corrupt_parts::CorruptionError;
use super::disk::Disk;
use super::machine::Machine;
use super::partial_snapshot::Parts;

/// The place where the stores find the node's disk. It holds an empty disk except while the node
/// lends its own.
#[derive(Clone, Debug, Default)]
pub(crate) struct LentDisk {
    disk: Arc<Mutex<Disk>>,
    /// The received part of a snapshot.
    pub(super) parts: Parts,
}

const PLACE: &str = "the simulated disk";

impl LentDisk {
    /// Lends `disk` while `work` runs.
    pub(crate) fn during<T>(&self, disk: &mut Disk, work: impl FnOnce() -> T) -> T {
        self.exchange(disk);
        let done = work();
        self.exchange(disk);
        done
    }

    /// Lends `disk`, or takes it back.
    pub(crate) fn exchange(&self, disk: &mut Disk) {
        std::mem::swap(disk, &mut *self.disk());
    }

    /// The stores on the disk.
    pub(crate) fn stores(&self) -> Stores {
        Stores {
            log: Box::new(self.clone()),
            stable: Box::new(self.clone()),
            snapshots: Arc::new(self.clone()),
        }
    }

    pub(crate) fn disk(&self) -> MutexGuard<'_, Disk> {
        self.disk.lock()
    }
}

/// The error for a part of the disk that is corrupt.
pub(crate) fn corruption(what: &str) -> StoreError {
    StoreError::damaged(PLACE, what, &"it is not what was written")
}

fn store_error(CorruptionError(what): CorruptionError) -> StoreError {
    corruption(&what)
}

impl SnapshotStore for LentDisk {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        Ok(self.disk().durable().listed_metas())
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        let disk = self.disk();
        let descriptions = disk.durable().corrupt.descriptions.iter().rev();
        let named =
            descriptions.map(|last| store_error(CorruptionError(format!("snapshot {last}"))));
        Ok(named.collect())
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Ok(Box::new(Sink {
            disk: self.clone(),
            header: header.clone(),
            bytes: Vec::new(),
        }))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.parts.receive(meta)
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let found = self.disk().snapshot(last).map_err(store_error)?;
        let found = found.and_then(|machine| Some((machine.meta()?, machine.saved?)));
        let (meta, bytes) = found.ok_or_else(|| StoreError::Misuse {
            place: PLACE.to_owned(),
            detail: format!("there is no snapshot {last}"),
        })?;
        Ok((meta, Box::new(Cursor::new(bytes))))
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.disk().durable_mut().retain(keep, through);
        Ok(())
    }
}

impl LogStore for LentDisk {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        Ok(self.disk().durable().bounds())
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        let mut disk = self.disk();
        for entry in entries.chunks(1) {
            if let Some(image) = disk.writable() {
                image.append(entry);
            }
        }
        Ok(())
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        if let Some(image) = self.disk().writable() {
            image.truncate(from);
        }
        Ok(())
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        if let Some(image) = self.disk().writable() {
            image.purge(through);
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        if self.disk().is_failing() {
            return Err(StoreError::io(PLACE, "fsync")(io::Error::other(
                "a simulated failure",
            )));
        }
        Ok(()) // Everything is durable already.
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        Ok(())
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        Ok(Box::new(self.clone()))
    }
}

impl StableStore for LentDisk {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        let disk = self.disk();
        let image = disk.durable();
        match key {
            StableKey::HardState if image.corrupt.hard_state => {
                Err(store_error(CorruptionError("term and vote".to_owned())))
            }
            StableKey::HardState if image.hard_state == HardState::default() => Ok(None),
            StableKey::HardState => image.hard_state.to_record().map(Some),
            StableKey::Identity => image
                .owner_records
                .identity
                .map(|identity| identity.to_record())
                .transpose(),
            StableKey::FormerIncarnations => {
                let former = image.former.as_ref();
                former.map(StableRecord::to_record).transpose()
            }
            _ => Ok(image.owner_records.others.get(key.name()).cloned()),
        }
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.set_with_log(key, value)?;
        self.sync()
    }

    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        let mut disk = self.disk();
        let Some(image) = disk.writable() else {
            return Ok(());
        };
        match key {
            StableKey::HardState => {
                image.hard_state = HardState::from_record(value)?;
                image.corrupt.hard_state = false;
            }
            StableKey::FormerIncarnations => {
                image.former = Some(FormerIncarnations::from_record(value)?);
            }
            StableKey::Identity => {
                image.owner_records.identity = Some(Identity::from_record(value)?);
            }
            _ => drop(
                image
                    .owner_records
                    .others
                    .insert(key.name(), value.to_vec()),
            ),
        }
        Ok(())
    }
}

impl LogReader for LentDisk {
    fn read(&mut self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        let requested = range.start;
        let disk = self.disk();
        let read = disk.read(range, bytes_max).map_err(store_error)?;
        read.ok_or_else(|| StoreError::Purged {
            requested,
            purged: disk.durable().purged().id.index,
        })
    }
}

/// A snapshot that is being written.
struct Sink {
    disk: LentDisk,
    header: SnapshotHeader,
    bytes: Vec<u8>,
}

impl io::Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for Sink {
    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let (meta, machine) = Machine::saved(self.header, Bytes::from(self.bytes));
        self.disk.disk().keep_snapshot(meta.clone(), machine);
        Ok(meta)
    }

    fn discard(self: Box<Self>) {}
}
