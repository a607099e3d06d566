//! A disk or a state machine that stops responding: which node notices, and which node continues.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::config::Config;
use raft_core::node::{
    LeadershipReason, ProposeError, ProposeOptions, ReadMode, RoleName, StopReason, TransferTarget,
};
use raft_core::store::{StoreError, sync_directory};
use raft_test_support::{
    Altered, Book, Cluster, Gate, LogWrite, Member, assert_matches, assert_says, before_log_write,
    cluster_test, count_down, soon, succeeds,
};

/// The disk of a log. Syncs wait at the gate, and the next `failures` of them fail.
#[derive(Default)]
struct Device {
    gate: Gate,
    failures: AtomicUsize,
    syncs: AtomicUsize,
    /// The next sync first makes an fsync after each of these.
    further_fsyncs: Mutex<Vec<Gate>>,
}

impl Device {
    fn sync(&self) -> Result<(), StoreError> {
        let further = std::mem::take(&mut *self.further_fsyncs.lock());
        for gate in further {
            gate.pass();
            sync_directory(&std::env::temp_dir())?;
        }

        self.gate.pass();
        self.syncs.fetch_add(1, Ordering::SeqCst);
        if count_down(&self.failures) {
            let error = std::io::Error::other("medium error");
            return Err(StoreError::io("disk.log", "fsync")(error));
        }
        Ok(())
    }
}

/// The id of no node.
const NOBODY: u64 = 0;
/// The `blocking_sync_timeout` with which no sync blocks the event loop.
const OFF: Option<Duration> = Some(Duration::ZERO);

/// Three nodes with threads of their own, and the disks of their logs. They have made enough fast
/// writes for their syncs to block their event loops, if `blocking_sync_timeout` allows that.
async fn start_three(
    blocking_sync_timeout: Option<Duration>,
) -> (Cluster, BTreeMap<u64, Arc<Device>>) {
    let mut cluster = Cluster::unstarted(3);
    cluster.book = Book::that_may_block;
    cluster.config.disk_stall_timeout = cluster.config.election_timeout;
    cluster.config.blocking_sync_timeout = blocking_sync_timeout;

    let mut disks = BTreeMap::new();
    for id in 1..=3 {
        let disk = Arc::new(Device::default());
        disks.insert(id, Arc::clone(&disk));
        let hook = move |stores| {
            let disk = Arc::clone(&disk);
            before_log_write(stores, move |write| match write {
                LogWrite::Sync => disk.sync(),
                _ => Ok(()),
            })
        };
        cluster.disks[&id].state().may_block = true;
        cluster
            .start_by(id, |it, book| it.builder(id, book).stores(hook))
            .await;
    }

    if blocking_sync_timeout != OFF {
        for _ in 0..40 {
            write(&cluster, NOBODY, "early").await;
        }
    }
    (cluster, disks)
}

/// Writes a line at a leader other than `not`, and returns it. On a busy machine an election may
/// happen in between.
async fn write(cluster: &Cluster, not: u64, line: &'static str) -> u64 {
    loop {
        let leader = cluster.leader_other_than(not).await;
        if soon(cluster.node(leader).propose(line)).await.is_ok() {
            return leader;
        }
    }
}

/// The command is on a majority of disks, and the leader has applied it. So the caller gets an
/// answer, although this node's own disk does not respond.
#[cluster_test]
async fn a_write_through_a_node_whose_disk_hangs_is_answered_by_the_leader() {
    let (cluster, disks) = start_three(OFF).await;
    let leader = write(&cluster, NOBODY, "first").await;
    let slow = cluster.other_than(leader);
    cluster.book(slow).has(1).await;
    disks[&slow].gate.close();
    let forward = ProposeOptions::new().forward();
    let applied = soon(cluster.node(slow).propose_with("second", forward)).await;
    assert_eq!(applied.unwrap().response, "2");
    assert_eq!(cluster.book(slow).lines(), ["first"]);
    disks[&slow].gate.open();
    cluster.book(slow).has(2).await;
}

/// Syncs run on a thread of their own, so the event loop notices that they do not end.
#[cluster_test]
async fn a_leader_whose_disk_hangs_is_replaced_and_comes_back() {
    hang_the_disk_of_the_leader(OFF).await;
}

#[cluster_test]
async fn a_leader_whose_disk_hangs_under_a_single_writer_is_replaced_and_comes_back() {
    hang_the_disk_of_the_leader(Config::default().blocking_sync_timeout).await;
}

#[cluster_test]
async fn a_leader_whose_blocking_sync_hangs_is_replaced_and_comes_back() {
    hang_the_disk_of_the_leader(Some(Duration::from_millis(10))).await;
}

async fn hang_the_disk_of_the_leader(blocking_sync_timeout: Option<Duration>) {
    let (cluster, disks) = start_three(blocking_sync_timeout).await;
    let old = write(&cluster, NOBODY, "first").await;
    disks[&old].gate.close();
    let node = cluster.node(old).clone();
    let hanging = tokio::spawn(async move { node.propose("second").await });
    let new = write(&cluster, old, "third").await;
    let status = succeeds(cluster.node(old).status()).await;
    assert_ne!(status.raft.leadership.role, RoleName::Leader);
    // The status tells how long the disk has not responded, and that the leadership was lost
    // because of it.
    let timeout = Config::default().election_timeout;
    let reason = status.raft.leadership.reason;
    assert_matches!(reason, LeadershipReason::DiskStalled(time) if time >= timeout);
    assert!(status.raft.disk_waits >= timeout);
    disks[&old].gate.open();
    let written = soon(hanging).await.unwrap();
    let lines = cluster.book(new).lines();
    assert!(written.is_err() || lines.contains(&"second".to_owned()));
    cluster.book(old).has(lines.len()).await;
    assert_eq!(cluster.book(old).lines()[..lines.len()], lines);
    for member in cluster.members.values() {
        succeeds(member.node().shutdown()).await;
    }
}

/// A commit that begins a file has further fsyncs, for the size of the file and for its name.
#[cluster_test(start_paused = true)]
async fn a_leader_stays_while_one_commit_takes_several_slow_fsyncs() {
    let (cluster, disks) = start_three(OFF).await;
    let leader = write(&cluster, NOBODY, "first").await;
    let node = cluster.node(leader).clone();
    let before = succeeds(node.status()).await.raft.leadership;

    let fsyncs = [(); 4].map(|()| Gate::default());
    fsyncs.iter().for_each(Gate::close);
    *disks[&leader].further_fsyncs.lock() = fsyncs.to_vec();
    let written = tokio::spawn(async move { node.propose("second").await });
    for fsync in fsyncs {
        tokio::time::sleep(cluster.config.disk_stall_timeout * 3 / 4).await;
        fsync.open();
    }

    soon(written).await.unwrap().unwrap();
    let after = succeeds(cluster.node(leader).status())
        .await
        .raft
        .leadership;
    assert_eq!((after.role, after.term), (RoleName::Leader, before.term));
}

/// A read needs the leader's confirmation, and no disk.
#[cluster_test]
async fn a_read_does_not_wait_for_the_disk_of_a_follower() {
    let (cluster, disks) = start_three(OFF).await;
    loop {
        let leader = write(&cluster, NOBODY, "first").await;
        let away = leader % 3 + 1;
        let slow = away % 3 + 1;
        cluster.network.isolate(away);
        disks[&slow].gate.close();
        let node = cluster.node(leader).clone();
        let hanging = tokio::spawn(async move { node.propose("second").await });
        let read = soon(cluster.node(leader).read_barrier(ReadMode::Linearizable)).await;
        let is_over = hanging.is_finished();
        disks[&slow].gate.open();
        cluster.network.heal();
        let written = soon(hanging).await.unwrap();
        // On a busy machine the leader may lose its leadership before or soon after the request.
        if read.is_ok() && !(is_over && written.is_err()) {
            assert!(!is_over, "the disk was not needed");
            break;
        }
    }
    for member in cluster.members.values() {
        succeeds(member.node().shutdown()).await;
    }
}

/// The second sync would succeed, but would not show what the first one has lost.
#[cluster_test]
async fn a_sync_that_has_failed_is_not_tried_again() {
    fail_a_sync_of_a_follower(OFF).await;
}

#[cluster_test]
async fn a_blocking_sync_that_has_failed_stops_the_node() {
    fail_a_sync_of_a_follower(Some(Duration::from_millis(10))).await;
}

async fn fail_a_sync_of_a_follower(blocking_sync_timeout: Option<Duration>) {
    let (cluster, disks) = start_three(blocking_sync_timeout).await;
    let leader = write(&cluster, NOBODY, "first").await;
    let at = cluster.other_than(leader);

    disks[&at].failures.store(1, Ordering::SeqCst);
    write(&cluster, at, "second").await;
    let reason = soon(cluster.node(at).stopped()).await;
    assert_matches!(reason, StopReason::Store(_));
    assert_says(reason, "disk.log");
    let syncs = disks[&at].syncs.load(Ordering::SeqCst);
    for _ in 0..5 {
        write(&cluster, at, "more").await;
    }
    assert_eq!(disks[&at].syncs.load(Ordering::SeqCst), syncs);
    assert_eq!(disks[&at].failures.load(Ordering::SeqCst), 0);
}

/// The node keeps its leadership, because its log works and its followers serve reads. It reports
/// that it is overloaded.
#[cluster_test(start_paused = true)]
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
    let member = Member::new(node.clone(), book.clone());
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
