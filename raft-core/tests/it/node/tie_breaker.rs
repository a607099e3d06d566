//! Two sites with a voter each, and a third voter with the lowest priority, as
//! `docs/operate/resize.md` describes them.

use raft_core::MembershipChange;
use raft_core::config::Config;
use raft_core::membership::Priority;
use raft_core::node::{NodeEvent, RoleName};
use raft_test_support::{Book, Cluster, cluster_test, happens, leads, lines, succeeds};

const TIE_BREAKER: u64 = 3;

/// Returns the site that leads, and the other one.
async fn start() -> (Cluster, u64, u64) {
    let mut config = Config::default();
    config.trailing_entries = 0;
    config.snapshots_retained = 1;
    let cluster = Cluster::start_with(3, config, Book::new).await;

    let lowest = MembershipChange::new().set_priority(TIE_BREAKER, Priority::LEAST);
    let first = cluster.leader().await;
    succeeds(cluster.node(first).change_membership(lowest)).await;

    let leader = cluster.leader_other_than(TIE_BREAKER).await;
    let other = if leader == 1 { 2 } else { 1 };
    (cluster, leader, other)
}

#[cluster_test(start_paused = true)]
async fn either_site_leads_when_the_other_is_lost() {
    let (mut cluster, mut leader, mut other) = start().await;

    for round in 0..4 {
        cluster.write(leader, round..round + 1).await;
        cluster.all_reach(&lines(0..round + 1)).await;

        // A stop would hand the leadership over.
        cluster.network.isolate(leader);
        leads(cluster.node(other)).await;

        cluster.stop_node(leader).await;
        cluster.network.heal();
        cluster.start_node(leader).await;
        cluster.all_reach(&lines(0..round + 1)).await;
        (leader, other) = (other, leader);
    }
}

/// This is why a tie-breaker needs the real state machine.
#[cluster_test(start_paused = true)]
async fn the_tie_breaker_gives_a_site_the_state_that_it_lacks_and_then_the_leadership() {
    let (mut cluster, lost, behind) = start().await;
    cluster.stop_node(behind).await;
    cluster.write(lost, 0..20).await;
    cluster.all_reach(&lines(0..20)).await;
    cluster.snapshot_all().await;

    let mut events = cluster.node(TIE_BREAKER).events();
    cluster.network.isolate(lost);
    cluster.stop_node(lost).await;
    cluster.start_node(behind).await;

    let has_led = |event: &NodeEvent| matches!(event, NodeEvent::LeadershipChanged(now) if now.role == RoleName::Leader);
    happens(&mut events, has_led).await;
    happens(&mut events, |event| {
        matches!(event, NodeEvent::SnapshotSent { .. })
    })
    .await;

    leads(cluster.node(behind)).await;
    cluster.write(behind, 20..21).await;
    cluster.book(behind).reaches(&lines(0..21)).await;
}
