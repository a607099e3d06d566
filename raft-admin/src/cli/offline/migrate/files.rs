//! The marks of a migration, and the files in a data directory that are not part of the store.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use raft_backends::StoreConfig;
use raft_core::store::{create_directory, publish, sync_directory};

/// A mark before it is renamed.
const MARK_ASIDE: &str = "migration-mark.tmp";
/// The names that say nothing about the use of a directory.
const IGNORED: [&str; 2] = ["lost+found", MARK_ASIDE];

/// An absolute path without links, of which the end need not exist.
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

pub(super) fn is_unused(directory: &Path) -> io::Result<bool> {
    Ok(!directory.try_exists()? || names_in(directory)?.iter().all(|name| is_ignored(name)))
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
pub(super) fn copy_others(from: &StoreConfig, to: &StoreConfig) -> io::Result<()> {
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
        copy(&original, &to.directory.join(&name)).map_err(named)?;
    }
    sync(&to.directory)
}

/// Durably moves the contents of `folder` into `parent`, and removes the folder.
pub(super) fn move_up(folder: &Path, parent: &Path) -> io::Result<()> {
    if folder.try_exists()? {
        for name in names_in(folder)? {
            fs::rename(folder.join(&name), parent.join(&name))?;
        }
        sync(parent)?;
        fs::remove_dir(folder)?;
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
        #[cfg(unix)]
        std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
        #[cfg(not(unix))]
        return Err(io::Error::other(
            "it has a link: replace that with its files",
        ));
    }
    Ok(())
}

fn others_in(store: &StoreConfig) -> io::Result<Vec<OsString>> {
    let mut names = names_in(&store.directory)?;
    names.retain(|name| !is_ignored(name) && !store.owns(&name.to_string_lossy()));
    Ok(names)
}

fn is_ignored(name: &OsStr) -> bool {
    IGNORED.iter().any(|it| name == *it)
}

fn names_in(directory: &Path) -> io::Result<Vec<OsString>> {
    fs::read_dir(directory)?
        .map(|it| Ok(it?.file_name()))
        .collect()
}

fn sync(directory: &Path) -> io::Result<()> {
    sync_directory(directory).map_err(io::Error::other)
}
