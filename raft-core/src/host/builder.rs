//! Builds a host from its parts and settings.

use std::fmt;
use std::sync::Arc;

use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::catalog::Catalog;
use super::handle::Host;
use super::limits::HostLimits;
use super::machines::{AllMachines, StateMachines};
use super::set_aside::listing::StoredCopies;
use super::shell::executor::Executor;
use super::shell::start::{Launch, LoadedStores, start, start_in_place};
use crate::config::Config;
use crate::id::{ClusterId, NodeId};
use crate::node::StartError;
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::requests::check_config::check_transport;
use crate::store::HostStore;
use crate::transport::{HostIdentity, Transport};

/// Builds a host. Create it with [`Host::builder`], which takes the required parts.
#[must_use = "a builder does nothing before `start`"]
pub struct HostBuilder {
    identity: HostIdentity,
    store: Box<dyn HostStore>,
    transport: Arc<dyn Transport>,
    machines: AllMachines,
    config: Config,
    limits: HostLimits,
    runtime: Option<Handle>,
    waits_for_slow_replicas: bool,
    ledger: Option<Arc<BuildLedger>>,
}

impl Host {
    /// Creates a builder from the required parts of a host. `id` is the node id of all its
    /// replicas.
    pub fn builder(
        id: impl Into<NodeId>,
        store: impl HostStore,
        transport: impl Transport,
        machines: impl StateMachines,
    ) -> HostBuilder {
        Self::builder_boxed(id, Box::new(store), Box::new(transport), Box::new(machines))
    }

    /// As [`Host::builder`], for parts that were chosen at run time.
    pub fn builder_boxed(
        id: impl Into<NodeId>,
        store: Box<dyn HostStore>,
        transport: Box<dyn Transport>,
        machines: Box<dyn StateMachines>,
    ) -> HostBuilder {
        HostBuilder {
            identity: HostIdentity::new(ClusterId::from_name("default"), id.into()),
            store,
            transport: transport.into(),
            machines: AllMachines {
                of_user: machines,
                internal: None,
            },
            config: Config::default(),
            limits: HostLimits::default(),
            runtime: None,
            waits_for_slow_replicas: true,
            ledger: None,
        }
    }
}

impl HostBuilder {
    /// The cluster. Default: the one named `default`. Hosts of different clusters reject each
    /// other, and each other's stores.
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.identity.cluster = cluster;
        self
    }

    /// The settings with which every replica starts. Default: [`Config::default`]. The timeouts,
    /// the heartbeat interval and the disk reserve belong to the host;
    /// [`Node::set_config`](crate::node::Node::set_config) changes the others for one group. All
    /// hosts should have the same timings.
    pub fn config(mut self, config: Config) -> Self {
        self.config = config;
        self
    }

    /// The limits of the whole host. Default: [`HostLimits::default`].
    pub fn limits(mut self, limits: HostLimits) -> Self {
        self.limits = limits;
        self
    }

    /// Runs the event loop and the transport on this runtime. Default: on a thread of the host's
    /// own, so that a busy application cannot delay heartbeats. Stop the host before the runtime.
    pub fn runtime(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Whether [`HostBuilder::start`] waits for replicas that are slow to start. Default: true. If
    /// false, it returns when the starting replicas have made little progress for 10 election
    /// timeouts, and [`Host::node`] finds each slow replica later. With either setting, the other
    /// replicas take part in their groups from that moment on.
    pub fn wait_for_slow_replicas(mut self, waits: bool) -> Self {
        self.waits_for_slow_replicas = waits;
        self
    }

    /// Checks the settings, and returns when every stored replica runs, or has failed to start. A
    /// replica that fails is [listed](Host::groups) as stopped, and does not affect the others. May
    /// be called on any executor. If the future is dropped, the host shuts down.
    ///
    /// # Errors
    /// [`StartError`], with the remedy. A failed start loses no stored data, and drops the store
    /// and the transport before it returns.
    pub async fn start(self) -> Result<Host, StartError> {
        self.config.validate()?;
        self.limits.validate()?;
        check_transport(self.transport.as_ref(), &self.config)?;
        let node = self.identity.node;
        let runtime = self.runtime.clone();
        let waits = self.waits_for_slow_replicas;
        let load = self.loader();
        let host = Host::new(start(node, runtime, |_: &Executor| load()).await?);
        let opened = host.until(move |groups| match waits {
            true => (!groups.is_opening()).then_some(()),
            false => groups.is_serving().then_some(()),
        });
        opened.await.map_err(StartError::Stopped)?;
        Ok(host)
    }

    /// The function that reads the store. It may block.
    fn loader(self) -> Box<dyn FnOnce() -> Result<Launch, StartError> + Send> {
        let Self {
            identity,
            mut store,
            transport,
            machines,
            config,
            limits,
            ledger,
            ..
        } = self;
        Box::new(move || {
            let catalog = Catalog::load(store.as_mut(), identity)?;
            let contents = LoadedStores::Host {
                copies: Box::new(StoredCopies::load(store.directory(), &catalog)?),
                catalog,
                store,
                machines: Arc::new(machines),
                limits,
                ledger,
            };
            Ok(Launch {
                identity,
                config,
                transport,
                reception: None,
                contents,
            })
        })
    }
}

/// Sets the factory for the state machines of internal groups, which store the cluster directory.
pub fn with_internal_machines(
    mut builder: HostBuilder,
    machines: Box<dyn StateMachines>,
) -> HostBuilder {
    builder.machines.internal = Some(machines);
    builder
}

/// Makes the replicas of the user's groups record in `ledger` which builds have applied their
/// entries.
pub fn host_with_ledger(mut builder: HostBuilder, ledger: Arc<BuildLedger>) -> HostBuilder {
    builder.ledger = Some(ledger);
    builder
}

/// Starts a host as one task of the current runtime, for a store and machines that never block. On
/// a runtime with one thread and a paused clock, `seed` determines all that the host does. Aborting
/// the task is a crash.
///
/// # Errors
/// As [`HostBuilder::start`].
pub fn start_without_threads(
    builder: HostBuilder,
    seed: u64,
) -> Result<(Host, AbortHandle), StartError> {
    builder.config.validate()?;
    let (started, task) = start_in_place(builder.loader()()?, seed)?;
    Ok((Host::new(started), task))
}

impl fmt::Debug for HostBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("HostBuilder")
            .field("identity", &self.identity)
            .field("config", &self.config)
            .field("limits", &self.limits)
            .finish_non_exhaustive()
    }
}
