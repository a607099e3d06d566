//! One group, on lone nodes or on hosts.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};

use raft_core::config::Config;
use raft_core::host::{Host, HostBuilder, HostLimits, StateMachines};
use raft_core::id::{ClusterId, NodeId, RecoveryEpoch};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::message::Body;
use raft_core::node::{Node, RoleName, Status, TransferLeadershipError, TransferTarget};
use raft_core::state_machine::StateMachine;
use raft_core::typed::{TypedCommands, TypedNode};
use tokio::task::JoinHandle;

use super::builder::{Launch, ReplicaBuilder, RunningHosts, has_replica, replica_on};
use crate::clock;
use crate::disk::{Disk, GROUP};
use crate::machines::Book;
use crate::nodes::{found_if_new, id, snapshot_of, write};
use crate::variant::is_hosted;
use crate::waits::{POLL, first, soon, succeeds, until};

/// Nodes 1 to n, their disks, and the network between them. The [variant](crate::Variant) decides whether each is a lone node or
/// a host with a replica of [`GROUP`], and which store it has.
pub struct Cluster {
    pub network: Network,
    pub cluster_id: ClusterId,
    pub config: Config,
    pub limits: HostLimits,
    /// The address of a node in the initial membership.
    pub address: fn(u64) -> String,
    pub disks: BTreeMap<u64, Disk>,
    /// The running nodes.
    pub members: BTreeMap<u64, Member>,
    /// Creates the state machine of a node that starts.
    pub book: fn() -> Book,
    /// The number of initial voters.
    size: u64,
    hosts: RunningHosts,
}

/// A running node.
pub struct Member {
    pub book: Book,
    /// Empty while a host waits for its invitation.
    node: OnceLock<Node>,
    host: Option<Host>,
}

impl Member {
    pub fn new(node: Node, book: Book) -> Self {
        Self {
            book,
            node: node.into(),
            host: None,
        }
    }

    /// The replica. A host with an empty disk has none before it is invited: see [`Member::replica`].
    #[track_caller]
    pub fn node(&self) -> &Node {
        let running = self.host.as_ref().and_then(|host| host.node(GROUP));
        match running {
            Some(node) => self.node.get_or_init(|| node),
            None => self.node.get().expect("the host runs no replica"),
        }
    }

    /// Waits until the replica exists.
    pub async fn replica(&self) -> &Node {
        if let Some(host) = &self.host
            && self.node.get().is_none()
        {
            let node = replica_on(host).await;
            return self.node.get_or_init(|| node);
        }
        self.node()
    }
}

impl Cluster {
    /// Starts `size` nodes.
    pub async fn start(size: u64) -> Self {
        Self::start_with(size, Config::default(), Book::new).await
    }

    /// Starts `size` nodes, and writes these lines. Returns the leader too.
    pub async fn with_lines(size: u64, numbers: Range<usize>) -> (Self, u64) {
        let cluster = Self::start(size).await;
        let leader = cluster.write_at_leader(numbers).await;
        cluster.become_idle().await;
        (cluster, leader)
    }

    /// The disks of `size` nodes that have formed a group, and have stopped.
    pub async fn stopped(size: u64) -> Self {
        let mut cluster = Self::start(size).await;
        cluster.stop_all().await;
        cluster
    }

    /// The empty disks of `size` nodes.
    pub fn unstarted(size: u64) -> Self {
        clock::wait_for_threads();
        Self {
            network: Network::new(),
            cluster_id: ClusterId::from_name("default"),
            config: Config::default(),
            limits: HostLimits::default(),
            address: |id| format!("memory:{id}"),
            disks: (1..=size).map(|id| (id, Disk::default())).collect(),
            members: BTreeMap::new(),
            book: Book::new,
            size,
            hosts: RunningHosts::default(),
        }
    }

    pub async fn start_with(size: u64, config: Config, book: fn() -> Book) -> Self {
        let mut cluster = Self::unstarted(size);
        cluster.config = config;
        cluster.book = book;
        for id in 1..=size {
            cluster.start_node(id).await;
        }
        if size > 1 {
            cluster.bootstrapped().await;
        }
        cluster
    }

    /// Waits until every node knows that all incarnations are recorded. Before that, the group cannot lose any initial member.
    pub async fn bootstrapped(&self) {
        let has_met_all = |it: &Status| {
            let membership = &it.raft.membership;
            !membership.voters().is_empty() && membership.unrecorded().next().is_none()
        };
        for member in self.members.values() {
            succeeds(member.replica().await.wait_for(has_met_all)).await;
        }
    }

    /// Waits until a hosted group sends no more messages. Lone nodes never stop their heartbeats.
    pub async fn become_idle(&self) {
        if !is_hosted() {
            return;
        }
        // In real time, a test cannot afford to wait for every timer.
        let silence = match clock::is_paused() {
            true => 3 * self.config.election_timeout,
            false => 3 * self.config.heartbeat_interval,
        };
        let sent_meanwhile = async || {
            let before = self.messages_sent().await;
            tokio::time::sleep(silence).await;
            self.messages_sent().await - before
        };
        until(sent_meanwhile, |sent| *sent == 0).await;
    }

    async fn messages_sent(&self) -> u64 {
        let mut sent = 0;
        for host in self.members.keys().filter_map(|id| self.host_of(*id)) {
            sent += succeeds(host.status()).await.counters.messages_sent;
        }
        sent
    }

    /// Starts a node on its disk.
    pub async fn start_node(&mut self, id: u64) {
        self.start_by(id, |it, book| it.builder(id, book)).await;
        if self.size == 1 {
            found_if_new(self.node(id)).await;
        }
    }

    /// Starts the node that `build` makes with a new book. The last initial voter to start completes the group.
    pub async fn start_by(&mut self, id: u64, build: impl FnOnce(&Self, Book) -> ReplicaBuilder) {
        self.disks.entry(id).or_default();
        let book = (self.book)();
        let builder = build(self, book.clone());
        Box::pin(self.start_member(id, builder, book)).await;
    }

    async fn start_member(&mut self, id: u64, builder: ReplicaBuilder, book: Book) {
        if !is_hosted() {
            let node = succeeds(builder.start()).await;
            self.members.insert(id, Member::new(node, book));
            return;
        }
        let initial_membership = builder.launch.initial_membership.clone();
        let host = builder.start_host().await;
        let is_stored = has_replica(&host).await;
        let member = Member {
            book,
            node: OnceLock::new(),
            host: Some(host),
        };
        if is_stored {
            member.replica().await;
        }
        self.members.insert(id, member);
        if let Some(membership) = initial_membership {
            self.create_if_all_wait(membership).await;
        }
    }

    /// Creates the group on host 1 if all its voters run and are empty, which is when lone nodes bootstrap.
    async fn create_if_all_wait(&self, membership: Membership) {
        for voter in membership.voters() {
            let member = self.members.get(&voter.get());
            let Some(host) = member.and_then(|it| it.host.as_ref()) else {
                return;
            };
            if has_replica(host).await {
                return;
            }
        }
        let first = self.host_of(1).unwrap();
        succeeds(first.create(GROUP, membership).into_future()).await;
        self.bootstrapped().await;
        self.become_idle().await;
    }

    /// Starts an initial voter with a typed handle. It is not among the [`Cluster::members`].
    pub async fn start_typed<S: TypedCommands>(&self, id: u64, machine: S) -> TypedNode<S> {
        let mut launch = self.launch(id);
        launch.initial_membership = Some(self.initial_membership());
        Box::pin(launch.start_typed(self.network.transport(id), machine)).await
    }

    /// Starts an initial voter with this machine. It is not among the [`Cluster::members`].
    pub async fn start_machine(&self, id: u64, machine: impl StateMachine) -> Node {
        succeeds(self.builder(id, machine).start()).await
    }

    /// Starts a node without an initial membership, on an empty disk unless it has one.
    pub async fn join(&mut self, id: u64) {
        self.start_by(id, |it, book| it.builder_that_joins(id, book))
            .await;
    }

    /// An initial voter.
    pub fn builder(&self, id: u64, machine: impl StateMachine) -> ReplicaBuilder {
        self.builder_that_joins(id, machine)
            .initial_membership(self.initial_membership())
    }

    /// A node that will be added to the running group.
    pub fn builder_that_joins(&self, id: u64, machine: impl StateMachine) -> ReplicaBuilder {
        ReplicaBuilder {
            launch: self.launch(id),
            transport: Box::new(self.network.transport(id)),
            machine: Box::new(machine),
        }
    }

    /// A host for any number of groups.
    pub fn host_builder(&self, id: u64, machines: impl StateMachines) -> HostBuilder {
        let store = self.disks[&id].open();
        let builder = Host::builder(id, store, self.network.transport(id), machines);
        self.launch(id).for_host(builder)
    }

    fn launch(&self, id: u64) -> Launch {
        Launch {
            id,
            cluster: self.cluster_id,
            config: self.config.clone(),
            limits: self.limits.clone(),
            disk: self.disks.get(&id).cloned().unwrap_or_default(),
            hook: Arc::new(|stores| stores),
            initial_membership: None,
            initial_state: None,
            ledger: None,
            epoch: RecoveryEpoch::default(),
            hosts: self.hosts.clone(),
        }
    }

    fn initial_membership(&self) -> Membership {
        Membership::of_voters((1..=self.size).map(|id| (id, (self.address)(id)))).unwrap()
    }

    /// The host that was last started with this id. `None` for a lone node.
    pub fn host_of(&self, id: u64) -> Option<Host> {
        self.hosts.get(id)
    }

    /// Stops a lone node or a whole host, and returns the lines of its machine.
    pub async fn stop_node(&mut self, id: u64) -> Vec<String> {
        let member = self.members.remove(&id).unwrap();
        match self.host_of(id) {
            Some(host) => succeeds(host.shutdown()).await,
            None => succeeds(member.node().shutdown()).await,
        }
        member.book.lines()
    }

    /// Stops the nodes in the order of their ids.
    pub async fn stop_all(&mut self) {
        while let Some(id) = self.members.keys().next().copied() {
            self.stop_node(id).await;
        }
    }

    #[track_caller]
    pub fn node(&self, id: u64) -> &Node {
        self.members[&id].node()
    }

    pub fn book(&self, id: u64) -> &Book {
        &self.members[&id].book
    }

    /// Waits until a running node other than `not` leads.
    pub async fn leader_other_than(&self, not: u64) -> u64 {
        let waits = self.members.iter().filter(|(id, _)| **id != not);
        let waits = waits.map(|(id, member)| {
            Box::pin(async move {
                let mut leadership = member.replica().await.watch();
                let leads = leadership.wait_for(|now| now.role == RoleName::Leader);
                if leads.await.is_err() {
                    std::future::pending::<()>().await; // The node has stopped.
                }
                *id
            })
        });
        soon(first(waits.collect())).await
    }

    pub async fn leader(&self) -> u64 {
        self.leader_other_than(0).await
    }

    /// Transfers the leadership until this node has it.
    pub async fn make_leader(&self, node: u64) {
        soon(async {
            while let leader = self.leader().await
                && leader != node
            {
                let target = TransferTarget::Node(id(node));
                if self.node(leader).transfer_leadership(target).await.is_err() {
                    tokio::time::sleep(POLL).await;
                }
            }
        })
        .await;
    }

    /// A node other than `id`.
    pub fn other_than(&self, id: u64) -> u64 {
        *self.members.keys().find(|other| **other != id).unwrap()
    }

    /// Begins a transfer of the leadership whose last message is lost. The leader waits for its successor,
    /// and refuses proposals until it gives up.
    pub async fn hand_over_in_vain(
        &self,
        leader: u64,
        to: u64,
    ) -> JoinHandle<Result<NodeId, TransferLeadershipError>> {
        let is_ordered = Arc::new(AtomicBool::new(false));
        let ordered = Arc::clone(&is_ordered);
        self.network.lose_when(move |message| {
            let is_order = message.body == Body::TimeoutNow;
            ordered.fetch_or(is_order, Ordering::SeqCst);
            is_order
        });
        let node = self.node(leader).clone();
        let to = TransferTarget::Node(id(to));
        let handing_over = tokio::spawn(async move { node.transfer_leadership(to).await });
        while !is_ordered.load(Ordering::SeqCst) {
            tokio::task::yield_now().await;
        }
        handing_over
    }

    /// Proposes lines at `leader`, one after the other.
    pub async fn write(&self, leader: u64, numbers: Range<usize>) {
        write(self.node(leader), numbers).await;
    }

    /// Waits for a leader, proposes lines there, and returns it.
    pub async fn write_at_leader(&self, numbers: Range<usize>) -> u64 {
        let leader = self.leader().await;
        self.write(leader, numbers).await;
        leader
    }

    /// Waits until every running node has `count` lines.
    pub async fn all_have(&self, count: usize) {
        for member in self.members.values() {
            member.book.has(count).await;
        }
    }

    /// As [`Book::reaches`], for every running node.
    pub async fn all_reach(&self, expected: &[String]) {
        for member in self.members.values() {
            member.book.reaches(expected).await;
        }
    }

    /// As [`Book::holds`], for every running node.
    pub async fn all_hold(&self, expected: &[String]) {
        for member in self.members.values() {
            member.book.holds(expected).await;
        }
    }

    /// Takes a snapshot on every running node.
    pub async fn snapshot_all(&self) {
        for member in self.members.values() {
            snapshot_of(member.node()).await;
        }
    }
}
