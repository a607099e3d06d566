//! A host paces the work of events that hit many groups at once, such as the failure or the return
//! of a different host.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::host::{GroupState, HostEvent};
use raft_core::message::{Body, Message};
use raft_core::node::RoleName;
use raft_test_support::{Disk, Hosts, TIMEOUT, group, id, members, soon, succeeds};
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn a_cut_between_the_leader_and_one_follower_costs_only_the_rate_of_retries() {
    for groups in [20, 60] {
        let mut hosts = Hosts::unstarted(3);
        hosts.limits.retries_per_second = 10;
        let hosts = hosts.and_groups(groups).await;
        hosts.network.cut(1, 2);
        sleep(10 * TIMEOUT).await;
        // Each retry is a pre-vote and its rejection.
        let messages = hosts.messages_during(Duration::from_secs(3)).await;
        assert!((1..=2 * 31).contains(&messages), "{messages}");
        assert_eq!(hosts.counts(1).await.leader as u64, groups);
        assert_eq!(hosts.status(3).await.counters.leader_changes, groups);
        hosts.network.heal();
        hosts.become_idle().await;
        assert_eq!(hosts.counts(2).await.follower as u64, groups);
    }
}

#[tokio::test(start_paused = true)]
async fn a_host_that_reaches_nobody_stops_campaigning() {
    let hosts = Hosts::with_groups(3, 10).await;
    hosts.network.isolate(3);
    sleep(15 * TIMEOUT).await;
    let before = hosts.status(3).await.counters.election_timeouts;
    assert_eq!(hosts.messages_during(10 * TIMEOUT).await, 0);
    assert_eq!(hosts.status(3).await.counters.election_timeouts, before);
}

#[tokio::test(start_paused = true)]
async fn a_link_of_many_groups_that_breaks_for_a_moment_breaks_only_once() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.campaigns_max = 8;
    let hosts = hosts.and_groups(300).await;
    let before = hosts.total(|it| it.messages_sent).await;
    hosts.network.cut(1, 2);
    hosts
        .until(async || hosts.total(|it| it.links_ended).await == 2)
        .await;
    hosts.network.heal();
    hosts.become_idle().await;
    assert_eq!(hosts.total(|it| it.links_ended).await, 2);
    assert_eq!(hosts.counts(1).await.leader, 300);
    assert_eq!(hosts.counts(2).await.follower, 300);
    let messages = hosts.total(|it| it.messages_sent).await - before;
    assert!(messages <= 300 * 20, "{messages}");
}

/// Three hosts that have crashed with this number of groups.
async fn crashed(groups: u64) -> Hosts {
    let mut hosts = Hosts::with_groups(3, groups).await;
    for id in [3, 2, 1] {
        hosts.crash(id).await;
    }
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_cold_start_has_a_bounded_number_of_elections_under_way() {
    let mut hosts = crashed(40).await;
    hosts.limits.campaigns_max = 4;
    // No election ends, so each keeps its permit for an election timeout.
    hosts.network.lose_when(|_| true);
    // A blocking task stops the paused clock. Elections before the other hosts are up would need no
    // permit.
    let (release, held) = std::sync::mpsc::channel::<()>();
    tokio::task::spawn_blocking(move || held.recv());
    hosts.start_all().await;
    drop(release);
    sleep(3 * TIMEOUT).await;
    let status = hosts.status(1).await;
    assert_eq!(status.campaigns, 4);
    assert!(status.campaigns_waiting >= 30, "{status:?}");
    assert!(status.counters.election_timeouts <= 3 * 4, "{status:?}");
    hosts.network.heal();
    hosts.lead(1..=3, 40).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn groups_that_start_together_have_their_election_timeouts_at_different_times() {
    let mut hosts = crashed(30).await;
    hosts.start(1).await;
    let (mut events, mut groups, mut times) =
        (hosts.host(1).events(), BTreeSet::new(), BTreeSet::new());
    while groups.len() < 30 {
        if let HostEvent::LeadershipChanged { group, leadership } =
            soon(events.next()).await.unwrap()
            && leadership.role == RoleName::PreCandidate
            && groups.insert(group)
        {
            times.insert(Instant::now());
        }
    }
    assert!(times.len() >= 15, "{}", times.len());
}

#[tokio::test(start_paused = true)]
async fn a_host_that_returns_with_every_group_behind_catches_up_while_writes_go_on() {
    let mut hosts = Hosts::unstarted(3);
    (hosts.limits.catch_ups_max, hosts.limits.in_flight_bytes_max) = (1, 1);
    (
        hosts.config.trailing_entries,
        hosts.config.snapshots_retained,
    ) = (0, 1);
    let mut hosts = hosts.and_groups(12).await;
    hosts.crash(3).await;
    hosts.write(1..=12, 0..4).await;
    hosts.become_idle().await;
    for number in 1..=6 {
        soon(hosts.node(1, number).snapshot()).await.unwrap();
    }
    hosts.start(3).await;
    hosts.write(1..=12, 4..5).await;
    for number in 1..=12 {
        hosts.holds(3, number, 0..5).await;
    }
    hosts.become_idle().await;
    let counts = hosts.counts(1).await;
    assert_eq!((counts.leader, counts.behind), (12, 0));
}

/// Loses the appends to host 3. Returns the heartbeats that are sent from now on.
fn keep_host_3_behind(hosts: &Hosts) -> Arc<Mutex<Vec<Message>>> {
    let heartbeats = Arc::new(Mutex::new(Vec::new()));
    let sent = Arc::clone(&heartbeats);
    hosts.network.lose_when(move |message| {
        if matches!(message.body, Body::Heartbeat { .. }) {
            sent.lock().push(message.clone());
        }
        message.to == id(3) && matches!(message.body, Body::Append { .. })
    });
    heartbeats
}

#[tokio::test(start_paused = true)]
async fn a_write_that_waits_for_a_follower_adds_few_heartbeats() {
    let hosts = Hosts::with_groups(3, 1).await;
    let heartbeats = keep_host_3_behind(&hosts);
    hosts.write(1..=1, 0..1).await;
    // These are 60 heartbeat intervals.
    sleep(10 * TIMEOUT).await;
    let sent = heartbeats.lock().clone();
    let [current, behind] = [2, 3].map(|to| sent.iter().filter(|it| it.to == id(to)).count());
    assert_eq!(current, 0, "the link tells the commit");
    assert!((10..=20).contains(&behind), "{behind}");
    hosts.network.heal();
    hosts.holds(3, 1, 0..1).await;
}

/// Host 3 has missed a write to each of 40 groups of host 1, and is down. Host 2 leads group 41,
/// which it shares with host 1.
async fn with_host_3_behind() -> Hosts {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.campaigns_max = 2;
    let mut hosts = hosts.and_groups(40).await;
    succeeds(hosts.host(2).create(group(41), members(2)).into_future()).await;
    hosts.crash(3).await;
    hosts.write(1..=40, 0..1).await;
    hosts.become_idle().await;
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_host_that_returns_is_sent_further_groups_only_as_it_catches_up() {
    let mut hosts = with_host_3_behind().await;
    let heartbeats = keep_host_3_behind(&hosts);
    hosts.start(3).await;
    sleep(TIMEOUT * 3 / 4).await;
    let sent = heartbeats.lock().clone();
    assert_eq!(BTreeSet::from_iter(sent.iter().map(|it| it.group)).len(), 2);
    hosts.network.heal();
    for number in 1..=40 {
        hosts.holds(3, number, 0..1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn leaders_that_wait_for_a_returning_host_delay_no_failover() {
    let mut hosts = with_host_3_behind().await;
    keep_host_3_behind(&hosts);
    hosts.start(3).await;
    sleep(TIMEOUT / 2).await;
    assert_eq!(hosts.state(1, 41).await, Some(GroupState::Follower));
    hosts.network.isolate(2);
    sleep(4 * TIMEOUT).await;
    assert_eq!(hosts.state(1, 41).await, Some(GroupState::Leaderless));
}

#[tokio::test(start_paused = true)]
async fn an_emptied_host_is_sent_further_groups_only_as_it_is_repaired() {
    let mut hosts = with_host_3_behind().await;
    hosts.disks.insert(3, Disk::default());
    keep_host_3_behind(&hosts);
    hosts.start(3).await;
    hosts
        .until(async || hosts.counts(3).await.total() > 0)
        .await;
    sleep(TIMEOUT / 2).await;
    assert_eq!(hosts.counts(3).await.total(), 2);
    hosts.network.heal();
    for number in 1..=40 {
        hosts.holds(3, number, 0..1).await;
    }
}
