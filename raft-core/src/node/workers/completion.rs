//! The reports of the node's threads to its event loop.

use std::time::Duration;

use super::applier::Applier;
use super::jobs::{Delivery, Progress};
use super::log_writer::Persisted;
use crate::consensus::Reader;
use crate::entry::Entry;
use crate::id::{LogIndex, NodeId, Term};
use crate::node::error::StopReason;
use crate::snapshot::SnapshotMeta;
use crate::store::StoreError;

/// A thread has completed something for the event loop.
#[derive(Debug)]
pub(crate) enum Completion {
    /// Writes are durable, after this time of work.
    Persisted(Persisted, Duration),
    /// Entries were read.
    Fetched {
        reader: Reader,
        from: LogIndex,
        entries: Vec<Entry>,
    },
    /// The requested entries were purged.
    FetchPurged { reader: Reader },
    /// The requested entries do not exist.
    FetchMissing {
        reader: Reader,
        removals: u64,
        error: StoreError,
    },
    /// The apply thread has done all its jobs so far.
    Applied(Progress),
    /// The snapshot thread returns a machine that belongs to the event loop.
    Performed(Box<Applier>, Progress),
    /// This node's own snapshot is durable, or could not be written.
    SnapshotWritten(Result<SnapshotMeta, String>),
    /// The snapshot that was to be sent is a placeholder, so a whole one has to be taken first.
    StateWanted(Delivery),
    /// A snapshot that was to be sent cannot be read, or does not exist.
    SnapshotUnreadable {
        to: NodeId,
        term: Term,
        detail: String,
    },
    /// The disk is nearly full, or has room again, with this number of free bytes.
    DiskSpaceChanged { is_full: bool, free: u64 },
    /// The node cannot continue.
    Failed(StopReason),
}
