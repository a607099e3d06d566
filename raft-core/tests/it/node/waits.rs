//! A call that waits for a condition needs no traffic, and ends when its caller leaves.

use std::io::{self, Cursor, Read};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use raft_core::id::LogIndex;
use raft_core::node::{BackupDescription, Node, RestoreError, Restored, SubscriptionError};
use raft_test_support::{
    Cluster, assert_matches, cluster_test, fails, in_memory, lines, snapshot_of, soon, succeeds,
};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::Instant;

/// The bytes of a backup. The read that finds their end hangs until the sender of `released` is
/// dropped.
struct Stalling {
    data: Cursor<Vec<u8>>,
    /// The first read at the end only completes the last chunk.
    ends_read: u32,
    reached: Arc<Notify>,
    released: mpsc::Receiver<()>,
}

/// A restore that lacks only its end.
struct Stalled {
    call: JoinHandle<Result<Restored, RestoreError>>,
    release: mpsc::Sender<()>,
}

impl Read for Stalling {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.data.read(buffer)?;
        self.ends_read += u32::from(count == 0);
        if self.ends_read == 2 {
            self.reached.notify_one();
            self.released.recv().unwrap_err();
        }
        Ok(count)
    }
}

impl Stalled {
    /// Begins to restore the node's current state.
    async fn begin(node: &Node, deadline: Duration) -> Self {
        let (backup, bytes) = in_memory(succeeds(node.create_backup()).await);
        Self::with(node, backup, bytes, deadline).await
    }

    async fn with(
        node: &Node,
        backup: BackupDescription,
        bytes: Vec<u8>,
        deadline: Duration,
    ) -> Self {
        let (release, released) = mpsc::channel();
        let reached = Arc::new(Notify::new());
        let data = Stalling {
            data: Cursor::new(bytes),
            ends_read: 0,
            reached: Arc::clone(&reached),
            released,
        };
        let node = node.clone();
        let call =
            tokio::spawn(async move { node.restore_backup_within(backup, data, deadline).await });
        soon(reached.notified()).await;
        Self { call, release }
    }
}

async fn restore_own_state(node: &Node) {
    let (backup, data) = succeeds(node.create_backup()).await;
    succeeds(node.restore_backup(backup, data)).await;
}

/// Waits until the restore has ended in any way. A look at the state before that would miss a
/// switch that is still to come.
async fn restore_ends(node: &Node) {
    succeeds(node.wait_for(|it| it.restore.is_none())).await;
}

#[cluster_test(start_paused = true)]
async fn a_restore_ends_without_other_requests() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    restore_own_state(cluster.node(leader)).await;
    cluster.all_hold(&lines(0..3)).await;
}

#[cluster_test(start_paused = true)]
async fn a_restore_whose_caller_has_left_erases_no_later_write() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let stalled = Stalled::begin(cluster.node(leader), Duration::MAX).await;
    stalled.call.abort();
    fails(stalled.call).await;
    cluster.write(leader, 3..4).await;

    drop(stalled.release);
    restore_ends(cluster.node(leader)).await;
    cluster.write(leader, 4..5).await;
    cluster.all_hold(&lines(0..5)).await;
}

#[cluster_test(start_paused = true)]
async fn an_end_that_waits_for_a_transfer_is_dropped_with_its_caller() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let node = cluster.node(leader);
    let stalled = Stalled::begin(node, Duration::MAX).await;
    cluster.write(leader, 3..4).await;
    let transfer = cluster
        .hand_over_in_vain(leader, cluster.other_than(leader))
        .await;
    drop(stalled.release);
    // The paused clock advances only when the thread waits again.
    tokio::time::sleep(node.config().election_timeout / 2).await;
    stalled.call.abort();
    fails(stalled.call).await;
    succeeds(transfer).await.unwrap_err();
    restore_ends(node).await;
    cluster.write(leader, 4..5).await;
    cluster.all_hold(&lines(0..5)).await;
}

#[cluster_test(start_paused = true)]
async fn a_reader_that_hangs_delays_neither_the_deadline_nor_the_next_restore() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let node = cluster.node(leader);
    let deadline = Duration::from_secs(3);
    let stalled = Stalled::begin(node, deadline).await;
    let began = Instant::now();
    let error = succeeds(stalled.call).await.unwrap_err();
    assert_matches!(error, RestoreError::TimedOut { end: None });

    // Without a timer of its own, the call would end when a scheduled comparison wakes the group.
    let waited = began.elapsed();
    assert!(waited < 2 * deadline, "{waited:?}");

    snapshot_of(node).await;
    restore_own_state(node).await;
}

#[cluster_test(start_paused = true)]
async fn a_condition_may_depend_on_the_time_alone() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let node = cluster.node(leader);
    let began = succeeds(node.status()).await.raft.time;
    succeeds(node.wait_for(|it| it.raft.time.since(began) >= Duration::from_secs(5))).await;
}

#[cluster_test(start_paused = true)]
async fn the_log_is_purged_when_a_subscription_is_dropped() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    let node = cluster.node(leader);
    let mut config = node.config();
    config.trailing_entries = 0;
    config.snapshots_retained = 1;
    succeeds(node.set_config(config)).await;
    let subscription = node.subscribe(LogIndex::FIRST, u64::MAX);
    succeeds(node.snapshot()).await;
    // The clock is paused. The group becomes idle, and gets no request that would wake it.
    tokio::time::sleep(Duration::from_secs(3)).await;
    drop(subscription);
    tokio::time::sleep(Duration::from_secs(3)).await;
    let error = fails(node.subscribe(LogIndex::FIRST, u64::MAX).next()).await;
    assert_matches!(error, SubscriptionError::Purged { .. });
}

#[cluster_test(start_paused = true)]
async fn a_backup_that_does_not_fit_fills_the_disk_only_for_its_own_group() {
    let mut cluster = Cluster::unstarted(3);
    for id in 1..=3 {
        cluster.disks[&id].set_free_bytes(1 << 40);
        cluster.start_node(id).await;
    }
    let leader = cluster.write_at_leader(0..3).await;
    cluster.all_have(3).await;
    let follower = cluster.other_than(leader);
    let node = cluster.node(leader);
    cluster.disks[&leader].set_free_bytes(1 << 62);
    let (mut backup, bytes) = in_memory(succeeds(node.create_backup()).await);
    backup.snapshot.size = 1 << 60;
    let stalled = Stalled::with(node, backup, bytes, Duration::MAX).await;
    succeeds(cluster.node(follower).wait_for(|it| it.raft.disk_is_full)).await;
    if let Some(host) = cluster.host_of(follower) {
        assert!(!succeeds(host.status()).await.disk_is_full);
    }
    stalled.call.abort();
    succeeds(cluster.node(follower).wait_for(|it| !it.raft.disk_is_full)).await;
}
