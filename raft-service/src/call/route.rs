//! A [`Call`], which is one write with its options, and the [`Route`] by which it reaches a replica.
//!
//! A replica may restart or move between two attempts, so a call holds a [`Finder`] that chooses the route each time.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use raft_core::id::Term;
use raft_core::internal::program::{HookSlot, hooks_of_node};
use raft_core::sessions::{NamedLimits, SessionLimits};
use raft_http::Retry;
use tokio::runtime::Handle;
use tokio::time::Instant;

use super::error::CallError;
use super::local::LocalReplica;
use super::remote::Remote;
use super::request::CommandName;

/// An encoded command, with the caller's options for it.
pub(crate) struct Call {
    pub(crate) command: Bytes,
    pub(crate) name: Option<CommandName>,
    pub(crate) limits: NamedLimits,
    /// The command version from which every member has sessions. `None` if the command is idempotent.
    pub(crate) sessions_since: Option<u16>,
    /// Whether the caller would rather try an older command than wait for a member's upgrade.
    pub(crate) has_fallback: bool,
    pub(super) finder: Arc<dyn Finder>,
    pub(super) began: Instant,
    pub(super) timeout: Duration,
    /// No further attempt begins after this time. It is before the deadline if the client of the request prefers that.
    pub(super) retry_until: Instant,
}

/// Chooses the replica for each attempt of a handle's calls.
pub(crate) trait Finder: Send + Sync {
    fn find(self: Arc<Self>) -> Result<Route, CallError>;

    /// Whether a further attempt may find a replica that takes the command.
    fn may_retry(&self) -> bool;

    /// A runtime that keeps running, for the work that outlasts a caller.
    fn runtime(&self) -> Option<Handle>;

    /// The term of the leader task that has the handle.
    fn term(&self) -> Option<Term>;
}

/// The replica at which an attempt proposes: one in this process, or those on other hosts.
pub(crate) enum Route {
    Local(Arc<LocalReplica>),
    Remote(Box<Remote>),
}

impl Call {
    /// A call without a key that begins now.
    pub(crate) fn new(finder: Arc<dyn Finder>, command: Bytes, timeout: Duration) -> Self {
        let began = Instant::now();
        Self {
            command,
            name: None,
            limits: NamedLimits::default(),
            sessions_since: Some(0),
            has_fallback: false,
            finder,
            began,
            timeout,
            retry_until: Retry::end_by(began + timeout),
        }
    }

    pub(super) fn deadline(&self) -> Instant {
        self.began + self.timeout
    }

    /// The time at which the call has used half of its timeout.
    pub(super) fn half_time(&self) -> Instant {
        self.began + self.timeout / 2
    }
}

/// The finder of a handle that uses one fixed replica.
impl Finder for LocalReplica {
    fn find(self: Arc<Self>) -> Result<Route, CallError> {
        Ok(Route::Local(self))
    }

    fn may_retry(&self) -> bool {
        self.may_recover()
    }

    fn runtime(&self) -> Option<Handle> {
        self.runtime.clone()
    }

    fn term(&self) -> Option<Term> {
        self.term
    }
}

impl Route {
    pub(super) fn hooks(&self) -> &HookSlot {
        match self {
            Self::Local(local) => hooks_of_node(&local.node),
            Self::Remote(remote) => remote.hooks(),
        }
    }

    pub(super) fn session_limits(&self) -> SessionLimits {
        match self {
            Self::Local(local) => local.sessions,
            Self::Remote(remote) => remote.sessions,
        }
    }
}
