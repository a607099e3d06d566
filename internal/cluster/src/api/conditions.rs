//! The lasting conditions of a node, which its view has for as long as they hold.

use serde::{Deserialize, Serialize};

/// A lasting problem of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeCondition {
    /// The problem, for programs.
    pub kind: ConditionKind,
    /// Its cause, for people.
    pub text: String,
    /// The time at which the node has noticed it, in milliseconds since 1970. `None` if that is not known.
    pub since: Option<u64>,
}

/// The kind of a [`NodeCondition`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum ConditionKind {
    /// The node rejects its changed TLS files.
    TlsRejected,
    /// The node's state does not load from its own snapshot.
    SnapshotUnloadable,
    /// The node's last snapshot has failed for a different reason.
    SnapshotFailed,
    /// The node waits for an upgrade, because it does not understand a committed entry.
    UnknownEntry,
    /// A lone node has not found out since its start whether its migrations succeed.
    MigrationPending,
    /// A migration of a lone node's program has failed.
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
    /// A condition whose beginning is not known.
    pub fn new(kind: ConditionKind, text: String) -> Self {
        Self {
            kind,
            text,
            since: None,
        }
    }
}
