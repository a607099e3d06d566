//! The file operations of a migration: its marker files, and copying the files in a data directory
//! that are not part of the store.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use raft_backends::StoreConfig;
use raft_core::internal::stores::{holds_data, is_of_disk, move_folder};
use raft_core::store::{create_directory, publish, sync_directory};

/// The temporary name of a marker file while it is written.
const MARK_ASIDE: &str = "migration-mark.tmp";

/// Makes a path absolute and resolves its links. Its last components need not exist.
pub(super) fn resolve(path: &Path) -> io::Result<PathBuf> {
    match (path.canonicalize(), path.parent(), path.file_name()) {
        (Err(error), Some(parent), Some(name)) if error.kind() == ErrorKind::NotFound => {
            Ok(resolve(parent)?.join(name))
        }
        (resolved, ..) => resolved,
    }
}

/// Durably creates `directory` with the permissions of `original`. One that exists, such as a mount point, keeps its own.
pub(super) fn create_like(original: &Path, directory: &Path) -> io::Result<()> {
    if directory.is_dir() {
        return Ok(());
    }

    create_directory(directory).map_err(io::Error::other)?;
    fs::set_permissions(directory, original.metadata()?.permissions())
}

/// Durably creates the file `name`, which refers to the `other` directory.
pub(super) fn mark(directory: &Path, name: &str, other: &Path) -> io::Result<()> {
    let aside = directory.join(MARK_ASIDE);
    fs::write(&aside, other.display().to_string())?;
    publish(&aside, &directory.join(name)).map_err(io::Error::other)
}

pub(super) fn is_marked(directory: &Path, name: &str, other: &Path) -> io::Result<bool> {
    match fs::read_to_string(directory.join(name)) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        read => Ok(read? == other.display().to_string()),
    }
}

pub(super) fn unmark(directory: &Path, name: &str) -> io::Result<()> {
    fs::remove_file(directory.join(name))?;
    sync(directory)
}

/// Whether `directory` is missing, or has only empty folders, such as a link for the log.
pub(super) fn is_unused(directory: &Path) -> io::Result<bool> {
    if !directory.try_exists()? {
        return Ok(true);
    }

    for name in names_in(directory)? {
        if !is_ignored(&name) && holds_data(&directory.join(name)).map_err(io::Error::other)? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Removes the files that an earlier attempt has [copied](copy_others).
pub(super) fn remove_others(store: &StoreConfig) -> io::Result<()> {
    if !store.directory.try_exists()? {
        return Ok(());
    }

    for name in others_in(store)? {
        let outdated = store.directory.join(name);
        if outdated.symlink_metadata()?.is_dir() {
            fs::remove_dir_all(outdated)?;
        } else {
            fs::remove_file(outdated)?;
        }
    }
    Ok(())
}

/// Durably copies the files that the store of `from` does not own, such as state machines and copies of deleted replicas.
/// `to` is a folder in the new data directory `target`.
pub(super) fn copy_others(from: &StoreConfig, to: &StoreConfig, target: &Path) -> io::Result<()> {
    let store = to.name();
    if let Some(name) = others_in(to)?.first() {
        return Err(io::Error::other(format!(
            "the {store} store has created {name:?}: make its `StoreProvider::owns` accept that name"
        )));
    }

    for name in others_in(from)? {
        let original = from.directory.join(&name);
        if to.owns(&name.to_string_lossy()) {
            return Err(io::Error::other(format!(
                "the {store} store needs the name of {}: move that out of the data directory",
                original.display()
            )));
        }

        let named =
            |error| io::Error::other(format!("cannot copy {}: {error}", original.display()));
        let copied = to.directory.join(&name);
        match original.canonicalize() {
            // The operator has created this folder in the target, so copy the contents into it.
            Ok(resolved) if resolved.is_dir() && target.join(&name).is_dir() => {
                copy(&resolved, &copied)
            }
            // A relative link would lead elsewhere from the new data directory.
            Ok(resolved) if !resolved.starts_with(&from.directory) => link(&resolved, &copied),
            Ok(_) | Err(_) => copy(&original, &copied),
        }
        .map_err(named)?;
    }
    sync(&to.directory)
}

/// Durably moves the contents of `folder` into `parent`, and removes the folder.
pub(super) fn move_up(folder: &Path, parent: &Path) -> io::Result<()> {
    if folder.try_exists()? {
        for name in names_in(folder)? {
            let (from, to) = (folder.join(&name), parent.join(&name));
            // Only a folder that the operator has prepared is there already.
            if to.is_dir() {
                move_folder(&from, &to).map_err(io::Error::other)?;
            } else {
                fs::rename(from, to)?;
            }
        }
        sync(parent)?;
        fs::remove_dir_all(folder)?;
    }
    sync(parent)
}

/// Sockets and pipes hold no data, and are left out.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let metadata = from.symlink_metadata()?;
    if metadata.is_dir() {
        fs::create_dir(to)?;
        for name in names_in(from)? {
            copy(&from.join(&name), &to.join(&name))?;
        }
        fs::set_permissions(to, metadata.permissions())?;
        sync(to)?;
    } else if metadata.is_file() {
        let mut file = File::create_new(to)?;
        file.set_permissions(metadata.permissions())?;
        io::copy(&mut File::open(from)?, &mut file)?;
        file.sync_all()?;
    } else if metadata.is_symlink() {
        link(&fs::read_link(from)?, to)?;
    }
    Ok(())
}

#[cfg(unix)]
fn link(target: &Path, path: &Path) -> io::Result<()> {
    std::os::unix::fs::symlink(target, path)
}

#[cfg(not(unix))]
fn link(_: &Path, _: &Path) -> io::Result<()> {
    Err(io::Error::other(
        "it has a link: replace that with its files",
    ))
}

fn others_in(store: &StoreConfig) -> io::Result<Vec<OsString>> {
    let mut names = names_in(&store.directory)?;
    names.retain(|name| !is_ignored(name) && !store.owns(&name.to_string_lossy()));
    Ok(names)
}

/// Whether a file does not count when deciding if a directory is in use.
fn is_ignored(name: &OsStr) -> bool {
    name == MARK_ASIDE
}

/// Lists a directory, without the names that belong to the file system, such as `lost+found`.
fn names_in(directory: &Path) -> io::Result<Vec<OsString>> {
    let names = fs::read_dir(directory)?.map(|item| Ok(item?.file_name()));
    let mut names = names.collect::<io::Result<Vec<_>>>()?;
    names.retain(|name| !is_of_disk(&name.to_string_lossy()));
    Ok(names)
}

fn sync(directory: &Path) -> io::Result<()> {
    sync_directory(directory).map_err(io::Error::other)
}
