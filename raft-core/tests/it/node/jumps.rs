//! The log jumps beyond a backup that is far ahead, so the cost of a restore does not depend on the
//! backup's index.

use std::io::{self, Cursor};
use std::sync::atomic::{AtomicBool, Ordering};

use raft_core::id::LogIndex;
use raft_core::message::Body;
use raft_core::node::{
    BackupDescription, BackupRejection, NodeEvent, RestoreError, SubscriptionError,
};
use raft_test_support::{
    Cluster, assert_matches, cluster_test, event, fails, id, in_memory, lines, succeeds,
};

use super::staged_backups::{
    FAR, group, kill_at_each_step, new_state, old_state, restore_from, serves_old_state,
    stop_members_and_undo,
};

/// Lets a member ignore the leader's questions.
fn downgrade(cluster: &Cluster, member: u64) {
    cluster
        .network
        .lose_when(move |it| it.to == id(member) && matches!(it.body, Body::Responses { .. }));
}

#[cluster_test(start_paused = true)]
async fn every_member_jumps_by_itself_and_restarts_from_there() {
    let (mut cluster, leader) = group().await;
    let events = [1, 2, 3].map(|member| cluster.node(member).events());
    let restored = succeeds(restore_from(&cluster, leader, FAR)).await.unwrap();
    assert_eq!(restored.id.index, FAR.next());
    cluster.write(leader, 110..111).await;
    for mut events in events {
        let is_replaced = |it: &NodeEvent| {
            matches!(
                it,
                NodeEvent::BackupRestored { .. } | NodeEvent::SnapshotReceived { .. }
            )
            .then(|| it.clone())
        };
        assert_matches!(event(&mut events, is_replaced).await, NodeEvent::BackupRestored { at } if at == restored.id);
    }
    let status = succeeds(cluster.node(leader).status()).await;
    assert!(status.counters.entries_applied < 50, "{status:?}");
    cluster.stop_all().await;
    for member in 1..=3 {
        cluster.start_node(member).await;
    }
    cluster.write_at_leader(111..112).await;
    cluster.all_hold(&lines(100..112)).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_that_is_down_prevents_no_jump_and_catches_up() {
    let (mut cluster, leader) = group().await;
    let follower = cluster.other_than(leader);
    cluster.stop_node(follower).await;
    let first = succeeds(restore_from(&cluster, leader, FAR)).await.unwrap();
    let second = restore_from(&cluster, leader, FAR.plus(1_000_000));
    let second = succeeds(second).await.unwrap();
    assert!(second.id.index > first.id.index.plus(1 << 32));
    cluster.start_node(follower).await;
    cluster.all_hold(&new_state()).await;
}

#[cluster_test(start_paused = true)]
async fn the_log_is_filled_while_a_member_of_an_earlier_release_runs() {
    let (cluster, leader) = Cluster::with_lines(3, 0..3).await;
    downgrade(&cluster, cluster.other_than(leader));
    // More than one batch of entries.
    let index = LogIndex::new(20_000);
    let restored = succeeds(restore_from(&cluster, leader, index)).await;
    let end = restored.unwrap().id.index;
    assert!(index < end && end < index.plus(100), "{end}");
    cluster.all_hold(&new_state()).await;
}

#[cluster_test(start_paused = true)]
async fn a_gap_that_is_too_large_to_fill_is_rejected_with_the_member_that_cannot_jump() {
    let (cluster, leader) = group().await;
    let earlier = cluster.other_than(leader);
    downgrade(&cluster, earlier);
    let last = async || succeeds(cluster.node(leader).status()).await.raft.last;
    let before = last().await;

    // Just beyond the limit: padding keeps the paused clock still, so no timeout would end that of
    // a huge gap.
    let index = before.index.plus((1 << 20) + 100);
    let result = succeeds(restore_from(&cluster, leader, index)).await;
    assert_matches!(
        result,
        Err(RestoreError::Rejected(BackupRejection::TooFarAhead { member, .. })) if member == id(earlier)
    );
    assert_eq!(last().await, before);
    serves_old_state(&cluster).await;
}

#[cluster_test(start_paused = true)]
async fn a_backup_that_follows_the_largest_import_is_restored() {
    let largest = LogIndex::new(1 << 44);
    assert!(BackupDescription::of_raw(io::empty(), largest).is_ok());
    assert!(BackupDescription::of_raw(io::empty(), largest.next()).is_err());

    let (former, leader) = group().await;
    succeeds(restore_from(&former, leader, largest))
        .await
        .unwrap();
    former.write(leader, 110..111).await;
    let (backup, data) = in_memory(succeeds(former.node(leader).create_backup()).await);

    for (cluster, leader) in [(former, leader), group().await] {
        let data = Cursor::new(data.clone());
        let restored = succeeds(cluster.node(leader).restore_backup(backup.clone(), data)).await;
        assert!(restored.id.index > backup.snapshot.id().index);
        cluster.all_hold(&lines(100..111)).await;
    }
}

#[cluster_test(start_paused = true)]
async fn a_quorum_that_is_downgraded_within_the_restore_gets_no_jump() {
    let (cluster, leader) = group().await;
    let has_begun = AtomicBool::new(false);
    cluster.network.lose_when(move |message| {
        if let Body::Append { entries, .. } = &message.body
            && entries
                .iter()
                .any(|it| it.payload().as_restoration().is_some())
        {
            has_begun.store(true, Ordering::SeqCst);
        }
        has_begun.load(Ordering::SeqCst) && matches!(message.body, Body::Responses { .. })
    });
    let result = succeeds(restore_from(&cluster, leader, FAR)).await;
    assert_matches!(
        result,
        Err(RestoreError::Rejected(BackupRejection::NotStaged { .. }))
    );
    serves_old_state(&cluster).await;
}

#[cluster_test(start_paused = true)]
async fn a_subscription_learns_whether_a_jump_has_cost_it_commands() {
    let (cluster, leader) = group().await;
    let node = cluster.node(leader);
    let mut behind = node.subscribe(LogIndex::FIRST, u64::MAX);
    let mut current = node.subscribe(LogIndex::FIRST, u64::MAX);
    for line in old_state() {
        assert_eq!(succeeds(current.next()).await.command, line);
    }
    let restored = succeeds(restore_from(&cluster, leader, FAR)).await.unwrap();
    let next = restored.id.index.next();
    cluster.write(leader, 110..111).await;
    cluster.all_hold(&lines(100..111)).await;
    assert_matches!(fails(current.next()).await, SubscriptionError::Restored { at, .. } if at == restored.id);
    assert_matches!(fails(behind.next()).await, SubscriptionError::Purged { first, .. } if first == next);
    let command = succeeds(node.subscribe(next, u64::MAX).next())
        .await
        .command;
    assert_eq!(command, lines(110..111)[0]);
}

#[cluster_test(start_paused = true)]
async fn a_jump_is_made_by_all_or_none_whichever_member_is_killed_at_any_step() {
    kill_at_each_step(FAR).await;
}

#[cluster_test(start_paused = true)]
async fn a_jump_that_has_stopped_the_members_is_undone_offline() {
    stop_members_and_undo(FAR).await;
}
