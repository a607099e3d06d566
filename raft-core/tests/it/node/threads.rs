//! Nodes with threads of their own, and stores that may block. These tests run in real time.

use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, Outcome, StopReason};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::store::{StoreError, Stores};

use crate::assertions::{assert_matches, assert_says};
use crate::hooks::{LogWrite, before_log_write, count_down};
use crate::node::support::{Book, fails, found_if_new, leads, members, sole_voter, soon, succeeds};

/// Stores whose log may block, and fails after this many syncs.
fn slow(syncs_left: Arc<AtomicUsize>) -> Stores {
    before_log_write(MemoryStores::new().open(), move |write| match write {
        LogWrite::Sync if !count_down(&syncs_left) => {
            let full = ErrorKind::StorageFull.into();
            Err(StoreError::io("slow.log", "fsync")(full))
        }
        _ => Ok(()),
    })
}

async fn start_three(syncs_left: &Arc<AtomicUsize>) -> (Vec<Node>, Vec<Book>) {
    let network = Network::new();
    let (mut nodes, mut books) = (Vec::new(), Vec::new());
    for id in 1..=3_u64 {
        let stores = slow(Arc::clone(syncs_left));
        let book = Book::that_may_block();
        let builder = Node::builder(id, stores, network.transport(id), book.clone());
        let mut config = Config::default();
        // A slow machine must not cause a change of the leader.
        config.election_timeout = Duration::from_secs(10);
        config.disk_stall_timeout = Duration::from_secs(20);
        let builder = builder.config(config).initial_membership(members(3));
        nodes.push(builder.start().await.unwrap());
        books.push(book);
    }
    (nodes, books)
}

async fn leader(nodes: &[Node]) -> &Node {
    nodes[0].campaign();
    leads(&nodes[0]).await;
    &nodes[0]
}

#[tokio::test]
async fn concurrent_writers_share_syncs() {
    let syncs_left = Arc::new(AtomicUsize::new(usize::MAX));
    let (nodes, books) = start_three(&syncs_left).await;
    let leader = leader(&nodes).await;
    let writers: Vec<_> = (0..200)
        .map(|line| {
            let leader = leader.clone();
            tokio::spawn(async move { leader.propose(format!("line {line}")).await })
        })
        .collect();
    for writer in writers {
        soon(writer).await.unwrap().unwrap();
    }
    for book in &books {
        book.has(200).await;
        assert_eq!(book.lines(), books[0].lines());
    }
    let counters = leader.status().await.unwrap().counters;
    assert!(counters.log_syncs < 200, "{counters:?}");
    for node in &nodes {
        succeeds(node.shutdown()).await;
    }
}

#[tokio::test]
async fn a_failed_sync_on_the_log_thread_stops_the_node_and_names_the_file() {
    let syncs_left = Arc::new(AtomicUsize::new(usize::MAX));
    let (nodes, _) = start_three(&syncs_left).await;
    let leader = leader(&nodes).await;
    succeeds(leader.propose("a")).await;
    syncs_left.store(0, Ordering::SeqCst);
    let error = fails(leader.propose("b")).await;
    assert_eq!(error.outcome(), Outcome::Unknown);
    // The remaining messages decide whether the others begin another sync.
    let reason = soon(leader.stopped()).await;
    assert_matches!(reason, StopReason::Store(_));
    assert_says(reason, "slow.log: fsync failed");
}

#[tokio::test]
async fn a_panicking_store_is_a_reason_to_stop_and_not_a_hang() {
    let stores = before_log_write(MemoryStores::new().open(), |write| {
        if let LogWrite::Append(entries) = write {
            assert!(entries[0].index() < LogIndex::new(3), "told to panic");
        }
        Ok(())
    });
    // To print a backtrace may take seconds, which must not count as a stalled disk.
    let mut config = Config::default();
    config.disk_stall_timeout = Duration::from_secs(600);
    let builder = sole_voter(stores, Book::new()).config(config);
    let node = builder.start().await.unwrap();
    found_if_new(&node).await;
    leads(&node).await;
    let error = fails(node.propose("x")).await;
    assert_says(error, "log panicked");
    let reason = soon(node.stopped()).await;
    assert_matches!(reason, StopReason::Panicked { place: "log", .. });
}

/// Runs on the event loop, and answers each command with the name of the thread.
struct ThreadName;

impl StateMachine for ThreadName {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let name = std::thread::current().name().unwrap().to_owned();
        Ok(vec![name.into(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(""))
    }

    fn restore(&mut self, _: &SnapshotMeta, _: &mut dyn Read) -> Result<(), StateMachineError> {
        Ok(())
    }

    fn may_block(&self) -> bool {
        false
    }
}

#[tokio::test]
async fn the_log_thread_runs_the_event_loop_only_if_syncs_may_block_it() {
    for timeout in [
        Config::default().blocking_sync_timeout,
        Some(Duration::from_millis(10)),
    ] {
        let stores = slow(Arc::new(AtomicUsize::new(usize::MAX)));
        let mut config = Config::default();
        config.blocking_sync_timeout = timeout;
        let builder = sole_voter(stores, ThreadName).config(config);
        let node = builder.start().await.unwrap();
        found_if_new(&node).await;
        let mut on_log_thread = false;
        for _ in 0..200 {
            on_log_thread |= succeeds(node.propose("x")).await.response == "raft-1-log";
        }
        assert_eq!(on_log_thread, timeout.is_some());
        succeeds(node.shutdown()).await;
    }
}
