//! The response to the request for a snapshot.

use serde::{Deserialize, Serialize};

/// The response to `POST /snapshot`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotTaken {
    /// The index of the snapshot's last entry.
    pub(crate) last: u64,
    pub(crate) bytes: u64,
}
