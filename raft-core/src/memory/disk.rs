//! The simulated disk that the memory stores share. Only its latest opening may use it, as with a
//! file lock.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::log_image::{LogImage, PLACE};
use crate::id::LogId;
use crate::snapshot::SnapshotMeta;
use crate::store::{StableKey, StoreError};

/// All stored data.
#[derive(Default)]
pub(super) struct Disk {
    /// Incremented each time the stores are opened or crash, which invalidates all earlier handles.
    pub(super) opening: u64,
    /// Whether every write fails.
    pub(super) broken: bool,
    pub(super) log: LogImage,
    pub(super) stable: BTreeMap<StableKey, Vec<u8>>,
    pub(super) snapshots: BTreeMap<LogId, (SnapshotMeta, Bytes)>,
    /// The snapshot that is being received, or whose transfer was interrupted.
    pub(super) partial: Option<Partial>,
    /// The number of attempts to receive a snapshot.
    pub(super) attempts: u64,
}

/// A partly received snapshot.
pub(super) struct Partial {
    pub(super) meta: SnapshotMeta,
    pub(super) data: Vec<u8>,
    /// The attempt that may write.
    pub(super) attempt: u64,
}

impl Disk {
    /// Stores a finished snapshot.
    pub(super) fn keep(&mut self, meta: &SnapshotMeta, data: Vec<u8>) {
        self.snapshots
            .insert(meta.id(), (meta.clone(), data.into()));
        let overtaken = |partial: &mut Partial| partial.meta.id().index <= meta.id().index;
        self.partial.take_if(overtaken);
    }
}

/// Access to the disk. It becomes invalid when the disk is opened again.
#[derive(Clone)]
pub(super) struct Handle {
    pub(super) disk: Arc<Mutex<Disk>>,
    pub(super) opening: u64,
}

impl Handle {
    /// Locks the disk for reading.
    pub(super) fn read(&self) -> Result<MutexGuard<'_, Disk>, StoreError> {
        let disk = lock(&self.disk);
        if disk.opening == self.opening {
            Ok(disk)
        } else {
            Err(StoreError::InUse {
                place: PLACE.to_owned(),
            })
        }
    }

    /// Locks the disk for writing.
    pub(super) fn write(
        &self,
        operation: &'static str,
    ) -> Result<MutexGuard<'_, Disk>, StoreError> {
        let disk = self.read()?;
        if disk.broken {
            let source = io::Error::other("the device failed");
            return Err(StoreError::io(PLACE, operation)(source));
        }
        Ok(disk)
    }
}

pub(super) fn lock(disk: &Mutex<Disk>) -> MutexGuard<'_, Disk> {
    // No call leaves the disk half changed, so a panic elsewhere does not corrupt it.
    disk.lock()
}
