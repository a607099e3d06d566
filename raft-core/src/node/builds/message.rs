//! The messages in which members compare their builds. A member of a release before 0.1.4 gives no answer.

use serde::{Deserialize, Serialize};

use crate::id::LogIndex;

/// Travels with the sender's build. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum BuildMessage {
    Question {
        /// Only release 0.1.4 uses this.
        applied_from: Option<LogIndex>,
    },
    Answer {
        /// The sender's last foreign entry. Only release 0.1.4 uses it.
        foreign_through: LogIndex,
    },
    /// To the leader: the sender's log is new, and is about to be filled.
    NewLog,
    /// To the leader: the group needs a verification.
    Unverified,
    /// From the leader: the states of all members were compared at this entry.
    Verified { at: LogIndex },
}
