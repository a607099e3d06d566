//! Disks that are nearly full.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::consensus::RoleName;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, NodeEvent, ProposeError};

use crate::assertions::assert_matches;
use crate::hooks::with_free_bytes;
use crate::node::support::{
    Book, event, fails, happens, known_leader, leads, members, soon, succeeds,
};

const MUCH: u64 = 1 << 40;

async fn start(network: &Network, id: u64, size: u64) -> (Node, Book, Arc<AtomicU64>) {
    let free = Arc::new(AtomicU64::new(MUCH));
    let stores = with_free_bytes(MemoryStores::new().open(), &free);
    let book = Book::new();
    let builder = Node::builder(id, stores, network.transport(id), book.clone());
    let node = builder.initial_membership(members(size)).start().await;
    (node.unwrap(), book, free)
}

#[tokio::test]
async fn a_leader_without_room_hands_over_and_comes_back() {
    let network = Network::new();
    let mut group = Vec::new();
    for id in 1..=3 {
        group.push(start(&network, id, 3).await);
    }
    let leader = known_leader(&group[0].0).await;
    let at = group.iter().position(|(node, ..)| node.id() == leader);
    let (old, book, free) = &group[at.unwrap()];
    succeeds(old.propose("before")).await;
    let mut events = old.events();
    free.store(0, Ordering::SeqCst);
    let full = event(&mut events, |event| match event {
        NodeEvent::DiskFull { free } => Some(*free),
        _ => None,
    });
    assert_eq!(full.await, 0);
    let mut leadership = old.watch();
    let is_replaced = leadership.wait_for(|now| {
        now.role != RoleName::Leader && now.leader.is_some_and(|led| led != leader)
    });
    let new = succeeds(is_replaced).await.leader.unwrap();
    let new = group.iter().find(|(node, ..)| node.id() == new).unwrap();
    succeeds(new.0.propose("meanwhile")).await;
    assert_eq!(book.lines(), ["before"]);
    let status = old.status().await.unwrap();
    assert!(status.raft.disk_is_full);
    assert_eq!(status.disk_free, Some(0));
    free.store(MUCH, Ordering::SeqCst);
    book.has(2).await;
}

#[tokio::test]
async fn a_leader_that_no_other_can_replace_refuses_commands_and_says_why() {
    let (node, _, free) = start(&Network::new(), 1, 1).await;
    succeeds(node.found()).await;
    leads(&node).await;
    succeeds(node.propose("before")).await;
    let mut events = node.events();
    free.store(1, Ordering::SeqCst);
    let is_full = |event: &NodeEvent| matches!(event, NodeEvent::DiskFull { .. });
    happens(&mut events, is_full).await;
    let refused = fails(node.propose("too much")).await;
    assert_matches!(refused, ProposeError::DiskFull { .. });
    free.store(MUCH, Ordering::SeqCst);
    let has_room = |event: &NodeEvent| matches!(event, NodeEvent::DiskHasRoom { .. });
    happens(&mut events, has_room).await;
    succeeds(node.propose("after")).await;
}

#[tokio::test]
async fn a_reserve_may_be_set_and_given_up_while_the_node_runs() {
    let (node, _, free) = start(&Network::new(), 1, 1).await;
    let with_reserve = |bytes| {
        let mut config = node.config();
        config.disk_reserve = bytes;
        soon(node.set_config(config))
    };
    with_reserve(0).await.unwrap();
    free.store(1_000, Ordering::SeqCst);
    let mut events = node.events();
    with_reserve(1_001).await.unwrap();
    let changes = |event: &NodeEvent| match event {
        NodeEvent::DiskFull { free } => Some((true, *free)),
        NodeEvent::DiskHasRoom { free } => Some((false, *free)),
        _ => None,
    };
    assert_eq!(event(&mut events, changes).await, (true, 1_000));
    with_reserve(0).await.unwrap();
    assert_eq!(event(&mut events, changes).await, (false, 1_000));
}
