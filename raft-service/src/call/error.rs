//! The error of a write, classified so that the retry loop knows what to do next.
//!
//! A write is a *call*, and each try to get its command into the log is an *attempt*. The calls of one task wait in a
//! FIFO queue, the task's [*lane*](super::lane), which retries them in order. (The transports' lanes are unrelated.)
//!
//! After a failed attempt, the lane must know whether a retry can succeed, and whether the command may still reach the
//! log. The failure can come from the local node or, as an HTTP [`Problem`], from a different host. [`CallError`] gives
//! both sources one [`Kind`] for the lane to decide by, and keeps the original cause for the caller.

use axum::http::StatusCode;
use raft_admin::server::Problem;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::SessionError;
use serde::{Deserialize, Serialize};

/// The error of one attempt, or of a whole call.
#[derive(Clone, Debug)]
pub(crate) struct CallError {
    pub(crate) kind: Kind,
    cause: Box<Cause>,
}

/// The class of an error, which decides whether and when the call is retried. The names of the variants are sent
/// between hosts, so they must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Kind {
    /// Backpressure: the node has no room for the command, or has rejected an earlier command of the same attempt.
    Busy,
    /// A transient failure: the attempt had no effect, and a later one may succeed.
    Passing,
    /// The deadline passed before the command was appended.
    Late,
    /// A member runs a build that does not know the command, so the command waits for that member's upgrade.
    HeldBack,
    /// The command was appended, and may be committed.
    Appended,
    /// The command was sent without a reply, and may still be on its way to the log.
    Lost,
    /// The node's own build does not know the command.
    UnknownCommand,
    /// The command exceeds the size limit.
    TooLarge,
    /// The idempotency key belongs to a different command.
    NameReused,
    /// The host that the call is forwarded to runs release 0.1.8, which takes single commands instead of batches.
    PreviousRelease,
    /// A permanent failure: no further attempt can succeed.
    Lasting,
}

#[derive(Clone, Debug)]
enum Cause {
    /// The error of a local replica.
    Session(SessionError),
    /// Any other error, such as the response of a different host.
    Other(Problem),
}

impl Kind {
    /// Whether a later attempt may succeed.
    pub(super) fn is_transient(self) -> bool {
        matches!(
            self,
            Self::Busy | Self::Passing | Self::Late | Self::HeldBack | Self::Appended | Self::Lost
        )
    }
}

impl CallError {
    pub(super) fn new(kind: Kind, problem: Problem) -> Self {
        let cause = Box::new(Cause::Other(problem));
        Self { kind, cause }
    }

    /// The error of a call that was not proposed before its deadline.
    pub(super) fn late() -> Self {
        ProposeError::TimedOut { appended: None }.into()
    }

    pub(super) fn with_kind(self, kind: Kind) -> Self {
        Self { kind, ..self }
    }

    /// Whether the command may have been applied despite this error.
    pub(super) fn outcome(&self) -> Outcome {
        match &*self.cause {
            Cause::Session(error) => error.outcome(),
            Cause::Other(problem) => problem.outcome(),
        }
    }

    /// Whether the session has expired. The group needs the session to recognize a retried command.
    pub(super) fn is_expired(&self) -> bool {
        matches!(*self.cause, Cause::Session(SessionError::Expired { .. }))
    }

    /// The same error with the outcome of the whole call. That can differ from this attempt's, because an earlier
    /// attempt may have been applied.
    pub(super) fn with_outcome(mut self, outcome: Outcome) -> Self {
        if self.outcome() == outcome {
            return self;
        }

        match &mut *self.cause {
            Cause::Session(
                SessionError::Unanswered { outcome: own, .. }
                | SessionError::Expired { outcome: own },
            ) => *own = outcome,
            _ => {
                let kind = self.kind;
                let (code, sequel) = match outcome {
                    Outcome::Unknown => ("unknown", "an earlier attempt may have been applied"),
                    Outcome::NeverApplied => ("unavailable", "the command itself was not sent"),
                };
                let text = format!("{}; {sequel}", Problem::from(self));
                let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, code, &text);
                return Self::new(kind, problem);
            }
        }
        self
    }
}

impl From<ProposeError> for CallError {
    fn from(cause: ProposeError) -> Self {
        let outcome = cause.outcome();
        let kind = match cause {
            ProposeError::Overloaded => Kind::Busy,
            ProposeError::TimedOut { appended: None } => Kind::Late,
            ProposeError::UnknownCommand => Kind::UnknownCommand,
            ProposeError::TooLarge { .. } => Kind::TooLarge,
            ProposeError::TimedOut { .. }
            | ProposeError::LeadershipLost { .. }
            | ProposeError::ResponseLost { .. } => Kind::Appended,
            _ if outcome == Outcome::Unknown => Kind::Lost,
            _ if cause.is_held_back() => Kind::HeldBack,
            _ if cause.is_retryable() => Kind::Passing,
            _ => Kind::Lasting,
        };
        Self::from(SessionError::Unanswered { outcome, cause }).with_kind(kind)
    }
}

impl From<SessionError> for CallError {
    fn from(error: SessionError) -> Self {
        let kind = match error {
            SessionError::NameReused => Kind::NameReused,
            _ => Kind::Lasting,
        };
        let cause = Box::new(Cause::Session(error));
        Self { kind, cause }
    }
}

impl From<Problem> for CallError {
    fn from(problem: Problem) -> Self {
        let kind = match problem.outcome() {
            _ if problem.status() < StatusCode::BAD_GATEWAY => Kind::Lasting,
            Outcome::Unknown => Kind::Lost,
            Outcome::NeverApplied => Kind::Passing,
        };
        Self::new(kind, problem)
    }
}

impl From<CallError> for Problem {
    fn from(error: CallError) -> Self {
        match *error.cause {
            Cause::Other(problem) => problem,
            Cause::Session(SessionError::NameReused) => {
                let text = "this Idempotency-Key was used for a different request, which was applied: give each request its own key";
                Self::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &text)
            }
            // A client that retries on 503 would go on until the key is forgotten, and apply the command again.
            Cause::Session(cause @ SessionError::ResponseNotKept) => {
                Self::new(StatusCode::GONE, "unknown", &cause)
            }
            Cause::Session(cause) if error.kind == Kind::HeldBack => {
                let mut problem = Self::from(cause);
                problem.message += ". To take such writes during a rollout, give the command a fallback: see \"Fix a bug in apply\" in the manual";
                problem
            }
            Cause::Session(cause) => cause.into(),
        }
    }
}

impl From<CallError> for SessionError {
    fn from(error: CallError) -> Self {
        match *error.cause {
            Cause::Session(error) => error,
            // With a local replica, this happens only if the call's runtime has shut down.
            Cause::Other(problem) => Self::Unanswered {
                outcome: problem.outcome(),
                cause: ProposeError::TimedOut { appended: None },
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_later_error_denies_that_an_earlier_attempt_may_have_been_applied() {
        let errors: [CallError; 5] = [
            ProposeError::Overloaded.into(),
            ProposeError::UnknownCommand.into(),
            SessionError::NameReused.into(),
            SessionError::TooManySessions.into(),
            Problem::new(StatusCode::NOT_FOUND, "no_group", &"it is destroyed").into(),
        ];

        for error in errors.map(|error| error.with_outcome(Outcome::Unknown)) {
            assert_eq!(Problem::from(error.clone()).outcome(), Outcome::Unknown);
            assert_eq!(SessionError::from(error).outcome(), Outcome::Unknown);
        }
    }
}
