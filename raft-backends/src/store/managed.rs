//! Wraps a registered store with what the library relies on, and the store may not implement: the
//! directory lock, and for a host the setting that allows repairs.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use raft_core::id::GroupId;
use raft_core::internal::stores::lock_host_directory;
use raft_core::store::{
    DirectoryLock, HostStore, SpaceMeter, SpaceUse, StableKey, StableStore, StoreError, Stores,
    create_directory,
};

/// Keeps the directory locked for as long as `stores` are open. By that lock the offline commands
/// know that a node is running.
pub(super) fn lock_for(stores: Stores, directory: &Path) -> Result<Stores, StoreError> {
    let Some(lock) = lock_unless_held(directory)? else {
        return Ok(stores);
    };
    let stable = Box::new(LockedStable {
        store: stores.stable,
        _lock: lock,
    });
    Ok(Stores { stable, ..stores })
}

/// `None` if the store has taken the lock itself.
fn lock_unless_held(directory: &Path) -> Result<Option<DirectoryLock>, StoreError> {
    create_directory(directory)?;
    match lock_host_directory(directory) {
        Err(StoreError::InUse { .. }) => Ok(None),
        locked => locked.map(Some),
    }
}

struct LockedStable {
    store: Box<dyn StableStore>,
    _lock: DirectoryLock,
}

impl StableStore for LockedStable {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.store.get(key)
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.store.set(key, value)
    }

    fn set_with_log(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.store.set_with_log(key, value)
    }

    fn may_block(&self) -> bool {
        self.store.may_block()
    }
}

/// A host's store whose catalog the library has read already.
pub(super) struct ManagedHost {
    store: Box<dyn HostStore>,
    /// Kept for the host, because a store is asked for its catalog only once.
    catalog: Cell<Option<Vec<(GroupId, Bytes)>>>,
    may_repair: bool,
    directory: PathBuf,
    _lock: Option<DirectoryLock>,
}

impl ManagedHost {
    /// Locks the data directory as [`lock_for`] does. `may_repair` comes from the configuration.
    pub(super) fn new(
        store: Box<dyn HostStore>,
        catalog: Vec<(GroupId, Bytes)>,
        directory: &Path,
        may_repair: bool,
    ) -> Result<Self, StoreError> {
        Ok(Self {
            store,
            catalog: Cell::new(Some(catalog)),
            may_repair,
            directory: directory.to_owned(),
            _lock: lock_unless_held(directory)?,
        })
    }
}

#[warn(
    clippy::missing_trait_methods,
    reason = "every method must reach the store"
)]
impl HostStore for ManagedHost {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.catalog.take().map_or_else(|| self.store.catalog(), Ok)
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.catalog.set(None);
        self.store.put(group, record)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        self.store.open(group)
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.store.erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.store.commit()
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        self.store.oldest_groups(log_bytes_max)
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        self.store.reclaim(space)
    }

    fn may_repair(&self) -> bool {
        self.may_repair
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.directory.clone())
    }

    fn space_meter(&self) -> Option<SpaceMeter> {
        self.store.space_meter()
    }

    fn may_block(&self) -> bool {
        self.store.may_block()
    }
}
