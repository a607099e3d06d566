//! Ids, memberships, and calls on one node that many tests make.

use std::io::Read;
use std::ops::Range;

use raft_core::MembershipChange;
use raft_core::id::{GroupId, LogId, NodeId};
use raft_core::membership::Membership;
use raft_core::memory::Network;
use raft_core::node::{
    EventStream, FoundError, Node, NodeBuilder, NodeEvent, ReadMode, RoleName, SnapshotError,
};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::StateMachine;
use raft_core::store::Stores;
use raft_core::time::ClusterTime;

use crate::assert_matches;
use crate::waits::soon;

/// The lines that [`write`] proposes for these numbers.
pub fn lines(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|line| format!("line {line}")).collect()
}

/// Proposes lines, one after the other.
pub async fn write(node: &Node, numbers: Range<usize>) {
    for line in lines(numbers) {
        soon(node.propose(line)).await.unwrap();
    }
}

/// Proposes lines together, which needs few fsyncs.
pub async fn write_at_once(node: &Node, numbers: Range<usize>) {
    let commands = Vec::from_iter(lines(numbers).into_iter().map(Into::into));
    for result in soon(node.propose_many(commands)).await {
        result.unwrap();
    }
}

/// A lone node on these stores and a network of its own, without an initial membership.
pub fn lone(id: u64, stores: Stores, machine: impl StateMachine) -> NodeBuilder {
    Node::builder(id, stores, Network::new().transport(id), machine)
}

/// Waits until the node knows a leader, and returns it.
pub async fn known_leader(node: &Node) -> NodeId {
    let mut leadership = node.watch();
    let known = soon(leadership.wait_for(|now| now.leader.is_some())).await;
    known.unwrap().leader.unwrap()
}

/// Waits until the node leads.
pub async fn leads(node: &Node) {
    let mut leadership = node.watch();
    let led = leadership.wait_for(|now| now.role == RoleName::Leader);
    soon(led).await.unwrap();
}

/// The description and the data of a backup, with the data in memory.
pub fn in_memory<T>((description, mut data): (T, impl Read)) -> (T, Vec<u8>) {
    let mut bytes = Vec::new();
    data.read_to_end(&mut bytes).unwrap();
    (description, bytes)
}

/// A reader that fails or panics.
pub struct Unreadable {
    pub panics: bool,
}

impl Read for Unreadable {
    fn read(&mut self, _: &mut [u8]) -> std::io::Result<usize> {
        assert!(!self.panics, "told to panic");
        Err(std::io::Error::other("told to fail"))
    }
}

/// Voters 1 to `size`.
pub fn members(size: u64) -> Membership {
    Membership::of_voters((1..=size).map(|id| (id, format!("memory:{id}")))).unwrap()
}

/// Waits for the first event for which `wanted` returns a value.
pub async fn event<T>(events: &mut EventStream, wanted: impl Fn(&NodeEvent) -> Option<T>) -> T {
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
pub async fn happens(events: &mut EventStream, wanted: impl Fn(&NodeEvent) -> bool) {
    event(events, |event| wanted(event).then_some(())).await;
}

/// Waits for the next snapshot that the node takes, and returns its last entry.
pub async fn next_snapshot(events: &mut EventStream) -> LogId {
    let taken = |event: &NodeEvent| match event {
        NodeEvent::SnapshotTaken(meta) => Some(meta.id()),
        _ => None,
    };
    event(events, taken).await
}

/// A node's id.
pub fn id(id: u64) -> NodeId {
    NodeId::new(id)
}

/// Takes a snapshot, after waiting for the end of a restoration if necessary.
pub async fn snapshot_of(node: &Node) -> SnapshotMeta {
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
pub async fn time_of(node: &Node) -> ClusterTime {
    soon(node.propose("what time is it")).await.unwrap();
    snapshot_of(node).await.header.time
}

/// Founds a group of one, unless it exists.
pub async fn found_if_new(node: &Node) {
    let result = soon(node.found()).await;
    assert_matches!(result, Ok(()) | Err(FoundError::Exists));
}

/// A group's id.
pub fn group(number: u64) -> GroupId {
    GroupId::new(number)
}

pub fn add_voter(id: u64) -> MembershipChange {
    MembershipChange::new().add_voter(id, format!("memory:{id}"))
}

pub fn add_learner(id: u64) -> MembershipChange {
    MembershipChange::new().add_learner(id, format!("memory:{id}"))
}

pub fn remove(id: u64) -> MembershipChange {
    MembershipChange::new().remove(id)
}
