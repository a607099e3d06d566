//! Opens one group's replica in the data directory of a stopped host.
//!
//! All replicas of a host share one store, whose catalog has a record for each. These helpers keep
//! the record and the replica consistent when a recovery changes them.

use std::fmt::Display;
use std::path::Path;

use bytes::Bytes;
use raft_backends::{OpenError, StoreConfig};
use raft_core::host::{ReplicaCopy, StoredGroup, StoredState};
use raft_core::id::GroupId;
use raft_core::internal::stores::LOST_RECORD;
use raft_core::recover::Remains;
use raft_core::store::{
    DirectoryPerGroup, HostStore, ReadOnlyHostStore, StableRecord as _, StoreError, Stores,
};
use raft_core::{FormerIncarnations, Identity};

use crate::cli::failure::{Failure, OrFail};

/// The stores of a replica, open for writing.
pub(super) struct OpenReplica {
    pub(super) stores: Stores,
    host: Box<dyn HostStore>,
    group: GroupId,
    record: Bytes,
}

/// The advice for corruption in a host's data directory.
pub(super) const REPAIR: &str = "keep a copy of the directory. With `self_repair` (`open_host_or_rebuild`), the host gets the \
                                 affected groups from their other members when it starts. If no member has an intact \
                                 replica, `recover --group N --from` joins the intact parts of several directories";

/// Fails for a directory with a store that this program cannot open as a whole.
pub(super) fn reject_unknown_store(directory: &Path) -> Result<(), Failure> {
    match StoreConfig::try_detect(directory) {
        Ok(None) | Err(OpenError::Unnamed { .. }) if DirectoryPerGroup::is_in(directory) => {
            Err(Failure::new(format!(
                "{} has a directory for each group: name that of one group, {}",
                directory.display(),
                directory.join("groups").join("ID").display()
            )))
        }
        Err(error) if !ReplicaCopy::is_in(directory) => Err(Failure::of(&error)),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Whether this is the store of a host, or one that a host has set aside.
pub(super) fn is_of_host(store: &StoreConfig) -> bool {
    // A store may have been set aside without its format file, so look for catalog records. The
    // store of an adopted lone node, which may be beside it, has none.
    let has_records = |host: ReadOnlyHostStore| host.catalog().values().any(|it| !it.is_empty());
    store.is_of_host()
        || (Remains::is_set_aside(&store.directory) && store.salvage_host().is_ok_and(has_records))
}

/// Opens a host's store for reading, even if it is corrupt.
pub(super) fn read(store: &StoreConfig) -> Result<ReadOnlyHostStore, Failure> {
    store.salvage_host().map_err(|error| {
        if error.is_damage() {
            Failure::new(format!("{error}; {REPAIR}"))
        } else {
            Failure::of(&error)
        }
    })
}

/// The failure for an error of a host's store, with the remedy for corruption.
pub(super) fn failure(error: &StoreError) -> Failure {
    if error.is_damage() {
        Failure::new(format!("{error}; {REPAIR}"))
    } else {
        Failure::of(error)
    }
}

/// The catalog record of a replica, which has no details if it was lost. Fails if the host has no
/// replica, or only a tombstone.
pub(super) fn find_replica(
    host: &ReadOnlyHostStore,
    group: GroupId,
) -> Result<StoredGroup, Failure> {
    let Some(record) = host.catalog().get(&group) else {
        return Err(no_replica(group));
    };
    let found = StoredGroup::decode(group, record).map_err(|error| failure(&error))?;
    if found.state != StoredState::Replica {
        return Err(Failure::new(format!(
            "this host has only a tombstone of group {group} ({}): use the directory of a member",
            found.state
        )));
    }
    Ok(found)
}

pub(super) fn no_replica(group: impl Display) -> Failure {
    Failure::new(format!(
        "this host has no replica of group {group}: `inspect` without --group lists its groups"
    ))
}

/// If the host's store is corrupt, sets it aside and copies its intact groups into a new one.
pub(super) fn rebuild_if_corrupt(store: &StoreConfig) -> Result<(), Failure> {
    let rebuilt = store.open_or_rebuild_host();
    rebuilt.map(drop).map_err(|error| Failure::of(&error))
}

impl OpenReplica {
    /// Opens a replica, and gives it `record` if a rebuild has lost that.
    pub(super) fn open(
        store: &StoreConfig,
        group: GroupId,
        record: Bytes,
    ) -> Result<Self, Failure> {
        let cannot = || format!("cannot open group {group}");
        let mut host = store.open_host().map_err(|error| Failure::of(&error))?;
        let mut catalog = host.catalog().or_fail(cannot)?.into_iter();
        let stored = catalog.find_map(|(other, stored)| (other == group).then_some(stored));
        if stored.as_ref() != Some(&record) {
            host.put(group, &record).or_fail(cannot)?;
        }
        let mut stores = host.open(group).or_fail(cannot)?;
        if stored.is_none() {
            // This shares a commit with the record, so that the replica is never mistaken for a new
            // one.
            let former = FormerIncarnations::new(None, None, "a rebuild has lost the group");
            former.save(stores.stable.as_mut()).or_fail(cannot)?;
        }
        Ok(Self {
            stores,
            host,
            group,
            record,
        })
    }

    /// Erases the corrupt replica `identity`, and records that its incarnation is over.
    pub(super) fn erase(host: &mut dyn HostStore, identity: Identity) -> Result<(), StoreError> {
        // Mark the record as lost first, so that after a crash the empty replica is not mistaken
        // for a new one.
        host.put(identity.group, LOST_RECORD)?;
        host.erase(identity.group)?;
        let reason = "a recovery has found the replica corrupt";
        let mut former = FormerIncarnations::new(Some(identity), None, reason);
        former.unknown = true;
        former.save(host.open(identity.group)?.stable.as_mut())?;
        host.commit()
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
