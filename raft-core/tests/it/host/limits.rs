//! The limits of a whole host, and each group's share of them.

use raft_core::host::{GroupError, GroupState};
use raft_core::id::LogIndex;
use raft_core::message::Body;
use raft_core::node::ProposeError;
use raft_test_support::{
    Hosts, POLL, TIMEOUT, add_learner, assert_matches, assert_says, fails, group, id, members,
    succeeds,
};
use tokio::time::sleep;

#[tokio::test(start_paused = true)]
async fn a_full_host_declines_replicas_until_it_has_room() {
    let mut hosts = Hosts::with_groups(4, 1).await;
    hosts.limits.groups_max = 1;
    hosts.shut_down(4).await;
    hosts.start(4).await;
    let create = |number| {
        hosts
            .host(4)
            .create(group(number), members(4))
            .into_future()
    };
    succeeds(create(2)).await;
    assert_matches!(
        fails(create(3)).await,
        GroupError::TooMany { groups_max: 1 }
    );
    hosts.change(1, 1, add_learner(4)).await;
    sleep(3 * TIMEOUT).await;
    assert_eq!(hosts.state(4, 1).await, None);
    succeeds(hosts.host(4).destroy(group(2))).await;
    hosts.reaches(4, 1, GroupState::Follower).await;
}

#[tokio::test(start_paused = true)]
async fn stored_replicas_start_beyond_the_limit() {
    let mut hosts = Hosts::with_groups(3, 3).await;
    hosts.shut_down(3).await;
    hosts.limits.groups_max = 1;
    hosts.start(3).await;
    hosts
        .until(async || hosts.counts(3).await.follower == 3)
        .await;
}

#[tokio::test(start_paused = true)]
async fn only_a_group_above_its_share_of_unapplied_bytes_is_overloaded() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.unapplied_bytes_max = 10_000;
    let hosts = hosts.and_groups(2).await;
    (hosts.network).lose_when(|it| it.group == group(1) && matches!(it.body, Body::Append { .. }));
    let propose = |_| {
        let node = hosts.node(1, 1);
        tokio::spawn(async move { node.propose("x".repeat(1_000)).await })
    };
    let proposed: Vec<_> = (0..20).map(propose).collect();
    sleep(POLL).await;
    assert_matches!(hosts.status(1).await.unapplied_bytes, 8_000..=11_000);
    let error = fails(hosts.node(1, 1).propose("x".repeat(1_000))).await;
    assert_matches!(error, ProposeError::Overloaded);
    let several = hosts
        .node(1, 2)
        .propose_many(vec!["x".repeat(1_000).into(); 4])
        .await;
    assert!(several.iter().all(Result::is_ok), "{several:?}");
    hosts.network.heal();
    for proposed in proposed {
        assert_matches!(
            succeeds(proposed).await,
            Ok(_) | Err(ProposeError::Overloaded)
        );
    }
    // Each group may have one proposal of any size.
    succeeds(hosts.node(1, 1).propose("x".repeat(20_000))).await;
}

#[tokio::test(start_paused = true)]
async fn entries_for_a_follower_that_lags_leave_the_memory_at_the_limit() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.cached_bytes_max = 1_000;
    let hosts = hosts.and_groups(2).await;
    (hosts.network).lose_when(|it| it.to == id(3) && matches!(it.body, Body::Append { .. }));
    hosts.write(1..=2, 0..50).await;
    assert!(hosts.status(1).await.cached_bytes <= 1_500);
    hosts.network.heal();
    hosts.holds(3, 1, 0..50).await;
    hosts.holds(3, 2, 0..50).await;
}

#[tokio::test(start_paused = true)]
async fn an_idle_follower_that_holds_the_oldest_entries_is_compacted_without_its_leader() {
    let mut hosts = Hosts::unstarted(3);
    // The entries stay below the limit, and the later writes exceed the sixteenth of it that causes
    // a check.
    hosts.limits.log_bytes_max = 8 << 10;
    let hosts = hosts.and_groups(2).await;
    hosts.write(1..=1, 0..5).await;
    hosts.become_idle().await;
    hosts.disks[&2].state().oldest = vec![group(1), group(99)];
    hosts.write(2..=2, 0..12).await;
    let status = async |id| hosts.node(id, 1).status().await.unwrap().raft;
    let last = status(2).await.last.index;
    hosts.until(async || status(2).await.purged == last).await;
    assert_eq!(status(1).await.purged, LogIndex::ZERO);
    succeeds(hosts.host(2).restart(group(1))).await;
    hosts.holds(2, 1, 0..5).await;
}

#[tokio::test(start_paused = true)]
async fn a_group_changes_its_own_settings_and_not_the_timeouts_of_its_host() {
    let hosts = Hosts::with_groups(3, 2).await;
    let (node, mut config) = (hosts.node(1, 1), hosts.config.clone());
    config.snapshot_entries = 7;
    succeeds(node.set_config(config.clone())).await;
    assert_eq!(hosts.node(1, 2).config(), hosts.config);
    config.election_timeout *= 2;
    assert_says(fails(node.set_config(config)).await, "election_timeout");
}

#[tokio::test(start_paused = true)]
async fn logs_above_the_limit_of_the_host_are_compacted_except_the_small_ones() {
    let mut hosts = Hosts::unstarted(3);
    hosts.limits.log_bytes_max = 8 << 10;
    let hosts = hosts.and_groups(2).await;
    succeeds(hosts.node(1, 1).propose("x".repeat(9 << 10))).await;
    let purged = async |number| hosts.node(2, number).status().await.unwrap().raft.purged;
    hosts.until(async || purged(1).await > LogIndex::ZERO).await;
    assert_eq!(purged(2).await, LogIndex::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_disk_that_stays_full_is_checked_ever_less_often() {
    let hosts = Hosts::unstarted(3);
    hosts.disks[&2].set_free_bytes(1 << 40);
    let hosts = hosts.and_groups(1).await;
    hosts.disks[&2].set_free_bytes(0);
    hosts
        .until(async || hosts.status(2).await.disk_is_full)
        .await;
    sleep(100 * TIMEOUT).await;
    let mut checks = 0;
    for _ in 0..100 {
        // A check takes this list.
        hosts.disks[&2].state().oldest = vec![group(99)];
        sleep(TIMEOUT).await;
        checks += u32::from(hosts.disks[&2].state().oldest.is_empty());
    }
    assert_matches!(checks, 3..=4);
}
