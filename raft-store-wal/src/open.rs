//! The public functions that open and rebuild the stores of a lone node, which runs a single group.

use std::path::Path;
use std::sync::Arc;

use raft_core::internal::stores::{WriteSize, with_reserve};
use raft_core::store::{FileSnapshotStore, StoreError, Stores};
use raft_storage_common::stores;

use crate::config::WalConfig;
use crate::directory::{Segments, open_log, snapshots_of};
use crate::group::Group;
use crate::state::FIRST_GROUP;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Reads and verifies the whole log.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a
/// file in it has changed or is missing, [`StoreError::Misuse`] for a log that several groups
/// share, which only [`open_host`](crate::open_host) continues, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &WalConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(directory: impl AsRef<Path>, config: &WalConfig) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    let wal = with_reserve(directory, WriteSize::Small, || open_log(directory, config))?;
    let snapshots = FileSnapshotStore::open(snapshots_of(directory, FIRST_GROUP))?;

    let group = Arc::new(Group::new(Arc::new(wal)));
    stores(group, Arc::new(snapshots.within(directory)))
}

raft_storage_common::rebuild_functions!(
    /// [`StoreError::Misuse`] for a log that several groups share.
    WalConfig,
    |_| Segments
);
