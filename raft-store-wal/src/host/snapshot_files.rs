//! The directories of a host's large snapshots: `host-snapshots/<id mod 256>/<id>/`, each made on
//! first use.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::internal::stores::open_inner_snapshots;
use raft_core::store::{FileSnapshotStore, StoreError, sync_directory};
use raft_storage_common::exists;

use crate::format::segment::list_by;

/// The groups that have such a directory.
#[derive(Debug)]
pub(super) struct SnapshotFiles {
    /// The host's directory.
    pub(super) data: PathBuf,
    groups: Mutex<BTreeMap<GroupId, Arc<Slot>>>,
}

#[derive(Debug, Default)]
struct Slot {
    /// Empty until the directory is used. Opening it blocks only its own group.
    store: Mutex<Option<Arc<FileSnapshotStore>>>,
    /// Whether the directory was there when the host started, so that its name is durable.
    was_found: bool,
}

pub(super) const ROOT: &str = "host-snapshots";

/// The directory of a group's snapshots, in the host's directory `data`.
pub(super) fn directory_of(data: &Path, group: GroupId) -> PathBuf {
    data.join(ROOT)
        .join((group.get() % 256).to_string())
        .join(group.get().to_string())
}

/// The folder on whose disk a new snapshot would be.
pub(super) fn nearest_folder(data: &Path) -> PathBuf {
    let root = data.join(ROOT);
    match root.exists() {
        true => root,
        false => data.to_owned(),
    }
}

/// Lists the parent directories, and the groups that have a snapshot directory. Ignores every other
/// name, and changes nothing.
pub(super) fn find(data: &Path) -> Result<(Vec<PathBuf>, BTreeSet<GroupId>), StoreError> {
    let (root, mut parents, mut groups) = (data.join(ROOT), Vec::new(), BTreeSet::new());
    if !exists(&root)? {
        return Ok((parents, groups));
    }
    let number = |name: &str| {
        name.parse()
            .ok()
            .filter(|number: &u64| number.to_string() == name)
    };
    for bucket in list_by(&root, |name| number(name).filter(|number| *number < 256))? {
        let path = root.join(bucket.to_string());
        let found = list_by(&path, |name| number(name).filter(|id| id % 256 == bucket))?;
        groups.extend(found.into_iter().map(GroupId::new));
        parents.push(path);
    }
    parents.extend([root, data.to_path_buf()]);
    Ok((parents, groups))
}

impl SnapshotFiles {
    pub(super) fn open_all(data: &Path) -> Result<Self, StoreError> {
        let (parents, groups) = find(data)?;
        // A killed process may have created or removed a directory without the fsync.
        parents
            .iter()
            .try_for_each(|parent| sync_directory(parent))?;
        let found = || Slot {
            was_found: true,
            ..Slot::default()
        };
        let groups = groups.into_iter().map(|group| (group, Arc::new(found())));
        let (data, groups) = (data.to_path_buf(), Mutex::new(groups.collect()));
        Ok(Self { data, groups })
    }

    pub(super) fn groups(&self) -> BTreeSet<GroupId> {
        self.groups.lock().keys().copied().collect()
    }

    /// The store of a group, if it has a directory.
    pub(super) fn existing(
        &self,
        group: GroupId,
    ) -> Result<Option<Arc<FileSnapshotStore>>, StoreError> {
        let exists = self.groups.lock().contains_key(&group);
        exists.then(|| self.open(group)).transpose()
    }

    /// The store of a group. Creates its directory if it is missing.
    pub(super) fn open(&self, group: GroupId) -> Result<Arc<FileSnapshotStore>, StoreError> {
        let slot = Arc::clone(self.groups.lock().entry(group).or_default());
        let mut opened = slot.store.lock();
        if let Some(store) = &*opened {
            return Ok(Arc::clone(store));
        }
        let path = directory_of(&self.data, group);
        let store = open_inner_snapshots(path.clone())?;
        if !slot.was_found {
            // A different thread may have created the directories, and not have synced their names
            // yet.
            let mut parents = path.ancestors().skip(1).take(3);
            parents.try_for_each(sync_directory)?;
        }
        Ok(Arc::clone(opened.insert(Arc::new(store))))
    }

    /// Removes the directory of a group durably, if it has one.
    pub(super) fn erase(&self, group: GroupId) -> Result<(), StoreError> {
        if !self.groups.lock().contains_key(&group) {
            return Ok(());
        }
        let path = directory_of(&self.data, group);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(StoreError::io(path.display().to_string(), "remove")(error)),
            Ok(()) => path.parent().map_or(Ok(()), sync_directory)?,
        }
        self.groups.lock().remove(&group);
        Ok(())
    }
}
