//! The handle of one start of a replica whose state is in memory.

use std::fmt;
use std::marker::PhantomData;

use raft_admin::server::Problem;
use raft_core::node::{ReadMode, ReadPoint};

use crate::group::{Group, Local};
use crate::replica::Replica;
use crate::replicated::{InMemory, Replicated};

/// A [`Replica`] with typed commands, and with the node's copy of a [`Replicated`] state. New code uses [`Group`].
#[cfg_attr(not(api_check), doc(hidden))]
#[deprecated(note = "use `Group::in_memory` or `Group::of_node`")]
pub struct TypedReplica<S> {
    local: Local,
    state: PhantomData<fn() -> S>,
}

impl<S: Replicated> TypedReplica<S> {
    /// A handle to a node that you have started yourself. Its machine must be
    /// `Sessions::new(TypedAdapter(state.share()))`: reads of any other `state` would see no command.
    #[expect(clippy::needless_pass_by_value, reason = "the signature is released")]
    pub fn new(replica: Replica, state: InMemory<S>) -> Self {
        let view = state.view();
        Self::of(Local { replica, view })
    }

    pub(super) fn of(local: Local) -> Self {
        Self {
            local,
            state: PhantomData,
        }
    }

    /// The same replica with idempotency keys, leader tasks and subscriptions.
    pub fn group(&self) -> Group<S> {
        Group::pinned(self.local.clone())
    }

    /// Applies a command exactly once, or at least once if the commands are [idempotent](Replicated::IDEMPOTENT) or
    /// [a member may lack sessions](Replicated::SESSIONS_SINCE). See [`Replica::execute`].
    ///
    /// # Errors
    /// A [`Problem`] with the code `unknown` if the command may have been applied. With any other code it was not.
    pub async fn execute(&self, command: S::Command) -> Result<S::Response, Problem> {
        self.group().execute(command).await
    }

    /// Reads the state. The read is linearizable: it sees every command that any node acknowledged before the call.
    /// Commands wait while `read` runs.
    ///
    /// # Errors
    /// A [`Problem`] for the errors of [`Replica::read_point`].
    pub async fn read<T>(&self, read: impl FnOnce(&S) -> T) -> Result<T, Problem> {
        self.group().read(read).await
    }

    /// As [`TypedReplica::read`], with a different consistency. With [`ReadMode::Timed`], the [`ReadPoint`] has the
    /// group's current time.
    ///
    /// # Errors
    /// As [`TypedReplica::read`].
    pub async fn read_with<T>(
        &self,
        mode: ReadMode,
        read: impl FnOnce(&S, ReadPoint) -> T,
    ) -> Result<T, Problem> {
        self.group().read_with(mode, read).await
    }

    /// The same handle with a different [time limit](Replica::with_timeout).
    #[must_use]
    pub fn with_timeout(&self, timeout: std::time::Duration) -> Self {
        let mut local = self.local.clone();
        local.replica = local.replica.into_timeout(timeout);
        Self::of(local)
    }

    /// The node, for its status, events and leadership.
    pub fn node(&self) -> &raft_core::Node {
        self.local.replica.node()
    }
}

impl<S> Clone for TypedReplica<S> {
    fn clone(&self) -> Self {
        Self {
            local: self.local.clone(),
            state: PhantomData,
        }
    }
}

impl<S> fmt::Debug for TypedReplica<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedReplica")
            .field(&self.local.replica)
            .finish()
    }
}
