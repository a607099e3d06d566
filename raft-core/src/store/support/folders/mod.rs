//! Lets an operator put a folder of the data directory, such as the log, on a separate disk. The
//! node then cannot simply rename or remove that folder.
//!
//! Such a folder, a symbolic link or a mount point, is *pinned*. It belongs to the operator, so
//! only its content is ever moved or removed. An empty folder counts as a missing one. The node
//! keeps everything else that must be on that disk in the subfolder `raft-disk`:
//!
//! ```text
//! raft.wal/            pinned
//!   000...1.segment    the content
//!   lost+found/
//!   raft-disk/
//!     damaged-1/       content that was set aside; the data directory's `damaged-1` has a link to it
//!     owner            the path of the data directory that uses this log
//!     reserve/         disk space that is held back for the log
//!     raft.wal.tmp/    content that is being prepared
//! ```

pub(crate) mod moves;
pub(super) mod owner;
pub(crate) mod space;
pub(super) mod unmounted;

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::directory::{reject_dangling_link, sync_directory};
use super::paths::{names_in, place, remove_directory};
use crate::store::StoreError;

/// An interrupted move of a pinned folder's content. It already counts as done, and must be
/// completed (`moves.rs`).
enum Move {
    /// New content is moving into the pinned folder.
    In,
    /// The content is moving out, into the subfolder `name` of `raft-disk`.
    Out { name: String },
}

/// The suffix and the name in `raft-disk` that mark an interrupted move out and in.
const LEAVING: &str = ".leaving";
const ARRIVING: &str = "arriving";
/// The node's own folder within a pinned one.
pub(super) const OWN: &str = "raft-disk";
/// The folder that a newly formatted file system has at its root.
const LOST_AND_FOUND: &str = "lost+found";

/// Whether a name within a folder belongs to its disk, such as `lost+found`, and is not part of its
/// content.
pub fn is_of_disk(name: &str) -> bool {
    [OWN, LOST_AND_FOUND].contains(&name)
}

/// The sorted names of a folder's content.
///
/// # Errors
/// [`StoreError::Io`].
pub fn content_of(folder: &Path) -> Result<Vec<String>, StoreError> {
    let mut names = names_in(folder)?;
    names.retain(|name| !is_of_disk(name));
    Ok(names)
}

/// Whether `path` is a file, or a folder with content. A move that was interrupted counts as
/// complete.
///
/// # Errors
/// [`StoreError::Misuse`] for a symbolic link whose target is missing, and [`StoreError::Io`].
pub fn holds_data(path: &Path) -> Result<bool, StoreError> {
    match path.metadata() {
        Ok(found) if !found.is_dir() => Ok(true),
        Ok(_) => match interrupted(path)? {
            Some(Move::In) => Ok(true),
            Some(Move::Out { .. }) => Ok(false),
            None => Ok(!content_of(path)?.is_empty()),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            reject_dangling_link(path).map(|()| false)
        }
        Err(error) => Err(StoreError::io(place(path), "look for")(error)),
    }
}

/// Whether `folder` exists, and must stay in its place. Always false outside Unix.
pub fn is_pinned(folder: &Path) -> bool {
    // These names also reveal a mount point that the system does not report.
    let has_disk_names = || {
        [OWN, LOST_AND_FOUND]
            .iter()
            .any(|name| folder.join(name).is_dir())
    };

    cfg!(unix)
        && folder.is_dir()
        && (folder.is_symlink() || has_disk_names() || is_mount_point(folder))
}

/// The path for a folder `name` whose content comes from `folder`, or will go there. It is on the
/// same disk. Its parent may be missing.
pub fn beside(folder: &Path, name: &str) -> PathBuf {
    match is_pinned(folder) {
        true => folder.join(OWN).join(name),
        false => folder.with_file_name(name),
    }
}

/// Removes a folder, or only its content if it is pinned. A crash may bring it back.
///
/// # Errors
/// [`StoreError::Io`].
pub fn remove_folder(folder: &Path) -> Result<(), StoreError> {
    match is_pinned(folder) {
        true => remove_content(folder),
        false => remove_directory(folder),
    }
}

/// Durably removes the content of a folder.
///
/// # Errors
/// [`StoreError::Io`].
pub fn remove_content(folder: &Path) -> Result<(), StoreError> {
    for name in content_of(folder)? {
        remove(&folder.join(name))?;
    }
    sync_directory(folder)
}

fn interrupted(folder: &Path) -> Result<Option<Move>, StoreError> {
    let of_name = |name: &String| match name.strip_suffix(LEAVING) {
        Some(name) => Some(Move::Out {
            name: name.to_owned(),
        }),
        None => (name == ARRIVING).then_some(Move::In),
    };
    Ok(names_in(&folder.join(OWN))?.iter().find_map(of_name))
}

/// Removes a file, a link or a folder, if it exists.
fn remove(path: &Path) -> Result<(), StoreError> {
    match path.symlink_metadata() {
        Ok(found) if !found.is_dir() => {
            fs::remove_file(path).map_err(StoreError::io(place(path), "remove"))
        }
        Ok(_) | Err(_) => remove_directory(path),
    }
}

fn is_mount_point(folder: &Path) -> bool {
    // Ask the kernel first. A bind mount may have the same device as its parent, and yet no rename
    // can cross it.
    #[cfg(target_os = "linux")]
    {
        use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};

        let found = statx(CWD, folder, AtFlags::empty(), StatxFlags::empty());
        if found.is_ok_and(|found| found.stx_attributes.contains(StatxAttributes::MOUNT_ROOT)) {
            return true;
        }
    }
    is_on_different_disk(folder, &folder.join(".."))
}

/// Whether the paths are on different devices. False if the system cannot tell.
pub(super) fn is_on_different_disk(one: &Path, other: &Path) -> bool {
    let devices = device_of(one).zip(device_of(other));
    devices.is_some_and(|(one, other)| one != other)
}

#[cfg(unix)]
fn device_of(path: &Path) -> Option<u64> {
    let found = path.metadata().ok()?;
    Some(std::os::unix::fs::MetadataExt::dev(&found))
}

#[cfg(not(unix))]
fn device_of(_: &Path) -> Option<u64> {
    None
}

#[cfg(target_os = "linux")]
#[cfg(test)]
mod tests;
