//! A node has caught up when its state machine has applied the log.

use std::pin::pin;

use raft_core::node::{Status, StopReason};
use raft_test_support::{
    Altered, Book, Cluster, Disk, Gate, add_learner, assert_matches, cluster_test, fails, id,
    lines, succeeds,
};

#[cluster_test(start_paused = true)]
async fn a_restarted_node_has_caught_up_only_with_the_commands_that_it_has_missed() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    let follower = cluster.other_than(leader);
    cluster.stop_node(follower).await;
    cluster.write(leader, 5..50).await;

    cluster.start_node(follower).await;
    succeeds(cluster.node(follower).caught_up()).await;
    assert_eq!(cluster.book(follower).lines(), lines(0..50));
}

#[cluster_test(start_paused = true)]
async fn a_voter_on_a_new_disk_has_caught_up_only_with_its_vote() {
    let (mut cluster, _) = Cluster::with_lines(3, 0..5).await;

    for emptied in [1, 2, 3, 1, 2, 3] {
        cluster.stop_node(emptied).await;
        cluster.disks.insert(emptied, Disk::default());
        cluster.start_node(emptied).await;

        let node = cluster.members[&emptied].replica().await;
        succeeds(node.caught_up()).await;
        let raft = succeeds(node.status()).await.raft;
        assert_eq!(raft.membership.incarnation(raft.id), Some(raft.incarnation));
    }

    cluster.write_at_leader(5..9).await;
    cluster.all_reach(&lines(0..9)).await;
}

#[cluster_test(start_paused = true)]
async fn a_learner_catches_up_without_a_vote() {
    let (mut cluster, leader) = Cluster::with_lines(3, 0..5).await;
    cluster.join(4).await;
    succeeds(cluster.node(leader).change_membership(add_learner(4))).await;

    succeeds(cluster.members[&4].replica().await.caught_up()).await;
    assert_eq!(cluster.book(4).lines(), lines(0..5));
}

#[cluster_test]
async fn a_node_that_replays_its_log_has_not_caught_up() {
    let mut cluster = Cluster::start_with(3, Default::default(), Book::that_may_block).await;
    let leader = cluster.write_at_leader(0..5).await;
    let slow = cluster.other_than(leader);
    cluster.stop_node(slow).await;

    let gate = Gate::default();
    gate.close();
    let book = Book::that_may_block();
    let mut machine = Altered::new(book.clone());
    let closed = gate.clone();
    machine.before_apply = Box::new(move |_| closed.pass());
    let node = cluster.start_machine(slow, machine).await;

    let mut caught_up = pin!(node.caught_up());
    let replays = |status: &Status| {
        let has_waited = status.raft.apply_lag > node.config().election_timeout;
        has_waited && status.catching_up.contains(&id(slow))
    };
    let has_returned = tokio::select! {
        _ = &mut caught_up => true,
        _ = succeeds(node.wait_for(replays)) => false,
    };
    gate.open();
    assert!(!has_returned);

    succeeds(caught_up).await;
    assert!(book.lines().len() >= 5);
}

#[cluster_test(start_paused = true)]
async fn the_wait_outlasts_a_lost_quorum_and_ends_with_the_node() {
    let (mut cluster, _) = Cluster::with_lines(3, 0..5).await;
    cluster.stop_all().await;
    cluster.start_node(1).await;
    let node = cluster.node(1).clone();

    let mut caught_up = pin!(node.caught_up());
    let long = 100 * node.config().election_timeout;
    assert!(tokio::time::timeout(long, &mut caught_up).await.is_err());

    cluster.stop_node(1).await;
    assert_matches!(fails(caught_up).await, StopReason::Shutdown);
}
