//! Marks the stores of a migration, so that the original and its copy never both run.

use serde::{Deserialize, Serialize};

use super::{StableKey, StableRecord, StableStore, StoreError};
use crate::hard_state::Identity;

/// The state of a migration. [`crate::migrate`] writes it into the old and the new stores.
///
/// Two copies of one node with the same incarnation could vote twice in one term, and acknowledge
/// two histories. Therefore the copy is marked before its first byte is written, and the original
/// is marked before the copy becomes valid. A node starts neither on an unfinished copy nor on an
/// original that was moved away.
///
/// Each copy gets a random ticket, which both stores hold. It distinguishes the copy that has
/// replaced an original from abandoned copies elsewhere.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MigrationMarker {
    /// Data is being copied into these stores, and the copy is not complete.
    Arriving {
        /// The ticket of this copy.
        ticket: u64,
        /// The owner of the data.
        identity: Identity,
        /// The stores that the data comes from, as human-readable text.
        from: String,
    },
    /// The data was moved to other stores, completely. These stores are retired.
    Departed {
        /// The ticket of the copy that replaces them.
        ticket: u64,
        /// The stores that the data was moved to, as human-readable text.
        to: String,
    },
    /// The data came from other stores and is complete. The node runs on these stores.
    Arrived {
        /// The ticket of this copy.
        ticket: u64,
        /// The stores that the data came from, as human-readable text.
        from: String,
    },
}

impl MigrationMarker {
    /// Rejects stores on which no node may start.
    ///
    /// # Errors
    /// [`StoreError::Moved`] or [`StoreError::Unfinished`], or the error of reading the record.
    pub fn check(stable: &dyn StableStore) -> Result<(), StoreError> {
        Self::load(stable)?.map_or(Ok(()), Self::permit)
    }

    /// As [`MigrationMarker::check`], for a marker that was read already.
    ///
    /// # Errors
    /// [`StoreError::Moved`] or [`StoreError::Unfinished`].
    pub fn permit(self) -> Result<(), StoreError> {
        match self {
            Self::Arriving { from, .. } => Err(StoreError::Unfinished { from }),
            Self::Departed { to, .. } => Err(StoreError::Moved { to }),
            Self::Arrived { .. } => Ok(()),
        }
    }
}

impl StableRecord for MigrationMarker {
    const KEY: StableKey = StableKey::MigrationMarker;
    const VERSION: u8 = 1;
}
