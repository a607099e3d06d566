//! A caller's request to restore a backup. The replica must not block on the backup's reader, so it
//! demands the bytes piece by piece, through a channel.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::id::LogId;
use crate::replica::api::error::RestoreError;
use crate::snapshot::SnapshotMeta;
use crate::time::Timestamp;

/// The result of a successful [`Node::restore_backup`](crate::node::Node::restore_backup).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The log entry at which the backup replaced the state, on every member.
    pub id: LogId,
}

/// The result of a restore.
pub type RestoreResult = Result<Restored, RestoreError>;

/// Asks a leader to restore a backup.
#[derive(Debug)]
pub struct RestoreOrder {
    /// The description of the backup.
    pub(crate) backup: SnapshotMeta,
    pub(crate) deadline: Option<Timestamp>,
    /// Holds at most one demand, because the replica waits for each answer.
    pub(crate) source: mpsc::UnboundedSender<Demand>,
    pub(crate) reply: oneshot::Sender<RestoreResult>,
    /// Whether this is a dry run, which is cancelled just before its first entry.
    pub(crate) is_check: bool,
}

/// A request to the owner of the backup's bytes, for work that may block. Wake the replica after
/// each answer.
#[derive(Debug)]
#[non_exhaustive]
pub enum Demand {
    /// Prepare to read. This is the first demand.
    Open {
        /// Whether the backup is an earlier state of this group, so that its sessions may stay.
        is_of_this_log: bool,
        /// Takes the answer.
        reply: oneshot::Sender<Result<OpenedBackup, RestoreError>>,
    },
    /// Read the next bytes. The answer is empty only after the last byte of an intact backup.
    Read {
        /// The size of the largest answer.
        bytes_max: usize,
        /// Takes the answer.
        reply: oneshot::Sender<Result<Bytes, RestoreError>>,
    },
}

/// The answer to [`Demand::Open`].
#[derive(Debug)]
#[non_exhaustive]
pub struct OpenedBackup {
    /// The description of the bytes that will be read.
    pub backup: SnapshotMeta,
    /// Whether the node has purged its log after a *placeholder* snapshot, which records only the
    /// state machine's position.
    pub uses_placeholders: bool,
    /// The number of backup bytes between two chances to purge the log. `None` unless the node
    /// moves the chunks out of the log as they arrive (see `replica/workers/spooling.rs`).
    pub purge_step_bytes: Option<u64>,
}

impl RestoreOrder {
    /// The replica sends its demands to `source`. Dropping the receiver of `reply` cancels the restore.
    pub fn new(
        backup: SnapshotMeta,
        deadline: Option<Timestamp>,
        source: mpsc::UnboundedSender<Demand>,
        reply: oneshot::Sender<RestoreResult>,
    ) -> Self {
        Self {
            backup,
            deadline,
            source,
            reply,
            is_check: false,
        }
    }

    pub(crate) fn answer(self, result: RestoreResult) {
        // Fails if the caller has gone.
        let _ = self.reply.send(result);
    }
}

impl OpenedBackup {
    /// The answer of a node whose snapshots are plain streams.
    pub fn new(backup: SnapshotMeta) -> Self {
        Self {
            backup,
            uses_placeholders: false,
            purge_step_bytes: None,
        }
    }
}
