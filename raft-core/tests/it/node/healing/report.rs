//! Replacing a diverged state would hide the bug that caused it. So every member reports it until
//! an operator dismisses the report, or a new build runs.

use std::time::Duration;

use raft_core::ProposeError;
use raft_test_support::{assert_matches, cluster_test, fails, succeeds, until};
use tokio::time::sleep;

use super::diverging::{Diverging, lines_in_copy, own_line};

#[cluster_test(start_paused = true)]
async fn the_report_outlasts_comparisons_purges_and_restarts() {
    let mut group = Diverging::unstarted();
    group.config.snapshot_entries = 10;
    group.config.trailing_entries = 0;
    let mut group = group.and_differing("3").await;
    let report = group.all_report(1).await;

    for _ in 0..2 {
        assert!(group.verify().await.is_unanimous());
        let leader = group.leader().await;
        let last = group.status(leader).await.raft.last.index;
        for node in 1..=3 {
            let write = async || {
                group.write(leader, 0..10).await;
                group.status(node).await.raft.purged
            };
            until(write, |purged| *purged > last).await;
        }
        sleep(Duration::from_secs(1)).await;

        group.stop_all().await;
        group.start_all().await;
        assert_eq!(group.all_report(1).await, report);
    }
}

#[cluster_test(start_paused = true)]
async fn a_dismissal_ends_the_report_permanently_and_keeps_the_copy() {
    let mut group = Diverging::differing("3").await;
    let report = group.all_report(1).await;

    let at_follower = fails(group.node(2).dismiss_healings()).await;
    assert_matches!(at_follower, ProposeError::NotLeader { .. });
    assert_eq!(group.status(2).await.healed, report);

    succeeds(group.node(1).dismiss_healings()).await;
    assert_eq!(group.status(1).await.healed, []);
    group.all_report(0).await;

    group.stop_all().await;
    group.start_all().await;
    group.verify().await;
    group.all_report(0).await;

    // The copies of a later report never take its place.
    group.make_leader(1).await;
    group.differ_on("3").await;
    assert_ne!(group.all_report(1).await, report);
    assert_eq!(lines_in_copy(&report[0]), [own_line(3)]);
}

#[cluster_test(start_paused = true)]
async fn a_new_build_ends_the_report_and_keeps_the_copy() {
    let mut group = Diverging::unstarted();
    group.builds.extend((1..=3).map(|node| (node, "old")));
    let mut group = group.and_differing("3").await;
    let report = group.all_report(1).await;

    for node in 1..=3 {
        group.builds.insert(node, "new");
        group.restart(node).await;
        assert_eq!(group.status(node).await.healed, []);
        group.leader().await;
    }

    group.verify().await;
    group.all_report(0).await;
    assert_eq!(lines_in_copy(&report[0]), [own_line(3)]);
}
