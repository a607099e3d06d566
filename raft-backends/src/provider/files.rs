//! Tells a store's files from the application's files in a data directory. A repair or a migration
//! must move all of the former, and none of the latter.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) use raft_core::internal::stores::{content_of, exists, names_in, place, rename};
use raft_core::internal::stores::{holds_data, is_of_disk, is_pinned};
use raft_core::store::{DirectoryPerGroup, StoreError, sync_directory};

pub(crate) const LOCK: &str = "lock";
pub(crate) const WATERMARK: &str = "floor";
pub(crate) const SNAPSHOTS: &str = "snapshots";
/// The two folders of a [`DirectoryPerGroup`].
pub(crate) const CATALOG: &str = "catalog";
pub(crate) const GROUPS: &str = "groups";
/// The beginning of the name of the file that records the store.
pub(crate) const RECORD_PREFIX: &str = "raft-store-";
pub(crate) const FORMAT_PREFIX: &str = "raft-format-";
/// The folder with the new store, while a rebuild replaces the files.
pub(crate) const REPLACING: &str = "raft-replacing";

/// Opens a store in a directory.
pub(crate) type Open<'a, T> = &'a dyn Fn(&Path) -> Result<T, StoreError>;

type Owns = Arc<dyn Fn(&str) -> bool + Send + Sync>;

/// The files of one kind of store in one directory.
#[derive(Clone)]
pub(crate) struct StoreFiles {
    pub(crate) directory: PathBuf,
    owns: Owns,
}

impl StoreFiles {
    pub(super) fn new(directory: &Path, owns: Owns) -> Self {
        let directory = directory.to_owned();
        Self { directory, owns }
    }

    /// The same kind of store in a different directory.
    pub(crate) fn at(&self, directory: &Path) -> Self {
        Self::new(directory, Arc::clone(&self.owns))
    }

    /// Whether the file or folder holds data of the store.
    pub(crate) fn is_data(&self, name: &str) -> bool {
        if [CATALOG, GROUPS].contains(&name) && DirectoryPerGroup::is_in(&self.directory) {
            return true;
        }
        is_common(name) || self.is_own(name)
    }

    /// Whether the name is particular to this kind of store.
    fn is_own(&self, name: &str) -> bool {
        let is_set_aside = name.starts_with("damaged-");
        !is_common(name) && !is_bookkeeping(name) && !is_set_aside && (self.owns)(name)
    }

    pub(crate) fn has_own_file(&self) -> Result<bool, StoreError> {
        Ok(self.data()?.iter().any(|name| self.is_own(name)))
    }

    /// The names of the files and folders that hold the store's data. An empty link or mount point
    /// is not among them.
    pub(crate) fn data(&self) -> Result<Vec<String>, StoreError> {
        let mut names = Vec::new();
        for name in names_in(&self.directory)? {
            let path = self.directory.join(&name);
            if self.is_data(&name) && (holds_data(&path)? || !is_pinned(&path)) {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Checks that `owns` accepts every file in a directory that only the store has written to. A
    /// file that was mistaken for the application's would survive a repair.
    pub(crate) fn check_owns_all(&self) -> Result<(), StoreError> {
        let unowned = names_in(&self.directory)?
            .into_iter()
            .find(|name| !self.is_data(name) && !is_bookkeeping(name));

        match unowned {
            Some(name) => Err(StoreError::Misuse {
                place: place(&self.directory),
                detail: format!(
                    "the store has created {name:?}: make its `StoreProvider::owns` accept that name"
                ),
            }),
            None => Ok(()),
        }
    }
}

/// Whether any kind of store may keep data under this name.
pub(crate) fn is_common(name: &str) -> bool {
    [WATERMARK, "floor.tmp", SNAPSHOTS].contains(&name) || name.starts_with(FORMAT_PREFIX)
}

/// Whether the library keeps this file for the data directory as a whole.
pub(crate) fn is_bookkeeping(name: &str) -> bool {
    [LOCK, "reserve"].contains(&name)
        || name.starts_with(RECORD_PREFIX)
        || name.starts_with(REPLACING)
        || is_of_disk(name)
}

pub(crate) fn is_snapshot(path: &Path) -> bool {
    path.extension()
        .is_some_and(|extension| extension == "snap")
}

/// Durably creates an empty file.
pub(crate) fn create_empty(directory: &Path, name: &str) -> Result<(), StoreError> {
    let path = directory.join(name);
    fs::File::create(&path)
        .and_then(|file| file.sync_all())
        .map_err(StoreError::io(place(&path), "create"))?;
    sync_directory(directory)
}
