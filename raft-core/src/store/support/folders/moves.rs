//! Moves the content of a *pinned* folder as atomically as a rename moves an ordinary folder. A
//! pinned folder is a symbolic link or a mount point, so it cannot be renamed itself. The node
//! keeps its own files there in the subfolder `raft-disk` (see the parent module).
//!
//! | move | takes effect when, in `raft-disk` | then |
//! |---|---|---|
//! | out | `NAME.leaving` is created | the content moves into it, and it is renamed to `NAME` |
//! | in | the new content gets the name `arriving` | the content moves up, and `arriving` is removed |
//!
//! The next process that locks the data directory completes an interrupted move.

use std::path::{Path, PathBuf};
use std::{fs, io};

use super::{
    ARRIVING, LEAVING, Move, OWN, beside, content_of, holds_data, interrupted, is_pinned, remove,
};
use crate::store::StoreError;
use crate::store::support::directory::{create_directory, publish, sync_directory, sync_whole};
use crate::store::support::paths::{exists, place, remove_directory, rename};

/// The subfolder of `raft-disk` that [`stage_on_own_disk`] creates.
const STAGED: &str = "staged";
/// The temporary name of content that is being copied from a different disk.
const COPYING: &str = "copying";

/// Durably moves a file or a folder. `to` is missing or empty.
///
/// If `to` is pinned, it gets the content. If `from` is pinned, its content stays on its disk, and
/// `to` becomes a link to it. A path [`beside`] a folder needs neither a copy nor a link.
///
/// # Errors
/// [`StoreError::Io`]. The call may be repeated.
pub fn move_folder(from: &Path, to: &Path) -> Result<(), StoreError> {
    if is_pinned(to) {
        move_in(from, to)
    } else if is_pinned(from) {
        move_out(from, to)
    } else {
        rename(from, to)
    }
}

/// As [`publish`], and `name` may be pinned.
///
/// # Errors
/// [`StoreError::Io`].
pub fn publish_folder(finished: &Path, name: &Path) -> Result<(), StoreError> {
    if !is_pinned(name) {
        return publish(finished, name);
    }
    sync_whole(finished)?;
    move_in(finished, name)
}

/// If `folder` is pinned, makes `staged` a link to an empty folder on its disk. New content for
/// `folder` then needs no room elsewhere.
///
/// # Errors
/// [`StoreError::Io`].
pub fn stage_on_own_disk(folder: &Path, staged: &Path) -> Result<(), StoreError> {
    if !is_pinned(folder) {
        return Ok(());
    }
    discard_staged(folder)?;

    let target = beside(folder, STAGED);
    create_directory(&target)?;
    link(staged, &resolve(folder)?.join(OWN).join(STAGED))
}

/// Frees the space that was taken after [`stage_on_own_disk`].
///
/// # Errors
/// [`StoreError::Io`].
pub fn discard_staged(folder: &Path) -> Result<(), StoreError> {
    match is_pinned(folder) {
        true => remove_directory(&beside(folder, STAGED)),
        false => Ok(()),
    }
}

/// Creates the folder `name` of a data directory on the disk of its pinned folder `pinned`, behind
/// a link.
///
/// # Errors
/// [`StoreError::Io`].
pub fn create_on_disk_of(directory: &Path, pinned: &str, name: &str) -> Result<(), StoreError> {
    // A relative link survives a move of the data directory.
    let target = Path::new(pinned).join(OWN).join(name);
    create_directory(&directory.join(&target))?;
    link(&directory.join(name), &target)
}

/// Durably moves the files of a folder into a different one, also across disks. A crash leaves each
/// file in one of them, or in both.
///
/// # Errors
/// [`StoreError::Io`]. The call may be repeated.
pub fn move_files(from: &Path, to: &Path) -> Result<(), StoreError> {
    create_directory(to)?;
    for name in content_of(from)? {
        let (old, new) = (from.join(&name), to.join(&name));
        if !rename_on_same_disk(&old, &new)? {
            let unfinished = to.join(COPYING).with_extension("tmp");
            remove(&unfinished)?;
            copy(&old, &unfinished)?;
            publish(&unfinished, &new)?;
            remove(&old)?;
        }
    }
    sync_directory(from)
}

/// Durably moves a file out of one of a data directory's folders. If that is pinned, the file stays
/// on its disk, and `to` becomes a link.
pub(crate) fn set_file_aside(file: &Path, to: &Path) -> Result<(), StoreError> {
    let folders = file.ancestors().skip(1);
    let folder = folders.take_while(|folder| !to.starts_with(folder)).last();
    let pinned = folder.filter(|folder| is_pinned(folder));
    let name = pinned.and_then(|folder| to.strip_prefix(folder.parent()?).ok());
    let Some((folder, name)) = pinned.zip(name) else {
        return rename(file, to);
    };

    let kept = resolve(folder)?.join(OWN).join(name);
    kept.parent().map_or(Ok(()), create_directory)?;
    link(to, &kept)?;
    rename(file, &kept)
}

/// Completes the interrupted moves of all folders in a data directory, which no node may be using.
///
/// # Errors
/// [`StoreError::Io`].
pub fn finish_moves(directory: &Path) -> Result<(), StoreError> {
    for name in content_of(directory)? {
        // Also skips the application's folders that this process may not enter.
        let folder = directory.join(name);
        if folder.join(OWN).is_dir() {
            finish(&folder)?;
        }
    }
    Ok(())
}

fn move_out(folder: &Path, to: &Path) -> Result<(), StoreError> {
    finish(folder)?;
    if !holds_data(folder)? {
        return Ok(());
    }

    let own = folder.join(OWN);
    let name = match to.strip_prefix(&own) {
        Ok(name) => name.display().to_string(),
        Err(_) => {
            let name = free_name(&own)?;
            // The link dangles until the move is complete, so `to` does not exist too early.
            link(to, &resolve(folder)?.join(OWN).join(&name))?;
            name
        }
    };

    create_directory(&own.join(name + LEAVING))?;
    finish(folder)
}

fn free_name(own: &Path) -> Result<String, StoreError> {
    let mut number = 1;
    loop {
        let name = format!("damaged-{number}");
        if !exists(&own.join(&name))? {
            return Ok(name);
        }
        number += 1;
    }
}

fn move_in(from: &Path, folder: &Path) -> Result<(), StoreError> {
    finish(folder)?;
    let own = folder.join(OWN);
    create_directory(&own)?;

    let arriving = own.join(ARRIVING);
    if !rename_on_same_disk(&resolve(from)?, &arriving)? {
        let copying = own.join(COPYING);
        remove_directory(&copying)?;
        copy(from, &copying)?;
        publish(&copying, &arriving)?;

        // Rename the original before removing it, so that it vanishes atomically. The caller
        // repeats the move as long as the original exists, and must not find half of it.
        let copied = from.with_file_name(OWN);
        remove_directory(&copied)?;
        rename(from, &copied)?;
        remove_directory(&copied)?;
    }
    finish(folder)
}

/// Completes the move of a folder, if one has taken effect.
fn finish(folder: &Path) -> Result<(), StoreError> {
    let own = folder.join(OWN);
    match interrupted(folder)? {
        None => Ok(()),
        Some(Move::In) => {
            let arriving = own.join(ARRIVING);
            move_content(&arriving, folder)?;
            remove_directory(&arriving)?;
            sync_directory(&own)
        }
        Some(Move::Out { name }) => {
            let leaving = own.join(format!("{name}{LEAVING}"));
            move_content(folder, &leaving)?;
            rename(&leaving, &own.join(name))
        }
    }
}

fn move_content(from: &Path, to: &Path) -> Result<(), StoreError> {
    // A killed process may have begun the move without an fsync.
    [from, to]
        .into_iter()
        .filter_map(Path::parent)
        .filter(|parent| parent.ends_with(OWN))
        .try_for_each(sync_directory)?;

    for name in content_of(from)? {
        let (old, new) = (from.join(&name), to.join(&name));
        // After a repeated copy from a different disk, the target may exist already.
        if new.is_dir() {
            remove(&new)?;
        }
        fs::rename(&old, new).map_err(StoreError::io(place(&old), "move"))?;
    }
    [to, from].into_iter().try_for_each(sync_directory)
}

/// Durably renames `from`. Returns false, and changes nothing, if the paths are on different disks.
fn rename_on_same_disk(from: &Path, to: &Path) -> Result<bool, StoreError> {
    match rename(from, to) {
        Err(StoreError::Io { source, .. }) if source.kind() == io::ErrorKind::CrossesDevices => {
            Ok(false)
        }
        renamed => renamed.map(|()| true),
    }
}

fn copy(from: &Path, to: &Path) -> Result<(), StoreError> {
    if !from.is_dir() {
        let copied = fs::copy(from, to).map(drop);
        return copied.map_err(StoreError::io(place(from), "copy"));
    }

    create_directory(to)?;
    for name in content_of(from)? {
        copy(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

/// Durably creates a symbolic link. It replaces one that an interrupted attempt has left.
fn link(path: &Path, target: &Path) -> Result<(), StoreError> {
    if path.is_symlink() {
        remove(path)?;
    }
    let parent = path.parent().unwrap_or(Path::new("."));
    create_directory(parent)?;

    #[cfg(unix)]
    let linked = std::os::unix::fs::symlink(target, path);
    #[cfg(not(unix))]
    let linked = Err(io::Error::other(format!(
        "cannot link to {}",
        place(target)
    )));
    linked.map_err(StoreError::io(place(path), "create the link"))?;
    sync_directory(parent)
}

fn resolve(path: &Path) -> Result<PathBuf, StoreError> {
    path.canonicalize()
        .map_err(StoreError::io(place(path), "resolve"))
}
