//! Looks for, moves and removes the files of a store, with errors that name them.

use std::path::Path;
use std::{fs, io};

use super::directory::sync_directory;
use crate::store::StoreError;

/// The name of a path in errors.
pub fn place(path: &Path) -> String {
    path.display().to_string()
}

/// Whether something is at `path`.
///
/// # Errors
/// [`StoreError::Io`] if the system cannot tell.
pub fn exists(path: &Path) -> Result<bool, StoreError> {
    path.try_exists()
        .map_err(StoreError::io(place(path), "look for"))
}

/// Durably moves a file or a directory. The new name is fsynced first, so that a crash cannot lose both.
///
/// # Errors
/// [`StoreError::Io`].
pub fn rename(from: &Path, to: &Path) -> Result<(), StoreError> {
    fs::rename(from, to).map_err(StoreError::io(place(from), "move"))?;
    [to, from]
        .into_iter()
        .filter_map(Path::parent)
        .try_for_each(sync_directory)
}

/// Removes a directory with everything in it, if it exists. A crash may bring it back.
///
/// # Errors
/// [`StoreError::Io`].
pub fn remove_directory(path: &Path) -> Result<(), StoreError> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io(place(path), "remove")),
    }
}
