//! Several groups in one log.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::{fmt, fs};

use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::internal::stores::{WriteSize, with_reserve};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, FileSnapshotStore, SnapshotStore, StoreError, Stores, sync_directory,
};
use raft_storage_common::{exists, stores};

use crate::config::WalConfig;
use crate::directory::{open_log, snapshots_of};
use crate::group::Group;
use crate::state::FIRST_GROUP;
use crate::wal::Wal;
use crate::writer::draft::Draft;

/// An open directory, in which several groups share one log.
///
/// Each group has stores of its own, for a node of its own
/// ([`NodeBuilder::group`](raft_core::node::NodeBuilder::group)). Groups that write at the same time share
/// one fsync (group commit), so a hundred groups on one disk are not a hundred times slower than one.
///
/// New programs use [`open_host`](crate::open_host), which also adopts such a directory.
///
/// The directory is in use as long as this value or any of the stores exists. A failed write ends the use of
/// all groups. A corrupt log is not rebuilt if it holds more than the group zero.
#[doc(alias = "multi-raft")]
pub struct WalGroups {
    wal: Arc<Wal>,
    directory: PathBuf,
    /// The groups that were opened.
    open: Mutex<BTreeMap<GroupId, Weak<Group>>>,
}

/// Opens a directory for several groups; creates it if it is new. The stores of group zero are those that
/// [`open`](crate::open) gives.
///
/// # Errors
/// As [`open`](crate::open).
#[deprecated(note = "use `open_host` and a `Host`, which adopts the existing directory")]
pub fn open_groups(
    directory: impl AsRef<Path>,
    config: &WalConfig,
) -> Result<WalGroups, StoreError> {
    open_directory(directory.as_ref(), config)
}

pub(crate) fn open_directory(
    directory: &Path,
    config: &WalConfig,
) -> Result<WalGroups, StoreError> {
    let open = || open_log(directory, config);
    Ok(WalGroups {
        wal: Arc::new(with_reserve(directory, WriteSize::Small, open)?),
        directory: directory.to_path_buf(),
        open: Mutex::default(),
    })
}

impl WalGroups {
    /// The stores of a group. They are empty if the group is new here.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if stores of the group exist already, [`StoreError::Damaged`] if the group has
    /// snapshots here but was never in this log, [`StoreError::Io`].
    pub fn open(&self, group: GroupId) -> Result<Stores, StoreError> {
        let mut open = self.open.lock();
        self.check_closed(&open, group)?;
        let snapshots = snapshots_of(&self.directory, group);
        let snapshots = FileSnapshotStore::open(&snapshots)?.within(&self.directory);
        let is_new = !self.wal.holds(group);
        if is_new && !snapshots.list()?.is_empty() {
            let detail = "it has snapshots, but its term, vote and log are missing. If its removal was interrupted, \
                          repeat it";
            let record = format!("group {group}");
            return Err(StoreError::damaged(self.wal.place(), record, &detail));
        }
        if is_new {
            // From now on it is known that the group was here.
            let (place, stable) = (self.wal.place(), StableRecords::new());
            let encoded = records::encode_stable(place, group, &stable)?;
            let mut draft = Draft::new(group);
            draft.set_stable(place, (stable, encoded))?;
            self.wal.commit("create a group", draft)?;
        }
        let engine = Arc::new(Group::new(Arc::clone(&self.wal), group));
        open.insert(group, Arc::downgrade(&engine));
        stores(engine, Arc::new(snapshots))
    }

    /// Removes a group with all its data. The other members of the group must not count this node any more.
    /// Does nothing if the group is not here. After an error or a crash, call it again.
    ///
    /// # Errors
    /// [`StoreError::InUse`] if stores of the group exist, [`StoreError::Misuse`] for group zero,
    /// [`StoreError::Io`].
    pub fn remove(&self, group: GroupId) -> Result<(), StoreError> {
        let place = self.wal.place();
        let mut open = self.open.lock();
        self.check_closed(&open, group)?;
        open.remove(&group);
        if group == FIRST_GROUP {
            let detail = "group zero cannot be removed".to_owned();
            let place = place.to_owned();
            return Err(StoreError::Misuse { place, detail });
        }
        let snapshots = snapshots_of(&self.directory, group);
        // A handle to the group's node may still read the snapshots.
        let lock = exists(&snapshots)?.then(|| DirectoryLock::acquire(&snapshots));
        let lock = lock.transpose()?;
        if self.wal.holds(group) {
            let mut draft = Draft::new(group);
            draft.remove(place)?;
            self.wal.commit("remove a group", draft)?;
        }
        if lock.is_some() {
            let place = snapshots.display().to_string();
            fs::remove_dir_all(&snapshots).map_err(StoreError::io(place, "remove"))?;
        }
        sync_directory(&self.directory)
    }

    fn check_closed(
        &self,
        open: &BTreeMap<GroupId, Weak<Group>>,
        group: GroupId,
    ) -> Result<(), StoreError> {
        match open.get(&group) {
            Some(other) if other.strong_count() > 0 => Err(StoreError::InUse {
                place: format!("group {group} in {}", self.wal.place()),
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// The groups that were opened here before, and group zero.
    pub fn groups(&self) -> Vec<GroupId> {
        self.wal.groups()
    }
}

impl fmt::Debug for WalGroups {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("WalGroups")
            .field("directory", &self.directory)
            .finish_non_exhaustive()
    }
}
