//! The replacement of a diverged state survives the failure of its sender or its receiver.

use raft_core::node::ReadMode;
use raft_test_support::{cluster_test, id, succeeds};

use super::diverging::{COMMON, Diverging, lines_in_copy, own_line};

/// Asserts that nodes 2 and 3 complete the healing of node 3 without node 1.
async fn loses_the_leader(group: &Diverging) {
    group.network.isolate(1);
    assert_eq!(group.leader_other_than(1).await, 2);
    for node in [1, 3] {
        group.quirks(node).gate.open();
    }

    group.book(3).holds(&[COMMON.into()]).await;
    let status = group.shows(3, |status| status.diverged.is_empty()).await;
    assert_eq!(lines_in_copy(&status.healed[0]), [own_line(3)]);
    succeeds(group.node(3).read_barrier(ReadMode::Linearizable)).await;
}

#[cluster_test(start_paused = true)]
async fn the_next_leader_heals_a_member_whose_copy_was_being_written() {
    let group = Diverging::differing("3").await;
    group.quirks(3).gate.close();
    group.shows(3, |status| status.is_healing).await;

    loses_the_leader(&group).await;
}

#[cluster_test(start_paused = true)]
async fn the_next_leader_heals_a_member_whose_snapshot_was_being_written() {
    let group = Diverging::differing("3").await;
    group.quirks(1).gate.close();
    group.shows(2, |status| !status.healed.is_empty()).await;

    loses_the_leader(&group).await;
}

#[cluster_test(start_paused = true)]
async fn the_members_serve_their_own_states_if_the_only_reference_is_lost() {
    let group = Diverging::differing("123").await;
    group.quirks(1).gate.close();
    group.shows(1, |status| status.healed.len() == 2).await;

    group.network.isolate(1);
    let leader = group.leader_other_than(1).await;
    group.write(leader, 0..1).await;
    for node in [2, 3] {
        succeeds(group.node(node).read_barrier(ReadMode::Linearizable)).await;
        assert_eq!(group.book(node).lines(), [own_line(node), "line 0".into()]);
    }

    group.quirks(1).gate.open();
    group.network.heal();
    group.all_hold(&[own_line(leader), "line 0".into()]).await;
}

#[cluster_test(start_paused = true)]
async fn a_member_that_restarts_before_its_snapshot_arrives_is_healed() {
    let mut group = Diverging::differing("3").await;
    group.quirks(1).gate.close();
    group.shows(1, |status| !status.healed.is_empty()).await;

    group.restart(3).await;
    group.book(3).holds(&[own_line(3)]).await;
    group.quirks(1).gate.open();

    group.book(3).holds(&[COMMON.into()]).await;
    let status = group.shows(3, |status| status.diverged.is_empty()).await;
    let latest = status.healed.last().unwrap();
    assert_eq!(latest.node, id(3));
    assert_eq!(lines_in_copy(latest), [own_line(3)]);
}

#[cluster_test(start_paused = true)]
async fn a_healed_member_does_not_replay_the_command_that_made_it_differ() {
    let mut group = Diverging::differing("3").await;
    group.all_report(1).await;

    group.restart(3).await;
    succeeds(
        group
            .node(3)
            .read_barrier(ReadMode::AtLeast(group.status(1).await.raft.committed)),
    )
    .await;
    assert_eq!(group.book(3).lines(), [COMMON]);
}
