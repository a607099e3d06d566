//! The storage contracts, and the snapshot store on files.
//!
//! A new store is a crate that implements [`LogStore`] and [`StableStore`]. `docs/build/backends.md` has the steps. For
//! many groups in one store, also implement [`HostStore`].

pub(crate) mod directory_per_group;
pub(crate) mod error;
pub(crate) mod file_snapshot;
mod host;
mod log;
mod migration_marker;
mod new_incarnation;
mod protective_stop;
mod read_only;
pub(crate) mod read_only_host;
pub(crate) mod rebuild;
pub(crate) mod rng;
pub(crate) mod salvage;
mod snapshot;
mod space;
mod stable;
mod stable_record;
mod stores;
pub(crate) mod support;
pub(crate) mod walk;

pub use crate::deprecated::store::*;
pub use directory_per_group::DirectoryPerGroup;
pub use error::StoreError;
pub(crate) use file_snapshot::marks;
pub use file_snapshot::{FileSnapshotStore, ReadOnlySnapshots};
pub use host::{HostStore, SpaceMeter};
pub use log::{LogBounds, LogReader, LogStore};
pub use migration_marker::MigrationMarker;
pub use new_incarnation::begin_new_incarnation;
pub(crate) use new_incarnation::finish_new_incarnation;
pub use protective_stop::ProtectiveStop;
pub use read_only::ReadOnlyStores;
pub use read_only_host::ReadOnlyHostStore;
pub use rebuild::Rebuild;
pub use snapshot::{SnapshotRead, SnapshotSink, SnapshotStore};
pub use space::SpaceUse;
pub use stable::{StableKey, StableStore};
pub use stable_record::StableRecord;
pub use stores::Stores;
pub(crate) use stores::contents;
pub use support::directory::{
    DirectoryLock, create_directory, file_bytes, free_bytes, publish, sync_directory,
};
pub use support::other_store::reject_other_store;
pub use support::records;
pub use support::stored::{StoredRange, check_ends, stored_entry};
pub use support::sync_counter::{SyncCounter, SyncMark};
pub use support::watermark::{Watermark, WatermarkRecord};
pub use support::write_buffer::WriteBuffer;
