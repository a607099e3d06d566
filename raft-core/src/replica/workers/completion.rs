//! The reports of the workers to the replica.

use std::time::Duration;

use super::jobs::{Delivery, Progress};
use super::log_writer::Persisted;
use super::trial::Tried;
use crate::consensus::Reader;
use crate::entry::Entry;
use crate::id::{LogIndex, NodeId, Term};
use crate::replica::api::error::StopReason;
use crate::replica::verification::digesting::Digested;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::StateMachineError;
use crate::store::StoreError;

/// A worker has completed something for the replica.
#[derive(Debug)]
#[non_exhaustive]
pub enum Completion {
    /// Writes are durable. With the time that they took.
    Persisted(Persisted, Duration),
    /// The entries from this index on were read.
    Fetched(Reader, LogIndex, Vec<Entry>),
    /// The requested entries were purged.
    FetchPurged(Reader),
    /// The requested entries do not exist. The number counts the log's truncations and purges
    /// before the request, so that the replica can tell whether a later one has removed the
    /// entries.
    FetchMissing(Reader, u64, StoreError),
    /// The state machine has done all its jobs so far.
    Applied(Progress),
    /// This node's own snapshot is durable, or could not be written.
    SnapshotWritten(Result<SnapshotMeta, String>),
    /// The disk has no room for this node's own snapshot. With the reason, as text.
    SnapshotTooLarge(String),
    /// The state machine cannot read this node's own snapshot. With the reason, as text.
    SnapshotUnloadable(String),
    /// A state that was to be streamed to a member without a stored snapshot could not be given to
    /// the transport. With the reason, as text.
    StateNotSent(Delivery, String),
    /// This node's own snapshot was not written, because the state has failed a check.
    CheckFailed(StateMachineError),
    /// The digest of a frozen state is computed, or has failed.
    Digested(Box<Digested>),
    /// The copy of a diverged state, which is saved before that state is replaced, is durable at
    /// this path, or has failed for this reason.
    Copied(Result<String, String>),
    /// The check that a received backup loads has ended.
    Tried(Tried),
    /// The snapshot that was to be sent is a placeholder, which holds only a position. A full
    /// snapshot has to be taken first.
    StateWanted(Delivery),
    /// A snapshot that was to be sent cannot be read, or does not exist.
    SnapshotUnreadable {
        /// The member that needs it.
        to: NodeId,
        /// The term in which it was to be sent.
        term: Term,
        /// The reason, as text.
        detail: String,
    },
    /// The disk is nearly full, or has room again.
    DiskSpaceChanged {
        /// Whether it has less than the reserve.
        is_full: bool,
        /// The free space in bytes.
        free: u64,
    },
    /// The disk lacks the space that this replica's unfinished restore needs, or no longer does.
    RestoreSpaceChanged {
        /// Whether the restore would leave less than the reserve.
        is_lacking: bool,
        /// The free space in bytes.
        free: u64,
    },
    /// The node cannot continue.
    Failed(StopReason),
}

impl Completion {
    /// The completion for the result of writing a snapshot.
    pub fn of_snapshot(taken: Result<SnapshotMeta, StateMachineError>) -> Self {
        match taken {
            Err(error) if error.is_corruption() => Self::CheckFailed(error),
            Err(error) if error.is_unloadable() => Self::SnapshotUnloadable(error.to_string()),
            taken => Self::SnapshotWritten(taken.map_err(|error| error.to_string())),
        }
    }
}
