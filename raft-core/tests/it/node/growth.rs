//! A group that begins with one node, whose program calls `found` at each start.

use std::time::Duration;

use raft_core::id::RecoveryEpoch;
use raft_core::node::{FoundError, Obstacle};
use raft_test_support::{
    Book, Cluster, Disk, add_voter, assert_matches, cluster_test, fails, lines, succeeds,
};
use tokio::time::{Instant, sleep};

use super::repair::rebuild;

/// Node 1 has bootstrapped the group, has added nodes 2 and 3, and has stopped.
async fn grown_without_its_first_node() -> Cluster {
    let mut cluster = Cluster::start(1).await;
    for id in [2, 3] {
        cluster.join(id).await;
        succeeds(cluster.node(1).change_membership(add_voter(id))).await;
    }
    cluster.write(1, 0..5).await;
    cluster.all_reach(&lines(0..5)).await;

    cluster.stop_node(1).await;
    cluster
}

async fn start_first_node(cluster: &mut Cluster) {
    cluster.start_by(1, |it, book| it.builder(1, book)).await;
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn the_first_bootstrap_on_a_network_in_memory_does_not_wait() {
    let mut cluster = Cluster::unstarted(1);
    cluster.join(2).await;

    let began = Instant::now();
    cluster.start_node(1).await;
    cluster.write(1, 0..1).await;
    assert!(began.elapsed() < Duration::from_secs(1));
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_first_node_on_a_new_disk_rejoins_the_members_that_reach_it() {
    let mut cluster = grown_without_its_first_node().await;
    cluster.disks.insert(1, Disk::default());
    start_first_node(&mut cluster).await;

    // The members are heard only late, as after a backoff.
    cluster.network.isolate(1);
    let reconnect = async {
        sleep(Duration::from_millis(1500)).await;
        cluster.network.heal();
    };
    let (error, ()) = tokio::join!(fails(cluster.node(1).found()), reconnect);
    assert_matches!(error, FoundError::Exists);

    cluster.write_at_leader(5..9).await;
    cluster.all_reach(&lines(0..9)).await;
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn one_member_without_a_quorum_prevents_a_second_bootstrap_even_after_it_falls_silent() {
    let mut cluster = grown_without_its_first_node().await;
    cluster.stop_node(3).await;
    // A leader would send its log before it steps down.
    succeeds(
        cluster
            .node(2)
            .wait_for(|now| now.raft.leadership.leader.is_none()),
    )
    .await;
    cluster.disks.insert(1, Disk::default());
    start_first_node(&mut cluster).await;

    let first = cluster.node(1).clone();
    assert_matches!(fails(first.found()).await, FoundError::Exists);
    let names_the_group =
        first.wait_for(|now| matches!(now.raft.obstacle, Some(Obstacle::GroupExists { .. })));
    succeeds(names_the_group).await;

    cluster.stop_node(2).await;
    sleep(Duration::from_secs(10)).await;
    assert_eq!(first.leadership().leader, None);
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn a_first_node_that_hears_no_member_bootstraps_after_listening() {
    let mut cluster = grown_without_its_first_node().await;
    cluster.stop_all().await;
    cluster.disks.insert(1, Disk::default());
    start_first_node(&mut cluster).await;

    succeeds(cluster.node(1).found()).await;
    cluster.write(1, 0..1).await;
}

#[cluster_test(
    start_paused = true,
    lone = "a host bootstraps a group when it creates it"
)]
async fn rebuilt_stores_and_a_recovery_epoch_show_that_the_group_exists() {
    let mut cluster = Cluster::stopped(1).await;
    rebuild(&mut cluster, 1);
    start_first_node(&mut cluster).await;
    assert_matches!(fails(cluster.node(1).found()).await, FoundError::Exists);

    let cluster = Cluster::unstarted(1);
    let builder = cluster.builder(1, Book::new());
    let node = succeeds(builder.recovery_epoch(RecoveryEpoch::new(1)).start()).await;
    assert_matches!(fails(node.found()).await, FoundError::Exists);
}
