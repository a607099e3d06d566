//! Nodes with threads of their own, and stores that may block. These tests run in real time.

use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::node::{Outcome, StopReason};
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{Committed, SnapshotView, StateMachine, StateMachineError};
use raft_core::store::{StoreError, Stores};
use raft_test_support::{
    Book, Cluster, LogWrite, assert_matches, assert_says, before_log_write, cluster_test,
    count_down, fails, found_if_new, leads, soon, succeeds,
};

/// Stores whose log may block, and fails after this many syncs.
fn slow(stores: Stores, syncs_left: Arc<AtomicUsize>) -> Stores {
    before_log_write(stores, move |write| match write {
        LogWrite::Sync if !count_down(&syncs_left) => {
            let full = ErrorKind::StorageFull.into();
            Err(StoreError::io("slow.log", "fsync")(full))
        }
        _ => Ok(()),
    })
}

/// Disks that get a thread also on a host.
fn unstarted(size: u64) -> Cluster {
    let cluster = Cluster::unstarted(size);
    for disk in cluster.disks.values() {
        disk.state().may_block = true;
    }
    cluster
}

/// Node 1 leads.
async fn start_three(syncs_left: &Arc<AtomicUsize>) -> Cluster {
    let mut cluster = unstarted(3);
    cluster.book = Book::that_may_block;
    // A slow machine must not cause a change of the leader.
    cluster.config.election_timeout = Duration::from_secs(10);
    cluster.config.disk_stall_timeout = Duration::from_secs(20);
    for id in 1..=3 {
        let syncs_left = Arc::clone(syncs_left);
        let hook = move |stores| slow(stores, Arc::clone(&syncs_left));
        cluster
            .start_by(id, |it, book| it.builder(id, book).stores(hook))
            .await;
    }
    cluster.node(1).campaign();
    leads(cluster.node(1)).await;
    cluster
}

#[cluster_test]
async fn concurrent_writers_share_syncs() {
    let syncs_left = Arc::new(AtomicUsize::new(usize::MAX));
    let cluster = start_three(&syncs_left).await;
    let leader = cluster.node(1);
    let writers: Vec<_> = (0..200)
        .map(|line| {
            let leader = leader.clone();
            tokio::spawn(async move { leader.propose(format!("line {line}")).await })
        })
        .collect();
    for writer in writers {
        soon(writer).await.unwrap().unwrap();
    }
    cluster.all_reach(&cluster.book(1).lines()).await;
    assert_eq!(cluster.book(1).lines().len(), 200);
    let counters = leader.status().await.unwrap().counters;
    assert!(counters.log_syncs < 200, "{counters:?}");
    for member in cluster.members.values() {
        succeeds(member.node().shutdown()).await;
    }
}

#[cluster_test]
async fn a_failed_sync_on_the_log_thread_stops_the_node_and_names_the_file() {
    let syncs_left = Arc::new(AtomicUsize::new(usize::MAX));
    let cluster = start_three(&syncs_left).await;
    let leader = cluster.node(1);
    succeeds(leader.propose("a")).await;
    syncs_left.store(0, Ordering::SeqCst);
    let error = fails(leader.propose("b")).await;
    assert_eq!(error.outcome(), Outcome::Unknown);
    // The remaining messages decide whether the others begin another sync.
    let reason = soon(leader.stopped()).await;
    assert_matches!(reason, StopReason::Store(_));
    assert_says(reason, "slow.log: fsync failed");
}

#[cluster_test]
async fn a_panicking_store_is_a_reason_to_stop_and_not_a_hang() {
    let hook = |stores| {
        before_log_write(stores, |write| {
            if let LogWrite::Append(entries) = write {
                assert!(entries[0].index() < LogIndex::new(3), "told to panic");
            }
            Ok(())
        })
    };
    // To print a backtrace may take seconds, which must not count as a stalled disk.
    let mut config = Config::default();
    config.disk_stall_timeout = Duration::from_secs(600);
    let builder = unstarted(1)
        .builder(1, Book::new())
        .stores(hook)
        .config(config);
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

#[cluster_test]
async fn the_log_thread_runs_the_event_loop_only_if_syncs_may_block_it() {
    for timeout in [Some(Duration::ZERO), None, Some(Duration::from_millis(10))] {
        let hook = |stores| slow(stores, Arc::new(AtomicUsize::new(usize::MAX)));
        let mut config = Config::default();
        config.blocking_sync_timeout = timeout;
        let builder = unstarted(1)
            .builder(1, ThreadName)
            .stores(hook)
            .config(config);
        let node = builder.start().await.unwrap();
        found_if_new(&node).await;

        // On a busy machine it takes a while until enough commits in a row are fast.
        let may_block = timeout != Some(Duration::ZERO);
        let writes = if may_block { 100_000 } else { 200 };
        let mut on_log_thread = false;
        for _ in 0..writes {
            on_log_thread = succeeds(node.propose("x")).await.response == "raft-1-log";
            if on_log_thread {
                break;
            }
        }

        assert_eq!(on_log_thread, may_block, "{timeout:?}");
        succeeds(node.shutdown()).await;
    }
}
