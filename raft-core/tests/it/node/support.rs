//! A state machine that records its commands, and a group of nodes that run it.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::io::Read;
use std::ops::Range;
use std::panic::Location;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::consensus::{RoleName, TransferTarget};
use raft_core::id::{LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::memory::{MemoryStores, Network};
use raft_core::message::Body;
use raft_core::node::{
    EventStream, FoundError, Node, NodeBuilder, NodeEvent, ReadMode, SnapshotError,
    TransferLeadershipError,
};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::store::Stores;
use raft_core::time::ClusterTime;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::clock;
use crate::assertions::assert_matches;

/// A state machine that keeps its commands as lines. Clones share the lines.
///
/// It responds with the number of lines. The command `fail` returns an error, and `panic` panics.
#[derive(Clone, Debug)]
pub(crate) struct Book {
    lines: watch::Sender<Vec<String>>,
    may_block: bool,
}

impl Book {
    /// A machine for the event loop.
    pub(crate) fn new() -> Self {
        Self {
            lines: watch::Sender::new(Vec::new()),
            may_block: false,
        }
    }

    /// A machine for a thread of its own.
    pub(crate) fn that_may_block() -> Self {
        Self {
            may_block: true,
            ..Self::new()
        }
    }

    pub(crate) fn lines(&self) -> Vec<String> {
        self.lines.borrow().clone()
    }

    /// Waits until there are `count` lines.
    pub(crate) async fn has(&self, count: usize) {
        let mut lines = self.lines.subscribe();
        soon(lines.wait_for(|lines| lines.len() >= count))
            .await
            .unwrap();
    }

    /// Waits for as many lines as are expected, and asserts that they are these and no more.
    pub(crate) async fn reaches(&self, expected: &[String]) {
        self.has(expected.len()).await;
        assert_eq!(self.lines(), expected);
    }

    /// Waits until these are the first lines.
    pub(crate) async fn begins_with(&self, expected: &[String]) {
        let mut lines = self.lines.subscribe();
        soon(lines.wait_for(|lines| lines.starts_with(expected)))
            .await
            .unwrap();
    }

    /// Waits until these are all lines.
    pub(crate) async fn holds(&self, expected: &[String]) {
        let mut lines = self.lines.subscribe();
        let held = patiently(lines.wait_for(|lines| lines == expected)).await;
        if held.is_none() {
            assert_eq!(self.lines(), expected, "it never did");
        }
    }
}

/// A machine on the event loop, and one on a thread of its own.
pub(crate) const BOOKS: [fn() -> Book; 2] = [Book::new, Book::that_may_block];

impl StateMachine for Book {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let mut responses = Vec::new();
        for committed in batch {
            let line = String::from_utf8(committed.command.to_vec()).unwrap();
            match line.as_str() {
                "fail" => return Err(StateMachineError::new("told to fail")),
                "panic" => panic!("told to panic"),
                _ => self.lines.send_modify(|lines| lines.push(line)),
            }
            responses.push(self.lines.borrow().len().to_string().into());
        }
        Ok(responses)
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.lines().join("\n")))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut text = String::new();
        from.read_to_string(&mut text)?;
        let restored = text.lines().map(str::to_owned).collect();
        self.lines.send_replace(restored);
        Ok(())
    }

    fn may_block(&self) -> bool {
        self.may_block
    }
}

/// Nodes 1 to n on the test's own runtime, their disks, and the network between them.
pub(crate) struct Cluster {
    pub(crate) network: Network,
    pub(crate) config: Config,
    pub(crate) disks: BTreeMap<u64, MemoryStores>,
    pub(crate) members: BTreeMap<u64, Member>,
    /// Creates the state machine of a node that starts.
    pub(crate) book: fn() -> Book,
}

pub(crate) struct Member {
    pub(crate) node: Node,
    pub(crate) book: Book,
}

impl Cluster {
    /// Starts `size` nodes.
    pub(crate) async fn start(size: u64) -> Self {
        Self::start_with(size, Config::default(), Book::new).await
    }

    /// Starts `size` nodes, and writes these lines. Returns the leader too.
    pub(crate) async fn with_lines(size: u64, numbers: Range<usize>) -> (Self, u64) {
        let cluster = Self::start(size).await;
        let leader = cluster.write_at_leader(numbers).await;
        (cluster, leader)
    }

    /// The disks of `size` nodes that have formed a group, and have stopped.
    pub(crate) async fn stopped(size: u64) -> Self {
        let mut cluster = Self::start(size).await;
        cluster.stop_all().await;
        cluster
    }

    /// The empty disks of `size` nodes.
    pub(crate) fn unstarted(size: u64) -> Self {
        clock::wait_for_threads();
        Self {
            network: Network::new(),
            config: Config::default(),
            disks: (1..=size).map(|id| (id, MemoryStores::new())).collect(),
            members: BTreeMap::new(),
            book: Book::new,
        }
    }

    pub(crate) async fn start_with(size: u64, config: Config, book: fn() -> Book) -> Self {
        let mut cluster = Self::unstarted(size);
        (cluster.config, cluster.book) = (config, book);
        for id in 1..=size {
            cluster.start_node(id).await;
        }
        if size > 1 {
            cluster.founded().await;
        }
        cluster
    }

    /// Waits until every node knows that all incarnations are recorded. Before that, the group cannot lose
    /// any founder.
    async fn founded(&self) {
        for member in self.members.values() {
            let mut events = member.node.events();
            let status = member.node.status().await.unwrap();
            if has_met_all(&status.raft.membership) {
                continue;
            }
            happens(&mut events, |event| {
matches!(event, NodeEvent::MembershipChanged { membership, .. } if has_met_all(membership))
})
            .await;
        }
    }

    /// Starts a node on its disk.
    pub(crate) async fn start_node(&mut self, id: u64) {
        self.start_by(id, |it, book| it.builder(id, book)).await;
        if self.disks.len() == 1 {
            found_if_new(self.node(id)).await;
        }
    }

    /// Starts the node that `build` makes with a new book.
    pub(crate) async fn start_by(
        &mut self,
        id: u64,
        build: impl FnOnce(&Self, Book) -> NodeBuilder,
    ) {
        let book = (self.book)();
        let node = build(self, book.clone()).start().await.unwrap();
        self.members.insert(id, Member { node, book });
    }

    /// Starts a node without an initial membership, on an empty disk unless it has one.
    pub(crate) async fn join(&mut self, id: u64) {
        self.disks.entry(id).or_default();
        self.start_by(id, |it, book| it.builder_that_joins(id, book))
            .await;
    }

    pub(crate) fn builder(&self, id: u64, machine: impl StateMachine) -> NodeBuilder {
        self.builder_on(id, self.disks[&id].open(), machine)
    }

    /// A node that will be added to the running group.
    pub(crate) fn builder_that_joins(&self, id: u64, machine: impl StateMachine) -> NodeBuilder {
        let stores = self.disks[&id].open();
        Node::builder(id, stores, self.network.transport(id), machine)
            .config(self.config.clone())
            .runtime(Handle::current())
    }

    pub(crate) fn builder_on(
        &self,
        id: u64,
        stores: Stores,
        machine: impl StateMachine,
    ) -> NodeBuilder {
        let size = u64::try_from(self.disks.len()).unwrap();
        Node::builder(id, stores, self.network.transport(id), machine)
            .config(self.config.clone())
            .initial_membership(members(size))
            .runtime(Handle::current())
    }

    /// Stops a node, and returns the lines of its machine.
    pub(crate) async fn stop_node(&mut self, id: u64) -> Vec<String> {
        let member = self.members.remove(&id).unwrap();
        soon(member.node.shutdown()).await.unwrap();
        member.book.lines()
    }

    /// Stops the nodes in the order of their ids.
    pub(crate) async fn stop_all(&mut self) {
        while let Some(id) = self.members.keys().next().copied() {
            self.stop_node(id).await;
        }
    }

    pub(crate) fn node(&self, id: u64) -> &Node {
        &self.members[&id].node
    }

    pub(crate) fn book(&self, id: u64) -> &Book {
        &self.members[&id].book
    }

    /// Waits until a running node other than `not` leads.
    pub(crate) async fn leader_other_than(&self, not: u64) -> u64 {
        let waits = self.members.iter().filter(|(id, _)| **id != not);
        let waits = waits.map(|(id, member)| {
            let mut leadership = member.node.watch();
            let id = *id;
            Box::pin(async move {
                let leads = leadership.wait_for(|now| now.role == RoleName::Leader);
                leads.await.unwrap();
                id
            })
        });
        soon(first(waits.collect())).await
    }

    pub(crate) async fn leader(&self) -> u64 {
        self.leader_other_than(0).await
    }

    /// A node other than `id`.
    pub(crate) fn other_than(&self, id: u64) -> u64 {
        *self.members.keys().find(|other| **other != id).unwrap()
    }

    /// Begins a transfer of the leadership whose last message is lost. The leader waits for its successor,
    /// and refuses proposals until it gives up.
    pub(crate) async fn hand_over_in_vain(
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
        let (node, to) = (self.node(leader).clone(), TransferTarget::Node(id(to)));
        let handing_over = tokio::spawn(async move { node.transfer_leadership(to).await });
        while !is_ordered.load(Ordering::SeqCst) {
            tokio::task::yield_now().await;
        }
        handing_over
    }

    /// Proposes lines at `leader`, one after the other.
    pub(crate) async fn write(&self, leader: u64, numbers: Range<usize>) {
        write(self.node(leader), numbers).await;
    }

    /// Waits for a leader, proposes lines there, and returns it.
    pub(crate) async fn write_at_leader(&self, numbers: Range<usize>) -> u64 {
        let leader = self.leader().await;
        self.write(leader, numbers).await;
        leader
    }

    /// Waits until every running node has `count` lines.
    pub(crate) async fn all_have(&self, count: usize) {
        for member in self.members.values() {
            member.book.has(count).await;
        }
    }

    /// As [`Book::reaches`], for every running node.
    pub(crate) async fn all_reach(&self, expected: &[String]) {
        for member in self.members.values() {
            member.book.reaches(expected).await;
        }
    }

    /// As [`Book::holds`], for every running node.
    pub(crate) async fn all_hold(&self, expected: &[String]) {
        for member in self.members.values() {
            member.book.holds(expected).await;
        }
    }

    /// Takes a snapshot on every running node.
    pub(crate) async fn snapshot_all(&self) {
        for member in self.members.values() {
            snapshot_of(&member.node).await;
        }
    }
}

fn has_met_all(membership: &Membership) -> bool {
    membership.unrecorded().next().is_none()
}

/// The lines that [`write`] proposes for these numbers.
pub(crate) fn lines(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|line| format!("line {line}")).collect()
}

/// Proposes lines, one after the other.
pub(crate) async fn write(node: &Node, numbers: Range<usize>) {
    for line in lines(numbers) {
        soon(node.propose(line)).await.unwrap();
    }
}

/// A node on a network of its own, without an initial membership.
pub(crate) fn lone(id: u64, stores: Stores, machine: impl StateMachine) -> NodeBuilder {
    Node::builder(id, stores, Network::new().transport(id), machine)
}

/// The only voter of a group, on a network of its own.
pub(crate) fn sole_voter(stores: Stores, machine: impl StateMachine) -> NodeBuilder {
    lone(1, stores, machine).initial_membership(members(1))
}

/// Waits until the node knows a leader, and returns it.
pub(crate) async fn known_leader(node: &Node) -> NodeId {
    let mut leadership = node.watch();
    let known = soon(leadership.wait_for(|now| now.leader.is_some())).await;
    known.unwrap().leader.unwrap()
}

/// Waits until the node leads.
pub(crate) async fn leads(node: &Node) {
    let mut leadership = node.watch();
    let led = leadership.wait_for(|now| now.role == RoleName::Leader);
    soon(led).await.unwrap();
}

/// The description and the data of a backup, with the data in memory.
pub(crate) fn in_memory<T>((description, mut data): (T, impl Read)) -> (T, Vec<u8>) {
    let mut bytes = Vec::new();
    data.read_to_end(&mut bytes).unwrap();
    (description, bytes)
}

/// A reader that fails or panics.
pub(crate) struct Unreadable {
    pub(crate) panics: bool,
}

impl Read for Unreadable {
    fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
        assert!(!self.panics, "told to panic");
        Err(std::io::Error::other("told to fail"))
    }
}

/// Voters 1 to `size`.
pub(crate) fn members(size: u64) -> Membership {
    Membership::of_voters((1..=size).map(|id| (id, format!("memory:{id}")))).unwrap()
}

/// Waits for the first event for which `wanted` returns a value.
pub(crate) async fn event<T>(
    events: &mut EventStream,
    wanted: impl Fn(&NodeEvent) -> Option<T>,
) -> T {
    soon(async {
        loop {
            let event = events.next().await.expect("the node has stopped");
            if let Some(found) = wanted(&event) {
                return found;
            }
        }
    })
    .await
}

/// Waits for the first event that is `wanted`.
pub(crate) async fn happens(events: &mut EventStream, wanted: impl Fn(&NodeEvent) -> bool) {
    event(events, |event| wanted(event).then_some(())).await;
}

/// Waits for the next snapshot that the node takes, and returns its last entry.
pub(crate) async fn next_snapshot(events: &mut EventStream) -> LogId {
    let taken = |event: &NodeEvent| match event {
        NodeEvent::SnapshotTaken(meta) => Some(meta.id()),
        _ => None,
    };
    event(events, taken).await
}

/// A limit in real time, because threads do not use the paused clock.
const PATIENCE: Duration = Duration::from_secs(60);

/// Limits the duration of a wait.
pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    patiently(what).await.expect("it never happened")
}

/// Waits for an operation that must succeed. A failure names the line of the caller.
#[track_caller]
pub(crate) fn succeeds<T, E: Debug>(
    what: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = T> {
    let caller = Location::caller();
    async move {
        let result = soon(what).await;
        result.unwrap_or_else(|error| panic!("{caller}: {error:?}"))
    }
}

/// Waits for an operation that must fail, and returns its error.
#[track_caller]
pub(crate) fn fails<T: Debug, E>(
    what: impl Future<Output = Result<T, E>>,
) -> impl Future<Output = E> {
    let caller = Location::caller();
    async move { soon(what).await.expect_err(&caller.to_string()) }
}

/// While time is paused, hours may pass on it within a real second.
#[expect(
    clippy::disallowed_methods,
    reason = "threads know no other time, and nothing but the patience depends on it"
)]
pub(crate) async fn patiently<T>(what: impl Future<Output = T>) -> Option<T> {
    clock::wait_for_threads();
    let began = Instant::now();
    let mut what = std::pin::pin!(what);
    while began.elapsed() < PATIENCE {
        let ended = tokio::time::timeout(Duration::from_secs(60), &mut what).await;
        if let Ok(ended) = ended {
            return Some(ended);
        }
    }
    None
}

/// Waits for the first of several futures.
async fn first<T>(mut futures: Vec<impl Future<Output = T> + Unpin>) -> T {
    std::future::poll_fn(|context| {
        let ended =
            futures
                .iter_mut()
                .find_map(|future| match std::pin::Pin::new(future).poll(context) {
                    std::task::Poll::Ready(value) => Some(value),
                    std::task::Poll::Pending => None,
                });
        ended.map_or(std::task::Poll::Pending, std::task::Poll::Ready)
    })
    .await
}

/// A node's id.
pub(crate) fn id(id: u64) -> NodeId {
    NodeId::new(id)
}

/// Takes a snapshot, after waiting for the end of a restoration if necessary.
pub(crate) async fn snapshot_of(node: &Node) -> SnapshotMeta {
    loop {
        match soon(node.snapshot()).await {
            Err(SnapshotError::Restoring) => {
                let applied = node.status().await.unwrap().raft.applied;
                // Tries again in either case.
                let _ = soon(node.read_barrier(ReadMode::AtLeast(applied.next()))).await;
            }
            taken => return taken.unwrap(),
        }
    }
}

/// The group's time.
pub(crate) async fn time_of(node: &Node) -> ClusterTime {
    soon(node.propose("what time is it")).await.unwrap();
    snapshot_of(node).await.header.time
}

/// Founds a group of one, unless it exists.
pub(crate) async fn found_if_new(node: &Node) {
    let result = soon(node.found()).await;
    assert_matches!(result, Ok(()) | Err(FoundError::Exists));
}
