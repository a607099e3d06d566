//! Group commit for a host's database.
//!
//! An fsync for each group would limit a host to few groups. So all groups stage their changes
//! here, and the next commit writes them in one transaction.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::id::GroupId;
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, WriteBuffer};

use super::snapshots;
use crate::database::{Commit, KeyedDatabase, LONE_KEY, Records};
use crate::directory::mark_as_host;
use crate::engine::StableUpdate;

#[derive(Debug)]
pub(super) struct SharedDatabase<D> {
    pub(super) database: D,
    pub(super) directory: PathBuf,
    pub(super) snapshots: Arc<Path>,
    /// The group that has [`LONE_KEY`].
    pub(super) first: GroupId,
    /// Locked during a commit, so that changes reach the database in their order.
    pending: Mutex<Pending>,
}

/// The next [`Commit`].
#[derive(Debug, Default)]
pub(super) struct Pending {
    logs: Vec<(GroupId, WriteBuffer)>,
    cleared: Vec<GroupId>,
    records: Records,
    /// The keys that have staged writes, or are erased.
    changed: BTreeSet<GroupId>,
    /// Whether a commit since the database was opened has marked the directory as a host's.
    is_marked: bool,
    /// Whether the database was shrunk, and no entry was purged or erased since.
    pub(super) is_shrunk: bool,
    /// Whether a commit has failed. It may have been one group's commit on a different thread, but
    /// it has lost the staged changes of all groups.
    has_failed: bool,
}

impl<D: KeyedDatabase> SharedDatabase<D> {
    pub(super) fn new(database: D, directory: &Path, snapshots: PathBuf, first: GroupId) -> Self {
        Self {
            database,
            directory: directory.to_owned(),
            snapshots: snapshots.into(),
            first,
            pending: Mutex::default(),
        }
    }

    pub(super) fn key(&self, group: GroupId) -> GroupId {
        key(self.first, group)
    }

    pub(super) fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    /// Commits the pending changes, and after them `log`. Writes nothing if there is no change.
    pub(super) fn flush(
        &self,
        pending: &mut Pending,
        operation: &'static str,
        log: Option<(GroupId, &WriteBuffer)>,
    ) -> Result<(), StoreError> {
        if pending.has_failed {
            let source = io::Error::other("an earlier commit failed, open the store again");
            return Err(StoreError::io(self.database.name(), operation)(source));
        }
        if log.is_none() && pending.logs.is_empty() && pending.records.is_empty() {
            return Ok(());
        }

        pending.has_failed = true;
        if !pending.is_marked {
            mark_as_host(&self.directory)?;
        }

        let staged = pending.logs.iter().map(|(key, log)| (*key, log));
        let commit = Commit {
            logs: staged.chain(log).collect(),
            cleared: &pending.cleared,
            records: &pending.records,
        };
        self.database.write(operation, &commit)?;

        // Snapshots are removed only after the commit, whose records tell the next start to repeat
        // an interrupted erasure.
        snapshots::remove(&self.snapshots, &pending.cleared)?;
        let removes = !commit.cleared.is_empty() || commit.logs.iter().any(|(_, log)| log.purges());
        *pending = Pending {
            is_shrunk: pending.is_shrunk && !removes,
            is_marked: true,
            ..Pending::default()
        };
        Ok(())
    }

    /// Commits if this key has staged changes, so that the database can be read.
    pub(super) fn settle(&self, key: GroupId) -> Result<MutexGuard<'_, Pending>, StoreError> {
        let mut pending = self.pending();
        if pending.has_failed || pending.changed.contains(&key) {
            self.flush(&mut pending, "commit", None)?;
        }
        Ok(pending)
    }
}

/// The key of a group, if `first` has [`LONE_KEY`].
pub(super) fn key(first: GroupId, group: GroupId) -> GroupId {
    match group {
        _ if group == first => LONE_KEY,
        LONE_KEY => first,
        _ => group,
    }
}

impl Pending {
    pub(super) fn set(&mut self, (name, sealed): (String, Vec<u8>)) {
        self.records.insert(name, sealed);
    }

    /// Stages the records of an empty group for this key.
    pub(super) fn reset(&mut self, place: &str, key: GroupId) -> Result<(), StoreError> {
        let stable = records::encode_stable(place, key, &StableRecords::new())?;
        self.set((records::stable_name(key), stable));
        let log = records::encode_log(key, LogBounds::default());
        self.set((records::log_name(key), log));
        Ok(())
    }

    /// Whether the records of an empty group are staged for this key.
    pub(super) fn is_reset(&self, key: GroupId) -> bool {
        self.records.contains_key(&records::log_name(key))
    }

    /// Stages the removal of the key's data. Opening the key again commits first, so no later write
    /// to it shares this transaction.
    pub(super) fn erase(&mut self, place: &str, key: GroupId) -> Result<(), StoreError> {
        self.changed.insert(key);
        self.cleared.push(key);
        self.reset(place, key)
    }

    /// Notes that the key's log changes, and replaces its stable records if there are new ones.
    pub(super) fn change(&mut self, key: GroupId, has_log: bool, stable: Option<StableUpdate>) {
        self.changed.insert(key);
        if has_log {
            // The log brings its own bounds, which those of a new group must not overwrite.
            self.records.remove(&records::log_name(key));
        }
        if let Some((_, sealed)) = stable {
            self.set((records::stable_name(key), sealed));
        }
    }

    pub(super) fn stage(
        &mut self,
        key: GroupId,
        log: Option<WriteBuffer>,
        stable: Option<StableUpdate>,
    ) {
        self.change(key, log.is_some(), stable);
        self.logs.extend(log.map(|log| (key, log)));
    }
}
