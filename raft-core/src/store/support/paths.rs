//! Looks for, moves and removes the files of a store, with errors that name them.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;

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

/// The sorted names in a directory. There are none if it is missing or is not a directory.
///
/// # Errors
/// [`StoreError::Io`].
pub fn names_in(directory: &Path) -> Result<Vec<String>, StoreError> {
    let failed = || StoreError::io(place(directory), "list");
    let items = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
            return Ok(Vec::new());
        }
        listed => listed.map_err(failed())?,
    };

    let mut names = Vec::new();
    for item in items {
        let name = item.map_err(failed())?.file_name();
        names.push(name.to_string_lossy().into_owned());
    }
    names.sort();
    Ok(names)
}

/// Durably moves a file or a directory. The new name is fsynced first, so that a crash cannot lose
/// both.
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
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed.map_err(StoreError::io(place(path), "remove")),
    }
}
