//! Gives the WALs of a lone node and of a host one interface: read the contents of all groups, and
//! write changed contents in one *commit*, a batch of writes with one fsync.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::Path;

use bytes::Bytes;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, SpaceUse, StoreError, Stores};
use raft_store_wal::{WalConfig, WalHostStore};

use super::contents::Contents;

/// The contents of each group. One that is missing has no data.
pub(super) type Replicas = BTreeMap<GroupId, Contents>;

pub(super) enum Opened {
    Lone(Stores),
    Host(WalHostStore, BTreeMap<GroupId, Stores>),
}

impl Opened {
    /// Opens the WAL at `path`. A host adopts the directory of a lone node that it finds there.
    pub(super) fn open(path: &Path, config: &WalConfig, is_host: bool) -> Result<Self, StoreError> {
        Ok(match is_host {
            true => Self::Host(raft_store_wal::open_host(path, config)?, BTreeMap::new()),
            false => Self::Lone(raft_store_wal::open_with(path, config)?),
        })
    }

    pub(super) fn rebuild_host(path: &Path, config: &WalConfig) -> Result<Self, StoreError> {
        let store = raft_store_wal::open_host_or_rebuild(path, config)?;
        Ok(Self::Host(store, BTreeMap::new()))
    }

    pub(super) fn read(&mut self) -> Result<Replicas, StoreError> {
        let catalog = match self {
            Self::Lone(_) => vec![(GroupId::default(), Bytes::new())],
            Self::Host(store, _) => store.catalog()?,
        };
        let read = |(group, record)| Ok((group, Contents::read(record, self.stores(group)?)?));
        catalog.into_iter().map(read).collect()
    }

    /// Gives some groups new contents, with one commit unless they have new snapshots.
    pub(super) fn write(
        &mut self,
        former: &Replicas,
        changed: &Replicas,
    ) -> Result<(), StoreError> {
        let empty = Contents::default();
        for (group, new) in changed {
            let old = former.get(group).unwrap_or(&empty);
            if let Self::Host(store, open) = self {
                if new.record != old.record {
                    store.put(*group, &new.record)?;
                }
                if old.has_replica() && !new.has_replica() {
                    open.remove(group);
                    store.erase(*group)?;
                }
            }
            if new.has_replica() && new != old {
                new.stage(old, self.stores(*group)?)?;
            }
        }
        match self {
            Self::Lone(_) => Ok(()), // To stage is to fsync there.
            Self::Host(store, _) => store.commit(),
        }
    }

    /// Commits the catalog records of a host once more.
    pub(super) fn repeat_catalog(&mut self) -> Result<(), StoreError> {
        let Self::Host(store, _) = self else {
            return Ok(());
        };
        for (group, record) in store.catalog()? {
            if !record.is_empty() {
                store.put(group, &record)?;
            }
        }
        store.commit()
    }

    /// Runs one step of the work by which a host frees space on a nearly full disk.
    pub(super) fn reclaim(&mut self) -> Result<(), StoreError> {
        if let Self::Host(store, _) = self {
            let mut space = SpaceUse::default();
            space.is_disk_full = true;
            store.oldest_groups(space.log_bytes_max);
            store.reclaim(space)?;
        }
        Ok(())
    }

    fn stores(&mut self, group: GroupId) -> Result<&mut Stores, StoreError> {
        Ok(match self {
            Self::Lone(stores) => stores,
            Self::Host(store, open) => match open.entry(group) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(place) => place.insert(store.open(group)?),
            },
        })
    }
}
