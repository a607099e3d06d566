//! Ongoing problems of a node.
//!
//! An event scrolls out of a node's history while its cause remains. A condition stays in the
//! node's view for as long as it holds.

use serde::{Deserialize, Serialize};

/// An ongoing problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCondition {
    /// The kind of problem, in machine-readable form.
    pub kind: ConditionKind,
    /// A human-readable description of the cause.
    pub text: String,
    /// When the node noticed the problem, in milliseconds since 1970. `None` if unknown.
    pub since: Option<u64>,
}

/// The kind of a [`NodeCondition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConditionKind {
    /// The node's TLS files have changed, and it has rejected the new ones.
    TlsRejected,
    /// The node cannot restore its state machine from its own snapshot.
    SnapshotUnloadable,
    /// The node's last snapshot failed for any other reason.
    SnapshotFailed,
    /// The node waits for an upgrade, because it does not understand a committed entry.
    UnknownEntry,
    /// A lone node has not yet learned, since it started, whether its database migrations succeed.
    MigrationPending,
    /// A database migration has failed on a lone node.
    MigrationFailed,
    /// A kind that this program does not know.
    #[serde(other)]
    Other,
}

/// The state of a lone node's backup schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Backups {
    /// The node has no schedule.
    Unscheduled,
    /// Its last backup has failed, or the next one is overdue.
    Lacking,
    /// It has a schedule, and no problem is known. This includes any state that this program does not know.
    #[serde(other)]
    Current,
}

impl NodeCondition {
    /// Creates a condition with an unknown start time.
    #[doc(hidden)]
    pub fn new(kind: ConditionKind, text: String) -> Self {
        Self {
            kind,
            text,
            since: None,
        }
    }
}
