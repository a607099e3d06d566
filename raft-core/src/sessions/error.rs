//! The error of a command in a session, or of a named request.

use super::limits::InvalidLimits;
use crate::node::{Outcome, ProposeError};

/// The error of a command in a session, or of a named request.
#[derive(Clone, Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SessionError {
    /// The session does not exist any more: it was closed, or not used for its lifetime. Find out
    /// what its commands have done before you open another one.
    #[error("the session has expired{}", but(.outcome))]
    Expired {
        /// Whether this command may have been applied before the session ended.
        outcome: Outcome,
    },
    /// No answer came in time, or the node has stopped.
    #[error("no answer in time{}: {cause}", but(.outcome))]
    Unanswered {
        /// Whether the command may have been applied, or may still be. Once a later command of the
        /// session is answered, this one is not applied any more.
        outcome: Outcome,
        /// The error of the last attempt.
        cause: ProposeError,
    },
    /// The command was applied once, but the first reply was lost, and the response was too large
    /// to be kept for a retry.
    #[error("the command was applied, its response was too large to be kept and is lost")]
    ResponseNotKept,
    /// The table of sessions is full, or for a named request the table of named requests. No
    /// session was opened, and no command was applied.
    #[error(
        "the group has too many sessions or named requests: close some sessions, or try again when some have expired"
    )]
    TooManySessions,
    /// The group remembers a different command under this name. This command was not applied.
    #[error(
        "the name of this request is in use for a different command: give each command its own name"
    )]
    NameReused,
    /// The limits are not valid. No session was opened.
    #[error(transparent)]
    InvalidLimits(#[from] InvalidLimits),
    /// The group's state machine is not wrapped in [`super::Sessions`].
    #[error("the response is not a session reply: wrap the group's state machine in Sessions")]
    NoSessions,
}

impl SessionError {
    /// Whether the command may have been applied, or may still be.
    pub fn outcome(&self) -> Outcome {
        match self {
            Self::Expired { outcome } | Self::Unanswered { outcome, .. } => *outcome,
            Self::ResponseNotKept | Self::NoSessions => Outcome::Unknown,
            Self::TooManySessions | Self::NameReused | Self::InvalidLimits(_) => {
                Outcome::NeverApplied
            }
        }
    }
}

fn but(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::NeverApplied => "; the command was not applied",
        Outcome::Unknown => "; whether the command was applied is unknown",
    }
}
