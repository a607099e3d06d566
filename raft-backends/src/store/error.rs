//! The reasons why a store cannot be opened.

use std::path::{Path, PathBuf};

use raft_core::store::StoreError;

use crate::kinds::{NotCompiled, StoreKind};
use crate::names::StoreName;

/// The reason why stores were not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum OpenError {
    /// The store is in use, corrupt, or cannot be read or written.
    #[error("cannot open the store in {}: {source}", .directory.display())]
    Store {
        /// The directory of the store.
        directory: PathBuf,
        /// The store's error.
        source: StoreError,
    },
    /// The directory holds a different kind of store. A second store beside it would not know the
    /// node's votes and acknowledgements, and could contradict them.
    #[error(
        "{} holds a {found} store: write store = \"{found}\", or move the data first \
         (`raftctl migrate`) and set `directory` to its new place",
        .directory.display()
    )]
    OtherKind {
        /// The directory of the store.
        directory: PathBuf,
        /// The kind of store that is there.
        found: StoreKind,
    },
    /// Stores in memory cannot be read after their process has ended.
    #[error("an in-memory store does not outlive its process: there is nothing to read")]
    NothingKept,
    /// This build lacks the store.
    #[error(transparent)]
    NotCompiled(#[from] NotCompiled),
    /// As [`Self::OtherKind`], for a registered store.
    #[error(
        "{} holds a {found} store: write store = \"{found}\", or move the data first (`migrate` of this program) \
         and set `directory` to its new place",
        .directory.display()
    )]
    #[non_exhaustive]
    OtherStore {
        /// The directory of the store.
        directory: PathBuf,
        /// The store that is there.
        found: StoreName,
    },
    /// The directory records a store that this program has not registered.
    #[error(
        "{} holds a {found} store, which this program has not registered: use a program that has, also to `inspect`, \
         `recover` or `migrate` it",
        .directory.display()
    )]
    #[non_exhaustive]
    NotRegistered {
        /// The directory of the store.
        directory: PathBuf,
        /// The name of the store that is there.
        found: String,
    },
    /// The directory holds a store without a name, whose files no registered store owns.
    #[error(
        "{} holds a store that a program has opened by itself, as with `DirectoryPerGroup`: \
         register that store (`register_store`) to run on it, or to `inspect`, `recover` or `migrate` it. To start without its \
         data, choose an empty directory",
        .directory.display()
    )]
    #[non_exhaustive]
    Unnamed {
        /// The directory of the store.
        directory: PathBuf,
    },
}

impl OpenError {
    /// Whether stored data is corrupt, so that
    /// [`StoreConfig::rebuild`](crate::StoreConfig::rebuild) may help.
    #[doc(alias = "is_corruption")]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Store { source, .. } if source.is_damage())
    }

    pub(super) fn of(directory: &Path, source: StoreError) -> Self {
        let directory = directory.to_owned();
        Self::Store { directory, source }
    }
}
