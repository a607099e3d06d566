//! Drain, rebalance and shutdown.

use raft_core::MembershipChange;
use raft_core::host::{GroupError, GroupState};
use raft_core::membership::Priority;
use raft_core::message::Body;
use raft_core::node::StopReason;
use raft_test_support::{
    Hosts, TIMEOUT, assert_matches, fails, group, id, members, soon, succeeds,
};
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn a_rebalance_spreads_the_leaders_and_a_second_one_moves_none() {
    let hosts = Hosts::with_groups(3, 30).await;
    let moved = succeeds(hosts.host(1).rebalance()).await;
    hosts.become_idle().await;
    assert_eq!(hosts.counts(1).await.leader, 30 - moved);
    for id in 1..=3 {
        assert_matches!(hosts.counts(id).await.leader, 5..=15);
        assert_eq!(succeeds(hosts.host(id).rebalance()).await, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_respects_priorities() {
    let hosts = Hosts::with_groups(3, 6).await;
    for number in 1..=6 {
        let change = MembershipChange::new().set_priority(1, Priority::new(200));
        hosts.change(1, number, change).await;
    }
    hosts.become_idle().await;
    assert_eq!(succeeds(hosts.host(1).rebalance()).await, 0);
    // A drain overrides them, and the groups become idle although their preferred voter does not
    // lead.
    assert_eq!(succeeds(hosts.host(1).drain()).await, 0);
    sleep(20 * TIMEOUT).await;
    hosts.become_idle().await;
    assert_eq!(hosts.counts(1).await.leader, 0);
    succeeds(hosts.host(1).resume()).await;
    hosts.lead(1..=1, 6).await;
}

#[tokio::test(start_paused = true)]
async fn a_drained_host_leads_nothing_until_it_resumes() {
    let hosts = Hosts::with_groups(3, 12).await;
    assert_eq!(succeeds(hosts.host(1).drain()).await, 0);
    hosts.become_idle().await;
    assert!(hosts.status(1).await.is_draining && hosts.status(2).await.peers[0].is_draining);
    for id in [2, 3] {
        succeeds(hosts.host(id).rebalance()).await;
    }
    hosts.write(1..=12, 0..1).await;
    assert_eq!(hosts.counts(1).await.follower, 12);
    succeeds(hosts.host(1).resume()).await;
    hosts.become_idle().await;
    for id in [2, 3] {
        succeeds(hosts.host(id).rebalance()).await;
    }
    assert!(hosts.counts(1).await.leader > 0);
}

#[tokio::test(start_paused = true)]
async fn a_drained_host_leaves_the_election_to_the_others() {
    let mut hosts = Hosts::with_groups(3, 12).await;
    succeeds(hosts.host(2).drain()).await;
    hosts.crash(1).await;
    hosts.lead(3..=3, 12).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_drained_host_leads_a_group_in_which_no_other_voter_can_be_elected() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    succeeds(hosts.host(2).drain()).await;
    hosts.network.isolate(3);
    hosts.write(1..=1, 0..1).await;
    hosts.crash(1).await;
    hosts.holds(3, 1, 0..1).await;
    hosts.lead(3..=3, 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_drain_counts_the_groups_that_have_no_successor() {
    let hosts = Hosts::with_groups(3, 3).await;
    succeeds(hosts.host(1).create(group(9), members(1)).into_future()).await;
    assert_eq!(succeeds(hosts.host(1).drain()).await, 1);
    assert_eq!(hosts.state(1, 9).await, Some(GroupState::Leader));
}

#[tokio::test(start_paused = true)]
async fn groups_have_leaders_and_are_idle_when_every_host_is_drained() {
    let hosts = Hosts::with_groups(3, 3).await;
    for id in 1..=3 {
        succeeds(hosts.host(id).drain()).await;
    }
    hosts.write(1..=3, 0..1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_hands_over_every_leadership_without_an_election_timeout() {
    let mut hosts = Hosts::with_groups(3, 12).await;
    let (host, node) = (hosts.host(1).clone(), hosts.node(1, 1));
    hosts.shut_down(1).await;
    assert_eq!(
        hosts.counts(2).await.leader + hosts.counts(3).await.leader,
        12
    );
    hosts.become_idle().await;
    assert_eq!(hosts.total(|it| it.election_timeouts).await, 0);
    assert!(!hosts.network.is_attached(1) && host.node(group(1)).is_none());
    assert_matches!(soon(node.stopped()).await, StopReason::Shutdown);
    assert_matches!(fails(host.status()).await, StopReason::Shutdown);
    let error = fails(host.create(group(99), members(1)).into_future()).await;
    assert_matches!(error, GroupError::Stopped(StopReason::Shutdown));
    succeeds(host.shutdown()).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_that_is_cut_off_shuts_down_soon() {
    let mut hosts = Hosts::with_groups(3, 3).await;
    hosts.network.isolate(1);
    let began = Instant::now();
    hosts.shut_down(1).await;
    assert!(began.elapsed() < 20 * TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_answers_a_creation_that_waits() {
    let mut hosts = Hosts::with_groups(1, 0).await;
    let created = tokio::spawn(hosts.host(1).create(group(1), members(3)).into_future());
    hosts.reaches(1, 1, GroupState::Leaderless).await;
    hosts.shut_down(1).await;
    assert_matches!(succeeds(created).await, Err(GroupError::Stopped(_)));
}

#[tokio::test(start_paused = true)]
async fn a_host_runs_until_its_last_handle_and_that_of_its_last_replica_are_dropped() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    let node = hosts.node(1, 1);
    hosts.running.remove(&1);
    sleep(3 * TIMEOUT).await;
    succeeds(node.propose("line 0")).await;
    drop(node);
    hosts.until(async || !hosts.network.is_attached(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_host_that_shuts_down_wins_no_election_and_cannot_be_resumed() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.campaigns_max = 1;
    let hosts = hosts.and_groups(40).await;
    let other = succeeds(hosts.host(2).create(group(99), members(3)).into_future()).await;
    hosts.become_idle().await;
    // The transfers fail, which makes the shutdown last. Only host 1 could be elected.
    hosts.network.lose_when(|it| match it.body {
        Body::PrepareToLead | Body::TimeoutNow => true,
        Body::PreVote { .. } => it.from != id(1),
        _ => false,
    });
    let host = hosts.host(1).clone();
    tokio::spawn(async move { host.shutdown().await });
    succeeds(other.shutdown()).await;
    succeeds(hosts.host(1).resume()).await;
    sleep(25 * TIMEOUT).await;
    assert!(hosts.status(1).await.is_draining);
    assert_eq!(hosts.state(1, 99).await, Some(GroupState::Leaderless));
}

#[tokio::test(start_paused = true)]
async fn a_rebalance_keeps_to_the_rate_of_retries() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.retries_per_second = 10;
    let hosts = hosts.and_groups(30).await;
    let host = hosts.host(1).clone();
    tokio::spawn(async move { host.rebalance().await });
    sleep(2 * TIMEOUT).await;
    assert_matches!(hosts.counts(1).await.leader, 22..=29);
}
