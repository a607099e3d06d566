//! Lends a replica's snapshot store and restore check to its handles, and takes them back when the
//! replica stops.
//!
//! Both may hold the lock of a directory. A handle that kept them would prevent the next start.

use std::sync::Arc;

use parking_lot::RwLock;

use crate::checkpoint::store::NodeSnapshots;
use crate::state_machine::RestoreCheck;
use crate::store::{SnapshotStore as _, StoreError};

/// The parts of a replica that its handles may use while it runs.
pub(crate) struct Loan(RwLock<LentParts>);

enum LentParts {
    Running {
        snapshots: Arc<NodeSnapshots>,
        /// May own any resource of the state machine, such as a lock.
        restore_check: Option<RestoreCheck>,
    },
    /// The replica has stopped, and only the last size of its files remains.
    Measured {
        stored_bytes: Option<u64>,
    },
    Ended,
}

impl Loan {
    pub(crate) fn new(snapshots: Arc<NodeSnapshots>, restore_check: Option<RestoreCheck>) -> Self {
        Self(RwLock::new(LentParts::Running {
            snapshots,
            restore_check,
        }))
    }

    /// Uses the snapshots, unless the replica has stopped.
    pub(crate) fn with_snapshots<T>(
        &self,
        call: impl FnOnce(&NodeSnapshots) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        match &*self.0.read() {
            LentParts::Running { snapshots, .. } => call(snapshots),
            LentParts::Measured { .. } | LentParts::Ended => Err(stopped()),
        }
    }

    /// The state machine's check of a backup. `None` also if the replica has stopped.
    pub(crate) fn restore_check(&self) -> Option<RestoreCheck> {
        match &*self.0.read() {
            LentParts::Running { restore_check, .. } => restore_check.clone(),
            LentParts::Measured { .. } | LentParts::Ended => None,
        }
    }

    pub(crate) fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        match &*self.0.read() {
            LentParts::Running { snapshots, .. } => snapshots.stored_bytes(),
            LentParts::Measured { stored_bytes } => Ok(*stored_bytes),
            LentParts::Ended => Err(stopped()),
        }
    }

    /// Waits for the calls in progress, and drops the parts.
    pub(crate) fn end(&self) {
        self.replace(LentParts::Ended);
    }

    /// As [`Loan::end`], for a lone node, which still tells the size of its files when it has stopped.
    pub(crate) fn measure_and_end(&self) {
        let measured = self.stored_bytes();
        self.replace(
            measured.map_or(LentParts::Ended, |stored_bytes| LentParts::Measured {
                stored_bytes,
            }),
        );
    }

    fn replace(&self, new: LentParts) {
        let mut state = self.0.write();
        let former = std::mem::replace(&mut *state, new);
        // Dropping the parts may take long, and no handle has to wait for that.
        drop(state);
        drop(former);
    }
}

/// The error of a call that comes after the replica has stopped.
pub(crate) fn stopped() -> StoreError {
    StoreError::misuse("the snapshot store", "its replica has stopped")
}
