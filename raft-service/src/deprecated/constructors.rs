//! The constructors that pass a deprecated handle to the routes.

use std::path::Path;
use std::sync::Arc;

use axum::Router;
use raft_admin::failure::{Failure, OrFail};
use raft_core::host::GroupInfo;
use raft_core::sessions::Sessions;
use raft_core::typed::Durable;
use raft_core::{DurableStateMachine, TypedAdapter};

use super::durable_replica::DurableReplica;
use super::typed_replica::TypedReplica;
use super::typed_replicas::TypedReplicas;
use crate::app::App;
use crate::group::Groups;
use crate::host_app::HostApp;
use crate::replicated::{InMemory, Replicated};
use crate::service::Service;

impl Service {
    /// As [`Service::one_group`] with [`Group::in_memory`](crate::Group::in_memory), for routes that take a [`TypedReplica`].
    #[cfg_attr(not(api_check), doc(hidden))]
    #[deprecated(note = "use `Service::one_group` with `Group::in_memory`")]
    pub fn new<S: Replicated>(
        name: &'static str,
        initial: impl Fn() -> S + Send + Sync + 'static,
        routes: impl Fn(TypedReplica<S>) -> Router + Send + Sync + 'static,
    ) -> Self {
        let routes = Arc::new(routes);
        Self::open(name, move |_, _| {
            let routes = Arc::clone(&routes);
            Ok(App::in_memory(initial(), move |replica| routes(replica)))
        })
    }

    /// As [`Service::many_groups`] with [`Groups::in_memory`], for routes that take [`TypedReplicas`], and choose the ids and
    /// the hosts of their groups.
    #[cfg_attr(not(api_check), doc(hidden))]
    #[deprecated(note = "use `Service::many_groups` with `Groups::in_memory`")]
    pub fn host<S: Replicated>(
        name: &'static str,
        initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static,
        routes: impl Fn(TypedReplicas<S>) -> Router + Send + Sync + 'static,
    ) -> Self {
        let shared = Arc::new((initial, routes));
        Self::open_host(name, move |_, _| {
            let (one, other) = (Arc::clone(&shared), Arc::clone(&shared));
            Ok(HostApp::in_memory(
                move |group| one.0(group),
                move |replicas| other.1(replicas),
            ))
        })
    }
}

impl App {
    /// An application whose state is in memory. `initial` is the state before the first command, and must be the same
    /// on every node.
    #[cfg_attr(not(api_check), doc(hidden))]
    #[deprecated(note = "use `App::of` with `Group::in_memory`")]
    pub fn in_memory<S: Replicated>(
        initial: S,
        routes: impl FnOnce(TypedReplica<S>) -> Router + Send + 'static,
    ) -> Self {
        let state = InMemory::new(initial);
        let machine = Sessions::new(TypedAdapter(state.share()));
        Self::new(machine, |replica| routes(TypedReplica::new(replica, state)))
    }

    /// An application whose state is in a database. Blocks while it reads the machine's records.
    ///
    /// # Errors
    /// [`Failure`] for the errors of [`Durable::open`].
    #[cfg_attr(not(api_check), doc(hidden))]
    #[deprecated(note = "use `App::of` with `Group::on_disk`")]
    pub fn durable<M: DurableStateMachine>(
        machine: M,
        routes: impl FnOnce(DurableReplica<M>) -> Router + Send + 'static,
    ) -> Result<Self, Failure> {
        let machine = Durable::open(machine).or_fail(|| "cannot open the state machine".into())?;
        Ok(Self::new(machine, |replica| {
            routes(DurableReplica::new(replica))
        }))
    }
}

impl HostApp {
    /// An application whose states are in memory. `initial` makes a group's state before its first command, which must be
    /// the same on every host.
    #[cfg_attr(not(api_check), doc(hidden))]
    #[deprecated(note = "use `HostApp::of` with `Groups::in_memory`")]
    pub fn in_memory<S: Replicated>(
        initial: impl Fn(&GroupInfo) -> S + Send + Sync + 'static,
        routes: impl FnOnce(TypedReplicas<S>) -> Router + Send + 'static,
    ) -> Self {
        let link = Groups::in_memory(initial).link();
        // States in memory use no directory.
        let machines = link.machines(Path::new(""));

        let mut app = Self::new(machines.clone(), |replicas| {
            routes(TypedReplicas::new(replicas, machines))
        });
        app.program = Some(link.program());
        app
    }
}
