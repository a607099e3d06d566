//! Opens one group in the directory of a stopped host.

use std::path::Path;

use bytes::Bytes;
use raft_backends::StoreConfig;
use raft_core::Identity;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::GroupId;
use raft_core::store::{
    DirectoryPerGroup, HostStore, ReadOnlyHostStore, ReadOnlyStores, StableRecord as _, StoreError,
    Stores,
};

use crate::cli::failure::{Failure, OrFail};

/// The stores of a replica, open for writing.
pub(super) struct Replica {
    pub(super) stores: Stores,
    host: Box<dyn HostStore>,
    group: GroupId,
    record: Bytes,
}

/// The next step after corruption was found in the directory of a host.
pub(super) const REPAIR: &str = "keep a copy of the directory. With `self_repair` (`open_host_or_rebuild`), the host gets the \
                                 affected groups from their other members when it starts";

/// Fails for a directory that has no store of its own, but one for each group.
pub(super) fn reject_directory_per_group(directory: &Path) -> Result<(), Failure> {
    if StoreConfig::detect(directory).is_some() || !DirectoryPerGroup::is_in(directory) {
        return Ok(());
    }
    Err(Failure::new(format!(
        "{} has a directory for each group: name that of one group, {}",
        directory.display(),
        directory.join("groups").join("ID").display()
    )))
}

/// Opens the store of a host for reading.
pub(super) fn read(store: &StoreConfig) -> Result<ReadOnlyHostStore, Failure> {
    store
        .open_host_read_only()
        .map_err(|error| match error.is_damage() {
            true => Failure::new(format!("{error}; {REPAIR}")),
            false => Failure::of(&error),
        })
}

/// Opens a replica for reading. Fails if the host has none, or only a tombstone.
pub(super) fn read_replica(
    host: &ReadOnlyHostStore,
    group: GroupId,
) -> Result<(StoredGroup, ReadOnlyStores), Failure> {
    let failed = |error: StoreError| match error.is_damage() {
        true => Failure::new(format!("{error}; {REPAIR}")),
        false => Failure::of(&error),
    };
    let Some(record) = host.catalog().get(&group) else {
        return Err(Failure::new(format!(
            "this host has no replica of group {group}: `inspect` without --group lists its groups"
        )));
    };
    let found = StoredGroup::decode(group, record).map_err(failed)?;
    if found.state != StoredState::Replica {
        return Err(Failure::new(format!(
            "this host has only a tombstone of group {group} ({}): use the directory of a member",
            found.state
        )));
    }
    Ok((found, host.open(group).map_err(failed)?))
}

impl Replica {
    /// Opens a replica that [`read_replica`] has found.
    pub(super) fn open(store: &StoreConfig, group: GroupId) -> Result<Self, Failure> {
        let cannot = || format!("cannot open group {group}");
        let mut host = store.open_host().map_err(|error| Failure::of(&error))?;
        let mut catalog = host.catalog().or_fail(cannot)?.into_iter();
        let Some((_, record)) = catalog.find(|(other, _)| *other == group) else {
            return Err(Failure::new(format!("{}: it is gone", cannot())));
        };
        let stores = host.open(group).or_fail(cannot)?;
        Ok(Self {
            stores,
            host,
            group,
            record,
        })
    }

    /// Copies the replica's recovery epoch into the host's catalog, which outlasts a repair of the replica.
    pub(super) fn record_epoch(&mut self) -> Result<(), StoreError> {
        let identity = Identity::load(self.stores.stable.as_ref())?;
        let epoch = identity.map(|it| it.epoch).unwrap_or_default();
        if let Some(record) = StoredGroup::record_in_epoch(self.group, &self.record, epoch)? {
            self.host.put(self.group, &record)?;
        }
        self.host.commit()
    }
}
