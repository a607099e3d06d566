//! Starts one replica, as a lone node or on a host of its own.

use std::collections::BTreeMap;
use std::io::Read;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_core::config::Config;
use raft_core::host::{GroupError, GroupInfo, Host, HostBuilder, HostLimits, StateMachines};
use raft_core::id::{ClusterId, RecoveryEpoch};
use raft_core::internal::cluster::{BuildLedger, host_with_ledger, node_with_ledger};
use raft_core::internal::sim::typed_node;
use raft_core::membership::Membership;
use raft_core::node::{BackupMeta, Node, NodeBuilder, StartError};
use raft_core::state_machine::{StateMachine, StateMachineError};
use raft_core::store::Stores;
use raft_core::transport::Transport;
use raft_core::typed::{TypedCommands, TypedNode};
use tokio::runtime::Handle;

use crate::clock::is_paused;
use crate::disk::{Disk, GROUP, StoresHook};
use crate::variant::is_hosted;
use crate::waits::{soon, succeeds, until};

/// As [`NodeBuilder`], for the current variant. [`Cluster::builder`](crate::Cluster::builder) makes one.
#[must_use]
pub struct ReplicaBuilder {
    pub(super) launch: Launch,
    pub(super) transport: Box<dyn Transport>,
    pub(super) machine: Box<dyn StateMachine>,
}

/// The settings of a start.
pub(super) struct Launch {
    pub(super) id: u64,
    pub(super) cluster: ClusterId,
    pub(super) config: Config,
    pub(super) limits: HostLimits,
    pub(super) disk: Disk,
    pub(super) hook: StoresHook,
    pub(super) initial_membership: Option<Membership>,
    pub(super) initial_state: Option<(BackupMeta, Box<dyn Read + Send>)>,
    pub(super) epoch: RecoveryEpoch,
    pub(super) ledger: Option<Arc<BuildLedger>>,
    pub(super) hosts: RunningHosts,
}

/// The hosts of a cluster by their ids. A host goes on when its replica stops.
#[derive(Clone, Default)]
pub(super) struct RunningHosts(Arc<Mutex<BTreeMap<u64, Host>>>);

/// Gives a host the one machine that it holds.
#[derive(Clone, Default)]
struct OneMachine(Arc<Mutex<Option<Box<dyn StateMachine>>>>);

impl ReplicaBuilder {
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.launch.cluster = cluster;
        self
    }

    pub fn config(mut self, config: Config) -> Self {
        self.launch.config = config;
        self
    }

    /// A host without the group creates it if it is the only member, and otherwise waits for an invitation.
    pub fn initial_membership(mut self, membership: Membership) -> Self {
        self.launch.initial_membership = Some(membership);
        self
    }

    pub fn initial_state(mut self, meta: BackupMeta, data: impl Read + Send + 'static) -> Self {
        assert!(!is_hosted(), "a hosted group has no initial state");
        self.launch.initial_state = Some((meta, Box::new(data)));
        self
    }

    /// A host ignores it, because the invitation has the epoch.
    pub fn recovery_epoch(mut self, epoch: RecoveryEpoch) -> Self {
        self.launch.epoch = epoch;
        self
    }

    /// Lets the replica keep track of builds, as under a service.
    pub fn ledger(mut self, ledger: &Arc<BuildLedger>) -> Self {
        self.launch.ledger = Some(Arc::clone(ledger));
        self
    }

    /// Uses this disk instead of the node's own.
    pub fn disk(mut self, disk: &Disk) -> Self {
        self.launch.disk = disk.clone();
        self
    }

    /// Passes the replica's stores through `hook`.
    pub fn stores(mut self, hook: impl Fn(Stores) -> Stores + Send + Sync + 'static) -> Self {
        self.launch.hook = Arc::new(hook);
        self
    }

    /// Uses this transport instead of the cluster's network.
    pub fn transport(mut self, transport: impl Transport) -> Self {
        self.transport = Box::new(transport);
        self
    }

    /// Returns when the replica runs. A host with an empty disk may first have to be invited.
    pub async fn start(self) -> Result<Node, StartError> {
        let launch = self.launch;
        if !is_hosted() {
            let builder =
                Node::builder_boxed(launch.id, launch.stores(), self.transport, self.machine);
            return launch.for_node(builder).start().await;
        }
        // A starting host reports a replica's error only as text. So it gets the machine later, and `restart` returns the error.
        let machines = OneMachine::default();
        let host = launch.start_host(self.transport, machines.clone()).await?;
        let is_stored = has_replica(&host).await;
        machines.put(self.machine);
        let started = match (is_stored, launch.sole_membership()) {
            (true, _) => soon(host.restart(GROUP)).await,
            (false, Some(membership)) => soon(host.create(GROUP, membership).into_future()).await,
            (false, None) => Ok(replica_on(&host).await),
        };
        match started {
            Err(GroupError::NotStarted { source, .. }) => {
                launch.hosts.stop(launch.id).await;
                Err(Arc::into_inner(source).expect("the host has ended"))
            }
            started => Ok(started.unwrap()),
        }
    }

    /// Starts a host, and does not wait for an invitation.
    pub(super) async fn start_host(self) -> Host {
        let machines = OneMachine::default();
        machines.put(self.machine);
        let host = succeeds(self.launch.start_host(self.transport, machines)).await;
        self.launch.create_if_alone(&host).await;
        host
    }
}

impl Launch {
    pub(super) async fn start_typed<S: TypedCommands>(
        self,
        transport: impl Transport,
        machine: S,
    ) -> TypedNode<S> {
        if !is_hosted() {
            let builder = TypedNode::builder(self.id, self.stores(), transport, machine);
            return succeeds(self.for_node(builder).start()).await;
        }

        let machines = OneMachine::default();
        machines.put(Box::new(machine));
        let host = succeeds(self.start_host(Box::new(transport), machines)).await;
        self.create_if_alone(&host).await;
        typed_node(replica_on(&host).await)
    }

    fn stores(&self) -> Stores {
        (self.hook)(self.disk.open_replica())
    }

    fn for_node<H>(self, builder: NodeBuilder<H>) -> NodeBuilder<H> {
        let mut builder = builder
            .cluster(self.cluster)
            .config(self.config)
            .recovery_epoch(self.epoch);
        if let Some(membership) = self.initial_membership {
            builder = builder.initial_membership(membership);
        }
        if let Some((meta, data)) = self.initial_state {
            builder = builder.initial_state(meta, data);
        }
        if let Some(ledger) = self.ledger {
            builder = node_with_ledger(builder, ledger);
        }
        match is_paused() {
            true => builder.runtime(Handle::current()),
            false => builder,
        }
    }

    pub(super) fn for_host(&self, builder: HostBuilder) -> HostBuilder {
        let mut builder = builder
            .cluster(self.cluster)
            .config(self.config.clone())
            .limits(self.limits.clone());
        if let Some(ledger) = &self.ledger {
            builder = host_with_ledger(builder, Arc::clone(ledger));
        }
        match is_paused() {
            true => builder.runtime(Handle::current()),
            false => builder,
        }
    }

    async fn start_host(
        &self,
        transport: Box<dyn Transport>,
        machines: OneMachine,
    ) -> Result<Host, StartError> {
        self.hosts.stop(self.id).await;
        let store = self.disk.open_with(Arc::clone(&self.hook));
        let builder = Host::builder_boxed(self.id, Box::new(store), transport, Box::new(machines));
        let host = Box::pin(self.for_host(builder).start()).await?;
        self.hosts.insert(&host);
        Ok(host)
    }

    fn sole_membership(&self) -> Option<Membership> {
        self.initial_membership
            .clone()
            .filter(|it| it.members().len() == 1)
    }

    async fn create_if_alone(&self, host: &Host) {
        if let Some(membership) = self.sole_membership()
            && !has_replica(host).await
        {
            succeeds(host.create(GROUP, membership).into_future()).await;
        }
    }
}

impl RunningHosts {
    pub(super) fn get(&self, id: u64) -> Option<Host> {
        self.0.lock().get(&id).cloned()
    }

    fn insert(&self, host: &Host) {
        self.0.lock().insert(host.id().get(), host.clone());
    }

    /// Frees the disk and the address of a host, if it runs.
    async fn stop(&self, id: u64) {
        let host = self.0.lock().remove(&id);
        if let Some(host) = host {
            // Fails if the test has broken its disk.
            drop(soon(host.shutdown()).await);
        }
    }
}

impl OneMachine {
    fn put(&self, machine: Box<dyn StateMachine>) {
        *self.0.lock() = Some(machine);
    }
}

impl StateMachines for OneMachine {
    fn open(&self, _: &GroupInfo) -> Result<Box<dyn StateMachine>, StateMachineError> {
        let machine = self.0.lock().take();
        machine.ok_or_else(|| StateMachineError::new("the test has no machine for this start"))
    }
}

pub(super) async fn has_replica(host: &Host) -> bool {
    succeeds(host.group(GROUP)).await.is_some()
}

/// Waits until the host runs its replica.
pub(super) async fn replica_on(host: &Host) -> Node {
    let look = async || match host.node(GROUP) {
        Some(node) => Ok(node),
        None => Err(host.group(GROUP).await),
    };
    until(look, Result::is_ok).await.unwrap()
}
