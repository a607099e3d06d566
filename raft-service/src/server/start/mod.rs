//! Starts a node or a host from its configuration.
//!
//! It opens the transport, the stores and the application, checks that the program can read the stored commands, starts
//! Raft, and builds the routes.

mod first_start;
mod known_addresses;

use std::sync::Arc;

use axum::Router;
use raft_admin::cluster::DirectoryOptions;
use raft_admin::failure::{Failure, OrFail};
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::internal::cluster::{BadState, StateRepair, host_with_ledger, node_with_ledger};
use raft_core::internal::program::{HookSlot, hooks_of_host, hooks_of_node};
use raft_core::node::FoundError;
use raft_core::store::HostStore;
use raft_core::{Host, Node, Stores, Transport};

use self::first_start::UnusedDirectory;
use self::known_addresses::difference;
use super::build_file::{BuildFile, identify};
use super::http::Api;
use super::instance::Instance;
use super::repair::{NodeExit, corrupt_state_or, corrupt_stores_or, repairs_itself};
use super::stored_states;
use super::transport::{OpenedTransport, SharedPort};
use super::tuning::Tuning;
use crate::call::LocalReplica;
use crate::call::replica::Replica;
use crate::config::{ServiceConfig, Source};
use crate::edits::shape::{Program, ProgramExchange, StoredShapes};
use crate::group::{Attachment, ServiceLink};
use crate::service::ServiceParts;
use crate::service::app::App;
use crate::service::host_app::HostApp;
use crate::service::untyped::Open;
use crate::state::machines::set_aside_outlived;

/// The things that one start needs.
pub(super) struct Start<'a> {
    pub(super) parts: &'a ServiceParts,
    pub(super) config: &'a ServiceConfig,
    pub(super) api: &'a Api,
    pub(super) port: &'a mut SharedPort,
    pub(super) history: StoredShapes<'a>,
    /// Set if the node is to run without its application, until it has a replacement for this state.
    pub(super) bad_state: Option<BadState>,
    pub(super) handles: &'a mut Option<Attachment>,
}

pub(super) struct Started {
    pub(super) instance: Instance,
    /// The routes of the application and of the admin API.
    pub(super) routes: Router,
    /// `None` if nothing is known about the commands.
    pub(super) exchange: Option<ProgramExchange>,
    pub(super) builds: Arc<BuildFile>,
}

impl Start<'_> {
    /// The application is opened after the stores, whose lock keeps other nodes out of the directory.
    pub(super) async fn run(
        mut self,
        open: &Open<'_, Source>,
        source: &Source,
    ) -> Result<Started, NodeExit> {
        let config = self.config;
        config.backup.check().map_err(|error| Failure::of(&error))?;
        let opened = self.port.open_transport(self.parts, config)?;

        let unused = UnusedDirectory::at(&config.raft.directory);
        let is_new = unused.is_some();
        let started = match open {
            Open::Node(open) => {
                let stores = self.open_stores()?;
                self.prepare_states()?;
                let app = match self.bad_state.take() {
                    Some(fault) => Ok(App::stand_in(fault)),
                    None => open(config, source),
                };
                self.node(stores, opened, app, is_new).await
            }
            Open::Host(open) => {
                let store = self.open_host_store()?;
                self.prepare_states()?;
                self.host(store, opened.transport, open(config, source), is_new)
                    .await
            }
        };

        if let Err(NodeExit::Failed(_)) = started
            && let Some(unused) = unused
        {
            unused.restore();
        }
        started
    }

    fn prepare_states(&mut self) -> Result<(), Failure> {
        if let Some(handles) = self.handles {
            handles.release_states();
        }
        set_aside_outlived(&self.config.raft.directory, self.config.is_durable())
    }

    /// Connects the application's handles, if it has any, to this start.
    fn attach(&mut self, link: Option<Arc<ServiceLink>>) -> Result<(), Failure> {
        if let Some(engine) = link.as_ref().and_then(|link| link.engine.get()) {
            self.api.set_engine(engine, self.config);
        }
        Attachment::renew(self.handles, link)?;

        if let Some(handles) = self.handles {
            let is_durable = self.config.is_durable();
            let directory = is_durable.then_some(self.config.raft.directory.as_path());
            let link = handles.link();
            let accepted = self
                .parts
                .dev_config
                .is_none()
                .then(|| self.config.accept_loss.clone());
            link.begin(
                identify(self.parts),
                accepted,
                self.history.samples(),
                directory,
            );
        }

        if let Some(handles) = self.handles
            && !self.config.is_durable()
        {
            handles.mark_states(&self.config.raft.directory)?;
        }
        Ok(())
    }

    fn open_stores(&self) -> Result<Stores, NodeExit> {
        let config = self.config;
        config.raft.open_stores().map_err(|error| {
            let named = Failure::new(format!("node {}: {}", config.id, Failure::of(&error)));
            corrupt_stores_or(config, error.is_damage(), named)
        })
    }

    fn open_host_store(&self) -> Result<Box<dyn HostStore>, NodeExit> {
        let config = self.config;
        let store = config.raft.store_config();
        let opened = if repairs_itself(config) {
            store.open_or_rebuild_host()
        } else {
            store.open_host()
        };
        Ok(opened.or_fail(|| format!("node {}", config.id))?)
    }

    async fn node(
        &mut self,
        stores: Stores,
        OpenedTransport {
            transport,
            built_in,
        }: OpenedTransport,
        app: Result<App, Failure>,
        is_new: bool,
    ) -> Result<Started, NodeExit> {
        let config = self.config;
        let not_opened = |failure: Failure| match failure.corrupt_paths() {
            Some(paths) => {
                let repair = StateRepair::of_files(&failure.to_string(), paths);
                corrupt_state_or(config, repair, failure)
            }
            None => NodeExit::Failed(failure),
        };
        let app = app.map_err(not_opened)?;
        let machine = app.machine.await.map_err(not_opened)?;

        let mut exchange = None;
        // The handles wait for the application's next start.
        if !machine.is_stand_in() {
            let of_handle = app.link.as_ref().map(|link| link.program().shape);
            self.attach(app.link)?;

            let versions = machine.command_versions();
            let program = Program::of_machine(&versions, self.parts.shape.clone().or(of_handle));
            exchange = self.compare(program, false)?;
        }

        let mut builder = Node::builder_boxed(config.id, stores, transport, machine)
            .cluster(ClusterId::from_name(&config.cluster))
            .config(config.raft.tuning.clone())
            .recovery_epoch(RecoveryEpoch::new(config.recovery_epoch));
        if let Some(members) = config.membership()? {
            builder = builder.initial_membership(members);
        }

        let builds = BuildFile::open(&config.raft.directory, identify(self.parts), is_new);
        let builder = node_with_ledger(builder, Arc::clone(&builds.ledger));
        let node = builder.start().await.map_err(|error| {
            let failure = Failure::of(&error);
            let failure = Failure::new(format!("node {} cannot start: {failure}", config.id));
            match StateRepair::after_start(&error) {
                Some(repair) => corrupt_state_or(config, repair, failure),
                None => corrupt_stores_or(config, error.is_damage(), failure),
            }
        })?;
        install(exchange.as_mut(), hooks_of_node(&node)).await;

        // Bootstrap a cluster of one node. A real node never does this by itself, because it would begin an empty
        // cluster after the loss of its disk.
        let is_alone_in_test = self.parts.is_under_test && config.peers.len() == 1;
        if (self.parts.dev_config.is_some() || is_alone_in_test)
            && let Err(error) = node.found().await
            && !matches!(error, FoundError::Exists)
        {
            return Err(Failure::of(&error).into());
        }

        // Before the bootstrap there is no membership from which the configuration could differ.
        if config.founders.is_none()
            && let Ok(status) = node.status().await
            && status.raft.membership.founding().is_some()
            && let Some(difference) = difference(config, &status.raft.membership)
        {
            tracing::warn!("node {}: {difference}", config.id);
        }

        let runtime = Some(tokio::runtime::Handle::current());
        let replica = Replica::of(LocalReplica::new(
            node.clone(),
            self.parts.sessions,
            None,
            runtime,
        ));
        let routes = (app.routes)(replica.clone());
        let routes = self
            .api
            .of_node(self.parts, config, &replica, built_in.as_ref(), routes);
        Ok(self.started(Instance::Node(node), routes, exchange, builds))
    }

    async fn host(
        &mut self,
        store: Box<dyn HostStore>,
        transport: Box<dyn Transport>,
        app: Result<HostApp, Failure>,
        is_new: bool,
    ) -> Result<Started, NodeExit> {
        let config = self.config;
        let app = app?;
        self.attach(app.link)?;
        let declared = || Some(Program::new(self.parts.shape.clone()?, None));
        let mut exchange = self.compare(app.program.or_else(declared), true)?;

        // A file that also lists other hosts in `[peers]` belongs to one of the initial hosts.
        let only_joins = !config.join.is_empty() && config.other_raft_addresses().next().is_none();
        let directory = DirectoryOptions::new(config.backends().network.advertise)
            .peers(config.other_raft_addresses())
            .only_joins(only_joins)
            .placement(config.placement.clone());
        let builder = Host::builder_boxed(config.id, store, transport, app.machines)
            .cluster(ClusterId::from_name(&config.cluster))
            .config(config.raft.tuning.clone())
            .wait_for_slow_replicas(false)
            .limits(config.raft.host.clone());

        let builds = BuildFile::open(&config.raft.directory, identify(self.parts), is_new);
        let builder = host_with_ledger(builder, Arc::clone(&builds.ledger));
        let host = directory.install(builder).start().await;
        let host = host.or_fail(|| format!("node {} cannot start", config.id))?;
        install(exchange.as_mut(), hooks_of_host(&host)).await;

        let tuning = Arc::new(Tuning::of(&host));
        let replicas = self.api.replicas(self.parts, config, host, directory);
        let routes = (app.routes)(replicas.clone());
        let routes = self
            .api
            .of_host(self.parts, config, &replicas, &tuning, routes);
        Ok(self.started(Instance::Host(replicas, tuning), routes, exchange, builds))
    }

    /// Compares the program with the stored shapes, and prepares its announcement to the peers. Fails if it would
    /// misread the data.
    fn compare(
        &self,
        program: Option<Program>,
        is_host: bool,
    ) -> Result<Option<ProgramExchange>, Failure> {
        let Some(program) = program else {
            return Ok(None);
        };

        let mut exchange = ProgramExchange::new(&self.history, &program, is_host)?;
        if let Some(handles) = self.handles.as_ref() {
            handles.link().connect(&mut exchange);
        }
        Ok(Some(exchange))
    }

    fn started(
        &self,
        instance: Instance,
        routes: Router,
        exchange: Option<ProgramExchange>,
        builds: Arc<BuildFile>,
    ) -> Started {
        let link = self.handles.as_ref().map(Attachment::link);
        if let Some(link) = &link {
            link.record_start();
        }

        let routes = match link.and_then(|link| link.state_type()) {
            Some(state) => self.api.add_for_peers(routes, stored_states::routes(state)),
            None => routes,
        };
        let routes = match &exchange {
            Some(exchange) => self.api.add_for_peers(routes, exchange.routes()),
            None => routes,
        };
        Started {
            instance,
            routes,
            exchange,
            builds,
        }
    }
}

/// Installs the gate for new commands, and records the program. This comes before the application can propose, and
/// after the start, so that a program that fails to start is not recorded.
async fn install(exchange: Option<&mut ProgramExchange>, hooks: &HookSlot) {
    if let Some(exchange) = exchange {
        hooks.set(exchange.hooks());
        exchange.save().await;
    }
}
