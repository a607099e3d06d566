//! Reads the snapshots in a directory that no node has open, without changing it.

use std::path::PathBuf;

use super::FileSnapshotStore;
use super::files::Files;
use crate::id::{LogId, LogIndex};
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::store::support::lock::DirectoryLock;
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

/// The snapshots of a [`FileSnapshotStore`], for reading. Unfinished files, which that store would
/// remove when it is opened, stay. Every call that writes is rejected.
#[derive(Debug)]
pub struct ReadOnlySnapshots {
    place: String,
    /// `None` if the directory is missing. There is no snapshot then.
    store: Option<FileSnapshotStore>,
}

impl ReadOnlySnapshots {
    /// Opens the snapshots in `directory`, which may be missing.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if the directory is open elsewhere, or [`StoreError::Io`].
    pub fn open(directory: impl Into<PathBuf>) -> Result<Self, StoreError> {
        let path = directory.into();
        let place = path.display().to_string();
        let there = path
            .try_exists()
            .map_err(StoreError::io(&place, "look for"))?;
        let files = there.then(|| {
            let lock = DirectoryLock::share(&path)?;
            Ok(Files::new(path, lock))
        });
        let store = files.transpose()?.map(FileSnapshotStore::of);
        Ok(Self { place, store })
    }

    /// Opens the snapshots in `directory` without locking it, so a node may be running there. That
    /// node may remove a listed snapshot before it is opened.
    pub(crate) fn without_lock(directory: PathBuf) -> Self {
        let place = directory.display().to_string();
        let files = Files::new(directory, DirectoryLock::inherited());
        let store = Some(FileSnapshotStore::of(files));
        Self { place, store }
    }

    fn refused<T>(&self) -> Result<T, StoreError> {
        let detail = "the snapshots are open for reading only";
        Err(StoreError::misuse(&self.place, detail))
    }
}

impl SnapshotStore for ReadOnlySnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.store
            .as_ref()
            .map_or(Ok(Vec::new()), SnapshotStore::list)
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        let store = self.store.as_ref();
        store.map_or(Ok(Vec::new()), SnapshotStore::damaged)
    }

    fn create(&self, _: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.refused()
    }

    fn receive(&self, _: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.refused()
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let missing = || StoreError::misuse(&self.place, &format!("there is no snapshot {last}"));
        SnapshotStore::open(self.store.as_ref().ok_or_else(missing)?, last)
    }

    fn retain(&self, _: usize, _: LogIndex) -> Result<(), StoreError> {
        self.refused()
    }
}
