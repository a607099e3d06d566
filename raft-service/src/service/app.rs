//! [`App`]: the state machine and the routes of a service with one group, as opened for one start.

use std::fmt;
use std::future::ready;
use std::sync::Arc;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use raft_admin::server::Problem;
use raft_core::StateMachine;
use raft_core::host::{GroupInfo, StateMachines as _};
use raft_core::id::GroupId;
use raft_core::internal::cluster::BadState;
use raft_core::node::ReadError;
use raft_core::sessions::Sessions;
use tokio::task::spawn_blocking;

use crate::boxed::Boxed;
use crate::call::replica::Replica;
use crate::config::ServiceConfig;
use crate::group::{Group, ServiceLink};
use crate::state::machines::Machines;

/// A state machine and the HTTP routes that use it, for one run of a node. See
/// [`Service::open`](crate::Service::open).
pub struct App {
    pub(crate) machine: PendingMachine,
    pub(crate) link: Option<Arc<ServiceLink>>,
    pub(crate) routes: Box<dyn FnOnce(Replica) -> Router + Send>,
}

type PendingMachine = Boxed<'static, Result<Box<dyn StateMachine>, Failure>>;

impl App {
    /// The application of [`Service::one_group`](crate::Service::one_group), for a service with settings of its own. Opens the
    /// state machine, and may block. The service opens an async machine afterwards.
    ///
    /// # Errors
    /// [`Failure`] if the machine cannot be opened, or if `group` is from [`Group::of_node`] or from [`Groups`](crate::Groups).
    pub fn of<S>(
        config: &ServiceConfig,
        group: &Group<S>,
        routes: Router,
    ) -> Result<Self, Failure> {
        let link = group.link().ok_or_else(|| {
            Failure::new("this Group belongs to a different node or host: make one with Group::in_memory, Group::of_machine or Group::on_disk")
        })?;
        let machines = link.machines(&config.raft.directory);
        let machine = if machines.are_async() {
            open_on_thread(machines.clone())
        } else {
            opened(open(&machines)?)
        };

        Ok(Self {
            machine,
            link: Some(Arc::clone(&link)),
            routes: Box::new(move |replica| {
                link.set_node(replica, &machines);
                routes
            }),
        })
    }

    /// An application with any state machine. Wrap a machine in memory with [`Sessions::new`], and one on disk with
    /// [`Sessions::durable`].
    ///
    /// `routes` is called when the node has started. The paths below `/raft` belong to the admin API.
    pub fn new<M: StateMachine>(
        machine: Sessions<M>,
        routes: impl FnOnce(Replica) -> Router + Send + 'static,
    ) -> Self {
        Self {
            link: None,
            machine: opened(Box::new(machine)),
            routes: Box::new(routes),
        }
    }

    /// A placeholder for the application while its state is being repaired. It rejects every request.
    pub(crate) fn stand_in(fault: BadState) -> Self {
        let reject = async || Problem::from(ReadError::Repairing);
        Self {
            machine: opened(Box::new(fault.stand_in())),
            link: None,
            routes: Box::new(move |_| Router::new().fallback(reject)),
        }
    }
}

impl fmt::Debug for App {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("App").finish_non_exhaustive()
    }
}

fn open(machines: &Machines) -> Result<Box<dyn StateMachine>, Failure> {
    machines
        .open(&GroupInfo::new(GroupId::default(), ""))
        .or_fail(|| NOT_OPENED.into())
}

/// Opens an async machine on a separate thread. Opening blocks on a future, and the service's task may hold the
/// runtime's only thread.
fn open_on_thread(machines: Machines) -> PendingMachine {
    Box::pin(async move {
        spawn_blocking(move || open(&machines))
            .await
            .or_fail(|| NOT_OPENED.into())?
    })
}

fn opened(machine: Box<dyn StateMachine>) -> PendingMachine {
    Box::pin(ready(Ok(machine)))
}

const NOT_OPENED: &str = "cannot open the state machine";
