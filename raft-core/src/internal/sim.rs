//! The parts of a node and a host, for the simulators, the conformance suites and the fuzz targets,
//! which drive them without threads.

use std::io;
use std::time::Duration;

use crate::config::Config;
use crate::consensus::{Integrity, Raft};
use crate::entry::Healed;
use crate::entry::build_id::BuildId;
use crate::host::link::notice::HostHeartbeat;
use crate::id::LogIndex;
use crate::node::{BackupMeta, Node, StartError};
use crate::replica::restore::InitialState;
use crate::replica::startup::stores::{self, Process};
use crate::replica::workers::log_reader::{self, ReadJob};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::{SnapshotView, StateMachine};
use crate::store::{LogReader, Stores};
use crate::time::Timestamp;
use crate::transport::IncomingSnapshot;
use crate::typed::{TypedCommands, TypedNode};

pub use crate::checkpoint::store::NodeSnapshots;
pub use crate::consensus::checker_view::{Belief, Brief};
pub use crate::consensus::hosted::Contact;
pub use crate::host::builder::start_without_threads;
pub use crate::host::catalog::Catalog;
pub use crate::host::groups::{Awaited, Driver, Groups, HostAnswer, HostCallers, Parts, Settings};
pub use crate::host::log::HostLog;
pub use crate::host::manual::ManualNode;
pub use crate::host::snapshot_gate::SnapshotGate;
pub use crate::host::work::{LifecycleJob, LogJob, Opening, Report};
pub use crate::replica::Replica;
pub use crate::replica::api::results::{ProposeResult, ReadResult};
pub use crate::replica::output::Output;
pub use crate::replica::published::ReadView;
pub use crate::replica::requests::pending_changes::{ChangeResult, TransferResult};
pub use crate::replica::requests::pending_proposals::Responder;
pub use crate::replica::requests::pending_snapshots::SnapshotResult;
pub use crate::replica::requests::request::ReplicaKey;
pub use crate::replica::requests::restore_order::{
    Demand, OpenedBackup, RestoreOrder, RestoreResult,
};
pub use crate::replica::startup::stores::{Recovered, ReplicaSpec};
pub use crate::replica::verification::digesting::{AppliedEntries, DigestJob, Digested};
pub use crate::replica::verification::first_state::Database;
pub use crate::replica::verification::round::VerifyResult;
pub use crate::replica::workers::applier::copying::CopyOrder;
pub use crate::replica::workers::applier::{Applier, Position};
pub use crate::replica::workers::completion::Completion;
pub use crate::replica::workers::jobs::{Delivery, Frozen, Job, OpenRestore, Progress, Replaced};
pub use crate::replica::workers::log_reader::{Fetch, LogRead};
pub use crate::replica::workers::log_writer::{LogWriter, Persisted};
pub use crate::replica::workers::snapshot_worker::SnapshotKeeper;
pub use crate::replica::workers::trial::{Trial, TrialRequest, Tried};
pub use crate::sessions::reply::Reply;
pub use crate::sessions::request::{Call, Once, Request, Sequence};
pub use crate::snapshot::lineage::Lineage;
pub use crate::store::marks::{Found, MARK_BYTES, encode_mark, marks_head};
pub use crate::store::support::scratch::{make_scratch, scratch_parent};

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
    stores::recover(spec, config, stores, machine, Process::Lone(None), None)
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
    stores::recover(spec, config, stores, machine, Process::Lone(state), None)
}

/// The typed handle of a host's replica. The caller must know that its machine is an `S`.
pub fn typed_node<S: TypedCommands>(node: Node) -> TypedNode<S> {
    TypedNode::of(node)
}

/// Whether the view is a [placeholder](SnapshotView::placeholder).
pub fn is_placeholder(view: &SnapshotView) -> bool {
    view.is_placeholder()
}

/// Ends a snapshot that has arrived, without telling the node.
///
/// # Errors
/// The error of the store, or that data is missing.
pub fn complete(snapshot: IncomingSnapshot) -> io::Result<SnapshotMeta> {
    snapshot.complete()
}

/// Reads entries for the core, as the host's reader does. Blocks.
pub fn fetch(log: &mut dyn LogReader, fetch: Fetch) -> Option<Completion> {
    log_reader::perform(log, ReadJob::Core(fetch))
}

/// Reads entries for a subscription, at most through the index. Returns a failure, if there is one.
/// Blocks.
pub fn read_log(log: &mut dyn LogReader, read: LogRead, through: LogIndex) -> Option<Completion> {
    log_reader::perform(log, ReadJob::Subscriber(read, through))
}

/// A message between two hosts in words, for a trace.
pub fn describe_host_message(data: &[u8]) -> String {
    let heartbeat = HostHeartbeat::decode(data);
    heartbeat.map_or_else(|| format!("{data:02x?}"), |decoded| format!("{decoded:?}"))
}

/// The time after which a disk counts as stalled with these settings.
pub fn stall_timeout(config: &Config) -> Duration {
    config.stall_timeout()
}

/// Sets the build ID of a replica's program from `name`. By default that ID is the executable's
/// checksum, which the simulator's seed does not determine.
pub fn set_build(applier: &mut Applier, name: &[u8]) {
    applier.build = Some(BuildId::of(name));
}

/// The entry at which a digest was computed for a comparison, and its sum. `None` for any other
/// result.
pub fn compared_sum(digested: &Digested) -> Option<(LogIndex, u128)> {
    let digest = digested.digest().filter(|_| !digested.is_of_snapshot)?;
    Some((digested.at.index, digest.sum))
}

/// The time of the next comparison by the schedule or by `verify_interval`.
pub fn comparison_due(replica: &Replica) -> Option<Timestamp> {
    replica.verification_scheduled()
}

/// Whether the node has stopped applying, to have its state replaced.
pub fn is_healing(raft: &Raft) -> bool {
    matches!(raft.integrity(), Integrity::Healing { .. })
}

/// Whether the node knows that its state differs from that of a majority.
pub fn has_diverged(raft: &Raft) -> bool {
    raft.has_diverged()
}

/// As [`Status::healed`](crate::node::Status::healed).
pub fn healed(replica: &Replica) -> &[Healed] {
    replica.healed()
}

/// As [`Status::has_faulty_digest`](crate::node::Status::has_faulty_digest).
pub fn has_faulty_digest(replica: &Replica) -> bool {
    replica.has_faulty_digest()
}
