//! State machines and disks that fail or stall.

use raft_core::host::{GroupError, GroupState};
use raft_core::node::StopReason;
use raft_test_support::{
    Hosts, TIMEOUT, assert_matches, assert_says, fails, group, members, soon, succeeds,
};
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_machine_that_fails_or_panics_stops_only_its_replica() {
    for (command, may_block) in [
        ("fail", false),
        ("panic", false),
        ("fail", true),
        ("panic", true),
    ] {
        let hosts = Hosts::unstarted(3);
        hosts.books[&1].state().may_block = may_block;
        let hosts = hosts.and_groups(2).await;
        let node = hosts.node(1, 1);
        fails(node.propose(command)).await;
        assert_says(soon(node.stopped()).await, &format!("told to {command}"));
        let summary = hosts.host(1).group(group(1)).await.unwrap().unwrap();
        assert_eq!(summary.state, GroupState::Stopped);
        assert_says(summary.problem.unwrap(), &format!("told to {command}"));
        assert!(hosts.host(1).node(group(1)).is_none());
        hosts.write(2..=2, 0..2).await;
        hosts.holds(3, 2, 0..2).await;
        assert_eq!(hosts.status(1).await.unapplied_bytes, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_group_whose_stores_fail_stops_only_its_replica() {
    let hosts = Hosts::with_groups(3, 2).await;
    let node = hosts.node(2, 1);
    hosts.disks[&2].stores.group(group(1)).fail_writes();
    hosts.write(1..=2, 0..2).await;
    assert_matches!(soon(node.stopped()).await, StopReason::Store(_));
    hosts.holds(2, 2, 0..2).await;
    hosts.become_idle().await;
    sleep(hosts.config.disk_stall_timeout).await;
    assert!(!hosts.status(2).await.disk_is_stalled);
}

#[tokio::test(start_paused = true)]
async fn a_failed_commit_stops_the_host_and_is_named_to_everybody() {
    let mut hosts = Hosts::with_groups(3, 2).await;
    let (writer, idle) = (hosts.node(1, 1), hosts.node(1, 2));
    hosts.disks[&1].stores.fail_commits();
    assert_says(fails(writer.propose("line 0")).await, "the device failed");
    assert_says(soon(idle.stopped()).await, "the device failed");
    let host = hosts.running.remove(&1).unwrap();
    assert_matches!(fails(host.shutdown()).await, StopReason::Store(_));
    let error = fails(host.create(group(3), members(1)).into_future()).await;
    assert_matches!(error, GroupError::Stopped(StopReason::Store(_)));
    hosts.lead(2..=3, 2).await;
}

#[tokio::test(start_paused = true)]
async fn a_stopped_replica_stays_stopped_until_it_is_restarted() {
    let hosts = Hosts::with_groups(3, 1).await;
    let former = hosts.node(3, 1);
    succeeds(former.shutdown()).await;
    hosts.write(1..=1, 0..2).await;
    sleep(15 * TIMEOUT).await;
    hosts.become_idle().await;
    assert_eq!(hosts.state(3, 1).await, Some(GroupState::Stopped));
    hosts.books[&3].state().failing.insert(1);
    let error = fails(hosts.host(3).restart(group(1))).await;
    assert_matches!(error, GroupError::NotStarted { .. });
    hosts.books[&3].state().failing.clear();
    let next = succeeds(hosts.host(3).restart(group(1))).await;
    assert_eq!(next.identity(), former.identity());
    hosts.holds(3, 1, 0..2).await;
    assert_matches!(fails(former.status()).await, StopReason::Shutdown);
}

/// Three hosts with idle groups, whose leader has a log thread.
async fn with_log_thread(groups: u64) -> Hosts {
    let hosts = Hosts::unstarted(3);
    hosts.disks[&1].state().may_block = true;
    hosts.and_groups(groups).await
}

#[tokio::test(start_paused = true)]
async fn a_host_whose_disk_stalls_gives_up_its_idle_groups_too() {
    let hosts = with_log_thread(4).await;
    hosts.disks[&1].gate.close();
    let node = hosts.node(1, 1);
    tokio::spawn(async move { node.propose("line 0").await });
    hosts.lead(2..=3, 4).await;
    let status = hosts.status(1).await;
    assert!(status.disk_is_stalled && status.groups.leader == 0);
    hosts.write(2..=2, 0..1).await;
    hosts.disks[&1].gate.open();
    hosts.holds(1, 2, 0..1).await;
    hosts.become_idle().await;
    assert!(!hosts.status(1).await.disk_is_stalled);
}

#[tokio::test(start_paused = true)]
async fn no_replica_on_a_stalled_disk_is_fit_to_serve_whether_busy_or_idle() {
    let hosts = with_log_thread(2).await;
    let fitness = |host| [1, 2].map(|group| hosts.node(host, group).is_fit_to_serve());

    hosts.disks[&1].gate.close();
    let node = hosts.node(1, 1);
    tokio::spawn(async move { node.propose("line 0").await });
    hosts.lead(2..=3, 2).await;
    sleep(TIMEOUT).await;
    assert_eq!(fitness(1), [false, false]);
    assert_eq!(fitness(2), [true, true]);

    hosts.disks[&1].gate.open();
    hosts.become_idle().await;
    assert_eq!(fitness(1), [true, true]);
}

#[tokio::test(start_paused = true)]
async fn short_stalls_of_the_disk_change_no_leader() {
    let hosts = with_log_thread(4).await;
    let changes = hosts.total(|it| it.leader_changes).await;
    for number in 1..=4 {
        hosts.disks[&1].gate.close();
        let node = hosts.node(1, number);
        let written = tokio::spawn(async move { node.propose("line 0").await });
        sleep(hosts.config.disk_stall_timeout / 2).await;
        hosts.disks[&1].gate.open();
        succeeds(written).await.unwrap();
        sleep(TIMEOUT).await;
    }
    // A disk that stalls while nothing is written concerns nobody.
    hosts.become_idle().await;
    hosts.disks[&1].gate.close();
    sleep(2 * hosts.config.disk_stall_timeout).await;
    hosts.disks[&1].gate.open();
    assert_eq!(hosts.total(|it| it.leader_changes).await, changes);
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_machine_hangs_hands_over_only_that_group() {
    let hosts = Hosts::unstarted(3);
    hosts.books[&1].state().may_block = true;
    let hosts = hosts.and_groups(2).await;
    hosts.books[&1].gate(1).close();
    let node = hosts.node(1, 1);
    tokio::spawn(async move { node.propose("line 0").await });
    hosts.reaches(1, 1, GroupState::Follower).await;
    hosts.write(1..=1, 1..2).await;
    assert_eq!(hosts.leader(2).await, 1);
    hosts.books[&1].gate(1).open();
    hosts.holds(1, 1, 0..2).await;
    hosts.become_idle().await;
}
