//! Measures a data directory whose folders are on several disks.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{content_of, is_on_different_disk};
use crate::store::StoreError;
use crate::store::support::directory::{file_bytes, free_bytes};
use crate::store::support::names::{ACTIVE, FIRST_STATE, is_store_folder};

/// The folders for the files of state machines, and for the copies of deleted replicas.
const NODE_FOLDERS: [&str; 2] = ["states", "set-aside"];

/// The free space on the fullest of the disks of a data directory, in bytes. `None` as for
/// [`free_bytes`].
pub fn least_free_bytes(data: &Path) -> Option<u64> {
    fullest_disk(data).map(|(free, _)| free)
}

/// As [`least_free_bytes`], with a folder on that disk.
pub(crate) fn fullest_disk(data: &Path) -> Option<(u64, PathBuf)> {
    let disks = on_other_disks(data).into_iter().chain([data.to_owned()]);
    // A folder that cannot be measured must not hide the others.
    disks
        .filter_map(|path| Some((free_bytes(&path).ok()??, path)))
        .min()
}

/// The folders of a data directory that are on a different disk, and to which the node itself
/// writes.
pub(crate) fn on_other_disks(data: &Path) -> Vec<PathBuf> {
    let names = content_of(data).unwrap_or_default().into_iter();
    names
        .filter(|name| is_written_by_node(data, name))
        .map(|name| data.join(name))
        .filter(|path| path.is_dir() && is_on_different_disk(path, data))
        .collect()
}

fn is_written_by_node(data: &Path, name: &str) -> bool {
    is_store_folder(name) || NODE_FOLDERS.contains(&name) || is_state_directory(&data.join(name))
}

/// Whether a state machine has opened `path` as its `StateDirectory`.
fn is_state_directory(path: &Path) -> bool {
    let has = |name| path.join(name).exists();
    has("lock") && (has(ACTIVE) || has(FIRST_STATE))
}

/// The free space for new snapshots in the folder `snapshots`. It is `data_free`, the free space of
/// the data directory, unless the folder is on a different disk.
pub(crate) fn room_in(
    snapshots: &Path,
    data: &Path,
    data_free: Option<u64>,
) -> Result<Option<u64>, StoreError> {
    match is_on_different_disk(snapshots, data) {
        true => free_bytes(snapshots),
        false => Ok(data_free),
    }
}

/// The size of the files in `directory`, in the directories within, and in those to which it has
/// links. Files that are removed meanwhile may be missing. A directory that this process may not
/// read, such as `lost+found`, is not the node's and counts as empty.
///
/// # Errors
/// [`StoreError::Io`].
pub(crate) fn stored_bytes(directory: &Path) -> Result<u64, StoreError> {
    let roots = roots_of(directory)?;
    roots.iter().map(|root| bytes_within(root)).sum()
}

fn bytes_within(directory: &Path) -> Result<u64, StoreError> {
    use io::ErrorKind::{NotFound, PermissionDenied};
    let place = directory.display().to_string();
    let listed = match fs::read_dir(directory) {
        Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => return Ok(0),
        listed => listed.map_err(StoreError::io(&place, "list"))?,
    };
    let mut bytes = 0;
    for item in listed {
        let item = item.map_err(StoreError::io(&place, "list"))?;
        bytes += match item.metadata() {
            Ok(found) if found.is_dir() => bytes_within(&item.path())?,
            Ok(found) => file_bytes(&found),
            Err(error) if matches!(error.kind(), NotFound | PermissionDenied) => 0,
            Err(error) => return Err(StoreError::io(&place, "measure the files")(error)),
        };
    }
    Ok(bytes)
}

/// The data directory, and the targets of its links. None of them is within a different one.
fn roots_of(data: &Path) -> Result<Vec<PathBuf>, StoreError> {
    let paths = content_of(data)?.into_iter().map(|name| data.join(name));
    let links = paths.filter(|path| path.is_symlink() && path.is_dir());
    let mut roots: Vec<PathBuf> = links
        .chain([data.to_owned()])
        .filter_map(|path| path.canonicalize().ok())
        .collect();

    // A path sorts right before the paths within it, so `dedup_by` removes those.
    roots.sort();
    roots.dedup_by(|path, outer| path.starts_with(outer));
    Ok(roots)
}
