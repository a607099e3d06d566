//! When a diverged state must not be replaced: without a copy of it, during a rolling upgrade, or
//! while a voter that was not heard could complete a majority.

use std::time::Duration;

use raft_core::node::ReadMode;
use raft_test_support::{Cluster, assert_says, cluster_test, id, succeeds};
use tokio::time::sleep;

use super::diverging::{COMMON, Diverging, lines_in_copy, own_line};

/// Longer than the pause before a second attempt.
const SECOND_ATTEMPT: Duration = Duration::from_secs(15);

/// Asserts that node 3 keeps its state and continues to apply. Returns the reason.
async fn obstacle_of(group: &Diverging) -> String {
    let status = group.shows(3, |status| status.healing_obstacle.is_some());
    let obstacle = status.await.healing_obstacle.unwrap();
    sleep(SECOND_ATTEMPT).await;

    group.differ_on("").await;
    group.book(3).reaches(&[own_line(3), COMMON.into()]).await;
    let status = group.status(1).await;
    assert_eq!((status.diverged, status.healed), (vec![id(3)], Vec::new()));
    assert!(group.copies(3).is_empty());
    obstacle
}

/// Asserts that node 3 is healed without anybody asking.
async fn is_healed_after_all(group: &Diverging) {
    let report = group.all_report(1).await;
    assert_eq!(lines_in_copy(&report[0]), [own_line(3), COMMON.into()]);
    group.all_reach(&[COMMON.into(), COMMON.into()]).await;
    assert_eq!(group.status(3).await.healing_obstacle, None);
}

#[cluster_test(start_paused = true)]
async fn nothing_is_replaced_until_the_copy_can_be_written() {
    let group = Diverging::differing("3").await;
    group.disks[&3].block_copies();
    obstacle_of(&group).await;

    group.disks[&3].allow_copies();
    is_healed_after_all(&group).await;
}

#[cluster_test(start_paused = true)]
async fn nothing_is_replaced_while_the_machine_declines_its_snapshot() {
    let group = Diverging::differing("3").await;
    group.quirks(3).declines_snapshots = true;
    assert_says(obstacle_of(&group).await, "told to decline");

    group.quirks(3).declines_snapshots = false;
    is_healed_after_all(&group).await;
}

#[cluster_test(start_paused = true)]
async fn a_copy_leaves_the_disk_reserve_free() {
    let group = Diverging::unstarted();
    group.disks[&3].set_free_bytes(1 << 30);
    let group = group.and_differing("3").await;

    // The disk is measured after each MiB of a copy.
    let line = "x".repeat(700 << 10);
    for _ in 0..2 {
        succeeds(group.node(1).propose(line.clone())).await;
    }
    group.all_have(3).await;
    group.disks[&3].set_free_bytes(group.config.disk_reserve + 1);
    group
        .shows(3, |status| status.healing_obstacle.is_some())
        .await;
    assert!(group.copies(3).is_empty() && group.quirks(3).replaced.is_empty());

    group.disks[&3].set_free_bytes(1 << 30);
    group.all_report(1).await;
}

#[cluster_test(start_paused = true, memory = "other stores have a data directory")]
async fn nothing_is_replaced_without_a_data_directory() {
    let (cluster, leader) = Cluster::with_lines(3, 0..1).await;
    let odd = cluster.other_than(leader);
    cluster.book(odd).add_stray_line();

    let has_obstacle = cluster
        .node(odd)
        .wait_for(|status| status.healing_obstacle.is_some());
    let obstacle = succeeds(has_obstacle).await.healing_obstacle.unwrap();
    assert_says(obstacle, "no data directory");
    assert_eq!(cluster.book(odd).lines().len(), 2);
}

#[cluster_test(start_paused = true)]
async fn a_member_resumes_with_its_own_state_if_the_leader_takes_no_snapshot() {
    let group = Diverging::differing("123").await;
    group.quirks(1).declines_snapshots = true;
    group.shows(3, |status| status.is_healing).await;

    group.write(1, 0..1).await;
    group.book(3).has(2).await;
    assert_eq!(group.book(3).lines()[0], own_line(3));

    group.quirks(1).declines_snapshots = false;
    group.all_hold(&group.book(1).lines()).await;
}

#[cluster_test(start_paused = true)]
async fn nothing_is_healed_while_builds_differ() {
    let mut group = Diverging::unstarted();
    group.builds.extend([(1, "new"), (2, "old"), (3, "new")]);
    let mut group = group.and_differing("3").await;

    group.verify().await;
    sleep(2 * SECOND_ATTEMPT).await;
    assert_eq!(group.status(1).await.diverged, [id(3)]);
    assert_eq!(group.book(3).lines(), [own_line(3)]);
    assert!(group.copies(3).is_empty());

    group.builds.insert(2, "new");
    group.restart(2).await;
    assert_eq!(group.all_report(1).await[0].node, id(3));
}

#[cluster_test(start_paused = true)]
async fn the_leader_is_no_reference_while_a_voter_is_silent() {
    let group = Diverging::differing("1").await;
    group.network.isolate(3);

    group.shows(2, |status| status.disputed.len() == 2).await;
    sleep(SECOND_ATTEMPT).await;
    assert_eq!(group.book(2).lines(), [COMMON]);
    succeeds(group.node(2).read_barrier(ReadMode::Linearizable)).await;

    group.network.heal();
    assert_eq!(group.all_report(1).await[0].node, id(1));
}
