//! Typed commands and reads for a state on disk.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

use axum::http::{HeaderMap, StatusCode};
use raft_admin::server::Problem;
use raft_core::sessions::{NamedLimits, SessionError, execute_named_with};
use raft_core::{DurableStateMachine, ReadMode};
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_128;

use crate::replica::{Replica, decode, encode};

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
        let Some(key) = headers.get("idempotency-key") else {
            return self.execute(command).await;
        };
        // The hash is stored, and all nodes must compute the same.
        let (name, command) = (xxh3_128(key.as_bytes()), encode(command, true)?);
        let deadline = Instant::now() + self.timeout();
        // The lifetime counts from the group's time, which stands still while the log is idle.
        let within = self.limits.lifetime / 100;
        let now = self.read_point(ReadMode::Timed { within }).await?.time;
        let left = deadline.saturating_duration_since(Instant::now());
        let executed = execute_named_with(self.node(), name, command, self.limits, now, left).await;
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
