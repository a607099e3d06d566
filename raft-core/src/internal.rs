//! The items that the simulator (`raft-sim`), `raft-admin` and this project's stores use besides the public API.
//!
//! Only those crates of the same version may use this module. Anything in it may change in any release.

use std::io;

use crate::config::Config;
use crate::consensus::VerificationEntry;
use crate::entry::Entry;
use crate::host::link::notice::HostHeartbeat;
use crate::id::{LogId, LogIndex};
use crate::node::restore::InitialState;
use crate::node::startup::stores::{self, Process};
use crate::node::workers::log_reader::{self, ReadJob};
use crate::node::{BackupMeta, StartError};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{SnapshotView, StateMachine};
use crate::store::{LogReader, StoreError, Stores};
use crate::transport::IncomingSnapshot;

pub use crate::checkpoint::store::NodeSnapshots;
pub use crate::consensus::checker_view::{Belief, Brief};
pub use crate::consensus::health::verdict::{
    Evidence, Fault, LAG_MAX, SILENT_MILLIS, SLOW_MACHINE_MILLIS, commits, spare_voters,
};
pub use crate::consensus::hosted::Contact;
pub use crate::host::builder::{start_without_threads, with_internal_machines};
pub use crate::host::catalog::{Catalog, LOST_RECORD};
pub use crate::host::groups::{Awaited, Driver, Groups, HostAnswer, HostCallers, Parts, Settings};
pub use crate::host::groups::{Holding, ReplicaView, Survey};
pub use crate::host::layer::HostLayer;
pub use crate::host::log::HostLog;
pub use crate::host::machines::INTERNAL_LABEL;
pub use crate::host::manual::ManualNode;
pub use crate::host::recovered_record::recovered_record;
pub use crate::host::snapshot_gate::SnapshotGate;
pub use crate::host::work::{LifecycleJob, LogJob, Opening, Report};
pub use crate::lineage::Lineage;
pub use crate::machine_error::corrupt_paths;
pub use crate::migrate::replica::copy_replica;
pub use crate::node::replica::Replica;
pub use crate::node::replica::output::Output;
pub use crate::node::replica::published::ReadView;
pub use crate::node::requests::pending_changes::{ChangeResult, TransferResult};
pub use crate::node::requests::pending_proposals::Responder;
pub use crate::node::requests::pending_snapshots::SnapshotResult;
pub use crate::node::requests::request::ReplicaKey;
pub use crate::node::requests::restore_order::{Demand, OpenedBackup, RestoreOrder, RestoreResult};
pub use crate::node::results::{ProposeResult, ReadResult};
pub use crate::node::startup::state_repair::{BadState, REPAIRS_MAX, StateRepair};
pub use crate::node::startup::stores::{Recovered, ReplicaSpec};
pub use crate::node::verification::digesting::{AppliedEntries, DigestJob, Digested};
pub use crate::node::verification::round::VerifyResult;
pub use crate::node::workers::applier::{Applier, Position};
pub use crate::node::workers::completion::Completion;
pub use crate::node::workers::jobs::{Delivery, Frozen, Job, OpenRestore, Progress, Replaced};
pub use crate::node::workers::log_reader::{Fetch, LogRead};
pub use crate::node::workers::log_writer::{LogWriter, Persisted};
pub use crate::node::workers::snapshot_worker::SnapshotKeeper;
pub use crate::node::workers::trial::{Trial, TrialRequest, Tried};
pub use crate::recover::scan::read_what_is_left;
pub use crate::remedy::without_remedy;
pub use crate::sessions::reply::Reply;
pub use crate::sessions::request::{Call, Once, Request, Sequence};
pub use crate::store::error::unreadable_as_invalid;
pub use crate::store::file_snapshot::open_inner_snapshots;
pub use crate::store::marks::{Found, MARK_BYTES, encode_mark, marks_head};
pub use crate::store::read_only_host::with_salvage;
pub use crate::store::rebuild::{
    former_incarnations, move_unsound_snapshots, name_for_damaged, names_for_damaged,
};
pub use crate::store::salvage::{Salvage, note_unnamed_loss, unless_corrupt, unnamed_loss};
pub use crate::store::support::directory::{lock_host_directory, share_host_directory};
pub use crate::store::support::directory_format::{
    MIGRATED_FILE, UNFINISHED_FILE, host_format_files, record_format,
};
pub use crate::store::support::reserve::{LackOfSpace, WriteSize, is_reserve_in_use, with_reserve};

/// Recovers stores as the start of a node does.
///
/// # Errors
/// The reason why the node does not start.
pub fn recover(
    spec: &ReplicaSpec,
    config: &Config,
    stores: Stores,
    machine: Box<dyn StateMachine>,
) -> Result<Recovered, StartError> {
    stores::recover(spec, config, stores, machine, Process::Lone(None))
}

/// As [`recover`]. Empty stores with an initial membership begin with this backup as their state.
///
/// # Errors
/// The reason why the node does not start.
pub fn recover_with_state(
    spec: &ReplicaSpec,
    config: &Config,
    stores: Stores,
    machine: Box<dyn StateMachine>,
    state: Option<(BackupMeta, bytes::Bytes)>,
) -> Result<Recovered, StartError> {
    let state = state.map(|(meta, data)| InitialState::new(meta, Box::new(io::Cursor::new(data))));
    stores::recover(spec, config, stores, machine, Process::Lone(state))
}

/// Whether the entry belongs to a verification of the state, although it is stored as a part of a restore.
pub fn is_of_verification(entry: &Entry) -> bool {
    VerificationEntry::of(entry).is_some()
}

/// Whether a log that ends with `last` is at least as up-to-date as one that ends with `other`, as a voter judges it.
pub fn is_as_recent(last: LogId, other: LogId) -> bool {
    last.covers(other)
}

/// Whether the view is a [placeholder](SnapshotView::placeholder).
pub fn is_placeholder(view: &SnapshotView) -> bool {
    view.is_placeholder()
}

/// Ends a snapshot that has arrived, without telling the node.
///
/// # Errors
/// The error of the store, or that data are missing.
pub fn complete(snapshot: IncomingSnapshot) -> io::Result<SnapshotMeta> {
    snapshot.complete()
}

/// Reads entries for the core, as the host's reader does. Blocks.
pub fn fetch(log: &mut dyn LogReader, fetch: Fetch) -> Option<Completion> {
    log_reader::perform(log, ReadJob::Core(fetch))
}

/// Reads entries for a subscription, at most through the index. Returns a failure, if there is one. Blocks.
pub fn read_log(log: &mut dyn LogReader, read: LogRead, through: LogIndex) -> Option<Completion> {
    log_reader::perform(log, ReadJob::Subscriber(read, through))
}

/// A message between two hosts in words, for a trace.
pub fn describe_host_message(data: &[u8]) -> String {
    let heartbeat = HostHeartbeat::decode(data);
    heartbeat.map_or_else(|| format!("{data:02x?}"), |it| format!("{it:?}"))
}

/// Appends the checksum that all [records](crate::store::records) have.
pub fn seal_record(name: &str, value: Vec<u8>) -> Vec<u8> {
    crate::store::records::seal(name, value)
}

/// Verifies and removes the checksum of [`seal_record`].
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn unseal_record<'a>(
    place: &str,
    name: &str,
    sealed: &'a [u8],
) -> Result<&'a [u8], StoreError> {
    crate::store::records::unseal(place, name, sealed)
}

/// One of the encoded stable records of a group, without copying the others.
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn stable_value<'a>(
    place: &str,
    group: crate::id::GroupId,
    sealed: &'a [u8],
    key: crate::store::StableKey,
) -> Result<Option<&'a [u8]>, StoreError> {
    let values = crate::store::records::stable_values(place, group, sealed)?;
    Ok(values.get(key.name()).copied())
}
