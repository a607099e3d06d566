//! The snapshot store of one group in a host's database.
//!
//! A host may have very many groups without a snapshot, so a group's directory is created only with
//! its first snapshot.
//!
//! The directory is `snapshots/<key mod 256>/<key>`. Key 0 uses `snapshots` itself, as a lone node
//! does.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use parking_lot::Mutex;
use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::internal::stores::open_inner_snapshots;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    FileSnapshotStore, SnapshotRead, SnapshotSink, SnapshotStore, StoreError, free_bytes,
    sync_directory,
};

use crate::database::LONE_KEY;
use crate::directory::exists;

/// Holds no file descriptor between two calls, except for a snapshot that is partly received.
#[derive(Debug)]
pub(super) struct GroupSnapshots {
    root: Arc<Path>,
    key: GroupId,
    state: Mutex<LazyStore>,
}

#[derive(Debug, Default)]
struct LazyStore {
    store: Option<Arc<FileSnapshotStore>>,
    /// Whether the names of the directory and its parents are known to be durable.
    is_durable: bool,
}

impl GroupSnapshots {
    pub(super) fn new(root: &Arc<Path>, key: GroupId) -> Self {
        let (root, state) = (Arc::clone(root), Mutex::default());
        Self { root, key, state }
    }

    /// `None` if the group has never had a snapshot.
    fn existing(&self) -> Result<Option<Arc<FileSnapshotStore>>, StoreError> {
        let mut state = self.state.lock();
        match state.store.is_some() || exists(&directory(&self.root, self.key))? {
            true => self.opened(&mut state).map(Some),
            false => Ok(None),
        }
    }

    fn writable(&self) -> Result<Arc<FileSnapshotStore>, StoreError> {
        let mut state = self.state.lock();
        let store = self.opened(&mut state)?;
        if !state.is_durable {
            // A killed process, or the thread of a different group, may have made a directory
            // without its fsync.
            let path = directory(&self.root, self.key);
            let made = path
                .ancestors()
                .take_while(|ancestor| ancestor.starts_with(&self.root));
            made.filter_map(Path::parent).try_for_each(sync_directory)?;
            state.is_durable = true;
        }
        Ok(store)
    }

    fn opened(&self, state: &mut LazyStore) -> Result<Arc<FileSnapshotStore>, StoreError> {
        let store = match state.store.take() {
            Some(store) => store,
            None => Arc::new(open_inner_snapshots(directory(&self.root, self.key))?),
        };
        Ok(Arc::clone(state.store.insert(store)))
    }
}

impl SnapshotStore for GroupSnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.existing()?
            .map_or(Ok(Vec::new()), |store| store.list())
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        self.existing()?
            .map_or(Ok(Vec::new()), |store| store.damaged())
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.writable()?.create(header)
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.writable()?.receive(meta)
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        let store = self.existing()?.ok_or_else(|| StoreError::Misuse {
            place: directory(&self.root, self.key).display().to_string(),
            detail: format!("there is no snapshot {last}"),
        })?;
        SnapshotStore::open(store.as_ref(), last)
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        free_bytes(&self.root)
    }

    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        let store = self.existing()?;
        store.map_or(Ok(()), |store| store.remove_snapshot(meta))
    }

    fn data_directory(&self) -> Option<PathBuf> {
        self.root.parent().map(Path::to_owned)
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        let store = self.existing()?;
        store.map_or(Ok(()), |store| store.retain(keep, through))
    }
}

/// Removes the snapshots of these keys, durably.
pub(super) fn remove(root: &Path, keys: &[GroupId]) -> Result<(), StoreError> {
    let mut parents = BTreeSet::new();
    for &key in keys {
        let path = directory(root, key);
        let (removed, parent) = match key {
            LONE_KEY => (remove_files(root), root),
            _ => (fs::remove_dir_all(&path), path.parent().unwrap_or(root)),
        };
        match removed {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            done => done.map_err(StoreError::io(path.display().to_string(), "remove"))?,
        }
        // Also if the directory was gone, because a killed process may have removed it without an
        // fsync.
        if exists(parent)? {
            parents.insert(parent.to_owned());
        }
    }
    parents.iter().try_for_each(|parent| sync_directory(parent))
}

/// Removes the files in `directory`. Its subdirectories belong to the other groups, and stay.
fn remove_files(directory: &Path) -> io::Result<()> {
    for item in fs::read_dir(directory)? {
        let path = item?.path();
        if !path.is_dir() {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

pub(super) fn directory(root: &Path, key: GroupId) -> PathBuf {
    match key {
        LONE_KEY => root.to_owned(),
        _ => root.join(format!("{}/{}", key.get() % 256, key.get())),
    }
}
