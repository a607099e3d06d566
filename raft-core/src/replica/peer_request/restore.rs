//! The messages in which a leader asks the members whether they know jumps, and to try a staged backup.
//!
//! The leader repeats its question, so any message may be lost.

use serde::{Deserialize, Serialize};

use crate::id::{LogId, LogIndex, NodeId};
use crate::replica::workers::trial::Objection;
use crate::snapshot::SnapshotMeta;

/// May grow at its end, like every message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Notice {
    Question(Question),
    Answer {
        member: NodeId,
        begin: LogId,
        readiness: Readiness,
    },
    /// Asks whether the member knows jumps.
    JumpQuestion {
        leader: NodeId,
    },
    /// It does.
    JumpAnswer {
        member: NodeId,
        /// The largest index of a backup beyond which it can jump.
        index_max: LogIndex,
    },
}

/// Asks whether the backup loads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Question {
    pub(crate) leader: NodeId,
    /// The entry that began the restore.
    pub(crate) begin: LogId,
    /// A committed entry after which no chunk follows.
    pub(crate) through: LogIndex,
    pub(crate) backup: SnapshotMeta,
}

/// How far a member is with a backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Readiness {
    /// It has not applied all chunks yet.
    Staging,
    Trying,
    Ready,
    Objects(Objection),
}
