//! The storage contracts, and the snapshot store on files.

pub(crate) mod contents;
mod directory;
pub(crate) mod directory_format;
pub(crate) mod error;
mod file_snapshot;
mod log;
mod migration_marker;
mod new_incarnation;
mod open_file;
mod protective_stop;
mod read_only;
mod rebuild;
pub mod records;
pub(crate) mod reserve;
pub(crate) mod rng;
mod snapshot;
mod stable;
mod stable_record;
mod stored;
mod sync_counter;
pub(crate) mod walk;
mod watermark;
mod write_buffer;

pub use crate::deprecated::store::*;
pub use directory::{
    DirectoryLock, create_directory, file_bytes, free_bytes, publish, sync_directory,
};
pub use error::StoreError;
pub(crate) use file_snapshot::marks;
pub use file_snapshot::{FileSnapshotStore, ReadOnlySnapshots};
pub use log::{LogBounds, LogReader, LogStore};
pub use migration_marker::MigrationMarker;
pub use new_incarnation::begin_new_incarnation;
pub(crate) use new_incarnation::finish_new_incarnation;
pub use protective_stop::ProtectiveStop;
pub use read_only::ReadOnlyStores;
pub use rebuild::Rebuild;
pub use snapshot::{SnapshotRead, SnapshotSink, SnapshotStore};
pub use stable::{StableKey, StableStore};
pub use stable_record::StableRecord;
pub use stored::{StoredRange, check_ends, stored_entry};
pub use sync_counter::{SyncCounter, SyncMark};
pub use watermark::{Watermark, WatermarkRecord};
pub use write_buffer::WriteBuffer;

use std::fmt;
use std::sync::Arc;

/// Everything that a node stores. The parts are values, so a configuration file can choose each.
///
/// Replace one part with struct update syntax: `Stores { snapshots: mine, ..stores }`.
pub struct Stores {
    /// The log.
    pub log: Box<dyn LogStore>,
    /// Term and vote, the node's identity, and a few other small records.
    pub stable: Box<dyn StableStore>,
    /// Snapshots.
    pub snapshots: Arc<dyn SnapshotStore>,
}

impl fmt::Debug for Stores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Stores").finish_non_exhaustive()
    }
}
