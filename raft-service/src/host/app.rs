//! The part of a service with many groups that its author writes.

use std::fmt;

use axum::Router;
use raft_core::host::{GroupInfo, StateMachines};

use super::in_memory::{InMemoryMachines, TypedReplicas};
use super::replicas::Replicas;
use crate::replicated::Replicated;

/// The state machines of a host, and the HTTP routes that use them. See
/// [`Service::open_host`](crate::Service::open_host).
pub struct HostApp {
    pub(crate) machines: Box<dyn StateMachines>,
    pub(crate) routes: Box<dyn FnOnce(Replicas) -> Router + Send>,
}

impl HostApp {
    /// An application with any state machines. [`Replica::execute`](crate::Replica::execute) needs each of them in
    /// [`Sessions`](raft_core::sessions::Sessions) or [`Durable`](raft_core::typed::Durable).
    ///
    /// `routes` is called when the host has started its stored replicas. The paths below `/raft` belong to the admin API.
    pub fn new(
        machines: impl StateMachines,
        routes: impl FnOnce(Replicas) -> Router + Send + 'static,
    ) -> Self {
        Self {
            machines: Box::new(machines),
            routes: Box::new(routes),
        }
    }

    /// An application whose states are in memory. `initial` makes a group's state before its first command, which must be
    /// the same on every host.
    pub fn in_memory<S: Replicated>(
        initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static,
        routes: impl FnOnce(TypedReplicas<S>) -> Router + Send + 'static,
    ) -> Self {
        let machines = InMemoryMachines::new(initial);
        let states = machines.states();
        Self::new(machines, |replicas| {
            routes(TypedReplicas::new(replicas, states))
        })
    }
}

impl fmt::Debug for HostApp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostApp").finish_non_exhaustive()
    }
}
