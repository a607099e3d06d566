//! A group of nodes on this machine.

use std::path::PathBuf;
use std::time::Duration;

use futures_util::future::join_all;
use raft_admin::failure::{Failure, OrFail};
use raft_backends::{BackendConfig, StoreName, TransportKind, TransportName};
use raft_core::change::MembershipChange;
use raft_core::config::Config;
use raft_core::id::{ClusterId, LogIndex};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, NodeBuilder, ReadMode, RoleName};
use raft_core::sessions::Sessions;
use raft_core::state_machine::StateMachine;
use raft_core::transport::Transport;
use raft_core::typed::TypedAdapter;
use raft_kv::local::{certified, free_ports};
use raft_service::InMemory;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::delay::delayed;
use super::load::Counts;
use super::options::BenchOptions;
use super::records::{Customers, Records};
use super::setting::Setting;
use super::sink::Sink;
use super::thread::RuntimeThread;

/// The properties that all nodes of a group share.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Shape {
    pub(super) setting: Setting,
    /// The number of nodes that found the group.
    pub(super) nodes: u16,
    pub(super) config: Config,
    /// The size of the state machine's snapshots.
    pub(super) state_bytes: u64,
    pub(super) machine: Machine,
    /// Whether nodes on sockets run on the runtime of their callers.
    pub(super) shares_runtime: bool,
    /// The name of the store that replaces that of the setting.
    pub(super) other_store: Option<String>,
    /// The transport that replaces that of the setting.
    pub(super) other_transport: Option<TransportName>,
    /// The time that is added to a round trip between two nodes.
    pub(super) delay: Duration,
}

/// The state machine of the nodes.
#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub(super) enum Machine {
    Sink,
    SinkInSessions,
    Records { offers_frozen_copy: bool },
    RecordsOfVectors,
    Customers,
}

/// The nodes, and the values that must exist as long as they run.
pub(super) struct Cluster {
    shape: Shape,
    /// The founders, and then the addresses of two nodes that may join.
    addresses: Vec<(u64, String)>,
    directory: TempDir,
    network: Network,
    /// The runtime of all nodes, if they share one that is not the callers'.
    thread: Option<RuntimeThread>,
    nodes: Vec<Node>,
}

/// One node on sockets, described so that another process can run it.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub(super) struct Place {
    id: u64,
    address: String,
    founders: Vec<(u64, String)>,
    directory: PathBuf,
    shape: Shape,
}

impl Shape {
    /// A group with the default settings, except for those in `options`.
    pub(super) fn new(setting: Setting, nodes: u16, options: &BenchOptions) -> Self {
        let mut config = Config::default();
        config.blocking_sync_timeout = options.blocking_sync_timeout.map(|timeout| timeout.0);
        if let Some(timeout) = options.spin_timeout {
            config.spin_timeout = timeout.0;
        }
        if let Some(timeout) = options.election_timeout {
            config.election_timeout = timeout.0;
            config.disk_stall_timeout = timeout.0.saturating_mul(10);
        }
        Self {
            setting,
            nodes,
            config,
            state_bytes: 8,
            machine: Machine::Sink,
            shares_runtime: false,
            other_store: None,
            other_transport: None,
            delay: Duration::ZERO,
        }
    }

    /// The same group with this delay. Its election timeout lasts at least ten round trips, as the manual advises.
    pub(super) fn with_delay(mut self, delay: Duration) -> Self {
        let config = &mut self.config;
        if config.election_timeout < 10 * delay {
            config.election_timeout = 10 * delay;
            config.disk_stall_timeout = 100 * delay;
        }
        Self { delay, ..self }
    }

    fn delayed(&self, transport: Box<dyn Transport>) -> Result<Box<dyn Transport>, Failure> {
        delayed(transport, self.delay).or_fail(|| "cannot start a thread".into())
    }

    fn machine(&self) -> Box<dyn StateMachine> {
        match self.machine {
            Machine::Sink => Box::new(Sink::of(self.state_bytes)),
            Machine::SinkInSessions => Box::new(Sessions::new(Sink::of(self.state_bytes))),
            Machine::Records { offers_frozen_copy } => {
                let records = Records::<bytes::Bytes>::of(self.state_bytes, offers_frozen_copy);
                Box::new(TypedAdapter(InMemory::new(records)))
            }
            Machine::Customers => {
                let customers = Customers::of(self.state_bytes);
                Box::new(TypedAdapter(InMemory::new(customers)))
            }
            Machine::RecordsOfVectors => {
                let records = Records::<Vec<u8>>::of(self.state_bytes, false);
                Box::new(TypedAdapter(InMemory::new(records)))
            }
        }
    }

    /// The same group, whose nodes take a snapshot only when they are asked to.
    pub(super) fn without_snapshots(mut self) -> Self {
        self.config.snapshot_entries = u64::MAX;
        self.config.snapshot_bytes = u64::MAX;
        self
    }
}

impl Cluster {
    /// A group of which no node runs yet.
    pub(super) fn prepare(shape: Shape) -> Result<Self, Failure> {
        let directory = tempfile::tempdir().or_fail(|| "no temporary directory".into())?;
        let ports = free_ports(usize::from(shape.nodes) + 2)?;
        let addresses = (1..).zip(ports);
        let thread = (shape.setting == Setting::MemoryTwoThreads)
            .then(|| RuntimeThread::start("nodes"))
            .transpose()
            .or_fail(|| "cannot start a thread".into())?;
        Ok(Self {
            shape,
            addresses: addresses
                .map(|(id, port)| (id, format!("127.0.0.1:{port}")))
                .collect(),
            directory,
            network: Network::new(),
            thread,
            nodes: Vec::new(),
        })
    }

    /// A group whose founders all run.
    pub(super) async fn start(shape: Shape) -> Result<Self, Failure> {
        let mut cluster = Self::prepare(shape)?;
        for id in 1..=cluster.shape.nodes.into() {
            cluster.start_node(id).await?;
        }
        match cluster.nodes.as_slice() {
            [only] => only.found().await.or_fail(|| "the group".into())?,
            _ => cluster.elect().await,
        }
        Ok(cluster)
    }

    /// Makes the first node in this process campaign until it knows a leader. Left alone, a new group would wait for two
    /// election timeouts.
    pub(super) async fn elect(&self) {
        let deadline = Instant::now() + ELECT_WITHIN_MIN;
        while let Some(node) = self.nodes.first()
            && Instant::now() < deadline
        {
            let now = *node.watch().borrow();
            if now.leader.is_some() {
                return;
            }
            // A new campaign would discard the votes that a candidate has.
            if now.role != RoleName::Candidate {
                node.campaign();
            }
            sleep(CAMPAIGN_AGAIN + 2 * self.shape.delay).await;
        }
    }

    /// Starts a founder, or one of the nodes that come after them.
    pub(super) async fn start_node(&mut self, id: u64) -> Result<Node, Failure> {
        let place = self.place(id)?;
        let builder = match self.shape.setting.has_network() {
            false => {
                let runtime = self.thread.as_ref().map(RuntimeThread::handle);
                let stores = MemoryStores::new().open();
                let transport = self.shape.delayed(Box::new(self.network.transport(id)))?;
                Node::builder_boxed(id, stores, transport, self.shape.machine())
                    .runtime(runtime.unwrap_or_else(Handle::current))
            }
            true if self.shape.shares_runtime => place.on_sockets()?.runtime(Handle::current()),
            true => place.on_sockets()?,
        };
        let node = place.start(builder).await?;
        self.nodes.push(node.clone());
        Ok(node)
    }

    /// The description of a node.
    pub(super) fn place(&self, id: u64) -> Result<Place, Failure> {
        let (founders, _) = self.addresses.split_at(self.shape.nodes.into());
        Ok(Place {
            id,
            address: self.address(id)?,
            founders: founders.to_vec(),
            directory: self.directory.path().to_owned(),
            shape: self.shape.clone(),
        })
    }

    pub(super) fn address(&self, id: u64) -> Result<String, Failure> {
        let found = self.addresses.iter().find(|(other, _)| *other == id);
        let address = found.map(|(_, address)| address.clone());
        address.ok_or_else(|| Failure::new(format!("node {id} has no address")))
    }

    /// Waits until one of the running nodes leads, and returns it.
    pub(super) async fn leader(&self) -> Result<Node, Failure> {
        let mut elections = JoinSet::new();
        for node in &self.nodes {
            let (node, mut leadership) = (node.clone(), node.watch());
            elections.spawn(async move {
                let leads = leadership
                    .wait_for(|now| now.role == RoleName::Leader)
                    .await;
                leads.is_ok().then_some(node)
            });
        }
        let election = self.shape.config.election_timeout;
        let within = election.saturating_mul(ELECTIONS).max(ELECT_WITHIN_MIN);
        let first = timeout(within, elections.join_next()).await;
        match first {
            Ok(Some(Ok(Some(leader)))) => Ok(leader),
            _ => Err(Failure::new(format!("no leader within {within:?}"))),
        }
    }

    /// Adds a running node as a learner. Waits until it has applied all that was committed before, and then also all that was
    /// committed meanwhile.
    pub(super) async fn add_learner(&self, learner: &Node) -> Result<(), Failure> {
        let address = self.address(learner.id().get())?;
        let change = MembershipChange::new().add_learner(learner.id(), address);
        let leader = self.leader().await?;
        let changed = leader.change_membership(change).await;
        changed.or_fail(|| "the new member".into())?;
        for _ in 0..2 {
            let committed = leader.read_barrier(ReadMode::Linearizable).await;
            applied(learner, committed.or_fail(|| "the last write".into())?).await?;
        }
        Ok(())
    }

    /// A running node that is not `leader`.
    pub(super) fn follower(&self, leader: &Node) -> Result<Node, Failure> {
        let mut nodes = self.nodes.iter();
        let other = nodes.find(|node| node.id() != leader.id());
        other.cloned().ok_or_else(|| Failure::new("no follower"))
    }

    pub(super) fn nodes(&self) -> Vec<Node> {
        self.nodes.clone()
    }

    /// Stops the nodes. They may be started again.
    pub(super) async fn stop_nodes(&mut self) -> Result<(), Failure> {
        for node in self.nodes.drain(..) {
            // The last leader has no successor, and waits for one for an election timeout.
            let mut config = self.shape.config.clone();
            config.election_timeout = config.heartbeat_interval * 3;
            // Fails with lease reads, and if the node has stopped.
            let _ = node.set_config(config).await;
            node.shutdown().await.or_fail(|| "a node failed".into())?;
        }
        Ok(())
    }

    /// Stops the nodes, and removes their data.
    pub(super) async fn stop(mut self) -> Result<(), Failure> {
        self.stop_nodes().await?;
        if let Some(thread) = self.thread {
            thread.stop();
        }
        Ok(())
    }
}

impl Place {
    /// The node on the store and the transport of its setting.
    pub(super) fn on_sockets(&self) -> Result<NodeBuilder, Failure> {
        let (store, transport) = self.shape.setting.backends();
        let transport = transport.ok_or_else(|| Failure::new("a process needs a network"))?;
        let listen = self.address.parse().or_fail(|| "a free port".into())?;
        let mut config = BackendConfig::new(self.directory.join(self.id.to_string()), listen);
        config.store = store;
        if let Some(name) = &self.shape.other_store {
            let name = name.parse::<StoreName>();
            config.set_store(name.or_fail(|| "cannot use --beside-store".into())?);
        }

        config.set_transport(self.shape.other_transport.unwrap_or(transport.into()));
        let provider = config.transport_provider();
        if provider.is_ok_and(|provider| provider.needs_certificate()) {
            config.tls = certified(CLUSTER, self.id, TransportKind::Tls, &self.directory)?;
        }

        let stores = config.open_stores();
        let stores = stores.map_err(|error| Failure::of(&error))?;
        let transport = config.bind_transport();
        let transport = transport.map_err(|error| Failure::of(&error))?;
        let transport = self.shape.delayed(transport)?;
        let machine = self.shape.machine();
        Ok(Node::builder_boxed(self.id, stores, transport, machine))
    }

    /// Starts the node with the settings of the group.
    pub(super) async fn start(&self, builder: NodeBuilder) -> Result<Node, Failure> {
        let mut builder = builder
            .cluster(ClusterId::from_name(CLUSTER))
            .config(self.shape.config.clone());
        if self.founders.iter().any(|(id, _)| *id == self.id) {
            let members = Membership::of_voters(self.founders.clone());
            builder = builder.initial_membership(members.or_fail(|| "members".into())?);
        }
        let node = builder.start().await;
        node.or_fail(|| format!("node {} cannot start", self.id))
    }
}

/// Waits until the state machine of `node` has applied everything through `through`.
pub(super) async fn applied(node: &Node, through: LogIndex) -> Result<(), Failure> {
    let applied = async {
        // A node that is far behind gives up a read, and the next one may succeed.
        while node.read_barrier(ReadMode::AtLeast(through)).await.is_err() {
            sleep(LOOK_AGAIN).await;
        }
    };
    let in_time = timeout(APPLY_WITHIN, applied).await;
    in_time.or_fail(|| format!("node {} has not applied entry {through}", node.id()))
}

/// The counters of these nodes together.
pub(super) async fn counts(nodes: &[Node]) -> Counts {
    let mut counts = Counts::default();
    // A node that has stopped is not counted. Its callers report the reason.
    for status in join_all(nodes.iter().map(Node::status))
        .await
        .iter()
        .flatten()
    {
        counts.syncs += status.counters.log_syncs;
        counts.messages += status.counters.messages_sent;
    }
    counts
}

const CLUSTER: &str = "bench";
const APPLY_WITHIN: Duration = Duration::from_secs(300);
const LOOK_AGAIN: Duration = Duration::from_millis(5);
const CAMPAIGN_AGAIN: Duration = Duration::from_millis(50);
/// The number of election timeouts that the benchmark waits for a leader.
const ELECTIONS: u32 = 30;
const ELECT_WITHIN_MIN: Duration = Duration::from_secs(20);
