//! [`WalHostStore`], the public [`HostStore`] on a write-ahead log. It hands each group its stores,
//! and passes their commits to the shared log.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, SpaceUse, StoreError, Stores};

use super::group::stores;
use super::log::{Log, View};
use super::snapshot_files::SnapshotFiles;
use super::snapshots::Snapshots;
use crate::format::frame::Kind;

/// The store of a [`Host`](raft_core::host::Host): one log for all its groups.
/// [`open_host`](crate::open_host) opens it.
///
/// A commit is one fsync, however many groups have written, and idle groups add nothing to its
/// cost. A group has no file of its own until it has a snapshot of more than 64 KiB.
///
/// The directory is in use as long as this value or any of its groups' stores exists.
#[doc(alias = "multi-raft")]
pub struct WalHostStore {
    log: Arc<Log>,
    snapshots: Arc<SnapshotFiles>,
    /// The groups whose erasure waits for the next commit.
    erased: BTreeSet<GroupId>,
    may_repair: bool,
}

impl WalHostStore {
    pub(super) fn new(log: Log, snapshots: SnapshotFiles, may_repair: bool) -> Self {
        Self {
            log: Arc::new(log),
            snapshots: Arc::new(snapshots),
            erased: BTreeSet::new(),
            may_repair,
        }
    }
}

impl HostStore for WalHostStore {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        Ok(self.log.files.catalog(self.snapshots.groups()))
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.log.stage(group, |frames, _| {
            frames.record(group, Kind::Catalog, record)
        })
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        if self.erased.contains(&group) {
            self.commit()?; // Its snapshots exist until then.
        }
        let (log, files) = (Arc::clone(&self.log), Arc::clone(&self.snapshots));
        let snapshots = Arc::new(Snapshots { log, files, group });
        Ok(stores(Arc::clone(&self.log), group, snapshots))
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.erased.insert(group);
        self.log.stage(group, |frames, view| {
            *view = View::erased();
            frames.record(group, Kind::Removal, &[])
        })
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.log.commit()?;
        // A group stays listed after a failure, so that no later commit reports its erasure as
        // done.
        while let Some(group) = self.erased.first().copied() {
            self.snapshots.erase(group)?;
            self.erased.remove(&group);
        }
        Ok(())
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        self.log.oldest_groups(log_bytes_max)
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        self.log.reclaim(space)
    }

    fn may_repair(&self) -> bool {
        self.may_repair
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.snapshots.data.clone())
    }
}

impl fmt::Debug for WalHostStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalHostStore")
            .field("directory", &self.snapshots.data)
            .finish_non_exhaustive()
    }
}
