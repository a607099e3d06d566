//! A leader transfers its leadership before it stops, and never waits long for that.

use raft_core::config::Config;
use raft_core::node::{LeadershipReason, RoleName, SnapshotError};
use raft_test_support::{BOOKS, Cluster, assert_matches, cluster_test, fails, soon, succeeds};
use tokio::time::Instant;

use crate::node::failures::on_a_runtime_that_ends;

#[cluster_test(start_paused = true)]
async fn a_leader_hands_over_before_it_stops() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    let began = Instant::now();
    cluster.stop_node(leader).await;
    cluster.write_at_leader(5..6).await;
    let election_timeout = cluster.config.election_timeout;
    assert!(began.elapsed() < election_timeout, "{:?}", began.elapsed());
}

#[cluster_test(start_paused = true, lone = "a hosted replica runs without handles")]
async fn the_last_handle_that_is_dropped_hands_over_too() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    let began = Instant::now();
    drop(cluster.members.remove(&leader));
    cluster.write_at_leader(5..6).await;
    assert!(began.elapsed() < cluster.config.election_timeout);
}

#[cluster_test(start_paused = true)]
async fn a_single_node_stops_at_once() {
    let (mut cluster, leader) = Cluster::with_lines(1, 0..5).await;
    let began = Instant::now();
    cluster.stop_node(leader).await;
    assert!(began.elapsed() < cluster.config.heartbeat_interval);
}

#[cluster_test(start_paused = true)]
async fn a_leader_that_reaches_nobody_stops_within_an_election_timeout() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    cluster.network.isolate(leader);
    let began = Instant::now();
    let again = cluster.node(leader).clone();
    let second = tokio::spawn(async move { again.shutdown().await });
    cluster.stop_node(leader).await;
    soon(second).await.unwrap().unwrap();
    let timeout = cluster.config.election_timeout + cluster.config.heartbeat_interval;
    assert!(began.elapsed() <= timeout, "{:?}", began.elapsed());
}

#[cluster_test(start_paused = true)]
async fn the_last_of_three_stops_as_well() {
    let mut cluster = Cluster::start(3).await;
    cluster.leader().await;
    cluster.stop_all().await;
}

#[cluster_test(start_paused = true)]
async fn a_follower_stops_at_once_and_its_leader_stays() {
    let mut cluster = Cluster::start(3).await;
    let leader = cluster.leader().await;
    let began = Instant::now();
    cluster.stop_node(cluster.other_than(leader)).await;
    assert!(began.elapsed() < cluster.config.heartbeat_interval);
    let leadership = *cluster.node(leader).watch().borrow();
    assert_eq!(leadership.role, RoleName::Leader);
}

/// Both callers are answered, whichever event comes first.
#[cluster_test(start_paused = true)]
async fn a_stop_and_a_snapshot_do_not_wait_for_each_other() {
    for book in BOOKS {
        for yields in 0..10 {
            let cluster = Cluster::start_with(1, Config::default(), book).await;
            cluster.write_at_leader(0..1).await;
            let node = cluster.node(1).clone();
            let asked = node.clone();
            let snapshot = tokio::spawn(async move { asked.snapshot().await });
            for _ in 0..yields {
                tokio::task::yield_now().await;
            }
            succeeds(node.shutdown()).await;
            match soon(snapshot).await.unwrap() {
                Ok(meta) => assert!(meta.id().index.get() >= 3, "{meta:?}"),
                Err(error) => assert_matches!(error, SnapshotError::Stopped(_)),
            }
        }
    }
}

#[cluster_test(start_paused = true)]
async fn a_leader_that_has_stopped_no_longer_says_that_it_leads() {
    for disk_fails in [false, true] {
        let cluster = Cluster::start(1).await;
        let node = cluster.node(cluster.leader().await);
        let leadership = node.watch();
        if disk_fails {
            cluster.disks[&1].crash();
            fails(node.propose("a")).await;
        }
        assert_eq!(soon(node.shutdown()).await.is_err(), disk_fails);
        let last = *leadership.borrow();
        assert_eq!((last.role, last.leader), (RoleName::Follower, None));
        assert_eq!(last.reason, LeadershipReason::Stopped);
    }
}

#[cluster_test]
async fn a_leader_whose_runtime_is_gone_no_longer_says_that_it_leads() {
    let (cluster, leader) = on_a_runtime_that_ends(async || Cluster::with_lines(1, 0..1).await);
    let leadership = cluster.node(leader).watch();
    let last = *leadership.borrow();
    assert_eq!((last.role, last.leader), (RoleName::Follower, None));
}
