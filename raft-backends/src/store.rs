//! Opens the configured store.

use std::path::{Path, PathBuf};

use raft_core::id::GroupId;
use raft_core::memory::{MemoryHostStores, MemoryStores};
use raft_core::store::{HostStore, ReadOnlyHostStore, ReadOnlyStores, StoreError, Stores};

use crate::kinds::{NotCompiled, StoreKind};
use crate::sections::{RedbSection, RocksdbSection, WalSection};

/// The kind of a node's store, and its directory. For tools that work on the directory of a stopped node; a
/// node itself opens its stores by [`BackendConfig::open_stores`](crate::BackendConfig::open_stores).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct StoreConfig {
    /// The kind of store.
    pub kind: StoreKind,
    /// The directory of the store.
    pub directory: PathBuf,
    /// Settings for [`StoreKind::Redb`].
    pub redb: RedbSection,
    /// Settings for [`StoreKind::Wal`].
    pub wal: WalSection,
    /// Settings for [`StoreKind::Rocksdb`].
    pub rocksdb: RocksdbSection,
}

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
    /// The directory holds a different kind of store. A second store beside it would not know the node's votes
    /// and acknowledgements, and could contradict them.
    #[error(
        "{} holds a {found} store: write store = \"{found}\", or move the data first \
         (`raftctl migrate`)",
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
}

impl StoreConfig {
    /// This kind of store in `directory`, with its default settings.
    pub fn new(kind: StoreKind, directory: impl Into<PathBuf>) -> Self {
        Self {
            kind,
            directory: directory.into(),
            redb: RedbSection::default(),
            wal: WalSection::default(),
            rocksdb: RocksdbSection::default(),
        }
    }

    /// The store whose files are in `directory`, with its default settings. `None` if there are none. Works
    /// without the feature of that store, so that a program can name the missing feature.
    pub fn detect(directory: impl Into<PathBuf>) -> Option<Self> {
        let directory = directory.into();
        let kind = kind_in(&directory)?;
        Some(Self::new(kind, directory))
    }

    /// Opens the store, and creates it if the directory is empty. A store in memory is new each time, and
    /// uses no directory.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(&self) -> Result<Stores, OpenError> {
        self.refuse_other_kind()?;
        let directory = &self.directory;
        let opened = match self.kind {
            #[cfg(feature = "redb")]
            StoreKind::Redb => raft_store_redb::open_with(directory, &self.redb),
            #[cfg(feature = "wal")]
            StoreKind::Wal => raft_store_wal::open_with(directory, &self.wal),
            #[cfg(feature = "rocksdb")]
            StoreKind::Rocksdb => raft_store_rocksdb::open_with(directory, &self.rocksdb),
            StoreKind::Memory => Ok(MemoryStores::new().open()),
            #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
            other => return Err(NotCompiled::new(other.as_str()).into()),
        };
        opened.map_err(|source| OpenError::of(directory, source))
    }

    /// Replaces corrupt stores by empty ones, for `reason`, and opens those. The corrupt files are kept in
    /// `damaged-1` (then `-2`, `-3`) of the directory. The node gets its data from the others, and then its
    /// vote back. Only for a node whose group has a quorum without it. Stop the node first.
    ///
    /// # Errors
    /// [`OpenError`], also if the stores were rebuilt three times already.
    #[cfg_attr(
        not(any(feature = "redb", feature = "wal", feature = "rocksdb")),
        expect(unused_variables, reason = "no durable store is compiled")
    )]
    #[doc(alias = "repair")]
    pub fn rebuild(&self, reason: &str) -> Result<Stores, OpenError> {
        let directory = &self.directory;
        let rebuilt = match self.kind {
            #[cfg(feature = "redb")]
            StoreKind::Redb => raft_store_redb::rebuild(directory, &self.redb, reason),
            #[cfg(feature = "wal")]
            StoreKind::Wal => raft_store_wal::rebuild(directory, &self.wal, reason),
            #[cfg(feature = "rocksdb")]
            StoreKind::Rocksdb => raft_store_rocksdb::rebuild(directory, &self.rocksdb, reason),
            StoreKind::Memory => Ok(MemoryStores::new().open()),
            #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
            other => return Err(NotCompiled::new(other.as_str()).into()),
        };
        rebuilt.map_err(|source| OpenError::of(directory, source))
    }

    /// Opens the store of a [`Host`](raft_core::host::Host), and creates it if the directory is empty. Adopts the
    /// directory of a lone node, which can then no longer open it. A store in memory is new each time, and uses no
    /// directory.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open_host(&self) -> Result<Box<dyn HostStore>, OpenError> {
        self.host(false)
    }

    /// As [`Self::open_host`], but rebuilds a corrupt store, and keeps its files in `damaged-1` (then `-2`, `-3`) of the
    /// directory. Each group that has lost data gets it from its other members. Only for a host whose groups all have a
    /// quorum without it.
    ///
    /// # Errors
    /// [`OpenError`], also if the store was rebuilt three times already, or is that of a corrupt lone node.
    pub fn open_or_rebuild_host(&self) -> Result<Box<dyn HostStore>, OpenError> {
        self.host(true)
    }

    fn host(&self, rebuilds: bool) -> Result<Box<dyn HostStore>, OpenError> {
        self.refuse_other_kind()?;
        let directory = &self.directory;
        let opened = match (self.kind, rebuilds) {
            #[cfg(feature = "redb")]
            (StoreKind::Redb, false) => {
                raft_store_redb::open_host(directory, &self.redb).map(boxed)
            }
            #[cfg(feature = "redb")]
            (StoreKind::Redb, true) => {
                raft_store_redb::open_host_or_rebuild(directory, &self.redb).map(boxed)
            }
            #[cfg(feature = "wal")]
            (StoreKind::Wal, false) => raft_store_wal::open_host(directory, &self.wal).map(boxed),
            #[cfg(feature = "wal")]
            (StoreKind::Wal, true) => {
                raft_store_wal::open_host_or_rebuild(directory, &self.wal).map(boxed)
            }
            #[cfg(feature = "rocksdb")]
            (StoreKind::Rocksdb, false) => {
                raft_store_rocksdb::open_host(directory, &self.rocksdb).map(boxed)
            }
            #[cfg(feature = "rocksdb")]
            (StoreKind::Rocksdb, true) => {
                raft_store_rocksdb::open_host_or_rebuild(directory, &self.rocksdb).map(boxed)
            }
            (StoreKind::Memory, _) => Ok(boxed(MemoryHostStores::new().open())),
            #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
            (other, _) => return Err(NotCompiled::new(other.as_str()).into()),
        };

        opened.map_err(|source| OpenError::of(directory, source))
    }

    /// Opens the store without writing or creating anything.
    ///
    /// # Errors
    /// [`OpenError`], also if a node has the store open.
    pub fn open_read_only(&self) -> Result<ReadOnlyStores, OpenError> {
        self.open_group_read_only(GroupId::default())
    }

    /// As [`Self::open_read_only`], for one group of a log that several groups share. Only [`StoreKind::Wal`] has such
    /// logs; other stores hold the group zero.
    ///
    /// # Errors
    /// As [`Self::open_read_only`], and if the group is not there.
    pub fn open_group_read_only(&self, group: GroupId) -> Result<ReadOnlyStores, OpenError> {
        match self.kind {
            kind if kind != StoreKind::Wal && group != GroupId::default() => {
                let source = StoreError::Misuse {
                    place: self.directory.display().to_string(),
                    detail: format!("a store of kind {kind} holds only group 0"),
                };
                Err(OpenError::of(&self.directory, source))
            }
            #[cfg(feature = "redb")]
            StoreKind::Redb => raft_store_redb::open_read_only(&self.directory, &self.redb)
                .map_err(|source| OpenError::of(&self.directory, source)),
            #[cfg(feature = "wal")]
            StoreKind::Wal => raft_store_wal::open_group_read_only(&self.directory, group)
                .map_err(|source| OpenError::of(&self.directory, source)),
            #[cfg(feature = "rocksdb")]
            StoreKind::Rocksdb => {
                raft_store_rocksdb::open_read_only(&self.directory, &self.rocksdb)
                    .map_err(|source| OpenError::of(&self.directory, source))
            }
            StoreKind::Memory => Err(OpenError::NothingKept),
            #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
            other => Err(NotCompiled::new(other.as_str()).into()),
        }
    }

    /// Whether the directory is that of a [`Host`](raft_core::host::Host), and not of a lone node.
    pub fn is_of_host(&self) -> bool {
        let [host, _] = raft_core::internal::stores::host_format_files(&self.directory);
        host.exists()
    }

    /// As [`Self::open_read_only`], for the directory of a host.
    ///
    /// # Errors
    /// [`OpenError`], also if the host is running.
    pub fn open_host_read_only(&self) -> Result<ReadOnlyHostStore, OpenError> {
        self.refuse_other_kind()?;
        let directory = &self.directory;
        let opened: Option<Result<_, StoreError>> = match self.kind {
            #[cfg(feature = "redb")]
            StoreKind::Redb => Some(raft_store_redb::open_host_read_only(directory, &self.redb)),
            #[cfg(feature = "wal")]
            StoreKind::Wal => Some(raft_store_wal::open_host_read_only(directory)),
            #[cfg(feature = "rocksdb")]
            StoreKind::Rocksdb => Some(raft_store_rocksdb::open_host_read_only(
                directory,
                &self.rocksdb,
            )),
            StoreKind::Memory => None,
            #[cfg(not(all(feature = "redb", feature = "wal", feature = "rocksdb")))]
            other => return Err(NotCompiled::new(other.as_str()).into()),
        };
        let opened = opened.ok_or(OpenError::NothingKept)?;
        opened.map_err(|source| OpenError::of(directory, source))
    }

    /// As [`Self::open_host_read_only`], but corruption is never an error: [`ReadOnlyHostStore::damage`] reports it, and
    /// [`Remains::read_group`](raft_core::recover::Remains::read_group) reads what is left of a group.
    ///
    /// # Errors
    /// [`OpenError`], also if the host is running.
    pub fn salvage_host(&self) -> Result<ReadOnlyHostStore, OpenError> {
        self.refuse_other_kind()?;
        #[cfg(feature = "redb")]
        if self.kind == StoreKind::Redb {
            let opened = raft_store_redb::salvage_host(&self.directory, &self.redb);
            return opened.map_err(|source| OpenError::of(&self.directory, source));
        }
        #[cfg(feature = "rocksdb")]
        if self.kind == StoreKind::Rocksdb {
            let opened = raft_store_rocksdb::salvage_host(&self.directory, &self.rocksdb);
            return opened.map_err(|source| OpenError::of(&self.directory, source));
        }
        self.open_host_read_only()
    }

    fn refuse_other_kind(&self) -> Result<(), OpenError> {
        match kind_in(&self.directory) {
            Some(found) if found != self.kind => Err(OpenError::OtherKind {
                directory: self.directory.clone(),
                found,
            }),
            Some(_) | None => Ok(()),
        }
    }
}

impl OpenError {
    /// Whether stored data is corrupt, so that [`StoreConfig::rebuild`] may help.
    #[doc(alias = "is_corruption")]
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Store { source, .. } if source.is_damage())
    }

    fn of(directory: &Path, source: StoreError) -> Self {
        let directory = directory.to_owned();
        Self::Store { directory, source }
    }
}

fn boxed(store: impl HostStore) -> Box<dyn HostStore> {
    Box::new(store)
}

/// The kind of store whose files are in `directory`.
fn kind_in(directory: &Path) -> Option<StoreKind> {
    let mut files = MAIN_FILES.iter();
    let found = files.find(|(_, file)| directory.join(file).exists());
    found.map(|(kind, _)| *kind)
}

/// The file or directory that exists in every durable store of a kind.
const MAIN_FILES: [(StoreKind, &str); 3] = [
    (StoreKind::Redb, "raft.redb"),
    (StoreKind::Wal, "raft.wal"),
    (StoreKind::Rocksdb, "raft.rocksdb"),
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_store_is_found_by_its_files_and_by_no_other_kind() {
        for kind in StoreKind::all_compiled().filter(|kind| kind.is_durable()) {
            let place = tempfile::tempdir().unwrap();
            assert_eq!(StoreConfig::detect(place.path()), None);
            let config = StoreConfig::new(kind, place.path());
            let stores = config.open().unwrap();
            let stored = stores.snapshots.stored_bytes().unwrap();
            assert!(
                stored.is_some_and(|bytes| bytes > 0),
                "{kind} without its log"
            );
            drop(stores);
            assert_eq!(StoreConfig::detect(place.path()), Some(config.clone()));
            drop(config.open_read_only().unwrap());
            let memory = StoreConfig::new(StoreKind::Memory, place.path());
            let error = memory.open().unwrap_err().to_string();
            assert!(error.contains(&format!("store = \"{kind}\"")), "{error}");
        }
    }

    #[test]
    fn every_store_keeps_the_groups_of_a_host() {
        let group = GroupId::new(7);
        for kind in StoreKind::all_compiled() {
            let place = tempfile::tempdir().unwrap();
            let config = StoreConfig::new(kind, place.path());
            let mut store = config.open_host().unwrap();
            store.put(group, b"orders").unwrap();
            drop(store.open(group).unwrap());
            store.commit().unwrap();
            drop(store);
            let catalog = config.open_or_rebuild_host().unwrap().catalog().unwrap();
            assert_eq!(catalog.len(), usize::from(kind.is_durable()), "{kind}");
            if kind.is_durable() {
                let reader = config.open_host_read_only().unwrap();
                assert_eq!(Vec::from_iter(reader.catalog().clone()), catalog, "{kind}");
                let stores = reader.open(group).unwrap();
                drop(reader);
                assert!(config.is_of_host() && config.open_host().is_err(), "{kind}");
                assert!(stores.bounds().is_empty(), "{kind}");
            }
        }
    }

    #[test]
    fn no_store_of_a_host_is_created_among_directories_of_groups() {
        use raft_core::store::DirectoryPerGroup;
        for kind in StoreKind::all_compiled().filter(|kind| kind.is_durable()) {
            let place = tempfile::tempdir().unwrap();
            let open = || DirectoryPerGroup::new(place.path(), |_| Ok(MemoryStores::new().open()));
            drop(open().unwrap());
            let opened = StoreConfig::new(kind, place.path()).open_or_rebuild_host();
            let error = opened.map(drop).unwrap_err().to_string();
            assert!(error.contains("DirectoryPerGroup"), "{kind}: {error}");
            drop(open().unwrap());
        }
    }

    #[test]
    fn the_corrupt_store_of_a_host_is_rebuilt_only_on_request_and_only_by_its_kind() {
        for kind in StoreKind::all_compiled().filter(|kind| kind.is_durable()) {
            let place = tempfile::tempdir().unwrap();
            let config = StoreConfig::new(kind, place.path());
            let mut store = config.open_host().unwrap();
            store.put(GroupId::new(7), b"orders").unwrap();
            store.commit().unwrap();
            drop(store);
            std::fs::write(place.path().join("floor"), "my notes").unwrap();
            let other = StoreConfig::new(StoreKind::Memory, place.path()).open_or_rebuild_host();
            assert!(matches!(other, Err(OpenError::OtherKind { .. })), "{kind}");
            assert!(config.open_host().is_err_and(|it| it.is_damage()), "{kind}");
            assert!(
                config.open_or_rebuild_host().unwrap().may_repair(),
                "{kind}"
            );
            assert!(!config.open_host().unwrap().may_repair(), "{kind}");
            assert!(place.path().join("damaged-1").exists(), "{kind}");
        }
    }

    #[test]
    fn a_store_that_was_not_compiled_is_recognised_and_names_its_feature() {
        for (kind, file) in MAIN_FILES {
            let place = tempfile::tempdir().unwrap();
            std::fs::create_dir(place.path().join(file)).unwrap();
            let found = StoreConfig::detect(place.path()).unwrap();
            assert_eq!(found.kind, kind);
            if let Err(missing) = kind.compiled() {
                let error = found.open().unwrap_err();
                assert_eq!(error.to_string(), missing.to_string());
            }
        }
    }
}
