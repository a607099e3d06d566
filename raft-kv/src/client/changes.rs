//! Retries writes so that each is applied exactly once.
//!
//! A plain retry could undo the writes of others: the first attempt is applied and its response is
//! lost, a different client writes the same key, and the second attempt overwrites that value. So
//! the cluster must recognize a retry.
//!
//! Most clients are a command line with a single write, for which opening a session would be
//! wasteful. So the first write is a *named request* (see `raft_core::sessions`), which is
//! deduplicated without a session, and takes one log entry. A client that writes more then opens
//! one session for all further writes.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::node::Outcome;
use raft_core::sessions::{SessionError, SessionLimits, execute_once};
use raft_core::time::ClusterTime;
use raft_service::session::LIMITS;
use tokio::time::{Instant, timeout_at};

use super::error::ClientError;
use super::sender::Sender;
use super::servers::Servers;
use super::session::LazySession;
use crate::api::Changed;
use crate::kv::{Change, Command, Done, Effect, KEY_BYTES_MAX};

/// The state for the writes of one client.
#[derive(Debug)]
pub(super) struct Changes {
    session: LazySession,
    /// Whether the client has started its first write, so that further ones use the session.
    has_begun: AtomicBool,
}

impl Changes {
    pub(super) fn new(servers: Arc<Servers>) -> Self {
        Self {
            session: LazySession::new(Sender::new(servers)),
            has_begun: AtomicBool::new(false),
        }
    }

    /// The newest term in which a leader has acknowledged an entry; zero before that.
    pub(super) fn term(&self) -> u64 {
        self.session.proposer().term()
    }

    /// Makes a change once, or returns an error that says whether it may have been made.
    pub(super) async fn make(
        &self,
        change: Change,
        within: Duration,
    ) -> Result<Changed, ClientError> {
        let command = Command(vec![change]).encode().map_err(|_| {
            ClientError::Rejected(format!("a key must have from 1 to {KEY_BYTES_MAX} bytes"))
        })?;

        let executed = match self.has_begun.swap(true, Ordering::Relaxed) {
            false => self.execute_first(&command, within).await,
            true => self.session.execute(&command, within).await,
        };
        let response = executed.map_err(|error| self.told(&error, within))?;

        match Done::decode(&response) {
            Ok(Done {
                id,
                effect: Effect::Changed { existed },
            }) => Ok(Changed {
                index: id.index.get(),
                term: id.term.get(),
                existed,
            }),
            Ok(Done {
                effect: Effect::ConditionFailed { changed_by, .. },
                ..
            }) => Err(ClientError::ConditionFailed { changed_by }),
            other => Err(ClientError::Rejected(format!(
                "the store cannot decode the command: {other:?}"
            ))),
        }
    }

    /// Executes a command as a named request.
    async fn execute_first(
        &self,
        command: &Bytes,
        within: Duration,
    ) -> Result<Bytes, SessionError> {
        let (deadline, sender) = (Instant::now() + within, self.session.proposer());
        let left = || deadline.saturating_duration_since(Instant::now());
        let now = timeout_at(deadline, time(sender, deadline)).await;
        let now = now.unwrap_or(ClusterTime::ZERO);
        let limits = SessionLimits {
            lifetime: within.saturating_add(REMEMBERED_LONGER),
            ..LIMITS
        };
        match execute_once(sender, command.clone(), limits, now, left()).await {
            // The request was not applied, so fall back to the session. Either `now` was outdated,
            // because it came from an earlier leader or from a follower, or the table of named
            // requests is full.
            Err(
                SessionError::Expired {
                    outcome: Outcome::NeverApplied,
                }
                | SessionError::TooManySessions,
            ) => self.session.execute(command, left()).await,
            executed => executed,
        }
    }

    pub(super) async fn close(&self, within: Duration) {
        self.session.close(within).await;
    }

    /// Converts a session's error into the client's, which says whether the write may have been
    /// applied.
    fn told(&self, error: &SessionError, within: Duration) -> ClientError {
        let last = match error {
            SessionError::Unanswered { .. } => self.session.proposer().servers().trouble(),
            other => other.to_string(),
        };
        match error {
            SessionError::Unanswered {
                outcome: Outcome::NeverApplied,
                cause,
            } if !cause.is_retryable() => ClientError::Rejected(last),
            _ if error.outcome() == Outcome::NeverApplied => ClientError::NotDone { within, last },
            _ => ClientError::Unknown { within, last },
        }
    }
}

/// The group's time, from the leader or else from any server that forwards writes.
async fn time(sender: &Sender, deadline: Instant) -> ClusterTime {
    loop {
        let server = sender.servers().best().await;
        match server.status(deadline).await {
            Ok(report) => return ClusterTime::from_micros(report.time),
            // Any time will do: the write itself will be rejected too, or will not be sent.
            Err(error) if error.is_rejected() || Instant::now() >= deadline => {
                return ClusterTime::ZERO;
            }
            Err(error) => {
                sender.servers().note(error.to_string());
                sender.servers().forget(&server).await;
            }
        }
    }
}

/// How much longer the servers remember a write than its client retries it.
const REMEMBERED_LONGER: Duration = Duration::from_secs(5);
