//! A user's database that is older than its replica, outlives it, or is shared by two replicas by
//! mistake.

use std::time::Duration;

use raft_core::host::GroupState;
use raft_core::id::ClusterId;
use raft_core::internal::states::place_database;
use raft_core::node::{Node, Status};
use raft_core::typed::Durable;
use raft_core::{Membership, ReadMode, codec};
use raft_test_support::{
    Backend, Cluster, Disk, GROUP, Variant, add_learner, add_voter, assert_says, cluster_test,
    fails, found_if_new, id, in_memory, is_hosted, soon, succeeds, until,
};

use super::durable::Till;
use super::load_progress::Log;

/// A database without records.
fn filled(total: u64) -> Till {
    let till = Till::default();
    till.disk().total = total;
    till
}

async fn start(cluster: &mut Cluster, node: u64, till: &Till) {
    let machine = Durable::open(till.clone()).unwrap();
    cluster
        .start_by(node, |it, _| it.builder(node, machine))
        .await;
}

async fn start_all<const N: usize>(totals: [u64; N]) -> (Cluster, [Till; N]) {
    let mut cluster = Cluster::unstarted(N as u64);
    let tills = totals.map(filled);
    for (node, till) in (1..).zip(&tills) {
        start(&mut cluster, node, till).await;
    }

    match N {
        1 => found_if_new(cluster.node(1)).await,
        _ => cluster.bootstrapped().await,
    }
    (cluster, tills)
}

/// Starts a node on an empty disk, without an initial membership.
async fn join(cluster: &mut Cluster, node: u64, till: &Till) {
    cluster.disks.insert(node, Disk::default());
    let machine = Durable::open(till.clone()).unwrap();
    cluster
        .start_by(node, |it, _| it.builder_that_joins(node, machine))
        .await;
}

/// Adds to the total, and returns the node that has led. A rejected attempt never reaches the log.
async fn pay(cluster: &Cluster, amount: u64) -> u64 {
    let attempt = async || {
        let leader = cluster.leader().await;
        let command = codec::encode("command", &amount).unwrap();
        let result = soon(cluster.node(leader).propose(command)).await;
        result.map(|_| leader)
    };
    until(attempt, Result::is_ok).await.unwrap()
}

async fn replica(cluster: &Cluster, node: u64) -> &Node {
    cluster.members[&node].replica().await
}

/// The answer of a linearizable read.
async fn total(cluster: &Cluster, node: u64, till: &Till) -> u64 {
    let replica = replica(cluster, node).await;
    let barrier = async || soon(replica.read_barrier(ReadMode::Linearizable)).await;
    until(barrier, Result::is_ok).await.unwrap();
    till.disk().total
}

#[cluster_test(start_paused = true)]
async fn members_that_join_get_the_rows_from_before_the_group() {
    let (mut cluster, [first]) = start_all([700]).await;
    pay(&cluster, 1).await;

    let joined = [filled(0), filled(5)];
    for (node, till) in (2..).zip(&joined) {
        join(&mut cluster, node, till).await;
        succeeds(cluster.node(1).change_membership(add_voter(node))).await;
        assert_eq!(total(&cluster, node, till).await, 701);
    }

    cluster.stop_node(1).await;
    pay(&cluster, 1).await;
    assert_eq!(total(&cluster, 3, &joined[1]).await, 702);
    assert_eq!(first.disk().restores, 0);
}

#[cluster_test(start_paused = true)]
async fn without_a_service_the_copy_of_a_replaced_database_is_in_the_directory_of_the_stores() {
    let (mut cluster, _tills) = start_all([700]).await;
    let second = filled(5);
    join(&mut cluster, 2, &second).await;
    succeeds(cluster.node(1).change_membership(add_voter(2))).await;
    assert_eq!(total(&cluster, 2, &second).await, 700);

    let copies = cluster.disks[&2].files_in("replaced");
    let has_directory = Variant::current().backend != Backend::Memory;
    assert_eq!(copies, Vec::from_iter(has_directory.then_some(b"5")));
}

#[cluster_test(start_paused = true)]
async fn only_a_database_that_may_have_rows_is_replaced_with_a_warning() {
    let log = Log::collect();
    let directory = tempfile::tempdir().unwrap();
    let (mut cluster, _tills) = start_all([700]).await;

    for (node, is_new) in [(2, true), (3, false)] {
        let till = filled(1234);
        let machine = Durable::open(till.clone()).unwrap();
        place_database(&machine, directory.path(), is_new);
        cluster.disks.insert(node, Disk::default());
        cluster
            .start_by(node, |cluster, _| cluster.builder_that_joins(node, machine))
            .await;
        succeeds(cluster.node(1).change_membership(add_learner(node))).await;
        assert_eq!(total(&cluster, node, &till).await, 700);
    }

    let lines = log.lines_with("Its snapshot of 4B is in");
    let [routine, warning] = lines.as_slice() else {
        panic!("{lines:#?}");
    };
    assert!(
        routine.contains("INFO") && !routine.contains("raftctl"),
        "{routine}"
    );
    assert!(
        warning.contains("WARN") && warning.contains("raftctl restore"),
        "{warning}"
    );
}

#[cluster_test(start_paused = true)]
async fn equal_databases_are_not_transferred() {
    let (cluster, tills) = start_all([0; 3]).await;
    pay(&cluster, 1).await;

    for (node, till) in (1..).zip(&tills) {
        assert_eq!(total(&cluster, node, till).await, 1);
        assert_eq!(till.disk().restores, 0);
    }
}

#[cluster_test(start_paused = true)]
async fn a_new_replica_waits_for_its_snapshot_as_for_a_load_also_across_a_restart() {
    let first = filled(700);
    first.disk().is_busy = true;
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, 1, &first).await;
    found_if_new(cluster.node(1)).await;
    pay(&cluster, 1).await;

    let second = filled(0);
    join(&mut cluster, 2, &second).await;
    let learner = add_learner(2);
    succeeds(cluster.node(1).change_membership(learner)).await;
    let has_log = |it: &Status| it.raft.committed.get() > 3;
    succeeds(replica(&cluster, 2).await.wait_for(has_log)).await;
    cluster.stop_node(2).await;
    let machine = Durable::open(second.clone()).unwrap();
    cluster
        .start_by(2, |it, _| it.builder_that_joins(2, machine))
        .await;

    let read = replica(&cluster, 2).await.caught_up();
    let waited = tokio::time::timeout(Duration::from_secs(20), read).await;
    assert!(waited.is_err() && second.disk().records.is_empty());
    let status = succeeds(cluster.node(1).status()).await;
    assert_eq!((status.catching_up, status.corrupt), (vec![id(2)], vec![]));

    first.disk().is_busy = false;
    assert_eq!(total(&cluster, 2, &second).await, 701);
}

#[cluster_test(start_paused = true)]
async fn a_new_disk_replaces_the_database_that_the_former_replica_has_left() {
    let (mut cluster, tills) = start_all([0; 3]).await;
    pay(&cluster, 1).await;
    assert_eq!(total(&cluster, 3, &tills[2]).await, 1);

    cluster.stop_node(3).await;
    tills[2].disk().total = 99;
    pay(&cluster, 1).await;
    join(&mut cluster, 3, &tills[2]).await;

    assert_eq!(total(&cluster, 3, &tills[2]).await, 2);
    cluster.stop_node(3).await;
    start(&mut cluster, 3, &tills[2]).await;
    assert_eq!(total(&cluster, 3, &tills[2]).await, 2);
    assert_eq!(tills[2].disk().restores, 1);
}

/// The database of node 1 in a group that has stopped.
async fn left_over(cluster_name: &str) -> Till {
    let till = filled(700);
    let mut cluster = Cluster::unstarted(1);
    cluster.cluster_id = ClusterId::from_name(cluster_name);
    start(&mut cluster, 1, &till).await;
    found_if_new(cluster.node(1)).await;
    pay(&cluster, 1).await;
    cluster.stop_all().await;
    till
}

#[cluster_test(start_paused = true)]
async fn the_database_of_a_different_cluster_or_node_is_rejected_at_the_start() {
    for (cluster_name, node) in [("different", 1), ("default", 2)] {
        let till = left_over(cluster_name).await;
        let before = till.disk().clone();

        let cluster = Cluster::unstarted(2);
        let machine = Durable::open(till.clone()).unwrap();
        let mut builder = cluster.builder(node, machine);
        if is_hosted() {
            builder = builder.initial_membership(only(node));
        }

        let error = fails(builder.start()).await;
        assert_says(error, "its database belongs to node 1 in group");
        assert_eq!(*till.disk(), before);
    }
}

/// Whether the node's replica has stopped.
async fn has_stopped(cluster: &Cluster, node: u64) -> bool {
    match cluster.host_of(node) {
        Some(host) => {
            let group = succeeds(host.group(GROUP)).await;
            group.is_some_and(|group| group.state == GroupState::Stopped)
        }
        None => soon(cluster.node(node).status()).await.is_err(),
    }
}

#[cluster_test(start_paused = true)]
async fn a_replica_leaves_a_database_alone_that_a_different_one_has_taken_since_its_opening() {
    let till = filled(700);
    let late = Durable::open(till.clone()).unwrap();
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, 1, &till).await;
    found_if_new(cluster.node(1)).await;
    pay(&cluster, 1).await;

    cluster.disks.insert(2, Disk::default());
    cluster
        .start_by(2, |cluster, _| cluster.builder_that_joins(2, late))
        .await;
    succeeds(cluster.node(1).change_membership(add_learner(2))).await;

    until(async || has_stopped(&cluster, 2).await, |stopped| *stopped).await;
    pay(&cluster, 1).await;
    assert_eq!(total(&cluster, 1, &till).await, 702);
    assert_eq!(till.disk().restores, 0);
}

/// A restart of a node that was stopped for its shared database must not let it continue.
#[cluster_test(start_paused = true)]
async fn the_database_of_a_different_member_is_rejected_although_it_fits_the_log() {
    let (mut cluster, tills) = start_all([0; 3]).await;
    pay(&cluster, 1).await;
    for (node, till) in (1..).zip(&tills) {
        assert_eq!(total(&cluster, node, till).await, 1);
    }
    cluster.stop_all().await;

    let machine = Durable::open(tills[0].clone()).unwrap();
    let error = fails(cluster.builder(2, machine).start()).await;
    assert_says(error, "its database belongs to node 1 in group");
}

/// As if two replicas had adopted one database at the same moment, and the other had committed
/// last.
#[cluster_test(start_paused = true)]
async fn a_replica_whose_records_were_overwritten_after_the_adoption_applies_no_command() {
    let (cluster, tills) = start_all([0; 3]).await;
    for node in 1..=3 {
        let has_snapshot = |status: &Status| status.raft.snapshot.is_some();
        succeeds(replica(&cluster, node).await.wait_for(has_snapshot)).await;
    }
    let leader = cluster.leader().await;
    let (follower, own) = (1..).zip(&tills).find(|(node, _)| *node != leader).unwrap();
    let (_, other) = (1..).zip(&tills).find(|(node, _)| *node == leader).unwrap();
    let records = other.disk().records.clone();
    own.disk().records = records;

    pay(&cluster, 1).await;

    until(
        async || has_stopped(&cluster, follower).await,
        |stopped| *stopped,
    )
    .await;
    assert_eq!(own.disk().total, 0);
}

fn only(node: u64) -> Membership {
    Membership::of_voters([(node, format!("memory:{node}"))]).unwrap()
}

#[cluster_test(start_paused = true)]
async fn the_database_of_an_earlier_cluster_of_the_same_name_is_never_replaced() {
    let till = left_over("default").await;
    let before = till.disk().clone();
    let (mut cluster, _tills) = start_all([0; 3]).await;
    pay(&cluster, 1).await;

    cluster.stop_node(1).await;
    join(&mut cluster, 1, &till).await;

    if let Some(host) = cluster.host_of(1) {
        // The host tries again at once, and that attempt has its own problem.
        let state = async || succeeds(host.group(GROUP)).await.map(|it| it.state);
        until(state, |it| *it == Some(GroupState::Stopped)).await;
    } else {
        let reason = soon(cluster.node(1).stopped()).await;
        assert_says(reason, "was bootstrapped separately");
    }
    assert_eq!(*till.disk(), before);
}

#[cluster_test(
    start_paused = true,
    lone = "a hosted replica stops before the fixture has its handle"
)]
async fn a_database_with_records_begins_no_new_group_until_they_are_deleted() {
    let till = left_over("default").await;
    let before = till.disk().clone();

    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, 1, &till).await;
    let node = cluster.node(1).clone();
    let _ = soon(node.found()).await;
    let reason = soon(node.stopped()).await;
    assert_says(&reason, "through entry 3.2");
    assert_says(&reason, "delete the library's records");
    assert_eq!(*till.disk(), before);

    till.disk().records.clear();
    let mut cluster = Cluster::unstarted(1);
    start(&mut cluster, 1, &till).await;
    found_if_new(cluster.node(1)).await;
    assert_eq!(total(&cluster, 1, &till).await, 701);
}

#[cluster_test(start_paused = true)]
async fn a_backup_is_restored_into_a_group_that_has_only_just_begun() {
    let (source, _tills) = start_all([700]).await;
    pay(&source, 1).await;
    let (description, backup) = in_memory(succeeds(source.node(1).create_backup()).await);

    let (cluster, tills) = start_all([0; 3]).await;
    let leader = cluster.node(cluster.leader().await);
    succeeds(leader.restore_backup(description, std::io::Cursor::new(backup))).await;

    for (node, till) in (1..).zip(&tills) {
        assert_eq!(total(&cluster, node, till).await, 701);
    }
}

#[cluster_test(start_paused = true)]
async fn records_that_an_earlier_release_began_keep_their_format() {
    let (mut cluster, [till]) = start_all([0]).await;
    pay(&cluster, 1).await;
    cluster.stop_all().await;

    let mut position = till.disk().records[&0].clone();
    assert_eq!(position[0], 2);
    position.truncate(25);
    position[0] = 1;
    position.extend(crc32c::crc32c(&position).to_le_bytes());
    till.disk().records.insert(0, position);

    start(&mut cluster, 1, &till).await;
    pay(&cluster, 1).await;
    let disk = till.disk();
    assert_eq!((disk.total, disk.records[&0][0]), (2, 1));
}
