//! [`HostApp`]: the state machines and the routes of a service with many groups, as opened for one start.

use std::fmt;
use std::sync::Arc;

use axum::Router;
use raft_core::host::StateMachines;

use crate::call::replicas::Replicas;
use crate::config::ServiceConfig;
use crate::edits::shape::Program;
use crate::group::{Groups, ServiceLink};

/// The state machines of a host, and the HTTP routes that use them. See
/// [`Service::open_host`](crate::Service::open_host).
pub struct HostApp {
    pub(crate) machines: Box<dyn StateMachines>,
    pub(crate) link: Option<Arc<ServiceLink>>,
    /// `None` if the groups may have any machines.
    pub(crate) program: Option<Program>,
    pub(crate) routes: Box<dyn FnOnce(Replicas) -> Router + Send>,
}

impl HostApp {
    /// The application of [`Service::many_groups`](crate::Service::many_groups), for a service with settings of its own.
    pub fn of<S>(config: &ServiceConfig, groups: &Groups<S>, routes: Router) -> Self {
        let link = groups.link();
        let machines = link.machines(&config.raft.directory);
        Self {
            machines: Box::new(machines.clone()),
            program: Some(link.program()),
            link: Some(Arc::clone(&link)),
            routes: Box::new(move |replicas| {
                link.set_host(replicas, machines);
                routes
            }),
        }
    }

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
            link: None,
            program: None,
            routes: Box::new(routes),
        }
    }
}

impl fmt::Debug for HostApp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostApp").finish_non_exhaustive()
    }
}
