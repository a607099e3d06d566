//! The store of a host: all groups in one database, with one transaction for each commit.
//!
//! | record | value |
//! |---|---|
//! | `host` | the group that has key 0, and the number of groups |
//! | `group/ID` | the group's record in the catalog |
//! | `log/KEY`, `stable/KEY` | as for a lone node |
//!
//! A group's key is its ID, with one exception. When a host adopts a lone node's database, that
//! group's data stays under key 0, and group 0 uses the adopted group's ID as its key. The three
//! records of a group are written with its first `put`, and are never removed. So a missing one is
//! corruption.
//!
//! The database of a lone node becomes that of a host in the host's first commit. Until then the
//! lone node can still open it, for example after a host with the wrong id has rejected it.

mod catalog;
mod member;
pub(crate) mod read_only;
pub(crate) mod rebuild;
pub(crate) mod salvage;
mod shared;
mod snapshots;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, SpaceUse, StoreError, Stores};

use self::member::Member;
use self::shared::SharedDatabase;
use self::snapshots::GroupSnapshots;
use crate::database::{KeyedDatabase, Layout};
use crate::engine::{stores, usable_bytes};

/// A [`HostStore`] on a [`KeyedDatabase`].
#[derive(Debug)]
pub struct HostDatabase<D> {
    shared: Arc<SharedDatabase<D>>,
    /// The groups that have a record.
    groups: BTreeSet<GroupId>,
    /// Whether the database held a lone node's data when it was opened.
    adopts: bool,
    pub(crate) may_repair: bool,
}

impl<D: KeyedDatabase> HostDatabase<D> {
    /// Builds the store on `database`, which was opened for [`Layout::Host`] in `directory`.
    /// `snapshots` is the root directory of the snapshots.
    pub(crate) fn open(
        database: D,
        directory: &Path,
        snapshots: PathBuf,
    ) -> Result<Self, StoreError> {
        let (found, (first, groups)) = catalog::find(&database, &snapshots)?;
        let store = Self {
            shared: Arc::new(SharedDatabase::new(database, directory, snapshots, first)),
            may_repair: false,
            adopts: found == Layout::Lone && !groups.is_empty(),
            groups: groups.into_iter().map(|(group, _)| group).collect(),
        };
        if found == Layout::Lone {
            let mut pending = store.shared.pending();
            pending.set(catalog::head(first, store.groups.len()));
            match store.adopts {
                true => pending.set(catalog::entry(first, &[])),
                false => store.shared.flush(&mut pending, "create", None)?,
            }
        }
        Ok(store)
    }
}

impl<D: KeyedDatabase> HostStore for HostDatabase<D> {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        match self.adopts {
            true => Ok(vec![(self.shared.first, Bytes::new())]),
            false => Ok(catalog::read(&self.shared.database)?.1),
        }
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        let (shared, mut pending) = (&self.shared, self.shared.pending());
        if self.groups.insert(group) {
            pending.set(catalog::head(shared.first, self.groups.len()));
            pending.reset(shared.database.name(), shared.key(group))?;
        }
        pending.set(catalog::entry(group, record));
        Ok(())
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        if !self.groups.contains(&group) {
            return Err(StoreError::Misuse {
                place: self.shared.database.name().to_owned(),
                detail: format!("group {group} has no record: `put` one before it is opened"),
            });
        }
        let shared = &self.shared;
        let snapshots = GroupSnapshots::new(&shared.snapshots, shared.key(group));
        stores(Arc::new(Member::new(shared, group)), Arc::new(snapshots))
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        let shared = &self.shared;
        match self.groups.contains(&group) {
            true => shared
                .pending()
                .erase(shared.database.name(), shared.key(group)),
            false => Ok(()),
        }
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        let mut pending = self.shared.pending();
        self.shared.flush(&mut pending, "commit", None)?;
        self.adopts = false;
        Ok(())
    }

    /// A database uses its free space again, so only a full disk needs it back.
    fn reclaim(&mut self, space: SpaceUse) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let mut pending = shared.pending();
        if !space.is_disk_full || pending.is_shrunk {
            return Ok(false);
        }
        let free = usable_bytes(&shared.directory);
        pending.is_shrunk = shared.database.shrink(space.entry_bytes, free)?;
        Ok(false)
    }

    fn may_repair(&self) -> bool {
        self.may_repair
    }

    fn directory(&self) -> Option<PathBuf> {
        Some(self.shared.directory.clone())
    }
}
