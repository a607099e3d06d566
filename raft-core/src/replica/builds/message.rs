//! The messages in which members compare their builds.

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;

/// Travels with the sender's build. Add variants only at the end. Only `NewLog` is sent, and the others keep their positions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BuildMessage {
    Question {
        /// Unused, but part of the encoding.
        applied_from: Option<LogIndex>,
    },
    Answer {
        /// The sender's last foreign entry. Unused, but part of the encoding.
        foreign_through: LogIndex,
    },
    /// To the leader: the sender's log is new, and is about to be filled.
    NewLog,
    /// To the leader: the group needs a verification.
    Unverified,
    /// From the leader: the states of all members were compared at this entry.
    Verified { at: LogIndex },
}
