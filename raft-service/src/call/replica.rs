//! [`Replica`]: the handle to one node, whose commands and reads are retried through elections.
//!
//! It takes commands as bytes. The typed `Group` is built on it.

use std::sync::Arc;
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use raft_admin::server::{Fence, Problem};
use raft_core::TypedStateMachine;
use raft_core::codec;
use raft_core::id::Term;
use raft_core::internal::batches::read_point_in_batch;
use raft_core::internal::program::decode_response;
use raft_core::node::{Node, ReadError, ReadMode, ReadPoint};
use raft_core::sessions::{NamedLimits, SessionError, SessionLimits};
use raft_http::Retry;
use tokio::time::{Instant, timeout_at};

use super::local::LocalReplica;
use super::queue::Queue;
use super::request::{CommandName, note_effect, note_failure};
use super::response::CallFuture;
use super::route::Call;
use crate::session::LIMITS;

/// A handle to the local node, for state machines that take their commands as bytes. Most programs use the typed
/// [`Group`](crate::Group) instead. A clone is a handle to the same node and session.
///
/// Every call works on any member, and is retried through elections until the [timeout](Replica::timeout). Every error
/// converts into a [`Problem`], so a handler can return it with `?`. In a handler behind the [guard](Replica::guard), a
/// client can shorten the retries with the header `Prefer: wait=SECONDS`.
#[derive(Clone, Debug)]
pub struct Replica {
    local: Arc<LocalReplica>,
    queue: Arc<Queue>,
    timeout: Duration,
    fence: Fence,
}

impl Replica {
    /// A handle to a node that you have started yourself. Its state machine must be wrapped in
    /// [`Sessions`](raft_core::sessions::Sessions) on every member.
    pub fn new(node: Node) -> Self {
        Self::with_limits(node, SESSION_LIMITS)
    }

    /// As [`Replica::new`], with different limits for the session of its commands.
    pub fn with_limits(node: Node, limits: SessionLimits) -> Self {
        Self::of(LocalReplica::new(node, limits, None, None))
    }

    pub(crate) fn of(local: LocalReplica) -> Self {
        Self {
            local: Arc::new(local),
            queue: Arc::default(),
            timeout: Retry::TIMEOUT,
            fence: Fence::default(),
        }
    }

    pub(crate) fn with_fence(self, fence: Fence) -> Self {
        Self { fence, ..self }
    }

    /// The same node, whose commands enter the log only while it leads `term`.
    pub(crate) fn leading(&self, term: Term) -> Self {
        Self {
            local: Arc::new(self.local.leading(term)),
            ..self.clone()
        }
    }

    pub(crate) fn local(&self) -> &Arc<LocalReplica> {
        &self.local
    }

    /// The node, for calls without retries.
    pub fn node(&self) -> &Node {
        &self.local.node
    }

    /// The fence by which the [guard](Replica::guard) rejects writes once a recovery has left this node behind. In an
    /// HTTP server of your own, pass it to [`AdminOptions::fence`](raft_admin::server::AdminOptions::fence).
    pub fn fence(&self) -> Fence {
        self.fence.clone()
    }

    /// The time limit of each call, including its retries. Default 10 s.
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// The same handle with a different time limit, of at most a day.
    #[must_use]
    pub fn with_timeout(&self, timeout: Duration) -> Self {
        self.clone().into_timeout(timeout)
    }

    pub(crate) fn into_timeout(self, timeout: Duration) -> Self {
        Self {
            timeout: timeout.min(Retry::TIMEOUT_MAX),
            ..self
        }
    }

    /// Applies a command exactly once, and returns the machine's response. The command is then durable on a quorum.
    ///
    /// The calls of one task keep their order, as those of [`Group::execute`](crate::Group::execute) do. If a client
    /// repeats its request, that is a new command: see [`Group::execute_keyed`](crate::Group::execute_keyed).
    ///
    /// # Errors
    /// [`SessionError`]. Its [outcome](SessionError::outcome) says whether the command may have been applied.
    pub async fn execute(&self, command: impl Into<Bytes>) -> Result<Bytes, SessionError> {
        let call = Call::new(self.local.clone(), command.into(), self.timeout);
        noted(self.submit(call)).await
    }

    pub(crate) fn submit(&self, call: Call) -> CallFuture {
        Arc::clone(&self.queue).submit(call)
    }

    /// As [`Replica::execute`], but encodes the command and decodes the response. The node's state machine must be an
    /// `M`.
    ///
    /// # Errors
    /// A [`Problem`] with the code `unknown` if the command may have been applied. With any other code it was not.
    pub async fn execute_typed<M: TypedStateMachine>(
        &self,
        command: &M::Command,
    ) -> Result<M::Response, Problem> {
        let response = self.execute(encode(command)?).await?;
        decode(&response)
    }

    /// Prepares the commands of one request that a client may repeat at any node. They share the [timeout](Replica::timeout),
    /// which begins now.
    ///
    /// # Errors
    /// As [`Replica::read_point`], if the node has to ask for the [group's time](Node::estimated_time). No command was proposed then.
    #[doc(hidden)]
    pub async fn named_requests(
        &self,
        limits: NamedLimits,
    ) -> Result<NamedRequests<'_>, ReadError> {
        let deadline = Instant::now() + self.timeout;
        if self.node().estimated_time().is_none() {
            let within = limits.lifetime / 100;
            // Boxed, so that this rare step does not enlarge the future of every command.
            Box::pin(self.read_point(ReadMode::Timed { within })).await?;
        }

        Ok(NamedRequests {
            replica: self,
            limits,
            deadline,
        })
    }

    /// Waits until the local state is as recent as `mode` requires. Read the state afterwards. With a timeout of
    /// zero it makes one attempt.
    ///
    /// # Errors
    /// [`ReadError`] if no leader has confirmed the read within the timeout. Overload is reported at once.
    pub async fn read_point(&self, mode: ReadMode) -> Result<ReadPoint, ReadError> {
        self.read_with_retries(mode)
            .await
            .inspect_err(|error| note_failure(&error.clone().into()))
    }

    async fn read_with_retries(&self, mode: ReadMode) -> Result<ReadPoint, ReadError> {
        let retry = Retry::within(self.timeout);
        let limit = if self.timeout.is_zero() {
            Retry::TIMEOUT
        } else {
            self.timeout
        };
        let deadline = Instant::now() + limit;
        let mut last = ReadError::TimedOut;
        while let Ok(read) = timeout_at(deadline, read_point_in_batch(self.node(), mode)).await {
            match read {
                Err(
                    error @ (ReadError::NotLeader { .. }
                    | ReadError::TimedOut
                    | ReadError::TooStale { .. }),
                ) => last = error,
                settled => return settled,
            }
            if !retry.pause().await {
                break;
            }
        }
        Err(last)
    }
}

/// Applies commands once for each name. See [`Replica::named_requests`].
#[doc(hidden)]
#[derive(Debug)]
pub struct NamedRequests<'a> {
    replica: &'a Replica,
    limits: NamedLimits,
    deadline: Instant,
}

impl NamedRequests<'_> {
    /// Applies a command, or returns its earlier response if the group remembers it under this name.
    ///
    /// # Errors
    /// As [`execute_named_with`](raft_core::sessions::execute_named_with).
    pub async fn execute(&self, name: u128, command: Bytes) -> Result<Bytes, SessionError> {
        let left = self.deadline.saturating_duration_since(Instant::now());
        let mut call = Call::new(self.replica.local.clone(), command, left);
        (call.name, call.limits) = (Some(CommandName::new(name)), self.limits);
        noted(self.replica.submit(call)).await
    }
}

/// Adds the result of a command to the record of the current HTTP request.
async fn noted(response: CallFuture) -> Result<Bytes, SessionError> {
    match response.await {
        Ok(applied) => {
            note_effect();
            Ok(applied.response)
        }
        Err(failed) => {
            let error = SessionError::from(failed.error);
            note_failure(&error.clone().into());
            Err(error)
        }
    }
}

pub(crate) fn encode<T: serde::Serialize + serde::de::DeserializeOwned>(
    command: &T,
) -> Result<Bytes, Problem> {
    let encoded = codec::encode_command(command);
    encoded
        .map(Bytes::from)
        .map_err(|error| Problem::of_unencodable(&error))
}

pub(crate) fn decode<T: serde::de::DeserializeOwned>(response: &[u8]) -> Result<T, Problem> {
    decode_response(response)
        .map_err(|error| Problem::new(StatusCode::INTERNAL_SERVER_ERROR, "unknown", &error))
}

pub(crate) const SESSION_LIMITS: SessionLimits = SessionLimits {
    response_bytes_max: 64 << 10,
    ..LIMITS
};
