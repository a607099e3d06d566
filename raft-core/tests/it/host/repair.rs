//! Replicas that do not start, or start slowly, and the host's own remedies.

use raft_core::host::{GroupError, GroupState};
use raft_core::id::RecoveryEpoch;
use raft_core::message::Body;
use raft_core::recover::{force_membership, plan};
use raft_core::store::{HostStore as _, StableKey};
use raft_test_support::{
    Hosts, TIMEOUT, add_learner, add_voter, assert_matches, fails, group, members, remove, succeeds,
};
use tokio::runtime::Handle;
use tokio::time::sleep;

/// Hosts that may repair their replicas, with three lines in group 1 on the first three.
async fn self_repairing(size: u64) -> Hosts {
    let hosts = Hosts::unstarted(size);
    for disk in hosts.disks.values() {
        disk.state().may_repair = true;
    }
    let hosts = hosts.and_groups(1).await;
    hosts.write(1..=1, 0..3).await;
    hosts.become_idle().await;
    hosts
}

/// Replaces the stored term and vote of a stopped replica, and returns the former record.
fn replace_hard_state(hosts: &Hosts, id: u64, record: &[u8]) -> Vec<u8> {
    let mut stable = hosts.disks[&id].stores.group(group(1)).open().stable;
    let former = stable.get(StableKey::HardState).unwrap().unwrap();
    stable.set(StableKey::HardState, record).unwrap();
    former
}

/// Stops a replica, and lets its next start find corruption. Returns the intact record.
async fn corrupt(hosts: &Hosts, id: u64) -> Vec<u8> {
    succeeds(hosts.node(id, 1).shutdown()).await;
    let intact = replace_hard_state(hosts, id, b"");
    let error = fails(hosts.host(id).restart(group(1))).await;
    assert_matches!(error, GroupError::NotStarted { ref source, .. } if source.is_damage());
    intact
}

/// Makes host 1, which is down, the only member of group 1.
fn recover_on_first_host(hosts: &Hosts) -> RecoveryEpoch {
    let mut stores = hosts.disks[&1].open().open(group(1)).unwrap();
    let plan = plan(&stores, members(1)).unwrap();
    force_membership(&mut stores, &plan).unwrap();
    plan.epoch
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_replica_is_replaced_three_times_and_then_stays_stopped() {
    let hosts = self_repairing(3).await;
    for _ in 0..3 {
        corrupt(&hosts, 3).await;
        hosts.reaches(3, 1, GroupState::Follower).await;
        hosts.holds(3, 1, 0..3).await;
        hosts.become_idle().await;
    }
    corrupt(&hosts, 3).await;
    sleep(30 * TIMEOUT).await;
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Stopped));
}

#[tokio::test(start_paused = true)]
async fn the_failed_attempts_of_a_repair_count_once() {
    let mut hosts = self_repairing(3).await;
    for id in [3, 2, 1] {
        hosts.crash(id).await;
    }
    // A replica from before a recovery is deleted only with a copy, for which there is no room.
    recover_on_first_host(&hosts);
    hosts.limits.set_aside_bytes_max = 1;
    hosts.start_all().await;
    // The replicas that were given up still are a quorum.
    hosts.lead(2..=3, 1).await;
    hosts.write(1..=1, 3..4).await;
    corrupt(&hosts, 3).await;
    hosts.change(1, 1, add_learner(3)).await;
    sleep(100 * TIMEOUT).await;
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Stopped));
    succeeds(hosts.host(3).erase(group(1))).await;
    hosts.holds(3, 1, 0..4).await;

    corrupt(&hosts, 3).await;
    hosts.write(1..=1, 4..5).await;
    hosts.holds(3, 1, 0..5).await;
}

#[tokio::test(start_paused = true)]
async fn corrupt_replicas_stay_while_the_leader_has_no_quorum_without_them() {
    let hosts = self_repairing(3).await;
    // The leader's invitations reach the hosts after the corruption is found, and before it steps
    // down.
    hosts.network.lose_when(|_| true);
    let records = [(2, corrupt(&hosts, 2).await), (3, corrupt(&hosts, 3).await)];
    hosts.network.heal();
    sleep(30 * TIMEOUT).await;
    assert_eq!(hosts.total(|it| it.groups_deleted).await, 0);
    for (id, intact) in records {
        replace_hard_state(&hosts, id, &intact);
        succeeds(hosts.host(id).restart(group(1))).await;
    }
    hosts.write(1..=1, 3..4).await;
}

#[tokio::test(start_paused = true)]
async fn a_corrupt_replica_stays_until_the_quorum_without_it_is_committed() {
    let mut hosts = self_repairing(4).await;
    hosts.change(1, 1, add_voter(4)).await;
    hosts.become_idle().await;
    hosts.crash(4).await;
    hosts
        .network
        .lose_when(|message| matches!(message.body, Body::Append { .. }));
    let leader = hosts.node(1, 1);
    tokio::spawn(async move { leader.change_membership(remove(4)).await });
    sleep(TIMEOUT).await;

    // Hosts 1 and 2 are a quorum only in the membership that the leader alone has.
    corrupt(&hosts, 3).await;
    sleep(10 * TIMEOUT).await;
    assert_eq!(hosts.total(|it| it.groups_deleted).await, 0);

    hosts.network.heal();
    hosts.reaches(3, 1, GroupState::Follower).await;
    hosts.holds(3, 1, 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn an_emptied_replica_joins_its_group_after_a_recovery() {
    let mut hosts = self_repairing(3).await;
    for id in [3, 2, 1] {
        hosts.crash(id).await;
    }
    hosts.disks[&2].open().erase(group(1)).unwrap();
    let epoch = recover_on_first_host(&hosts);
    hosts.start_all().await;
    hosts.write(1..=1, 3..4).await;
    hosts.change(1, 1, add_voter(2)).await;
    hosts.holds(2, 1, 0..4).await;
    assert_eq!(hosts.node(2, 1).identity().epoch, epoch);
    // A replica with data may have entries that the recovery has given up.
    assert_ne!(hosts.node(3, 1).identity().epoch, epoch);
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_does_not_open_is_tried_again() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.shut_down(3).await;
    hosts.books[&3].state().failing.insert(1);
    hosts.start(3).await;
    hosts.write(1..=1, 0..1).await;
    sleep(10 * TIMEOUT).await;
    hosts.books[&3].state().failing.clear();
    hosts.holds(3, 1, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn a_machine_that_opens_slowly_delays_no_other_group() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    for id in [2, 3] {
        hosts.shut_down(id).await;
        hosts.books[&id].state().may_block = true;
        hosts.books[&id].opening(2).close();
    }
    let waiting = tokio::spawn(hosts.builder(2).runtime(Handle::current()).start());
    let builder = hosts.builder(3).wait_for_slow_replicas(false);
    let host = succeeds(builder.runtime(Handle::current()).start()).await;
    hosts.running.insert(3, host);

    // Group 1 opens on a real thread, so by the paused clock it may be slow too.
    let has_started = async || hosts.host(3).node(group(1)).is_some();
    hosts.until(has_started).await;
    succeeds(hosts.node(3, 1).watch().wait_for(|it| it.leader.is_some())).await;
    assert_eq!(hosts.state(3, 2).await, Some(GroupState::Starting));
    assert!(!waiting.is_finished());
    for id in [2, 3] {
        hosts.books[&id].opening(2).open();
    }
    hosts.running.insert(2, succeeds(waiting).await.unwrap());
    hosts.write(1..=2, 0..1).await;
    hosts.holds(3, 2, 0..1).await;
}
