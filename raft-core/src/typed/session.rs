//! Exactly-once commands with types.

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;
use std::time::Duration;

use super::TypedNode;
use super::node::{TypedCommands, TypedError, decode_response, proposal};
use crate::node::Node;
use crate::sessions::named_call::execute_at_node;
use crate::sessions::{Proposer, SessionClient, SessionError, SessionLimits, Sessions};

/// An open session that executes typed commands on a state machine `S` in [`Sessions`]. For
/// everything else it dereferences to [`SessionClient`].
pub struct TypedSession<S, P = Node> {
    client: SessionClient<P>,
    machine: PhantomData<fn() -> S>,
}

impl<S: TypedCommands> TypedNode<Sessions<S>> {
    /// Applies a command exactly once under a name, and returns the machine's response. It works on
    /// any member, and retries through elections for at most `within`, but never for more than a
    /// day.
    ///
    /// `name` is an idempotency key that the client chooses, such as a UUID. For the default
    /// [lifetime](crate::sessions::NamedLimits::lifetime) of ten minutes, a repetition at any
    /// member gets the first response, unless that has more than 1 KiB. For different limits, use
    /// [`execute_named_with`](crate::sessions::execute_named_with).
    ///
    /// # Errors
    /// [`TypedError`]. Its [outcome](TypedError::outcome) says whether this call may have applied
    /// the command. [`SessionError::NameReused`] if the group remembers a different command under
    /// this name.
    #[doc(alias("idempotent", "exactly_once"))]
    pub async fn execute_named(
        &self,
        name: u128,
        command: &S::Command,
        within: Duration,
    ) -> Result<S::Response, TypedError> {
        let response = execute_at_node(self, name, proposal::<S>(command)?, within).await?;
        decode_response(&response)
    }

    /// Opens a session through this node, which sends commands on to the leader. See
    /// [`SessionClient::open`].
    ///
    /// # Errors
    /// [`SessionError`].
    pub async fn open_session(
        &self,
        limits: SessionLimits,
        within: Duration,
    ) -> Result<TypedSession<S>, SessionError> {
        let node: &Node = self;
        let client = SessionClient::open(node.clone(), limits, within).await?;
        Ok(TypedSession::new(client))
    }
}

impl<S: TypedCommands, P: Proposer> TypedSession<S, P> {
    /// Wraps a session that was opened through a [`Proposer`] of your own, for instance by a client
    /// outside the group. This cannot check that the group's machine is an `S`: a command that the
    /// machine cannot read stops every member.
    pub fn new(client: SessionClient<P>) -> Self {
        Self {
            client,
            machine: PhantomData,
        }
    }

    /// Applies a command exactly once, and returns the machine's response. See
    /// [`SessionClient::execute`].
    ///
    /// # Errors
    /// [`TypedError`]. Its [outcome](TypedError::outcome) says whether the command was applied, as
    /// far as that is known.
    pub async fn execute(
        &self,
        command: &S::Command,
        within: Duration,
    ) -> Result<S::Response, TypedError> {
        let response = self.client.execute(proposal::<S>(command)?, within).await?;
        decode_response(&response)
    }

    /// Ends the session. See [`SessionClient::close`].
    ///
    /// # Errors
    /// As [`SessionClient::close`].
    pub async fn close(self, within: Duration) -> Result<(), SessionError> {
        self.client.close(within).await
    }
}

impl<S, P> Deref for TypedSession<S, P> {
    type Target = SessionClient<P>;

    fn deref(&self) -> &SessionClient<P> {
        &self.client
    }
}

impl<S, P: fmt::Debug> fmt::Debug for TypedSession<S, P> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedSession").field(&self.client).finish()
    }
}
