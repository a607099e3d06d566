//! The directories of a host's large snapshots: `host-snapshots/<id mod 256>/<id>/`, each made on first use.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use raft_core::id::GroupId;
use raft_core::internal::open_inner_snapshots;
use raft_core::store::{FileSnapshotStore, StoreError, sync_directory};
use raft_storage_common::exists;

use super::files::lock;
use crate::format::segment::list_by;

/// The groups that have such a directory.
#[derive(Debug)]
pub(super) struct SnapshotFiles {
    /// The host's directory.
    pub(super) data: PathBuf,
    groups: Mutex<BTreeMap<GroupId, Arc<Slot>>>,
}

/// Empty until the directory is used. Opening it blocks only its own group.
type Slot = Mutex<Option<Arc<FileSnapshotStore>>>;

const ROOT: &str = "host-snapshots";

/// The directory of a group's snapshots, in the host's directory `data`.
pub(super) fn directory_of(data: &Path, group: GroupId) -> PathBuf {
    data.join(ROOT)
        .join((group.get() % 256).to_string())
        .join(group.get().to_string())
}

impl SnapshotFiles {
    pub(super) fn find(data: &Path) -> Result<Self, StoreError> {
        let (root, mut groups) = (data.join(ROOT), BTreeMap::new());
        let numbers = |directory: &Path| list_by(directory, |name| name.parse::<u64>().ok());
        if exists(&root)? {
            for bucket in numbers(&root)? {
                let found = numbers(&root.join(bucket.to_string()))?;
                groups.extend(
                    found
                        .into_iter()
                        .map(|id| (GroupId::new(id), Arc::default())),
                );
            }
        }
        let (data, groups) = (data.to_path_buf(), Mutex::new(groups));
        Ok(Self { data, groups })
    }

    pub(super) fn groups(&self) -> BTreeSet<GroupId> {
        lock(&self.groups).keys().copied().collect()
    }

    /// The store of a group, if it has a directory.
    pub(super) fn existing(
        &self,
        group: GroupId,
    ) -> Result<Option<Arc<FileSnapshotStore>>, StoreError> {
        let exists = lock(&self.groups).contains_key(&group);
        exists.then(|| self.open(group)).transpose()
    }

    /// The store of a group. Creates its directory if it is missing.
    pub(super) fn open(&self, group: GroupId) -> Result<Arc<FileSnapshotStore>, StoreError> {
        let slot = Arc::clone(lock(&self.groups).entry(group).or_default());
        let mut slot = lock(&slot);
        if let Some(store) = &*slot {
            return Ok(Arc::clone(store));
        }
        let path = directory_of(&self.data, group);
        let store = open_inner_snapshots(path.clone())?;
        // A different thread, or a killed process, may have created the directories without having synced their names.
        path.ancestors()
            .skip(1)
            .take(3)
            .try_for_each(sync_directory)?;
        Ok(Arc::clone(slot.insert(Arc::new(store))))
    }

    /// Removes the directory of a group durably, if it has one.
    pub(super) fn erase(&self, group: GroupId) -> Result<(), StoreError> {
        if lock(&self.groups).remove(&group).is_none() {
            return Ok(());
        }
        let path = directory_of(&self.data, group);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(error) => Err(StoreError::io(path.display().to_string(), "remove")(error)),
            Ok(()) => path.parent().map_or(Ok(()), sync_directory),
        }
    }
}
