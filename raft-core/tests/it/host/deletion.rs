//! The evidence on which a host erases a replica, sets it aside, or keeps it.

use raft_core::MembershipChange;
use raft_core::host::{GroupError, GroupState};
use raft_core::id::LogIndex;
use raft_core::message::Body;
use raft_core::node::ProposeOptions;
use raft_core::store::HostStore as _;
use raft_test_support::{
    Hosts, TIMEOUT, add_learner, add_voter, assert_matches, assert_says, cluster_test, fails,
    group, members, remove, snapshot_of, succeeds, write,
};
use tokio::time::{Instant, sleep};

/// The number of replicas that a host has set aside.
async fn copies(hosts: &Hosts, id: u64) -> usize {
    succeeds(hosts.host(id).copies(0)).await.len()
}

/// Hosts whose snapshots purge the whole log.
fn purging(size: u64) -> Hosts {
    let mut hosts = Hosts::unstarted(size);
    hosts.config.trailing_entries = 0;
    hosts.config.snapshots_retained = 1;
    hosts
}

/// The group has grown from one voter to three. Host 1 returns with the log from before that, and
/// continues alone for longer than the group has. The other hosts are down.
async fn after_return_on_old_disk() -> Hosts {
    let mut hosts = purging(4).and_groups(0).await;
    succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
    hosts
        .change(1, 1, add_voter(2).add_voter(3, "memory:3"))
        .await;
    hosts.write(1..=1, 0..5).await;
    hosts.become_idle().await;
    for id in [3, 2, 1] {
        hosts.crash(id).await;
    }
    let mut stores = hosts.disks[&1].open().open(group(1)).unwrap();
    stores.log.truncate_suffix(LogIndex::new(3)).unwrap();
    stores.log.sync().unwrap();
    drop(stores);
    hosts.start(1).await;
    hosts.write(1..=1, 100..130).await;
    hosts
}

async fn assert_that_the_others_keep_their_data(mut hosts: Hosts) {
    hosts.start(2).await;
    sleep(30 * TIMEOUT).await;
    assert_eq!(hosts.state(2, 1).await, Some(GroupState::Leaderless));
    hosts.crash(1).await;
    hosts.start(3).await;
    hosts.write(1..=1, 5..6).await;
    hosts.holds(2, 1, 0..6).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_on_an_old_disk_removes_nobody_though_it_has_changed_its_membership() {
    let hosts = after_return_on_old_disk().await;
    hosts.change(1, 1, add_learner(4)).await;
    assert_that_the_others_keep_their_data(hosts).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_whose_removal_is_unproven_soon_asks_again() {
    let mut hosts = after_return_on_old_disk().await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.start(2).await;
    sleep(10 * TIMEOUT).await;

    let before = hosts.total(|it| it.election_timeouts).await;
    sleep(30 * TIMEOUT).await;
    let questions = hosts.total(|it| it.election_timeouts).await - before;

    assert!((1..=3).contains(&questions), "it asked {questions} times");
}

#[tokio::test(start_paused = true)]
async fn a_host_on_an_old_disk_removes_nobody_though_it_has_purged_its_log() {
    let hosts = after_return_on_old_disk().await;
    snapshot_of(&hosts.node(1, 1)).await;
    assert_that_the_others_keep_their_data(hosts).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_a_fork_has_added_again_is_set_aside_before_it_takes_a_snapshot() {
    let mut hosts = after_return_on_old_disk().await;
    hosts.change(1, 1, add_learner(2)).await;
    snapshot_of(&hosts.node(1, 1)).await;

    hosts.start(2).await;
    hosts.holds(2, 1, 100..130).await;
    assert_eq!(copies(&hosts, 2).await, 1);
}

#[cluster_test(start_paused = true, host = "only a host deletes its replica")]
async fn a_removed_replica_is_erased_only_if_a_member_has_its_whole_log() {
    let mut hosts = purging(3).and_groups(2).await;
    hosts.write(1..=2, 0..3).await;
    hosts.become_idle().await;
    hosts.shut_down(3).await;
    for number in 1..=2 {
        hosts.change(1, number, remove(3)).await;
    }
    hosts.become_idle().await;
    for id in 1..=2 {
        snapshot_of(&hosts.node(id, 2)).await;
    }
    hosts.start(3).await;
    for number in 1..=2 {
        hosts.reaches(3, number, None).await;
    }
    let copies = succeeds(hosts.host(3).copies(0)).await;
    assert_eq!(
        copies.iter().map(|it| it.group).collect::<Vec<_>>(),
        [group(2)]
    );
}

#[cluster_test(start_paused = true, host = "only a host destroys a group")]
async fn a_destruction_through_the_log_leaves_no_copy_even_on_a_host_that_was_down() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.write(1..=1, 0..3).await;
    hosts.become_idle().await;
    hosts.shut_down(3).await;
    succeeds(hosts.host(4).destroy(group(1))).await;
    hosts.start(3).await;
    for id in 1..=4 {
        hosts.reaches(id, 1, None).await;
        assert_eq!(copies(&hosts, id).await, 0, "host {id}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_destruction_in_the_log_admits_nothing_after_it_and_outlasts_its_leader() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.network.lose_when(|it| {
        matches!(
            it.body,
            Body::AppendAccepted { .. } | Body::HeartbeatReply { .. }
        )
    });
    let host = hosts.host(1).clone();
    tokio::spawn(async move { host.destroy(group(1)).await });
    succeeds(
        hosts
            .node(2, 1)
            .wait_for(|it| it.raft.membership.is_being_destroyed()),
    )
    .await;
    let leader = hosts.node(1, 1);
    let last = succeeds(leader.status()).await.raft.last;
    fails(leader.propose_with("late", ProposeOptions::new().deadline(TIMEOUT / 4))).await;
    let status = succeeds(leader.status()).await.raft;
    assert_eq!(status.last, last);
    let aborted = MembershipChange::abort().first_step(&status.membership, status.membership_at);
    assert_says(aborted.unwrap_err(), "being destroyed");
    hosts.crash(1).await;
    for id in 2..=3 {
        hosts.reaches(id, 1, None).await;
        assert_eq!(copies(&hosts, id).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_without_a_quorum_destroys_the_group_and_every_replica_is_set_aside() {
    let hosts = Hosts::with_groups(3, 1).await;
    hosts.write(1..=1, 0..3).await;
    hosts.network.isolate(3);
    succeeds(hosts.host(3).destroy(group(1))).await;
    hosts.network.heal();
    for id in 1..=3 {
        hosts.reaches(id, 1, None).await;
        assert_eq!(copies(&hosts, id).await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn a_former_member_destroys_only_its_own_replica_and_can_be_added_again() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.network.isolate(3);
    hosts.change(1, 1, add_voter(4).remove(3)).await;
    succeeds(hosts.host(3).destroy(group(1))).await;
    hosts.crash(3).await;
    hosts.start(3).await;
    write(&hosts.node(1, 1), 0..3).await;
    hosts.change(1, 1, add_voter(3)).await;
    hosts.write(1..=1, 3..4).await;
    for id in 1..=4 {
        hosts.holds(id, 1, 0..4).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_caller_learns_that_its_host_was_removed_and_has_destroyed_nothing() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.crash(3).await;
    hosts.change(1, 1, remove(3)).await;
    hosts.become_idle().await;
    hosts.start(3).await;
    let error = fails(hosts.host(3).destroy(group(1))).await;
    assert_matches!(error, GroupError::NotAMember(_));
    hosts.reaches(3, 1, None).await;
    hosts.write(1..=1, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_rejected_destruction_stays_void_if_it_arrives_after_its_host_was_added_again() {
    let hosts = Hosts::with_groups(3, 1).await;
    hosts.become_idle().await;
    // The cut is so short that the link lasts, and repeats the request afterwards.
    hosts.network.cut_one_way(3, 1);
    let removal = async {
        sleep(TIMEOUT / 30).await;
        hosts.change(1, 1, remove(3)).await;
    };
    let (error, ()) = tokio::join!(fails(hosts.host(3).destroy(group(1))), removal);
    assert_matches!(error, GroupError::NotAMember(_));
    hosts.change(1, 1, add_learner(3)).await;
    hosts.network.heal();
    sleep(10 * TIMEOUT).await;
    assert_eq!(hosts.state(1, 1).await, Some(GroupState::Leader));
}

#[tokio::test(start_paused = true)]
async fn a_destruction_that_every_member_has_waits_for_no_timeout() {
    let hosts = Hosts::with_groups(3, 1).await;
    let began = Instant::now();
    succeeds(hosts.host(1).destroy(group(1))).await;
    assert!(began.elapsed() < TIMEOUT / 2, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_destruction_does_not_wait_for_a_learner_that_is_down() {
    let mut hosts = Hosts::with_groups(2, 0).await;
    succeeds(hosts.host(1).create(group(1), members(1)).into_future()).await;
    hosts.change(1, 1, add_learner(2)).await;
    hosts.become_idle().await;
    hosts.crash(2).await;
    sleep(3 * TIMEOUT).await;
    let began = Instant::now();
    succeeds(hosts.host(1).destroy(group(1))).await;
    assert!(began.elapsed() < TIMEOUT / 2, "{:?}", began.elapsed());
}

#[tokio::test(start_paused = true)]
async fn a_destruction_waits_for_a_quorum_that_is_only_slow() {
    let hosts = Hosts::with_groups(3, 1).await;
    hosts
        .network
        .lose_when(|it| matches!(it.body, Body::Append { .. }));
    let host = hosts.host(2).clone();
    let destroying = tokio::spawn(async move { host.destroy(group(1)).await });
    sleep(2 * TIMEOUT).await;
    assert!(!destroying.is_finished());
    hosts.network.heal();
    succeeds(destroying).await.unwrap();
    assert_eq!(copies(&hosts, 2).await, 0);
}
