//! The deletion of a replica, and of a whole group.

use raft_core::Identity;
use raft_core::host::{GroupError, GroupState};
use raft_core::id::RecoveryEpoch;
use raft_core::message::{Body, Message};
use raft_core::node::{ProposeError, StopReason};
use raft_core::store::{HostStore as _, StableRecord as _};
use raft_test_support::{
    Hosts, TIMEOUT, add_learner, add_voter, assert_matches, assert_says, fails, group, members,
    remove, soon, succeeds,
};
use tokio::time::sleep;

use super::addresses::start_stating;

/// Whether the stores of a group are empty, on a host that has stopped.
fn is_erased(hosts: &Hosts, id: u64, number: u64) -> bool {
    let stores = hosts.disks[&id].open().open(group(number)).unwrap();
    Identity::load(stores.stable.as_ref()).unwrap().is_none()
}

#[tokio::test(start_paused = true)]
async fn a_replica_moves_with_the_membership_of_its_group() {
    let mut hosts = Hosts::with_groups(4, 2).await;
    hosts.write(1..=2, 0..3).await;
    let former = hosts.node(3, 1);
    hosts.change(1, 1, add_voter(4).remove(3)).await;
    hosts.holds(4, 1, 0..3).await;
    hosts.reaches(3, 1, None).await;
    assert_matches!(soon(former.stopped()).await, StopReason::Deleted);
    assert_eq!(hosts.books[&3].calls(1), ["open", "delete"]);
    hosts.become_idle().await;
    hosts.crash(3).await;
    assert!(is_erased(&hosts, 3, 1) && !is_erased(&hosts, 3, 2));
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_is_removed_is_deleted_after_it_has_handed_over() {
    let hosts = Hosts::with_groups(3, 1).await;
    // The leader may step down before it knows the outcome.
    drop(soon(hosts.node(1, 1).change_membership(remove(1))).await);
    hosts.reaches(1, 1, None).await;
    hosts.write(1..=1, 0..1).await;
    hosts.become_idle().await;
    assert!(hosts.status(1).await.peers.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_removed_while_its_host_is_cut_off_finds_out() {
    let hosts = Hosts::with_groups(4, 1).await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.become_idle().await;
    hosts.network.partition([1, 2], [3, 4]);
    hosts.change(1, 1, remove(3).remove(4)).await;
    sleep(50 * TIMEOUT).await;
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Leaderless));
    hosts.network.heal();
    hosts.reaches(3, 1, None).await;
    hosts.reaches(4, 1, None).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_finds_out_although_all_members_that_it_knows_have_left() {
    let mut hosts = Hosts::with_groups(5, 1).await;
    hosts.write(1..=1, 0..3).await;
    hosts.crash(3).await;
    hosts.change(1, 1, add_voter(4).remove(3)).await;
    hosts.change(1, 1, add_voter(5).remove(2)).await;
    // The leader may step down before it knows the outcome.
    drop(soon(hosts.node(1, 1).change_membership(remove(1))).await);
    hosts.reaches(1, 1, None).await;
    hosts.reaches(2, 1, None).await;
    hosts.start(3).await;
    hosts.reaches(3, 1, None).await;
    hosts.holds(4, 1, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_asks_the_hosts_although_a_member_is_a_lone_node() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.shut_down(4).await;
    let inbox = start_stating(&mut hosts, 4).await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.become_idle().await;
    hosts.shut_down(3).await;
    inbox.lone_node(3.into());
    hosts.network.isolate(4);
    hosts.change(1, 1, remove(4)).await;
    sleep(50 * TIMEOUT).await;
    hosts.network.heal();
    hosts.reaches(4, 1, None).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_knows_of_its_removal_asks_again_as_soon_as_a_link_is_back() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.shut_down(4).await;
    let inbox = start_stating(&mut hosts, 4).await;
    hosts.change(1, 1, add_voter(4)).await;
    hosts.become_idle().await;

    hosts.network.isolate(4);
    hosts.change(1, 1, remove(4)).await;
    sleep(10 * TIMEOUT).await;

    // A late rejection tells the replica of its removal, while no link takes its question.
    let leader = hosts.node(1, 1).status().await.unwrap().raft;
    let rejection = Message {
        group: group(1),
        from: leader.id,
        incarnation: leader.incarnation,
        founding: leader.membership.founding(),
        to: 4.into(),
        term: leader.leadership.term,
        body: Body::PreVoteReply {
            granted: false,
            transfer: false,
            removed: Some(leader.membership_at),
        },
    };
    assert!(inbox.try_deliver_envelope(RecoveryEpoch::default(), rejection));
    // The test must end within ten election timeouts, after which the replica would ask anyway.
    sleep(5 * TIMEOUT).await;
    assert_eq!(hosts.state(4, 1).await, Some(GroupState::Leaderless));

    hosts.network.heal();
    sleep(2 * TIMEOUT).await;
    assert_eq!(hosts.state(4, 1).await, None);
}

#[tokio::test(start_paused = true)]
async fn an_earlier_removal_in_the_log_does_not_delete_a_replica_that_was_added_again() {
    let mut hosts = Hosts::unstarted(3);
    // The new replica commits the removal before it gets the entry that adds it.
    (
        hosts.config.append_bytes_max,
        hosts.config.in_flight_messages_max,
    ) = (4 << 10, 1);
    let hosts = hosts.and_groups(1).await;
    hosts.change(1, 1, remove(3)).await;
    hosts.reaches(3, 1, None).await;
    hosts.write(1..=1, 0..400).await;
    hosts.change(1, 1, add_voter(3)).await;
    hosts.holds(3, 1, 0..400).await;
    hosts.become_idle().await;
    assert_eq!(hosts.books[&3].calls(1), ["open", "delete", "open"]);
}

#[tokio::test(start_paused = true)]
async fn a_member_that_has_missed_an_addition_does_not_delete_the_new_replica() {
    let hosts = Hosts::with_groups(4, 1).await;
    hosts.change(1, 1, add_learner(4)).await;
    hosts.change(1, 1, remove(4)).await;
    hosts.become_idle().await;
    hosts.network.isolate(3);
    hosts.change(1, 1, add_learner(4)).await;
    hosts.reaches(4, 1, GroupState::Follower).await;
    let calls = hosts.books[&4].calls(1);
    hosts.network.heal();
    hosts.network.partition([1, 2], [3, 4]);
    sleep(20 * TIMEOUT).await;
    assert_eq!(hosts.books[&4].calls(1), calls);
}

#[tokio::test(start_paused = true)]
async fn nothing_of_a_deleted_replica_reaches_the_next_one() {
    let hosts = Hosts::unstarted(3);
    hosts.books[&3].state().may_block = true;
    let hosts = hosts.and_groups(1).await;
    let (former, gate) = (hosts.node(3, 1), hosts.books[&3].gate(1));
    gate.close();
    hosts.write(1..=1, 0..3).await;
    sleep(TIMEOUT).await;
    let host = hosts.host(3).clone();
    let discarded = tokio::spawn(async move { host.discard(group(1)).await });
    sleep(15 * TIMEOUT).await;
    // The former machine still applies its commands, though the leader keeps sending to the
    // replica.
    assert_eq!(hosts.books[&3].calls(1), ["open"]);
    gate.open();
    succeeds(discarded).await.unwrap();
    // The new one does not wait for a repeated invitation.
    sleep(TIMEOUT).await;
    assert_eq!(hosts.books[&3].calls(1), ["open", "delete", "open"]);
    hosts.write(1..=1, 3..5).await;
    hosts.holds(3, 1, 0..5).await;
    let next = hosts.node(3, 1);
    assert_ne!(next.identity().incarnation, former.identity().incarnation);
    let error = fails(former.propose("late")).await;
    assert_says(&error, "deleted");
    assert!(!matches!(error, ProposeError::NotLeader { .. }));
    drop(soon(former.shutdown()).await);
    hosts.become_idle().await;
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Follower));
}

#[tokio::test(start_paused = true)]
async fn a_discarded_replica_is_repaired_and_votes_again() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.write(1..=1, 0..3).await;
    succeeds(hosts.host(1).discard(group(1))).await;
    let create = hosts.host(1).create(group(1), members(3));
    let error = fails(create.into_future()).await;
    assert_matches!(error, GroupError::Deleted(_));
    hosts.holds(1, 1, 0..3).await;
    hosts.become_idle().await;
    hosts.crash(2).await;
    hosts.write(1..=1, 3..4).await;
}

#[tokio::test(start_paused = true)]
async fn a_destroyed_group_is_deleted_everywhere_and_its_id_is_not_used_again() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    hosts.crash(3).await;
    succeeds(hosts.host(2).destroy(group(1))).await;
    assert_eq!(hosts.state(2, 1).await, None);
    hosts.reaches(1, 1, None).await;
    hosts.crash(2).await;
    hosts.start(2).await;
    hosts.start(3).await;
    hosts.reaches(3, 1, None).await;
    for id in 1..=3 {
        let create = hosts.host(id).create(group(1), members(3));
        assert_matches!(fails(create.into_future()).await, GroupError::Deleted(_));
        let counts = hosts.counts(id).await;
        assert_eq!((counts.total(), counts.deleted), (1, 1));
    }
    hosts.write(2..=2, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_is_destroyed_through_a_replica_that_is_stopped() {
    let hosts = Hosts::with_groups(3, 1).await;
    succeeds(hosts.node(2, 1).shutdown()).await;
    hosts.become_idle().await;
    succeeds(hosts.host(2).destroy(group(1))).await;
    for id in 1..=3 {
        hosts.reaches(id, 1, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_did_not_start_does_not_pretend_to_destroy_its_group() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.crash(2).await;
    // The data of a lone node has no record, which would tell the bootstrap ID.
    hosts.disks[&2].open().put(group(1), &[]).unwrap();
    hosts.books[&2].state().failing.insert(1);
    hosts.start(2).await;
    hosts.books[&2].state().failing.clear();
    let error = fails(hosts.host(2).destroy(group(1))).await;
    assert_matches!(error, GroupError::NotDestroyed(_));
    succeeds(hosts.host(2).restart(group(1))).await;
    succeeds(hosts.host(2).destroy(group(1))).await;
    for id in 1..=3 {
        hosts.reaches(id, 1, None).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_that_has_never_had_a_leader_can_be_destroyed() {
    let mut hosts = Hosts::unstarted(3);
    hosts.start(1).await;
    hosts.start(2).await;
    let created = tokio::spawn(hosts.host(1).create(group(1), members(3)).into_future());
    hosts.reaches(2, 1, GroupState::Leaderless).await;
    succeeds(hosts.host(1).destroy(group(1))).await;
    assert_matches!(succeeds(created).await, Err(GroupError::Deleted(_)));
    hosts.reaches(2, 1, None).await;
}

#[tokio::test(start_paused = true)]
async fn hosts_that_share_no_group_any_more_send_nothing() {
    let hosts = Hosts::with_groups(3, 1).await;
    succeeds(hosts.host(1).destroy(group(1))).await;
    sleep(5 * TIMEOUT).await;
    let before = hosts.network.counts();
    sleep(5 * TIMEOUT).await;
    assert_eq!(hosts.network.counts(), before);
    succeeds(hosts.host(2).create(group(2), members(3)).into_future()).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_without_the_replica_says_so() {
    let hosts = Hosts::with_groups(1, 0).await;
    let (host, absent) = (hosts.host(1), group(1));
    assert_matches!(fails(host.destroy(absent)).await, GroupError::Unknown(_));
    assert_matches!(fails(host.discard(absent)).await, GroupError::Unknown(_));
    assert_matches!(fails(host.restart(absent)).await, GroupError::Unknown(_));
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_is_not_deleted_blocks_its_group_until_it_is() {
    let hosts = Hosts::with_groups(3, 1).await;
    let host = hosts.host(3);
    hosts.books[&3].state().failing.insert(1);
    let error = fails(host.discard(group(1))).await;
    assert_matches!(error, GroupError::NotDeleted { .. });
    sleep(15 * TIMEOUT).await;
    let summary = host.group(group(1)).await.unwrap().unwrap();
    assert_says(summary.problem.unwrap(), "told to fail");
    assert_matches!(fails(host.restart(group(1))).await, GroupError::Deleted(_));
    hosts.books[&3].state().failing.clear();
    hosts.reaches(3, 1, GroupState::Follower).await;
    assert_eq!(hosts.books[&3].calls(1), ["open", "delete", "open"]);
}

#[tokio::test(start_paused = true)]
async fn a_crash_at_any_step_of_a_deletion_repeats_it() {
    // The steps after the tombstone are the erasure, and the mark that the deletion is complete.
    for (changes, deletions) in [(1, 1), (2, 2)] {
        let mut hosts = Hosts::with_groups(3, 1).await;
        hosts.write(1..=1, 0..3).await;
        hosts.disks[&3].state().changes_left = Some(changes);
        hosts.change(1, 1, remove(3)).await;
        assert_matches!(soon(hosts.host(3).stopped()).await, StopReason::Store(_));
        hosts.crash(3).await;
        hosts.disks[&3].state().changes_left = None;
        hosts.network.partition([1, 2], [3]);
        hosts.start(3).await;
        hosts.reaches(3, 1, None).await;
        assert_eq!(hosts.books[&3].calls(1)[1..], vec!["delete"; deletions]);
        hosts.crash(3).await;
        assert!(is_erased(&hosts, 3, 1));
        hosts.start(3).await;
        assert_eq!(hosts.books[&3].calls(1).len(), 1 + deletions);
    }
}
