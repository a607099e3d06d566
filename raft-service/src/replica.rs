//! Commands and reads that ride out an election.

use std::cell::Cell;
use std::iter::once;
use std::sync::Arc;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use axum::http::StatusCode;
use bytes::Bytes;
use raft_admin::cluster::Directory;
use raft_admin::http::Retry;
use raft_admin::server::{Fence, Problem};
use raft_core::TypedStateMachine;
use raft_core::codec;
use raft_core::consensus::RoleName;
use raft_core::id::Term;
use raft_core::internal::batches::{in_batch, read_point_in_batch};
use raft_core::internal::program::{NamedCall, decode_response, hooks_of_node};
use raft_core::node::{
    Applied, Node, Outcome, ProposeError, ProposeOptions, ReadError, ReadMode, ReadPoint,
    StopReason,
};
use raft_core::sessions::{
    NamedLimits, Proposer, SessionError, SessionLimits, execute_named_from, execute_named_with,
    plain,
};
use raft_core::time::ClusterTime;
use tokio::time::{Instant, timeout_at};

use crate::request::{Name, note_effect, note_failure};
use crate::session::{LIMITS, LazySession};

/// The local node, with commands as bytes. [`Group`](crate::Group) is the typed handle. A clone is a handle to the same node
/// and session.
///
/// Every call works on any member, and is retried through elections until the [timeout](Replica::timeout). Every error
/// converts into a [`Problem`], so a handler can return it with `?`. In a handler behind the [guard](Replica::guard), a
/// client can shorten the retries with the header `Prefer: wait=SECONDS`.
#[derive(Clone, Debug)]
pub struct Replica {
    session: Arc<LazySession<Local>>,
    timeout: Duration,
    fence: Fence,
    /// The latest command version that was seen in the node's log.
    log_version: Arc<AtomicU16>,
}

impl Replica {
    /// A handle to a node that you have started yourself. Its machine must be in
    /// [`Sessions`](raft_core::sessions::Sessions) on every member.
    pub fn new(node: Node) -> Self {
        Self::with_limits(node, SESSION_LIMITS)
    }

    pub(crate) fn with_limits(node: Node, limits: SessionLimits) -> Self {
        Self::with_directory(node, limits, None)
    }

    pub(crate) fn with_directory(
        node: Node,
        limits: SessionLimits,
        directory: Option<Directory>,
    ) -> Self {
        let proposer = Local {
            node,
            term: None,
            directory,
        };
        Self {
            session: Arc::new(LazySession::with_limits(proposer, limits)),
            timeout: Retry::TIMEOUT,
            fence: Fence::default(),
            log_version: Arc::default(),
        }
    }

    pub(crate) fn with_fence(self, fence: Fence) -> Self {
        Self { fence, ..self }
    }

    /// The same node with a session of its own, whose commands enter the log only while the node leads `term`.
    pub(crate) fn leading(&self, term: Term) -> Self {
        let proposer = Local {
            term: Some(term),
            ..self.session.proposer().clone()
        };
        Self {
            session: Arc::new(self.session.for_proposer(proposer)),
            ..self.clone()
        }
    }

    pub(crate) fn led_term(&self) -> Option<Term> {
        self.session.proposer().term
    }

    /// The node, for calls without retries.
    pub fn node(&self) -> &Node {
        &self.session.proposer().node
    }

    /// The fence that the [guard](Replica::guard) checks. In an HTTP server of your own, pass it to
    /// [`AdminOptions::fence`](raft_admin::server::AdminOptions::fence).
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
    /// This covers the retries of this call. If a client repeats its request, that is a new command: see
    /// [`Replica::named_requests`].
    ///
    /// # Errors
    /// [`SessionError`]. Its [outcome](SessionError::outcome) says whether the command may have been applied. An occasional
    /// command has no session, so the answer to a later one does not settle that.
    pub async fn execute(&self, command: impl Into<Bytes>) -> Result<Bytes, SessionError> {
        let command = hooks_of_node(self.node()).adapt(command.into());

        let time = || self.node().estimated_time();
        let executed = self.session.execute_or_name(&command, self.timeout, time);
        noted(executed.await)
    }

    /// As [`Replica::execute`], if the node's machine is an `M`.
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

    /// Whether the node's log has had a command of this version or a later one. A leader appends such a command only if
    /// every member knows the version, and no member may go back afterwards.
    pub(crate) async fn log_has_version(&self, version: u16) -> Result<bool, StopReason> {
        // A status takes a turn of the event loop, which not every command should pay for.
        if self.log_version.load(Ordering::Relaxed) >= version {
            return Ok(true);
        }
        let latest = self.node().status().await?.raft.command_version;
        self.log_version.fetch_max(latest, Ordering::Relaxed);
        Ok(latest >= version)
    }

    /// Prepares the commands of one request that a client may repeat at any node. They share the [timeout](Replica::timeout),
    /// which begins now.
    ///
    /// # Errors
    /// As [`Replica::read_point`], if the node has to ask for the [group's time](Node::estimated_time). No command was proposed then.
    pub async fn named_requests(
        &self,
        limits: NamedLimits,
    ) -> Result<NamedRequests<'_>, ReadError> {
        let read = |mode| self.read_point(mode);
        let call = NamedCall::begin(self.node(), limits.lifetime, self.timeout, read).await?;
        Ok(NamedRequests {
            replica: self,
            limits,
            call,
        })
    }

    /// Applies a command at least once, without a session.
    pub(crate) async fn execute_idempotent(&self, command: Bytes) -> Result<Bytes, SessionError> {
        let node = self.session.proposer();
        let command = plain(command);
        let retry = Retry::within(self.timeout);
        let deadline = Instant::now() + self.timeout;
        let mut outcome = Outcome::NeverApplied;
        let mut earlier = None;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            let cause = match node.propose(command.clone(), left).await {
                Ok(applied) => return Ok(applied.response),
                Err(cause) => cause,
            };
            if cause.outcome() == Outcome::Unknown {
                outcome = Outcome::Unknown;
            }
            if !cause.is_retryable() || node.is_gone() || !retry.pause().await {
                let cause = cause.after(earlier);
                return Err(SessionError::Unanswered { outcome, cause });
            }
            earlier = Some(cause);
        }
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
#[derive(Debug)]
pub struct NamedRequests<'a> {
    replica: &'a Replica,
    limits: NamedLimits,
    call: NamedCall,
}

impl NamedRequests<'_> {
    /// Applies a command, or returns its earlier response if the group remembers it under this name.
    ///
    /// # Errors
    /// As [`execute_named_with`].
    pub async fn execute(&self, name: u128, command: Bytes) -> Result<Bytes, SessionError> {
        self.execute_from(Name::new(name), command).await
    }

    /// As [`Self::execute`]. With the hash of the client's request, a retry may have a different command.
    pub(crate) async fn execute_from(
        &self,
        name: Name,
        command: Bytes,
    ) -> Result<Bytes, SessionError> {
        let command = hooks_of_node(self.replica.node()).adapt(command);

        let read = |mode| self.replica.read_point(mode);
        let attempt = |latest| self.execute_at(latest, name, &command);
        noted(self.call.execute(read, attempt).await)
    }

    async fn execute_at(
        &self,
        latest: ClusterTime,
        name: Name,
        command: &Bytes,
    ) -> Result<Bytes, SessionError> {
        let proposer = self.replica.session.proposer();
        let limits = self.limits;
        let left = || self.call.left();

        let Some(hash) = name.request_hash else {
            let command = command.clone();
            return execute_named_with(proposer, name.key, command, limits, latest, left()).await;
        };

        // A node that was asked at its own address has stored the anonymous hash.
        for hash in once(hash).chain(name.anonymous_hash) {
            let command = command.clone();
            let call =
                execute_named_from(proposer, name.key, hash, command, limits, latest, left());
            match call.await {
                Err(SessionError::NameReused) => {}
                executed => return executed,
            }
        }
        Err(SessionError::NameReused)
    }
}

/// Adds the result of a command to the record of the current HTTP request.
fn noted(executed: Result<Bytes, SessionError>) -> Result<Bytes, SessionError> {
    match &executed {
        Ok(_) => note_effect(),
        Err(error) => note_failure(&error.clone().into()),
    }
    executed
}

/// Proposes through the local node.
#[derive(Clone, Debug)]
struct Local {
    node: Node,
    /// The term of a leader task. Without one, a follower forwards the commands.
    term: Option<Term>,
    /// `None` on a lone node.
    directory: Option<Directory>,
}

impl Local {
    fn is_being_restored(&self) -> bool {
        let group = self.node.identity().group;
        self.directory
            .as_ref()
            .is_some_and(|it| it.restores().check(group).is_err())
    }
}

tokio::task_local! {
    /// Whether a member may not know the command of the current call. All calls share one session and its proposer, so
    /// this cannot be an argument.
    static IS_TOO_NEW: Cell<bool>;
}

/// Runs a call whose command is not retried after [`ProposeError::TooNew`].
pub(crate) async fn unless_too_new<T>(call: impl Future<Output = T>) -> T {
    IS_TOO_NEW.scope(Cell::new(false), call).await
}

impl Proposer for Local {
    async fn propose(&self, command: Bytes, within: Duration) -> Result<Applied, ProposeError> {
        let options = ProposeOptions::new().deadline(within);
        let options = match self.term {
            Some(term) => options.expected_term(term),
            None => options.forward(),
        };

        let proposed = self.node.propose_with(command, in_batch(options)).await;
        if proposed.as_ref().is_err_and(ProposeError::is_held_back) {
            // Fails outside of `unless_too_new`.
            let _ = IS_TOO_NEW.try_with(|is| is.set(true));
        }
        proposed
    }

    fn is_gone(&self) -> bool {
        // A session retries until its proposer is gone, so this is how it learns what the client prefers.
        let is_unwanted = Retry::within(Retry::TIMEOUT).left().is_zero();
        let now = self.node.leadership();
        let is_deposed = self
            .term
            .is_some_and(|term| now.term != term || now.role != RoleName::Leader);
        self.node.is_gone()
            || is_deposed
            || is_unwanted
            || self.is_being_restored()
            || IS_TOO_NEW.try_with(Cell::get).unwrap_or(false)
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
