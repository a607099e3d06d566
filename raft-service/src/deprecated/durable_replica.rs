//! Typed commands and reads for a state on disk.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

use axum::http::HeaderMap;
use raft_admin::server::Problem;
use raft_core::DurableStateMachine;
use raft_core::sessions::NamedLimits;

use crate::group::IdempotencyKey;
use crate::replica::{Replica, decode, encode};
use crate::submission::Submission;

/// A [`Replica`] with the typed commands of a [`DurableStateMachine`]. New code uses [`Group`](crate::Group).
///
/// To read, await [`Replica::read_point`], and then query the database through a connection of your own.
#[cfg_attr(not(api_check), doc(hidden))]
#[deprecated(note = "use `Group::on_disk`")]
pub struct DurableReplica<M> {
    replica: Replica,
    limits: NamedLimits,
    machine: PhantomData<fn() -> M>,
}

impl<M: DurableStateMachine> DurableReplica<M> {
    pub(super) fn new(replica: Replica) -> Self {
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
    /// As [`DurableReplica::execute`]. The status is 422 if the key was used for a different request, and 410 if the
    /// command was applied before and its response was too large to be kept.
    pub async fn execute_request(
        &self,
        headers: &HeaderMap,
        command: &M::Command,
    ) -> Result<M::Response, Problem> {
        let submission = Submission {
            command: encode(command, true)?,
            name: IdempotencyKey::of(headers).name_in(self.node().identity().group)?,
            limits: self.limits,
            sessions_since: Some(0),
            has_fallback: false,
        };
        let applied = submission.apply(self.replica.clone(), self.timeout()).await;
        decode(&applied.map_err(|failed| failed.problem)?)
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
