//! Opens the snapshots that a recovery reads, of a lone node or of a group on a host.

use std::fmt;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::sync::Arc;

use crate::store::{ReadOnlySnapshots, SnapshotStore, StoreError};

/// The snapshots of one replica.
pub(super) struct Snapshots {
    /// The directory of a lone node's snapshot files, or the directory of a host.
    pub(super) directory: PathBuf,
    /// The group's snapshot store on a host, where only the host's store knows the location of the
    /// snapshots. `None` for a lone node. It is only read, so it is unwind safe.
    hosted: AssertUnwindSafe<Option<Arc<dyn SnapshotStore>>>,
}

impl Snapshots {
    pub(super) fn of_files(directory: PathBuf) -> Self {
        let hosted = AssertUnwindSafe(None);
        Self { directory, hosted }
    }

    pub(super) fn of_host(directory: PathBuf, store: Arc<dyn SnapshotStore>) -> Self {
        let hosted = AssertUnwindSafe(Some(store));
        Self { directory, hosted }
    }

    pub(super) fn is_of_host(&self) -> bool {
        self.hosted.is_some()
    }

    pub(super) fn open(&self) -> Result<Arc<dyn SnapshotStore>, StoreError> {
        match &*self.hosted {
            Some(store) => Ok(Arc::clone(store)),
            None => Ok(Arc::new(ReadOnlySnapshots::open(&self.directory)?)),
        }
    }
}

impl Clone for Snapshots {
    fn clone(&self) -> Self {
        Self {
            directory: self.directory.clone(),
            hosted: AssertUnwindSafe(self.hosted.0.clone()),
        }
    }
}

impl fmt::Debug for Snapshots {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.directory.fmt(f)
    }
}
