//! Recognises the data directory of a different kind of store.
//!
//! To a store that finds its own files missing, such a directory looks new or corrupt. Either way
//! it would open empty, and the node would run without its votes and entries.

use std::path::Path;

use super::directory::reject_dangling_link;
use super::folders::unmounted::reject_unmounted;
use super::folders::{content_of, holds_data};
use super::names::{COMMON_FOLDERS, MAIN_FILES, REBUILD_MARKER, store_of};
use super::paths::{exists, names_in, place};
use crate::store::StoreError;

/// The names that a data directory may have without any store.
const NEUTRAL_NAMES: [&str; 5] = ["lock", "reserve", "floor", "floor.tmp", "snapshots"];

/// The prefixes of further such names, and of those that a store leaves while it is being created
/// or rebuilt.
const NEUTRAL_PREFIXES: [&str; 6] = [
    "raft-store-",
    "raft-replacing",
    "lost+found",
    "damaged-",
    REBUILD_MARKER,
    "host-snapshots",
];

/// Rejects a data directory that holds one of this project's stores, unless it has `own`, the file
/// or folder with the log of the calling store. An empty folder counts as missing. A store calls
/// this first whenever it is opened. It writes nothing.
///
/// # Errors
/// [`StoreError::Misuse`], which names `migrate`, or a folder that is a symbolic link whose target
/// is missing; [`StoreError::Io`].
pub fn reject_other_store(directory: &Path, own: &str) -> Result<(), StoreError> {
    let names = names_in(directory)?;
    for name in COMMON_FOLDERS {
        reject_dangling_link(&directory.join(name))?;
    }
    if names.iter().any(|name| name == own) && holds_data(&directory.join(own))? {
        return Ok(());
    }

    for name in &names {
        if let Some(store) = store_of(name)
            && holds_data(&directory.join(name))?
        {
            return Err(holds(directory, &format!("a {store} store")));
        }
    }
    Ok(())
}

/// As [`reject_other_store`], and also rejects a store that is [not one of this
/// project's](has_foreign_store), and an empty folder `own` whose disk may not be mounted. Only for
/// a store that records its format as soon as it has locked the directory.
///
/// # Errors
/// As [`reject_other_store`].
pub fn reject_any_other_store(directory: &Path, own: &str) -> Result<(), StoreError> {
    reject_other_store(directory, own)?;

    if has_foreign_store(directory)? && !exists(&directory.join(own))? {
        return Err(holds(directory, "a different kind of store"));
    }
    reject_unmounted(directory, own)
}

/// Whether a store without a format file has locked the directory, and has left files there.
/// Without a lock, the files are taken for the application's.
///
/// # Errors
/// [`StoreError::Io`].
pub fn has_foreign_store(directory: &Path) -> Result<bool, StoreError> {
    let names = names_in(directory)?;
    let is_locked = names.iter().any(|name| name == "lock");
    let has_format = names.iter().any(|name| name.starts_with("raft-format-"));
    if !is_locked || has_format {
        return Ok(false);
    }

    // The layout of `DirectoryPerGroup`.
    if directory.join("catalog").is_dir() {
        return Ok(!content_of(&directory.join("groups"))?.is_empty());
    }
    let is_empty = |name: &str| matches!(holds_data(&directory.join(name)), Ok(false));
    Ok(!names.iter().all(|name| is_neutral(name) || is_empty(name)))
}

fn is_neutral(name: &str) -> bool {
    let mut prefixes = NEUTRAL_PREFIXES
        .into_iter()
        .chain(MAIN_FILES.map(|(_, file)| file));
    NEUTRAL_NAMES.contains(&name) || prefixes.any(|prefix| name.starts_with(prefix))
}

fn holds(directory: &Path, store: &str) -> StoreError {
    let detail = format!(
        "it holds {store}, and nothing was changed: open it with that store, or move the data to a new data directory \
         first (`raftctl migrate`, or `raft_core::migrate`)"
    );
    StoreError::misuse(place(directory), &detail)
}
