//! Tasks that run only on the leader, its checks and barriers, and what a node reports about its
//! contact with its peers.

use std::time::Duration;

use raft_core::id::Term;
use raft_core::message::Body;
use raft_core::node::{Node, NodeEvent, ProposeOptions, ReadError, StopReason, TransferTarget};
use raft_test_support::{Book, Cluster, cluster_test, event, id, soon};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

#[derive(Debug, PartialEq)]
enum Task {
    /// With the number of lines that the machine had.
    Started(Term, usize),
    Dropped,
}

struct Running(mpsc::UnboundedSender<Task>);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.send(Task::Dropped);
    }
}

/// Runs an endless leader task that reports its starts and ends.
async fn lead(node: Node, book: Book, reports: mpsc::UnboundedSender<Task>) -> StopReason {
    let task = |term| {
        let started = Task::Started(term, book.lines().len());
        reports.send(started).unwrap();
        let running = Running(reports.clone());
        async move {
            let _running = running;
            std::future::pending::<()>().await;
        }
    };
    node.while_leader(task).await.unwrap_err()
}

async fn transfer(cluster: &Cluster, from: u64, to: u64) {
    let to = TransferTarget::Node(id(to));
    let transferred = cluster.node(from).transfer_leadership(to);
    soon(transferred).await.unwrap();
}

#[cluster_test(start_paused = true)]
async fn a_leader_task_runs_once_in_each_leadership_and_ends_with_it() {
    let mut cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let second = cluster.other_than(first);
    let (reports, mut reported) = mpsc::unbounded_channel();
    let (node, book) = (cluster.node(second).clone(), cluster.book(second).clone());
    let task = tokio::spawn(lead(node, book, reports));
    let mut before = soon(cluster.node(first).verify_leader()).await.unwrap();
    for lines in [3, 6] {
        cluster.write(first, 0..3).await;
        assert!(reported.is_empty());
        transfer(&cluster, first, second).await;
        let term = cluster.node(second).watch().borrow().term;
        let started = soon(reported.recv()).await;
        assert_eq!(started, Some(Task::Started(term, lines)));
        assert!(std::mem::replace(&mut before, term) < term);
        if lines == 3 {
            transfer(&cluster, second, first).await;
        } else {
            cluster.stop_node(second).await;
        }
        assert_eq!(soon(reported.recv()).await, Some(Task::Dropped));
    }
    assert!(matches!(soon(task).await.unwrap(), StopReason::Shutdown));
}

#[cluster_test(start_paused = true)]
async fn a_leader_task_waits_for_the_entries_of_earlier_terms() {
    let (cluster, first) = Cluster::with_lines(3, 0..3).await;
    let second = cluster.other_than(first);
    // The next leader is elected, and cannot commit.
    cluster.network.lose_when(move |message| {
        message.to == id(second) && matches!(message.body, Body::AppendAccepted { .. })
    });
    transfer(&cluster, first, second).await;
    let node = cluster.node(second);
    let task = node.while_leader(|term| {
        node.propose_with("fenced", ProposeOptions::new().expected_term(term))
    });
    let mut task = std::pin::pin!(task);
    let last = node.status().await.unwrap().raft.last;
    let waited = timeout(cluster.config.election_timeout, &mut task).await;
    assert!(waited.is_err());
    assert_eq!(node.status().await.unwrap().raft.last, last);
    cluster.network.lose_when(|_| false);
    assert_eq!(soon(task).await.unwrap().unwrap().response, "4");
}

#[cluster_test(start_paused = true)]
async fn only_a_leader_with_a_quorum_is_verified() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let (node, follower) = (
        cluster.node(leader),
        cluster.node(cluster.other_than(leader)),
    );
    let term = soon(node.verify_leader()).await.unwrap();
    assert_eq!(term, node.watch().borrow().term);
    let errors = [
        soon(follower.verify_leader()).await.unwrap_err(),
        soon(follower.barrier()).await.unwrap_err(),
    ];
    for error in errors {
        assert!(matches!(error, ReadError::NotLeader { leader: Some(it) } if it == node.id()));
    }
    cluster.network.isolate(leader);
    let error = soon(node.verify_leader()).await.unwrap_err();
    assert!(matches!(error, ReadError::NotLeader { .. }), "{error}");
    soon(node.shutdown()).await.unwrap();
    let error = soon(node.verify_leader()).await.unwrap_err();
    assert!(matches!(error, ReadError::Stopped(_)), "{error}");
}

#[cluster_test(start_paused = true)]
async fn a_barrier_waits_for_commands_that_are_still_queued() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let (node, network) = (cluster.node(leader), &cluster.network);
    network.lose_when(|message| matches!(message.body, Body::Append { .. }));
    let barrier = async {
        let index = node.barrier().await.unwrap();
        (index, cluster.book(leader).lines().len())
    };
    let heal = async {
        sleep(cluster.config.election_timeout).await;
        network.lose_when(|_| false);
    };
    let all = async { tokio::join!(biased; node.propose("queued"), barrier, heal) };
    let (applied, passed, ()) = soon(all).await;
    assert_eq!(passed, (applied.unwrap().id.index, 2));
}

#[cluster_test(start_paused = true)]
async fn a_follower_knows_how_long_it_has_not_heard_a_leader() {
    let cluster = Cluster::start(3).await;
    let first = cluster.leader().await;
    let second = cluster.other_than(first);
    transfer(&cluster, first, second).await;
    cluster.write(second, 0..1).await;
    cluster.book(first).has(1).await;
    assert_eq!(cluster.node(second).last_contact(), None);
    let follower = cluster.node(first);
    assert!(follower.last_contact().unwrap() < cluster.config.election_timeout);
    cluster.network.isolate(first);
    let away = Duration::from_secs(2);
    sleep(away).await;
    assert!(follower.last_contact().unwrap() >= away);
}

#[cluster_test(start_paused = true)]
async fn a_leader_reports_once_that_a_member_is_silent_and_that_it_resumes() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let follower = id(cluster.other_than(leader));
    let mut events = cluster.node(leader).events();
    let contact = |event: &NodeEvent| match event {
        NodeEvent::PeerSilent(node) => Some((*node, false)),
        NodeEvent::PeerResumed(node) => Some((*node, true)),
        _ => None,
    };
    for _ in 0..2 {
        sleep(Duration::from_secs(1)).await;
        let network = &cluster.network;
        network.cut_one_way(follower, leader);
        sleep(Duration::from_secs(1)).await;
        network.heal();
        assert_eq!(event(&mut events, contact).await, (follower, false));
        assert_eq!(event(&mut events, contact).await, (follower, true));
    }
    cluster.network.isolate(leader);
    for _ in 0..2 {
        assert!(!event(&mut events, contact).await.1);
    }
}

#[cluster_test(start_paused = true)]
async fn a_wait_ends_with_its_condition_or_with_the_node() {
    let cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let node = cluster.node(cluster.other_than(leader));
    let applied = soon(cluster.node(leader).barrier()).await.unwrap().plus(3);
    let waits = node.wait_for(|status| status.raft.applied >= applied);
    let (status, ()) = soon(async { tokio::join!(waits, cluster.write(leader, 0..3)) }).await;
    assert_eq!(status.unwrap().raft.applied, applied);
    let stop = async {
        // The paused clock advances only if the wait does not spin.
        sleep(Duration::from_secs(1)).await;
        node.shutdown().await.unwrap();
    };
    let (never, ()) = soon(async { tokio::join!(node.wait_for(|_| false), stop) }).await;
    assert!(matches!(never, Err(StopReason::Shutdown)));
}
