//! Opens and rebuilds the stores of a single group.

use std::path::Path;

use raft_core::store::{StoreError, Stores};
use raft_storage_common::Format;

use crate::config::WalConfig;
use crate::directory::Segments;
use crate::groups::open_groups;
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
    open_groups(directory, config)?.open(FIRST_GROUP)
}

/// As [`open_with`], but rebuilds the stores if they are corrupt: see [`rebuild`].
///
/// # Errors
/// As [`rebuild`], and [`StoreError::InUse`].
pub fn open_or_rebuild(
    directory: impl AsRef<Path>,
    config: &WalConfig,
) -> Result<Stores, StoreError> {
    let directory = directory.as_ref();
    match open_with(directory, config) {
        Err(error) if error.is_damage() => rebuild(directory, config, &error.to_string()),
        opened => opened,
    }
}

/// Replaces the stores in `directory` by new ones, for `reason`, and opens them. Use this if the stores
/// were found corrupt, here or by their node, or if their disk was lost.
///
/// The old files are moved into `damaged-1` (then `-2`, `-3`), and none is deleted. The new stores are
/// empty, apart from intact snapshots, and record that every former incarnation of the node is over. A node
/// that is started on them abstains from elections, gets the lost data from the leader, and becomes a voter
/// again without an operator, provided that the others form a quorum without it. It never bootstraps a group:
/// an initial membership is ignored. So do not call this if no other node has the data.
///
/// Stop the node and drop every handle to it first, because a handle keeps the snapshots open.
///
/// After a crash at any moment the next opening completes the rebuild, whichever function it calls.
///
/// # Errors
/// [`StoreError::Moved`] or [`StoreError::Unfinished`] for stores whose data was moved away, or did not
/// arrive completely; [`StoreError::KeepsFailing`] for a directory that was rebuilt three times already;
/// [`StoreError::Misuse`] for a log that [several groups](crate::WalGroups) share; [`StoreError::InUse`],
/// [`StoreError::Io`].
#[doc(alias = "repair")]
pub fn rebuild(
    directory: impl AsRef<Path>,
    config: &WalConfig,
    reason: &str,
) -> Result<Stores, StoreError> {
    Segments.rebuild(directory.as_ref(), reason)?;
    open_with(directory, config)
}
