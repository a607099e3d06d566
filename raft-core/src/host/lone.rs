//! Builds a *lone node*: a process with a single group. Internally it is a host with one replica,
//! which has stores and a transport of its own.

use std::fmt;
use std::io::Read;
use std::sync::Arc;

use tokio::runtime::Handle;

use super::shell::executor::Executor;
use super::shell::leader_search::LeaderSearch;
use super::shell::start::{Launch, LoadedStores, start};
use crate::config::Config;
use crate::id::{ClusterId, GroupId, NodeId, RecoveryEpoch};
use crate::membership::Membership;
use crate::node::{BackupMeta, Node, SessionMeter, StartError};
use crate::replica::builds::ledger::BuildLedger;
use crate::replica::peers::peers_of;
use crate::replica::requests::check_config::check_transport;
use crate::replica::restore::InitialState;
use crate::replica::startup::stores::{Process, ReplicaSpec, check_initial_addresses, recover};
use crate::state_machine::StateMachine;
use crate::store::Stores;
use crate::transport::{HostIdentity, Transport};

/// Builds a node. Create it with [`Node::builder`], which takes the required parts.
///
/// `H` is the handle that [`NodeBuilder::start`] returns: a [`Node`], or a
/// [`TypedNode`](crate::typed::TypedNode).
#[must_use = "a builder does nothing before `start`"]
pub struct NodeBuilder<H = Node> {
    parts: NodeParts,
    runtime: Option<Handle>,
    handle: fn(Node) -> H,
}

/// The parts of a node, as its builder has collected them.
struct NodeParts {
    spec: ReplicaSpec,
    config: Config,
    stores: Stores,
    machine: Box<dyn StateMachine>,
    initial_state: Option<InitialState<'static>>,
    transport: Arc<dyn Transport>,
    session_meter: Option<SessionMeter>,
    ledger: Option<Arc<BuildLedger>>,
}

/// # Starting a node
impl Node {
    /// Creates a builder from the required parts of a node.
    pub fn builder(
        id: impl Into<NodeId>,
        stores: Stores,
        transport: impl Transport,
        machine: impl StateMachine,
    ) -> NodeBuilder {
        let (transport, machine) = (Arc::new(transport), Box::new(machine));
        NodeBuilder::new(id.into(), stores, transport, machine, |node| node)
    }

    /// As [`Node::builder`], for parts that were chosen at run time.
    pub fn builder_boxed(
        id: impl Into<NodeId>,
        stores: Stores,
        transport: Box<dyn Transport>,
        machine: Box<dyn StateMachine>,
    ) -> NodeBuilder {
        NodeBuilder::new(id.into(), stores, Arc::from(transport), machine, |node| {
            node
        })
    }
}

impl<H> NodeBuilder<H> {
    pub(crate) fn new(
        node: NodeId,
        stores: Stores,
        transport: Arc<dyn Transport>,
        machine: Box<dyn StateMachine>,
        handle: fn(Node) -> H,
    ) -> Self {
        let spec = ReplicaSpec {
            cluster: ClusterId::from_name("default"),
            group: GroupId::default(),
            node,
            initial_membership: None,
            epoch: RecoveryEpoch::default(),
        };
        let parts = NodeParts {
            spec,
            config: Config::default(),
            stores,
            machine,
            initial_state: None,
            transport,
            session_meter: None,
            ledger: None,
        };

        Self {
            parts,
            runtime: None,
            handle,
        }
    }

    /// The cluster. Default: the one named `default`. Nodes of different clusters reject each
    /// other, and each other's stores.
    pub fn cluster(mut self, cluster: ClusterId) -> Self {
        self.parts.spec.cluster = cluster;
        self
    }

    /// The group within the cluster. Default: group zero. For many groups in one process, use a
    /// [`Host`](crate::host::Host).
    pub fn group(mut self, group: GroupId) -> Self {
        self.parts.spec.group = group;
        self
    }

    /// The settings of the protocol. Default: [`Config::default`].
    pub fn config(mut self, config: Config) -> Self {
        self.parts.config = config;
        self
    }

    /// The initial members, which bootstrap the group. Used only on empty stores, so it may stay in
    /// the program. Give every initial member the same membership, and none to a node that joins
    /// later. Its addresses must have the transport's [form](crate::address::AddressForm).
    ///
    /// At every start, its addresses are also dialed if those in the stored membership fail. So if
    /// all machines move at once, list every member here with its new address.
    ///
    /// A node that has lost its data connects to these members, and so tells the group its address.
    /// A node that joined later, has lost its data and has a new address cannot do so: tell the
    /// leader its address
    /// ([`MembershipChange::set_address`](crate::change::MembershipChange::set_address)).
    #[doc(alias("bootstrap", "BootstrapCluster", "initialize", "initial_cluster"))]
    pub fn initial_membership(mut self, membership: Membership) -> Self {
        self.parts.spec.initial_membership = Some(membership);
        self
    }

    /// Bootstraps the group from a backup of
    /// [`Node::create_backup`](crate::node::Node::create_backup), instead of an empty state
    /// machine. [`BackupDescription::into_meta_for`](crate::node::BackupDescription::into_meta_for)
    /// checks the backup's kind, and returns `meta`.
    ///
    /// This requires an initial membership, and like that it is used only on empty stores. Give
    /// every initial member the same state: members with different ones stop when they hear from
    /// each other. A backup of a different [cluster](NodeBuilder::cluster) is rejected, unless it
    /// is marked [for any cluster](BackupMeta::for_any_cluster).
    ///
    /// The call may stay in the program: a node that has lost its disk does not bring the old
    /// backup back. Before [`start`](NodeBuilder::start) stores the backup, it listens for other
    /// members for 2 s, and for up to ten more election timeouts if it hears a member with data. If
    /// the group has a leader, the node gets the leader's state instead.
    ///
    /// The new group continues the backup's log index and time, but not its term or membership.
    /// `data` is verified against the size and the checksum in `meta`, and by the machine's
    /// [check](StateMachine::restore_check) if it has one. If the state is rejected, no group is
    /// bootstrapped, and the next start may get a different state. Without a check, every start
    /// fails when the machine cannot restore the state, until the node gets empty stores. The
    /// machine itself must handle a state that a different version of it has written.
    pub fn initial_state(mut self, meta: BackupMeta, data: impl Read + Send + 'static) -> Self {
        self.parts.initial_state = Some(InitialState::new(meta, Box::new(data)));
        self
    }

    /// The recovery epoch of the group that a new node joins. Default: zero, for a group that was
    /// never recovered from the loss of its quorum. Used only on stores that hold nothing, or only
    /// an initial membership of an earlier epoch. If it is not zero, an initial membership is not
    /// stored. Rarely needed, because a node without data learns the epoch from the group.
    pub fn recovery_epoch(mut self, epoch: RecoveryEpoch) -> Self {
        self.parts.spec.epoch = epoch;
        self
    }

    /// Shows the size of the machine's session tables in the node's
    /// [status](crate::node::Status::sessions), and so in its metrics. Needed only for a wrapper of
    /// `Sessions` that does not pass `restore_check` on.
    pub fn session_meter(mut self, meter: SessionMeter) -> Self {
        self.parts.session_meter = Some(meter);
        self
    }

    /// Runs the event loop and the transport on this runtime. Default: on a thread of the node's
    /// own, so that a busy application cannot delay heartbeats. Stop the node before the runtime.
    pub fn runtime(mut self, runtime: Handle) -> Self {
        self.runtime = Some(runtime);
        self
    }

    /// Checks the settings, reads the stores, and starts the node. May be called on any executor.
    /// If the future is dropped, the starting node shuts down.
    ///
    /// # Errors
    /// [`StartError`], with the remedy. A failed start loses no stored data. It drops the stores
    /// and the transport before it returns, so the next attempt can open the same directory and
    /// bind the same port. It stops only a transport that it has started itself, so a node that
    /// runs on a clone is not affected.
    pub async fn start(self) -> Result<H, StartError> {
        let parts = &self.parts;
        parts.config.validate()?;
        check_transport(parts.transport.as_ref(), &parts.config)?;
        if let Some(membership) = &parts.spec.initial_membership
            && !membership.contains(parts.spec.node)
        {
            return Err(StartError::NotAMember {
                node: parts.spec.node,
                membership: membership.to_string(),
            });
        }
        if let Some(state) = &parts.initial_state {
            state.meta.check(parts.spec.cluster)?;
        }
        let (id, parts) = (parts.spec.node, self.parts);
        let started = start(id, self.runtime, |executor| parts.recover(executor)).await?;
        Ok((self.handle)(started.lone.ok_or(StartError::Panicked)?))
    }
}

/// Makes the node record in `ledger` which builds have applied its entries.
pub fn node_with_ledger<H>(
    mut builder: NodeBuilder<H>,
    ledger: Arc<BuildLedger>,
) -> NodeBuilder<H> {
    builder.parts.ledger = Some(ledger);
    builder
}

impl NodeParts {
    /// Prepares the stores and the state machine. Blocks.
    fn recover(self, executor: &Executor) -> Result<Launch, StartError> {
        let spec = &self.spec;
        check_initial_addresses(spec, &self.stores, self.transport.address_form())?;

        let configured = spec
            .initial_membership
            .as_ref()
            .map(peers_of)
            .unwrap_or_default();
        let search = LeaderSearch {
            transport: Arc::clone(&self.transport),
            config: self.config.clone(),
            members: configured.clone(),
        };
        let mut reception = None;
        let initial_state = self.initial_state.map(|state| {
            state.unless_led(Box::new(|identity, snapshots| {
                let searched = search.run(executor, identity, snapshots)?;
                reception = Some(searched.reception);
                Ok(searched.leader)
            }))
        });

        let recovered = recover(
            spec,
            &self.config,
            self.stores,
            self.machine,
            Process::Lone(initial_state),
            self.ledger,
        );
        if recovered.is_err() && reception.is_some() {
            let transport = Arc::clone(&self.transport);
            executor.complete(async move { transport.stop() })?;
        }

        let contents = LoadedStores::Lone {
            recovered: Box::new(recovered?),
            configured,
            session_meter: self.session_meter,
        };
        Ok(Launch {
            identity: HostIdentity::new(spec.cluster, spec.node),
            config: self.config,
            transport: self.transport,
            reception,
            contents,
        })
    }
}

impl<H> fmt::Debug for NodeBuilder<H> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NodeBuilder")
            .field("spec", &self.parts.spec)
            .field("config", &self.parts.config)
            .finish_non_exhaustive()
    }
}
