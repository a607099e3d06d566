//! The directory `states/ID`, in which a replica's state machine keeps its files.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::StateMachineError;
use raft_core::id::GroupId;
use raft_core::internal::stores::{private_directory, remove_folder};
use raft_core::store::{file_bytes, sync_directory};

use super::new_database::NewDatabaseMarker;

/// The folder in the data directory that has a folder for each group.
pub(crate) const STATES: &str = "states";

/// The size of the files in a group's directory, in bytes. It is an estimate, so a file that cannot be
/// measured counts as empty.
pub(crate) fn state_bytes(data_directory: &Path, group: GroupId) -> u64 {
    bytes_within(&directory_of(data_directory, group))
}

pub(super) fn bytes_within(directory: &Path) -> u64 {
    let Ok(items) = fs::read_dir(directory) else {
        return 0;
    };
    let sizes = items.flatten().map(|item| match item.metadata() {
        Ok(found) if found.is_dir() => bytes_within(&item.path()),
        Ok(found) => file_bytes(&found),
        Err(_) => 0,
    });
    sizes.sum()
}

pub(super) fn create_directory(directory: &Path) -> Result<(), StateMachineError> {
    let created = private_directory().recursive(true).create(directory);
    created.map_err(|error| {
        StateMachineError::new(format!("cannot create {}: {error}", directory.display()))
    })
}

pub(super) fn remove_directory(
    data_directory: &Path,
    group: GroupId,
) -> Result<(), StateMachineError> {
    let directory = directory_of(data_directory, group);
    NewDatabaseMarker::of(&directory).remove()?;
    remove_folder(&directory).map_err(StateMachineError::new)?;
    fsync_states(data_directory)
}

pub(super) fn fsync_states(data_directory: &Path) -> Result<(), StateMachineError> {
    let states = data_directory.join(STATES);
    if states.try_exists()? {
        sync_directory(&states).map_err(StateMachineError::new)?;
    }
    Ok(())
}

pub(super) fn directory_of(data_directory: &Path, group: GroupId) -> PathBuf {
    data_directory.join(STATES).join(group.get().to_string())
}
