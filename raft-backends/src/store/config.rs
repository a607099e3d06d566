//! Opens a data directory with the configured store, for a node or an offline tool. Every operation
//! first checks that the directory does not hold a different store, and then calls the store's
//! provider.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::host::StoredGroup;
use raft_core::id::GroupId;
use raft_core::internal::stores::{host_format_files, share_host_directory, unless_corrupt};
use raft_core::recover::Remains;
use raft_core::store::{
    DirectoryPerGroup, HostStore, ReadOnlyHostStore, ReadOnlyStores, StoreError, Stores,
};

use super::detect;
use super::error::OpenError;
use super::managed::{ManagedHost, lock_for};
use super::record::{Record, Role};
use crate::kinds::StoreKind;
use crate::names::StoreName;
use crate::provider::files::{StoreFiles, is_bookkeeping, is_common, place};
use crate::provider::{StoreProvider, read_only, rebuild};
use crate::sections::{RedbSection, RocksdbSection, WalSection};
use crate::settings::Settings;
use crate::{built_in, registry};

/// The kind of a node's store, and its directory. For tools that work on the directory of a stopped
/// node; a node itself opens its stores by
/// [`BackendConfig::open_stores`](crate::BackendConfig::open_stores).
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub struct StoreConfig {
    /// The kind of a built-in store. Has no meaning for a registered one: see [`Self::name`].
    pub kind: StoreKind,
    /// The directory of the store.
    pub directory: PathBuf,
    /// Settings for [`StoreKind::Redb`].
    pub redb: RedbSection,
    /// Settings for [`StoreKind::Wal`].
    pub wal: WalSection,
    /// Settings for [`StoreKind::Rocksdb`].
    pub rocksdb: RocksdbSection,
    registered: Option<StoreName>,
    /// The sections of registered backends, by name.
    pub(crate) sections: BTreeMap<&'static str, Settings>,
}

impl StoreConfig {
    /// This kind of store in `directory`, with its default settings.
    pub fn new(kind: StoreKind, directory: impl Into<PathBuf>) -> Self {
        Self::named(kind.into(), directory)
    }

    /// As [`Self::new`], for any store. A registered one has the settings that it was registered
    /// with.
    pub fn named(name: StoreName, directory: impl Into<PathBuf>) -> Self {
        Self {
            kind: name.kind().unwrap_or_default(),
            directory: directory.into(),
            redb: RedbSection::default(),
            wal: WalSection::default(),
            rocksdb: RocksdbSection::default(),
            registered: name.kind().is_none().then_some(name),
            sections: BTreeMap::new(),
        }
    }

    /// The store whose files are in `directory`, with its default settings. `None` if there are
    /// none. Works without the feature of that store, so that a program can name the missing
    /// feature.
    pub fn detect(directory: impl Into<PathBuf>) -> Option<Self> {
        Self::try_detect(directory).ok().flatten()
    }

    /// As [`Self::detect`], but tells a directory without a store from one whose store this program
    /// does not know.
    ///
    /// # Errors
    /// [`OpenError::NotRegistered`], [`OpenError::Unnamed`], and [`OpenError::Store`] if the
    /// directory cannot be listed.
    #[doc(hidden)]
    pub fn try_detect(directory: impl Into<PathBuf>) -> Result<Option<Self>, OpenError> {
        let directory = directory.into();
        let found = detect::store_in(&directory, None)?;
        Ok(found.map(|name| Self::named(name, directory)))
    }

    /// The store, built in or registered.
    pub fn name(&self) -> StoreName {
        self.registered.unwrap_or(self.kind.into())
    }

    /// Whether a node finds its data again after a restart.
    pub fn is_durable(&self) -> bool {
        self.provider()
            .map_or(true, |provider| provider.is_durable())
    }

    /// Whether a file or folder at the top of the directory belongs to the store, and not to the
    /// application.
    pub fn owns(&self, file_name: &str) -> bool {
        let is_data = self.provider().is_ok_and(|provider| match self.registered {
            Some(_) => StoreFiles::of(&provider, &self.directory).is_data(file_name),
            None => provider.owns(file_name),
        });
        is_data || is_common(file_name) || is_bookkeeping(file_name)
    }

    /// Opens the store, and creates it if the directory is empty. A store in memory is new each
    /// time, and uses no directory.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open(&self) -> Result<Stores, OpenError> {
        self.lone_node(|provider, directory| {
            if self.needs_record() {
                rebuild::finish(&StoreFiles::of(provider, directory))?;
            }
            provider.open(directory)
        })
    }

    /// Replaces corrupt stores by empty ones, and opens those. `reason` is recorded. The corrupt
    /// files are kept in `damaged-1` (then `-2`, `-3`) of the directory. The node gets its data
    /// from the other members, and then votes again. Use this only if the group has a quorum
    /// without the node, and stop the node first.
    ///
    /// # Errors
    /// [`OpenError`], also if the stores were rebuilt three times already.
    #[doc(alias = "repair")]
    pub fn rebuild(&self, reason: &str) -> Result<Stores, OpenError> {
        self.lone_node(|provider, directory| {
            if !provider.is_durable() {
                return provider.open(directory);
            }
            // While the files move, only the record tells whose they are.
            if self.needs_record() && directory.is_dir() {
                Record::write(directory, self.name().as_str(), Role::Lone)?;
            }
            provider.rebuild(directory, reason)
        })
    }

    fn lone_node(
        &self,
        open: impl FnOnce(&Arc<dyn StoreProvider>, &Path) -> Result<Stores, StoreError>,
    ) -> Result<Stores, OpenError> {
        self.with_provider(|provider, directory| {
            if !self.needs_record() {
                return open(provider, directory);
            }

            check_not_in_use(directory)?;
            if self.is_of_host() {
                return Err(misuse(
                    directory,
                    "it is the data directory of a host, which a lone node cannot open",
                ));
            }

            let stores = lock_for(open(provider, directory)?, directory)?;
            Record::write(directory, self.name().as_str(), Role::Lone)?;
            Ok(stores)
        })
    }

    /// Opens the store of a [`Host`](raft_core::host::Host), and creates it if the directory is
    /// empty. A built-in store adopts the directory of a lone node, which can then no longer open
    /// it. A store in memory is new each time, and uses no directory.
    ///
    /// # Errors
    /// [`OpenError`].
    pub fn open_host(&self) -> Result<Box<dyn HostStore>, OpenError> {
        self.host(false)
    }

    /// As [`Self::open_host`], but rebuilds a corrupt store, and keeps its files in `damaged-1`
    /// (then `-2`, `-3`) of the directory. Each group that has lost data gets it from its other
    /// members. Only for a host whose groups all have a quorum without it.
    ///
    /// # Errors
    /// [`OpenError`], also if the store was rebuilt three times already, or is that of a corrupt
    /// lone node.
    pub fn open_or_rebuild_host(&self) -> Result<Box<dyn HostStore>, OpenError> {
        self.host(true)
    }

    fn host(&self, rebuilds: bool) -> Result<Box<dyn HostStore>, OpenError> {
        self.with_provider(|provider, directory| {
            let open = |rebuilds: bool| {
                if rebuilds && provider.is_durable() {
                    provider.open_or_rebuild_host(directory)
                } else {
                    provider.open_host(directory)
                }
            };
            if !self.needs_record() {
                return open(rebuilds);
            }

            check_not_in_use(directory)?;
            rebuild::finish(&StoreFiles::of(provider, directory))?;

            // A lone node's data may look corrupt to a host, and must then stay as it is.
            let was_host = Record::read(directory)?.is_some_and(|record| record.role == Role::Host);
            let store = open(rebuilds && was_host)?;
            let catalog = store.catalog()?;
            if !was_host && catalog.iter().any(|(group, record)| StoredGroup::decode(*group, record).is_err()) {
                return Err(misuse(
                    directory,
                    "it holds a lone node, which this store cannot adopt: `migrate` it to a built-in store first",
                ));
            }

            let store = ManagedHost::new(store, catalog, directory, rebuilds)?;
            Record::write(directory, self.name().as_str(), Role::Host)?;
            Ok(Box::new(store))
        })
    }

    /// Opens the store without writing or creating anything.
    ///
    /// # Errors
    /// [`OpenError`], also if a node has the store open.
    pub fn open_read_only(&self) -> Result<ReadOnlyStores, OpenError> {
        self.require_durable()?;
        self.with_provider(|provider, directory| provider.open_read_only(directory))
    }

    /// As [`Self::open_read_only`], for one group of a log that several groups share. Only
    /// [`StoreKind::Wal`] has such logs; other stores hold the group zero.
    ///
    /// # Errors
    /// As [`Self::open_read_only`], and if the group is not there.
    #[doc(hidden)]
    pub fn open_group_read_only(&self, group: GroupId) -> Result<ReadOnlyStores, OpenError> {
        if group == GroupId::default() {
            return self.open_read_only();
        }

        self.with_provider(|_, directory| {
            #[cfg(feature = "wal")]
            if self.name() == StoreKind::Wal.into() {
                return raft_store_wal::open_group_read_only(directory, group);
            }
            Err(misuse(
                directory,
                &format!("a store of kind {} holds only group 0", self.name()),
            ))
        })
    }

    /// Reads the intact parts of a lone node's stores, which may be corrupt. Changes nothing.
    ///
    /// # Errors
    /// As [`Self::open_read_only`], except for corruption.
    pub fn salvage(&self) -> Result<Remains, OpenError> {
        self.require_durable()?;
        self.with_provider(|provider, directory| {
            if self.registered.is_none() {
                return Remains::read(
                    directory,
                    unless_corrupt(provider.open_read_only(directory))?,
                );
            }

            let files = StoreFiles::of(provider, directory);
            let provider = Arc::clone(provider);
            read_only::remains(&files, move |copy| provider.open(copy))
        })
    }

    /// Whether the directory is that of a [`Host`](raft_core::host::Host), and not of a lone node.
    pub fn is_of_host(&self) -> bool {
        if self.registered.is_none() {
            let [host, _] = host_format_files(&self.directory);
            return host.exists();
        }
        if let Ok(Some(record)) = Record::read(&self.directory) {
            return record.role == Role::Host;
        }

        // In data from before the record, only the content tells.
        let has_host_record = |host: ReadOnlyHostStore| {
            host.catalog().iter().any(|(group, record)| {
                StoredGroup::decode(*group, record).is_ok_and(|stored| stored.node.is_some())
            })
        };
        DirectoryPerGroup::is_in(&self.directory)
            || (Self::detect(&self.directory).is_some()
                && self.salvage_host().is_ok_and(has_host_record))
    }

    /// As [`Self::open_read_only`], for the directory of a host.
    ///
    /// # Errors
    /// [`OpenError`], also if the host is running.
    pub fn open_host_read_only(&self) -> Result<ReadOnlyHostStore, OpenError> {
        self.require_durable()?;
        self.with_provider(|provider, directory| provider.open_host_read_only(directory))
    }

    /// As [`Self::open_host_read_only`], for a host that may be running. Any call on the result may
    /// fail for that reason. `None` unless the directory has the write-ahead log of a host, which
    /// is the only store that keeps snapshots outside of their own files.
    #[doc(hidden)]
    pub fn peek_at_host(&self) -> Option<Result<ReadOnlyHostStore, StoreError>> {
        #[cfg(feature = "wal")]
        if self.name() == StoreKind::Wal.into() && self.is_of_host() {
            return Some(raft_store_wal::peek_at_host(&self.directory));
        }
        None
    }

    /// As [`Self::open_host_read_only`], but corruption is never an error:
    /// [`ReadOnlyHostStore::damage`] reports it, and [`Remains::read_group`] reads what is left of
    /// a group.
    ///
    /// # Errors
    /// [`OpenError`], also if the host is running.
    pub fn salvage_host(&self) -> Result<ReadOnlyHostStore, OpenError> {
        self.require_durable()?;
        self.with_provider(|provider, directory| provider.salvage_host(directory))
    }

    fn provider(&self) -> Result<Arc<dyn StoreProvider>, OpenError> {
        match registry::store(self.name().as_str()) {
            Some(factory) => factory
                .provider(self.sections.get(self.name().as_str()))
                .map_err(|error| OpenError::of(&self.directory, misuse(&self.directory, &error))),
            None => Ok(built_in::store(
                self.kind,
                &self.wal,
                &self.redb,
                &self.rocksdb,
            )?),
        }
    }

    /// Calls the provider, unless the directory belongs to a different store.
    fn with_provider<T>(
        &self,
        call: impl FnOnce(&Arc<dyn StoreProvider>, &Path) -> Result<T, StoreError>,
    ) -> Result<T, OpenError> {
        self.reject_other_store()?;
        call(&self.provider()?, &self.directory)
            .map_err(|source| OpenError::of(&self.directory, source))
    }

    /// Checks that the directory does not hold a different store, as every opening does. Takes no
    /// lock, and writes nothing.
    ///
    /// # Errors
    /// [`OpenError`], which names the store that is there.
    #[doc(hidden)]
    pub fn reject_other_store(&self) -> Result<(), OpenError> {
        let found = match detect::store_in(&self.directory, Some(self.name())) {
            // The store without a name may be this one, within a function of the program.
            Err(OpenError::Unnamed { .. } | OpenError::Store { .. }) if !self.is_durable() => None,
            found => found?,
        };
        let Some(found) = found.filter(|found| *found != self.name()) else {
            return Ok(());
        };

        let directory = self.directory.clone();
        Err(match found.kind() {
            Some(found) => OpenError::OtherKind { directory, found },
            None => OpenError::OtherStore { directory, found },
        })
    }

    fn require_durable(&self) -> Result<(), OpenError> {
        if self.is_durable() {
            Ok(())
        } else {
            Err(OpenError::NothingKept)
        }
    }

    /// Whether the directory needs a [`Record`] that names its store. A built-in store is
    /// recognized by its main file instead.
    fn needs_record(&self) -> bool {
        self.registered.is_some() && self.is_durable()
    }
}

/// Also rejects a directory that a migration has retired or not finished. A store need not know
/// about either.
fn check_not_in_use(directory: &Path) -> Result<(), StoreError> {
    share_host_directory(directory).map(drop)
}

fn misuse(directory: &Path, detail: &str) -> StoreError {
    StoreError::Misuse {
        place: place(directory),
        detail: detail.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use raft_core::internal::stores::MAIN_FILES;
    use raft_core::memory::MemoryStores;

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
            assert!(
                config.open_host().is_err_and(|error| error.is_damage()),
                "{kind}"
            );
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
        for (name, file) in MAIN_FILES {
            let place = tempfile::tempdir().unwrap();
            std::fs::create_dir(place.path().join(file)).unwrap();
            assert!(StoreConfig::detect(place.path()).is_none(), "it is empty");

            std::fs::write(place.path().join(file).join("data"), "").unwrap();
            let found = StoreConfig::detect(place.path()).unwrap();
            assert_eq!(found.name().as_str(), name);
            if let Err(missing) = found.kind.compiled() {
                let error = found.open().unwrap_err();
                assert_eq!(error.to_string(), missing.to_string());
            }
        }
    }
}
