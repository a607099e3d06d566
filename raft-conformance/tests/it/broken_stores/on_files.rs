//! Opens the snapshot store on real files with one deliberate bug, for the suites that need files.

use std::path::Path;
use std::sync::Arc;

use raft_conformance::{OnDirectory, directory};
use raft_core::memory::MemoryStores;
use raft_core::store::{FileSnapshotStore, StoreError, Stores};
use tempfile::TempDir;

use crate::broken_stores::broken::{Fault, Remembered};
use crate::broken_stores::snapshots::BrokenSnapshots;

/// A store with this fault, or a correct one.
pub(crate) fn on_files(fault: Option<Fault>) -> OnDirectory<TempDir> {
    OnDirectory::new(directory, move |directory| open_snapshots(directory, fault))
}

pub(crate) fn open_snapshots(directory: &Path, fault: Option<Fault>) -> Result<Stores, StoreError> {
    let snapshots = Arc::new(FileSnapshotStore::open(directory)?);
    Ok(Stores {
        snapshots: Arc::new(BrokenSnapshots::new(snapshots, Remembered::new(fault))),
        ..MemoryStores::new().open()
    })
}
