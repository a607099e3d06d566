//! A host whose groups all have the same typed state machine.

#![expect(deprecated, reason = "the deprecated items use each other")]

use std::fmt;
use std::marker::PhantomData;
use std::ops::Deref;

use super::node::{TypedCommands, TypedNode};
use crate::host::{Create, GroupError, GroupInfo, Host, HostBuilder, StateMachines};
use crate::id::{GroupId, NodeId};
use crate::membership::Membership;
use crate::state_machine::{StateMachine, StateMachineError};
use crate::store::HostStore;
use crate::transport::Transport;

/// A host whose state machines are each an `S`. It returns [`TypedNode`]s; everything else is [`Host`]'s own.
#[cfg_attr(not(api_check), doc(hidden))]
#[deprecated(
    note = "use `raft_service::Groups`, or a `Host` as in the example of `raft_core::host`"
)]
pub struct TypedHost<S> {
    host: Host,
    machine: PhantomData<fn() -> S>,
}

/// As [`StateMachines`], for machines of one type. Any `Fn(&GroupInfo) -> Result<S, StateMachineError>` implements it.
#[cfg_attr(not(api_check), doc(hidden))]
#[deprecated(note = "use `raft_service::Groups`, or `host::StateMachines`")]
pub trait TypedStateMachines: Send + Sync + 'static {
    /// The machine of each group.
    type Machine: TypedCommands;

    /// As [`StateMachines::open`].
    ///
    /// # Errors
    /// Any error declines a new replica, and stops a stored one.
    fn open(&self, group: &GroupInfo) -> Result<Self::Machine, StateMachineError>;

    /// As [`StateMachines::delete`].
    ///
    /// # Errors
    /// Any error leaves the replica stopped.
    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        let _ = group;
        Ok(())
    }

    /// As [`StateMachines::may_block`].
    fn may_block(&self) -> bool {
        true
    }
}

struct Untyped<M>(M);

impl<S: TypedCommands> TypedHost<S> {
    /// Begins to build a typed host. The arguments are those of [`Host::builder`].
    pub fn builder(
        id: impl Into<NodeId>,
        store: impl HostStore,
        transport: impl Transport,
        machines: impl TypedStateMachines<Machine = S>,
    ) -> HostBuilder<Self> {
        Self::builder_boxed(id, Box::new(store), Box::new(transport), machines)
    }

    /// As [`TypedHost::builder`], for a store and a transport that were chosen at run time.
    pub fn builder_boxed(
        id: impl Into<NodeId>,
        store: Box<dyn HostStore>,
        transport: Box<dyn Transport>,
        machines: impl TypedStateMachines<Machine = S>,
    ) -> HostBuilder<Self> {
        let handle = |host| Self {
            host,
            machine: PhantomData,
        };
        HostBuilder::new(
            id.into(),
            store,
            transport,
            Box::new(Untyped(machines)),
            handle,
        )
    }

    /// As [`Host::create`].
    pub fn create(&self, group: GroupId, membership: Membership) -> Create<TypedNode<S>> {
        Create::new(&self.host, group, membership, TypedNode::of)
    }

    /// As [`Host::node`].
    pub fn node(&self, group: GroupId) -> Option<TypedNode<S>> {
        self.host.node(group).map(TypedNode::of)
    }

    /// As [`Host::restart`].
    ///
    /// # Errors
    /// As [`Host::restart`].
    pub async fn restart(&self, group: GroupId) -> Result<TypedNode<S>, GroupError> {
        self.host.restart(group).await.map(TypedNode::of)
    }
}

impl<F, S> TypedStateMachines for F
where
    F: Fn(&GroupInfo) -> Result<S, StateMachineError> + Send + Sync + 'static,
    S: TypedCommands,
{
    type Machine = S;

    fn open(&self, group: &GroupInfo) -> Result<S, StateMachineError> {
        self(group)
    }
}

impl<M: TypedStateMachines> StateMachines for Untyped<M> {
    fn open(&self, group: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        Ok(Box::new(self.0.open(group)?))
    }

    fn delete(&self, group: &GroupInfo) -> Result<(), StateMachineError> {
        self.0.delete(group)
    }

    fn may_block(&self) -> bool {
        self.0.may_block()
    }
}

impl<S> Deref for TypedHost<S> {
    type Target = Host;

    fn deref(&self) -> &Host {
        &self.host
    }
}

impl<S> Clone for TypedHost<S> {
    fn clone(&self) -> Self {
        Self {
            host: self.host.clone(),
            machine: PhantomData,
        }
    }
}

impl<S> fmt::Debug for TypedHost<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.host.fmt(f)
    }
}
