//! The leader's questions during a backup restore, and their answers: whether a member supports
//! *jumps*, which make the log skip ahead (see `replica/restore/gap.rs`), and whether the backup
//! loads on that member.
//!
//! The leader repeats its question, so any message may be lost.

use serde::{Deserialize, Serialize};

use crate::id::{LogId, LogIndex, NodeId};
use crate::replica::workers::trial::Objection;
use crate::snapshot::SnapshotMeta;

/// A question or an answer about a restore. It may gain variants and fields at its end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Notice {
    Question(Question),
    Answer {
        member: NodeId,
        begin: LogId,
        readiness: Readiness,
    },
    /// Asks whether the member supports jumps.
    JumpQuestion {
        leader: NodeId,
    },
    /// The member supports jumps.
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
    /// The member has not applied all chunks yet.
    Staging,
    /// The member is checking that the backup loads.
    Trying,
    /// The backup has passed that check.
    Ready,
    /// The member cannot switch to the backup.
    Objects(Objection),
}
