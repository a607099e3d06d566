//! Typed commands and reads for a state on disk.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use bytes::Bytes;
use raft_admin::server::Problem;
use raft_core::node::{Outcome, ProposeError};
use raft_core::sessions::{NamedLimits, Proposer, SessionError, execute_named_with};
use raft_core::{DurableStateMachine, ReadMode};
use serde::de::DeserializeOwned;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use crate::replica::{Replica, decode, encode, unless_too_new};

/// A [`Replica`] with the typed commands of a [`DurableStateMachine`].
///
/// To read, await [`Replica::read_point`], and then query the database through a connection of your own.
pub struct DurableReplica<M> {
    replica: Replica,
    limits: NamedLimits,
    machine: PhantomData<fn() -> M>,
}

impl<M: DurableStateMachine> DurableReplica<M> {
    pub(crate) fn new(replica: Replica) -> Self {
        Self {
            replica,
            limits: NamedLimits::default(),
            machine: PhantomData,
        }
    }

    /// Applies a command exactly once. See [`Replica::execute`].
    ///
    /// # Errors
    /// A [`Problem`] with the code `unknown` if the command may have been applied. With any other code it was not.
    pub async fn execute(&self, command: &M::Command) -> Result<M::Response, Problem> {
        decode(&self.replica.execute(encode(command, true)?).await?)
    }

    /// As [`DurableReplica::execute`], for an HTTP request with these headers. A client may repeat a request that has
    /// an `Idempotency-Key` at any node, and gets the response to the first one. All clients and routes share the keys,
    /// so use random ones.
    ///
    /// By default a key is remembered for 10 minutes, with a response of up to 1 KiB: see
    /// [`DurableReplica::with_named_limits`]. After that time a repetition is a new command.
    ///
    /// # Errors
    /// As [`DurableReplica::execute`]. The status is 422 if the key was used for a different command, and 410 if the
    /// command was applied before and its response was too large to be kept.
    pub async fn execute_request(
        &self,
        headers: &HeaderMap,
        command: &M::Command,
    ) -> Result<M::Response, Problem> {
        respond(
            self.attempt(self.node(), headers, encode(command, true)?)
                .await?,
        )
    }

    /// As [`DurableReplica::execute_request`], for a command of a new [version](DurableStateMachine::version_of).
    ///
    /// `fallback` returns the command that the earlier program makes of the same request, if there is one. That is used
    /// while a member may not know the new version, and for a retry of a request that was applied in the earlier form.
    ///
    /// # Errors
    /// As [`DurableReplica::execute_request`].
    pub async fn execute_request_or(
        &self,
        headers: &HeaderMap,
        command: &M::Command,
        fallback: impl FnOnce() -> Option<M::Command>,
    ) -> Result<M::Response, Problem> {
        let first = self.attempt(self.proposer(), headers, encode(command, true)?);
        match unless_too_new(first).await? {
            Err(
                SessionError::NameReused
                | SessionError::Unanswered {
                    outcome: Outcome::NeverApplied,
                    cause: ProposeError::TooNew { .. },
                },
            ) => {
                let older = fallback();
                self.execute_request(headers, older.as_ref().unwrap_or(command))
                    .await
            }
            settled => respond(settled),
        }
    }

    /// Applies a command as a named request, or in the session if there is no key. After the outer error nothing was proposed.
    async fn attempt(
        &self,
        proposer: &impl Proposer,
        headers: &HeaderMap,
        command: Bytes,
    ) -> Result<Result<Bytes, SessionError>, Problem> {
        let Some(key) = headers.get("idempotency-key") else {
            return Ok(self.replica.execute(command).await);
        };
        // The hash is stored, and all nodes must compute the same.
        let name = xxh3_128(key.as_bytes());
        let deadline = Instant::now() + self.timeout();
        // The lifetime counts from the group's time, which stands still while the log is idle.
        let within = self.limits.lifetime / 100;
        let now = self.read_point(ReadMode::Timed { within }).await?.time;
        let left = deadline.saturating_duration_since(Instant::now());
        Ok(execute_named_with(proposer, name, command, self.limits, now, left).await)
    }

    /// The same handle with different limits for [`DurableReplica::execute_request`].
    #[must_use]
    pub fn with_named_limits(&self, limits: NamedLimits) -> Self {
        Self {
            limits,
            ..self.clone()
        }
    }

    /// The same handle with a different [time limit](Replica::with_timeout).
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        Self {
            replica: self.replica.with_timeout(timeout),
            ..*self
        }
    }
}

fn respond<T: DeserializeOwned>(executed: Result<Bytes, SessionError>) -> Result<T, Problem> {
    decode(&executed.map_err(|error| match error {
        SessionError::NameReused => {
            let text =
                "this Idempotency-Key was used for a different request: give each its own key";
            Problem::new(StatusCode::UNPROCESSABLE_ENTITY, "refused", &text)
        }
        // A client that retries on 503 would go on until the key is forgotten, and apply the command again.
        SessionError::ResponseNotKept => Problem::new(StatusCode::GONE, "unknown", &error),
        other => other.into(),
    })?)
}

impl<M> Deref for DurableReplica<M> {
    type Target = Replica;

    fn deref(&self) -> &Replica {
        &self.replica
    }
}

impl<M> Clone for DurableReplica<M> {
    fn clone(&self) -> Self {
        Self {
            replica: self.replica.clone(),
            ..*self
        }
    }
}

impl<M> fmt::Debug for DurableReplica<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("DurableReplica")
            .field(&self.replica)
            .finish()
    }
}
