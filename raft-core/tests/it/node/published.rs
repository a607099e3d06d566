//! Reads that are answered on the caller's thread, from the state that the event loop has
//! published.

use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::config::Config;
use raft_core::id::LogIndex;
use raft_core::message::{Body, Message};
use raft_core::node::{Node, ReadError, ReadMode, TransferTarget};
use raft_test_support::{Book, Cluster, cluster_test, id, soon};
use tokio::task::unconstrained;
use tokio::time::advance;

const LAG: Duration = Duration::from_millis(200);
const BOUNDED: ReadMode = ReadMode::Bounded { lag: LAG };

/// The result of a read that needs no event loop. That runs on this thread, so it cannot answer
/// meanwhile.
fn at_once(node: &Node, mode: ReadMode) -> Option<LogIndex> {
    let read = std::pin::pin!(unconstrained(node.read_barrier(mode)));
    match read.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(read) => read.ok(),
        Poll::Pending => None,
    }
}

/// A group whose leader has a lease, and the index that this has applied.
async fn with_lease() -> (Cluster, u64, LogIndex) {
    let mut config = Config::default();
    config.lease_reads = true;
    let cluster = Cluster::start_with(3, config, Book::new).await;
    let leader = cluster.leader().await;
    cluster.write(leader, 0..1).await;
    let applied = soon(cluster.node(leader).barrier()).await.unwrap();
    assert_eq!(
        at_once(cluster.node(leader), ReadMode::Lease),
        Some(applied)
    );
    (cluster, leader, applied)
}

/// Records the result of a lease read at the moment when the node sends a wanted message.
fn read_when_sending(
    cluster: &Cluster,
    node: u64,
    is_wanted: impl Fn(&Message) -> bool + Send + Sync + 'static,
) -> Arc<Mutex<Vec<Option<LogIndex>>>> {
    let reads = Arc::new(Mutex::new(Vec::new()));
    let (node, recorded) = (cluster.node(node).clone(), Arc::clone(&reads));
    cluster.network.lose_when(move |message| {
        if message.from == node.id() && is_wanted(message) {
            let read = at_once(&node, ReadMode::Lease);
            recorded.lock().push(read);
        }
        false
    });
    reads
}

#[cluster_test(start_paused = true)]
async fn only_reads_that_need_not_wait_are_answered_at_once() {
    let (mut cluster, leader, applied) = with_lease().await;
    let node = cluster.node(leader).clone();
    let modes = [
        ReadMode::Local,
        ReadMode::AtLeast(applied),
        ReadMode::Lease,
        BOUNDED,
    ];
    assert_eq!(modes.map(|mode| at_once(&node, mode)), [Some(applied); 4]);
    let timed = ReadMode::Timed { within: LAG };
    let later = ReadMode::AtLeast(applied.next());
    for mode in [ReadMode::Linearizable, later, timed] {
        assert_eq!(at_once(&node, mode), None, "{mode:?}");
    }
    let follower = cluster.node(cluster.other_than(leader));
    assert_eq!(at_once(follower, ReadMode::Lease), None);
    cluster.stop_node(leader).await;
    for mode in modes {
        let error = soon(node.read_barrier(mode)).await.unwrap_err();
        assert!(matches!(error, ReadError::Stopped(_)), "{error}");
    }
}

#[cluster_test(start_paused = true)]
async fn a_lease_and_a_bound_expire_although_the_event_loop_stands_still() {
    let (cluster, leader, _) = with_lease().await;
    // The first poll moves the clock, and no other task runs.
    let pause = std::pin::pin!(advance(cluster.config.election_timeout));
    let _ = pause.poll(&mut Context::from_waker(Waker::noop()));
    for mode in [ReadMode::Lease, BOUNDED] {
        assert_eq!(at_once(cluster.node(leader), mode), None, "{mode:?}");
    }
}

#[cluster_test(start_paused = true)]
async fn the_lease_is_withdrawn_before_the_leader_answers_in_a_later_term() {
    let (cluster, leader, _) = with_lease().await;
    let node = cluster.node(leader);
    let term = node.watch().borrow().term;
    let is_later = move |message: &Message| {
        message.term > term && !matches!(message.body, Body::PreVoteReply { .. })
    };
    let reads = read_when_sending(&cluster, leader, is_later);
    let to = TransferTarget::Node(id(cluster.other_than(leader)));
    soon(node.transfer_leadership(to)).await.unwrap();
    cluster.network.lose_when(|_| false);
    let reads = reads.lock();
    assert!(!reads.is_empty() && reads.iter().all(Option::is_none));
}

#[cluster_test(start_paused = true)]
async fn no_lease_read_misses_a_commit_that_a_follower_is_told() {
    let (cluster, leader, applied) = with_lease().await;
    let tells_commit = move |message: &Message| match &message.body {
        Body::Append { commit, .. } => *commit > applied,
        Body::Heartbeat { commit, .. } => commit.id.index > applied,
        _ => false,
    };
    let reads = read_when_sending(&cluster, leader, tells_commit);
    // The leader tells a node that has forwarded a command in the step that commits it.
    let follower = cluster.other_than(leader);
    let options = raft_core::node::ProposeOptions::new().forward();
    let proposed = cluster.node(follower).propose_with("forwarded", options);
    soon(proposed).await.unwrap();
    cluster.book(follower).has(2).await;
    cluster.network.lose_when(|_| false);
    let reads = reads.lock();
    assert!(
        !reads.is_empty() && !reads.contains(&Some(applied)),
        "{reads:?}"
    );
}

#[cluster_test(start_paused = true)]
async fn a_loop_of_local_reads_lets_other_tasks_run() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(1).clone();
    let write = tokio::spawn(async move { node.propose("line").await });
    for _ in 0..100_000 {
        if write.is_finished() {
            return;
        }
        cluster.node(1).read_barrier(ReadMode::Local).await.unwrap();
    }
    panic!("the write was starved");
}
