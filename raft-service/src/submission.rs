//! Applies an encoded command through a replica: in its session, as a named request, or as an idempotent command.

use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::internal::program::HookSlot;
use raft_core::internal::stamps::{Stamper, stamper_of};
use raft_core::node::{Node, Outcome, ProposeError};
use raft_core::sessions::{NamedLimits, Proposer as _, SessionError};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;

use crate::replica::{Replica, unless_too_new};
use crate::request::Name;

/// A command, and the way in which its retries are made safe.
pub(crate) struct Submission {
    pub(crate) command: Bytes,
    pub(crate) name: Option<Name>,
    pub(crate) limits: NamedLimits,
    /// The command version from which every member has sessions. `None` if the command is idempotent.
    pub(crate) sessions_since: Option<u16>,
    /// Whether the caller would rather try an older command than wait for a member's upgrade.
    pub(crate) has_fallback: bool,
}

/// The reason why a [`Submission`] has no response.
pub(crate) struct Failed {
    pub(crate) problem: Problem,
    /// Whether the older command may succeed, and is safe to submit.
    pub(crate) needs_fallback: bool,
    /// Whether the group is unavailable until an operator acts, so that the call should not wait.
    pub(crate) is_lasting: bool,
    /// Set if this member has proposed nothing, and a different one may take the command.
    pub(crate) declined: Option<Declined>,
}

/// The reason why a member leaves a command to the others. Hosts send these names to each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Declined {
    /// The member's program does not know the command.
    UnknownCommand,
    /// The member's replica has moved, has stopped or is not fit to serve.
    CannotServe,
}

impl Submission {
    /// Gives the command the form that it keeps in all later attempts, at any host.
    pub(crate) fn adapt(&mut self, hooks: &HookSlot) {
        self.command = hooks.adapt(std::mem::take(&mut self.command));
    }

    /// Retries through elections for `timeout`.
    pub(crate) async fn apply(&self, replica: Replica, timeout: Duration) -> Result<Bytes, Failed> {
        let replica = replica.into_timeout(timeout);
        let has_sessions = match self.sessions_since {
            Some(version) => replica.log_has_version(version).await?,
            None => false,
        };
        let call = self.execute(&replica, has_sessions);
        let executed = match self.has_fallback {
            true => unless_too_new(call).await?,
            false => call.await?,
        };

        if executed.as_ref().is_err_and(may_be_unprepared) {
            // Boxed, so that this rare step does not enlarge the future of every command.
            Box::pin(check_preparation(replica.node())).await?;
        }
        executed.map_err(|error| Failed {
            needs_fallback: self.has_fallback && needs_fallback(&error, has_sessions),
            is_lasting: self.is_lasting(&error, &replica),
            declined: declined(&error),
            problem: problem_of(error),
        })
    }

    fn is_lasting(&self, error: &SessionError, replica: &Replica) -> bool {
        let SessionError::Unanswered { cause, .. } = error else {
            return false;
        };

        // The replica has then retried for the whole timeout, and a further attempt would only report the deadline.
        let has_waited = !self.has_fallback && !replica.node().is_gone();
        matches!(cause, ProposeError::Unprepared { .. }) || (cause.is_held_back() && has_waited)
    }

    /// Whether a second attempt is harmless after one with an unknown outcome.
    pub(crate) fn is_repeatable(&self) -> bool {
        self.name.is_some() || self.sessions_since.is_none()
    }

    /// After the outer error nothing was proposed.
    async fn execute(
        &self,
        replica: &Replica,
        has_sessions: bool,
    ) -> Result<Result<Bytes, SessionError>, Problem> {
        let command = self.command.clone();
        if !has_sessions {
            return Ok(replica.execute_idempotent(command).await);
        }
        let Some(name) = self.name else {
            return Ok(replica.execute(command).await);
        };
        let requests = replica.named_requests(self.limits).await?;
        Ok(requests.execute_from(name, command).await)
    }
}

impl<E: Into<Problem>> From<E> for Failed {
    fn from(error: E) -> Self {
        Self {
            problem: error.into(),
            needs_fallback: false,
            is_lasting: false,
            declined: None,
        }
    }
}

/// A node whose machine cannot prepare a command answers as if it knew no leader, so that the caller tries again.
fn may_be_unprepared(error: &SessionError) -> bool {
    matches!(
        error,
        SessionError::Unanswered {
            outcome: Outcome::NeverApplied,
            cause: ProposeError::NotLeader { leader: None } | ProposeError::TimedOut { .. },
        }
    )
}

/// Fails with the cause, such as a full disk, if the node's machine cannot prepare commands.
async fn check_preparation(node: &Node) -> Result<(), Problem> {
    /// The caller's timeout has passed already.
    const WITHIN: Duration = Duration::from_millis(250);

    if stamper_of(node).is_none_or(Stamper::is_prepared) {
        return Ok(());
    }

    // The task keeps the machine's future, which is not `Sync`, out of the future of each command.
    let node = node.clone();
    let failure = tokio::spawn(async move {
        let next = stamper_of(&node)?.next_preparation();
        timeout(WITHIN, next).await.ok()?.err()
    });

    match failure.await {
        Ok(Some(cause)) => Err(Problem::unavailable(&format!(
            "this node cannot prepare the command, so fix it or ask a different node: {cause}"
        ))),
        Ok(None) | Err(_) => Ok(()),
    }
}

fn needs_fallback(error: &SessionError, has_sessions: bool) -> bool {
    match error {
        // This may be the retry of a request that was applied in its earlier form.
        SessionError::NameReused => true,
        SessionError::Unanswered { outcome, cause } if cause.is_held_back() => {
            *outcome == Outcome::NeverApplied || !has_sessions
        }
        _ => false,
    }
}

fn declined(error: &SessionError) -> Option<Declined> {
    match error {
        SessionError::Unanswered {
            outcome: Outcome::NeverApplied,
            cause: ProposeError::UnknownCommand,
        } => Some(Declined::UnknownCommand),
        _ => None,
    }
}

fn problem_of(error: SessionError) -> Problem {
    match error {
        SessionError::NameReused => {
            let text = "this Idempotency-Key was used for a different request, which was applied: give each request its own key";
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &text)
        }
        // A client that retries on 503 would go on until the key is forgotten, and apply the command again.
        SessionError::ResponseNotKept => Problem::new(StatusCode::GONE, "unknown", &error),
        SessionError::Unanswered { ref cause, .. } if cause.is_held_back() => {
            let mut problem = Problem::from(error);
            problem.message += ". To take such writes during a rollout, give the command a fallback: see \"Fix a bug in apply\" in the manual";
            problem
        }
        other => other.into(),
    }
}

/// Whether the command may have been applied.
pub(crate) fn is_unknown(problem: &Problem) -> bool {
    problem.outcome() == Outcome::Unknown
}

/// The error of two attempts. If the earlier one may have been applied, the later one must not deny that.
pub(crate) fn of_both(earlier: Option<Problem>, later: Problem) -> Problem {
    let unknown = earlier.filter(|earlier| is_unknown(earlier) && !is_unknown(&later));
    unknown.unwrap_or(later)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_command_is_declined_only_if_no_attempt_may_have_been_applied() {
        let after = |outcome| {
            let cause = ProposeError::UnknownCommand;
            declined(&SessionError::Unanswered { outcome, cause })
        };

        assert_eq!(after(Outcome::NeverApplied), Some(Declined::UnknownCommand));
        assert_eq!(after(Outcome::Unknown), None);
    }
}
