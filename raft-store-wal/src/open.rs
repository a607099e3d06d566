//! Opens and rebuilds the stores of a single group.

use std::path::Path;

use raft_core::store::{StoreError, Stores};

use crate::config::WalConfig;
use crate::directory::Segments;
use crate::groups::open_directory;
use crate::state::FIRST_GROUP;

/// Opens the stores in `directory` with default settings; creates them if it is new.
///
/// Reads and verifies the whole log.
///
/// # Errors
/// [`StoreError::InUse`] if another process has the directory open, [`StoreError::Damaged`] if a file in it
/// has changed or is missing, [`StoreError::Io`].
pub fn open(directory: impl AsRef<Path>) -> Result<Stores, StoreError> {
    open_with(directory, &WalConfig::default())
}

/// As [`open`], with settings.
///
/// # Errors
/// As [`open`].
pub fn open_with(directory: impl AsRef<Path>, config: &WalConfig) -> Result<Stores, StoreError> {
    open_directory(directory.as_ref(), config)?.open(FIRST_GROUP)
}

raft_storage_common::rebuild_functions!(
    /// [`StoreError::Misuse`] for a log that [several groups](crate::WalGroups) share.
    WalConfig,
    |_| Segments
);
