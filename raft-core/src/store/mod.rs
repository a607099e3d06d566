//! The storage traits, helpers for implementing them, and a snapshot store on files.
//!
//! A new store is a crate that implements [`LogStore`] and [`StableStore`].
//! `docs/build/backends.md` has the steps. For many groups in one store, also implement
//! [`HostStore`].
//!
//! On a key-value database, the trait `KeyValueEngine` of `raft-backends` needs far less. The rest
//! of this page is for a store with files of its own, such as the sample in
//! `examples/src/own/file_store`. Its snapshots usually go to a [`FileSnapshotStore`]:
//!
//! ```
//! use std::path::Path;
//! use std::sync::Arc;
//!
//! use raft_core::store::FileSnapshotStore;
//! use raft_core::{MemoryStores, StoreError, Stores};
//!
//! fn open(directory: &Path) -> Result<Stores, StoreError> {
//!     let Stores { log, stable, .. } = MemoryStores::new().open(); // Replace these two with yours.
//!     let snapshots = Arc::new(FileSnapshotStore::open(directory.join("snapshots"))?);
//!     Ok(Stores { log, stable, snapshots })
//! }
//! ```
//!
//! # Correctness
//!
//! Raft is safe only if a node never forgets a vote or an entry without noticing. These rules
//! follow from that.
//!
//! **Commit atomically.** Between two calls of `sync`, a node may append, truncate and purge in any
//! order, and a crash must not leave half of that. [`WriteBuffer`] merges the calls into one
//! change.
//!
//! **Report corruption.** A node that takes a corrupt log for a short one votes with it, and loses
//! acknowledged entries. Return [`StoreError::Damaged`]. Decode each entry that you read, which
//! verifies its CRCs, and compare its index.
//!
//! **Store the log's bounds in each commit.** Otherwise a log that has lost its last record looks
//! like a shorter log.
//!
//! **Keep a [`Watermark`].** An old copy of a database passes its own checksums. The watermark is a
//! small file that counts commits. It also tells a torn last write from a corrupt one.
//!
//! **Create files atomically.** A database that is interrupted while it creates its file may never
//! open. Create the file under a temporary name, fsync it, and [`publish`] it.
//!
//! **Lock the data directory.** Two processes on the same files could vote twice. Hold a
//! [`DirectoryLock`] while the store exists, and call [`reject_other_store`], so that the store
//! does not start empty beside the data of a different one.
//!
//! **Never retry a failed write or fsync.** The kernel may have dropped the dirty pages, and would
//! then report success. Fail every later call.
//!
//! **Support concurrent readers.** A reader runs on a different thread, and sees at least the
//! entries of the last `sync`. Return [`StoreError::Purged`] for purged entries. Give it a weak
//! reference, so that it does not keep the store open.
//!
//! # Speed
//!
//! - Buffer in `append`, and do one write and one fsync in `sync`, for any number of entries. Copy
//!   each payload once.
//! - If the log and the stable records share a file, implement [`StableStore::set_with_log`].
//! - Avoid a database's two-phase commit if it costs a second fsync. Store one value for each
//!   entry, so that a truncation or a purge never splits a value.
//! - A store whose files do not shrink after a purge implements [`LogStore::reclaim`], or a full
//!   disk stays full.
//! - [`LogStore::may_block`], [`LogStore::append_shared`] and [`LogStore::outline`] each save the
//!   node some work.
//!
//! # Many groups
//!
//! A registered store gets a [`DirectoryPerGroup`], at one fsync for each group that writes. For
//! group commit, implement [`HostStore`] on one database:
//!
//! - Put the group's id into each key.
//! - [`LogStore::stage`], `put` and `erase` add to a shared batch, and `commit` writes it with one
//!   fsync.
//! - A group's `sync` and `set` stay durable on return, also on a different thread, so they commit
//!   the batch too. If that fails, the host's next `commit` must fail.
//! - Remove a group's snapshots only after the batch with its `erase` is durable.
//! - Return true from [`HostStore::may_repair`] if the caller lets the host replace corrupt
//!   replicas. For a registered store, `self_repair` decides that.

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

pub use crate::hard_state::HardState;
pub use crate::hard_state::former_incarnations::FormerIncarnations;
pub use directory_per_group::DirectoryPerGroup;
pub use error::StoreError;
pub(crate) use file_snapshot::marks;
pub use file_snapshot::{FileSnapshotStore, ReadOnlySnapshots};
pub use host::{HostStore, SpaceMeter};
pub use log::{LogBounds, LogReader, LogStore};
#[doc(hidden)]
pub use migration_marker::MigrationMarker;
#[doc(hidden)]
pub use new_incarnation::begin_new_incarnation;
pub(crate) use new_incarnation::finish_new_incarnation;
#[doc(hidden)]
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
pub use support::directory::{create_directory, file_bytes, free_bytes, publish, sync_directory};
pub use support::lock::DirectoryLock;
pub use support::other_store::reject_other_store;
#[doc(hidden)]
pub use support::records;
#[doc(hidden)]
pub use support::stored::{StoredRange, check_ends, stored_entry};
#[doc(hidden)]
pub use support::sync_counter::{SyncCounter, SyncMark};
pub use support::watermark::{Watermark, WatermarkRecord};
pub use support::write_buffer::WriteBuffer;
