//! A node's stores, opened for reading only.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;

use super::{
    LogBounds, LogReader, LogStore, SnapshotRead, SnapshotStore, StableKey, StableRecord,
    StoreError, Stores,
};
use crate::entry::Entry;
use crate::id::{LogId, LogIndex};
use crate::snapshot::SnapshotMeta;

/// A read-only view of everything that a node stores, for tools that inspect, verify or copy.
///
/// Each store crate has a function that opens its stores like this. It does not change a byte of
/// their files, and fails while a node has them open. [`ReadOnlyStores::of`] gives the same view of
/// stores that are open already.
///
/// One thread owns the value; every call may block.
pub struct ReadOnlyStores {
    bounds: LogBounds,
    log: Box<dyn LogReader>,
    records: BTreeMap<StableKey, Vec<u8>>,
    snapshots: Arc<dyn SnapshotStore>,
    /// Keeps the store open for the reader.
    _owner: Option<Box<dyn LogStore>>,
    /// The values passed to `keeping`. They are dropped after everything else.
    kept: Vec<Box<dyn Any + Send>>,
}

impl ReadOnlyStores {
    /// For store crates: combines parts that are open for reading. `records` are the stable records
    /// that exist.
    pub fn new(
        bounds: LogBounds,
        log: Box<dyn LogReader>,
        records: BTreeMap<StableKey, Vec<u8>>,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Self {
        Self {
            bounds,
            log,
            records,
            snapshots,
            _owner: None,
            kept: Vec::new(),
        }
    }

    /// Turns open stores into read-only ones.
    ///
    /// # Errors
    /// [`StoreError`] if they cannot be read.
    pub fn of(stores: Stores) -> Result<Self, StoreError> {
        let mut records = BTreeMap::new();
        for key in StableKey::ALL {
            if let Some(value) = stores.stable.get(key)? {
                records.insert(key, value);
            }
        }
        Ok(Self {
            bounds: stores.log.bounds()?,
            log: stores.log.reader()?,
            records,
            snapshots: stores.snapshots,
            _owner: Some(stores.log),
            kept: Vec::new(),
        })
    }

    /// For store crates: keeps `what` until the stores are closed, for instance a temporary
    /// directory that holds them.
    #[must_use]
    pub fn keeping(mut self, what: impl Any + Send) -> Self {
        self.kept.push(Box::new(what));
        self
    }

    /// The bounds of the log.
    pub fn bounds(&self) -> LogBounds {
        self.bounds
    }

    /// Reads entries, as [`LogReader::read`].
    ///
    /// # Errors
    /// As [`LogReader::read`].
    pub fn read(
        &mut self,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.log.read(range, bytes_max)
    }

    /// The log and the snapshots, for reading both at once.
    pub(crate) fn parts(&mut self) -> (&mut dyn LogReader, &dyn SnapshotStore) {
        (self.log.as_mut(), self.snapshots.as_ref())
    }

    /// The snapshots, which may keep the store open.
    pub(crate) fn snapshot_store(&self) -> Arc<dyn SnapshotStore> {
        Arc::clone(&self.snapshots)
    }

    /// A stable record; `None` if it was never stored.
    ///
    /// # Errors
    /// As [`StableRecord::load`].
    pub fn record<R: StableRecord>(&self) -> Result<Option<R>, StoreError> {
        let stored = self.records.get(&R::KEY);
        stored.map(|record| R::from_record(record)).transpose()
    }

    /// The finished snapshots, the newest first, as [`SnapshotStore::list`].
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    pub fn snapshots(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.snapshots.list()
    }

    /// The snapshots that cannot be listed, as [`SnapshotStore::damaged`].
    ///
    /// # Errors
    /// [`StoreError`] if the storage fails.
    pub fn damaged_snapshots(&self) -> Result<Vec<StoreError>, StoreError> {
        self.snapshots.damaged()
    }

    /// Opens a snapshot, as [`SnapshotStore::open`].
    ///
    /// # Errors
    /// As [`SnapshotStore::open`].
    pub fn open_snapshot(
        &self,
        last: LogId,
    ) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        self.snapshots.open(last)
    }
}

impl fmt::Debug for ReadOnlyStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ReadOnlyStores")
            .field("bounds", &self.bounds)
            .finish_non_exhaustive()
    }
}
