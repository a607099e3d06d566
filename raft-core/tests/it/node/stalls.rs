//! A disk or a state machine that stops responding: which node notices, and which node continues.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use raft_core::config::Config;
use raft_core::consensus::{LeadershipReason, RoleName, TransferTarget};
use raft_core::memory::{MemoryStores, Network};
use raft_core::node::{Node, ProposeError, ProposeOptions, ReadMode, StopReason};
use raft_core::store::StoreError;

use crate::assertions::{assert_matches, assert_says};
use crate::hooks::{Gate, LogWrite, before_log_write, count_down};
use crate::node::altered::Altered;
use crate::node::support::{self, Book, Cluster, members, soon, succeeds};

/// The disk of a log. Syncs wait at the gate, and the next `failures` of them fail.
#[derive(Default)]
struct Disk {
    gate: Gate,
    failures: AtomicUsize,
    syncs: AtomicUsize,
}

impl Disk {
    fn sync(&self) -> Result<(), StoreError> {
        self.gate.pass();
        self.syncs.fetch_add(1, Ordering::SeqCst);
        if count_down(&self.failures) {
            let error = std::io::Error::other("medium error");
            return Err(StoreError::io("disk.log", "fsync")(error));
        }
        Ok(())
    }
}

/// One of three nodes, with a disk and threads of its own.
struct Member {
    node: Node,
    book: Book,
    disk: Arc<Disk>,
}

async fn start_three(network: &Network) -> Vec<Member> {
    start_three_with(network, Config::default()).await
}

/// Three nodes whose syncs block their event loops, after enough fast writes for that.
async fn start_three_blocking(network: &Network) -> Vec<Member> {
    let mut config = Config::default();
    config.blocking_sync_timeout = Some(Duration::from_millis(10));
    let group = start_three_with(network, config).await;
    for _ in 0..20 {
        write(&group, usize::MAX, "early").await;
    }
    group
}

async fn start_three_with(network: &Network, mut config: Config) -> Vec<Member> {
    config.disk_stall_timeout = config.election_timeout;
    let mut started = Vec::new();
    for id in 1..=3_u64 {
        let (book, disk) = (Book::that_may_block(), Arc::new(Disk::default()));
        let of_log = Arc::clone(&disk);
        let stores = before_log_write(MemoryStores::new().open(), move |write| match write {
            LogWrite::Sync => of_log.sync(),
            _ => Ok(()),
        });
        let builder = Node::builder(id, stores, network.transport(id), book.clone());
        let builder = builder.initial_membership(members(3));
        let node = builder.config(config.clone()).start().await.unwrap();
        started.push(Member { node, book, disk });
    }
    started
}

/// The position of a leader other than the member at `not`.
async fn leader_other_than(members: &[Member], not: usize) -> usize {
    let elected = |at: usize| {
        let mut leadership = members[at].node.watch();
        async move {
            let elected = leadership.wait_for(|now| at != not && now.role == RoleName::Leader);
            if elected.await.is_err() {
                std::future::pending::<()>().await; // The node has stopped.
            }
            at
        }
    };
    soon(async {
        tokio::select! {
            at = elected(0) => at,
            at = elected(1) => at,
            at = elected(2) => at,
        }
    })
    .await
}

/// Writes a line at a leader other than `not`, and returns its position. On a busy machine an election may
/// happen in between.
async fn write(members: &[Member], not: usize, line: &str) -> usize {
    loop {
        let at = leader_other_than(members, not).await;
        if soon(members[at].node.propose(line.to_owned()))
            .await
            .is_ok()
        {
            return at;
        }
    }
}

/// The command is on a majority of disks, and the leader has applied it. So the caller gets an answer,
/// although this node's own disk does not respond.
#[tokio::test]
async fn a_write_through_a_node_whose_disk_hangs_is_answered_by_the_leader() {
    let network = Network::new();
    let group = start_three(&network).await;
    let leader = write(&group, usize::MAX, "first").await;
    let slow = (leader + 1) % group.len();
    group[slow].book.has(1).await;
    group[slow].disk.gate.close();
    let forward = ProposeOptions::new().forward();
    let applied = soon(group[slow].node.propose_with("second", forward)).await;
    assert_eq!(applied.unwrap().response, "2");
    assert_eq!(group[slow].book.lines(), ["first"]);
    group[slow].disk.gate.open();
    group[slow].book.has(2).await;
}

/// Syncs run on a thread of their own, so the event loop notices that they do not end.
#[tokio::test]
async fn a_leader_whose_disk_hangs_is_replaced_and_comes_back() {
    hang_the_disk_of_the_leader(start_three(&Network::new()).await).await;
}

#[tokio::test]
async fn a_leader_whose_blocking_sync_hangs_is_replaced_and_comes_back() {
    hang_the_disk_of_the_leader(start_three_blocking(&Network::new()).await).await;
}

async fn hang_the_disk_of_the_leader(group: Vec<Member>) {
    let old = write(&group, usize::MAX, "first").await;
    group[old].disk.gate.close();
    let node = group[old].node.clone();
    let hanging = tokio::spawn(async move { node.propose("second").await });
    let new = write(&group, old, "third").await;
    let status = succeeds(group[old].node.status()).await;
    assert_ne!(status.raft.leadership.role, RoleName::Leader);
    // The status tells how long the disk has not responded, and that the leadership was lost because of it.
    let patience = Config::default().election_timeout;
    let reason = status.raft.leadership.reason;
    assert_matches!(reason, LeadershipReason::DiskStalled(time) if time >= patience);
    assert!(status.raft.disk_waits >= patience);
    group[old].disk.gate.open();
    let written = soon(hanging).await.unwrap();
    let lines = group[new].book.lines();
    assert!(written.is_err() || lines.contains(&"second".to_owned()));
    group[old].book.has(lines.len()).await;
    assert_eq!(group[old].book.lines()[..lines.len()], lines);
    for member in &group {
        succeeds(member.node.shutdown()).await;
    }
}

/// A read needs the leader's confirmation, and no disk.
#[tokio::test]
async fn a_read_does_not_wait_for_the_disk_of_a_follower() {
    let network = Network::new();
    let group = start_three(&network).await;
    loop {
        let leader = write(&group, usize::MAX, "first").await;
        let (away, slow) = ((leader + 1) % 3, (leader + 2) % 3);
        network.isolate(group[away].node.id());
        group[slow].disk.gate.close();
        let node = group[leader].node.clone();
        let hanging = tokio::spawn(async move { node.propose("second").await });
        let read = soon(group[leader].node.read_barrier(ReadMode::Linearizable)).await;
        let is_over = hanging.is_finished();
        group[slow].disk.gate.open();
        network.heal();
        let written = soon(hanging).await.unwrap();
        // On a busy machine the leader may lose its leadership before or soon after the request.
        if read.is_ok() && !(is_over && written.is_err()) {
            assert!(!is_over, "the disk was not needed");
            break;
        }
    }
    for member in &group {
        succeeds(member.node.shutdown()).await;
    }
}

/// The second sync would succeed, but would not show what the first one has lost.
#[tokio::test]
async fn a_sync_that_has_failed_is_not_tried_again() {
    fail_a_sync_of_a_follower(start_three(&Network::new()).await).await;
}

#[tokio::test]
async fn a_blocking_sync_that_has_failed_stops_the_node() {
    fail_a_sync_of_a_follower(start_three_blocking(&Network::new()).await).await;
}

async fn fail_a_sync_of_a_follower(group: Vec<Member>) {
    let leader = write(&group, usize::MAX, "first").await;
    let at = (leader + 1) % 3;
    let sick = &group[at];
    sick.disk.failures.store(1, Ordering::SeqCst);
    write(&group, at, "second").await;
    let reason = soon(sick.node.stopped()).await;
    assert_matches!(reason, StopReason::Store(_));
    assert_says(reason, "disk.log");
    let syncs = sick.disk.syncs.load(Ordering::SeqCst);
    for _ in 0..5 {
        write(&group, at, "more").await;
    }
    assert_eq!(sick.disk.syncs.load(Ordering::SeqCst), syncs);
    assert_eq!(sick.disk.failures.load(Ordering::SeqCst), 0);
}

/// The node keeps its leadership, because its log works and its followers serve reads. It reports that it
/// is overloaded.
#[tokio::test(start_paused = true)]
async fn a_machine_that_hangs_costs_no_leadership() {
    let mut config = Config::default();
    config.unapplied_bytes_max = 1_000;
    let mut cluster = Cluster::start_with(3, config, Book::new).await;
    let old = cluster.leader().await;
    let slow = if old == 1 { 2 } else { 1 };
    cluster.stop_node(slow).await;
    let (book, gate) = (Book::that_may_block(), Gate::default());
    let (mut machine, at_gate) = (Altered::new(book.clone()), gate.clone());
    machine.before_apply = Box::new(move |_| at_gate.pass());
    let node = cluster.builder(slow, machine).start().await.unwrap();
    let member = support::Member {
        node: node.clone(),
        book: book.clone(),
    };
    cluster.members.insert(slow, member);
    let old = cluster.leader_other_than(slow).await;
    cluster.write(old, 0..1).await;
    book.has(1).await;
    let to = TransferTarget::Node(node.id());
    succeeds(cluster.node(old).transfer_leadership(to)).await;
    gate.close();
    let term = succeeds(node.status()).await.raft.leadership.term;
    let writers: Vec<_> = (0..20)
        .map(|line| {
            let node = node.clone();
            tokio::spawn(async move { node.propose(format!("{line:100}")).await })
        })
        .collect();
    // For twenty election timeouts, followers serve reads that the leader confirms.
    for _ in 0..20 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        let reader = cluster.node(old);
        succeeds(reader.read_barrier(ReadMode::Linearizable)).await;
    }
    let leadership = succeeds(node.status()).await.raft.leadership;
    assert_eq!((leadership.role, leadership.term), (RoleName::Leader, term));
    gate.open();
    let mut applied = 0;
    for writer in writers {
        match soon(writer).await.unwrap() {
            Ok(_) => applied += 1,
            Err(error) => assert_matches!(error, ProposeError::Overloaded),
        }
    }
    assert!((1..20).contains(&applied), "{applied} of 20 fit");
    succeeds(node.propose("room again")).await;
}
