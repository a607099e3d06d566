//! Groups whose followers have delegated their election timers to the link with the leader's host.

use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::host::{GroupState, LinkState};
use raft_core::membership::Priority;
use raft_core::message::Body;
use raft_core::node::{ProposeOptions, ReadMode, RoleName, TransferTarget};
use raft_test_support::{Hosts, POLL, TIMEOUT, fails, group, id, members, soon, succeeds, write};
use tokio::time::{Instant, sleep};

#[tokio::test(start_paused = true)]
async fn idle_groups_cost_only_the_heartbeats_of_their_hosts() {
    let hosts = Hosts::with_groups(3, 20).await;
    hosts.write(1..=20, 0..1).await;
    sleep(15 * TIMEOUT).await;
    let (before, delivered) = (
        hosts.status(1).await.counters,
        hosts.network.counts().delivered,
    );
    let heartbeats = hosts.total(|it| it.host_heartbeats_sent).await;
    assert_eq!(hosts.messages_during(10 * TIMEOUT).await, 0);
    let heartbeats = hosts.total(|it| it.host_heartbeats_sent).await - heartbeats;
    assert_eq!(hosts.network.counts().delivered - delivered, heartbeats);
    // Each of the six directions has one in 125 ms.
    assert!(heartbeats <= 6 * 25, "{heartbeats}");
    let after = hosts.status(1).await.counters;
    assert_eq!(
        (after.writes, after.commits),
        (before.writes, before.commits)
    );
    assert!(after.wake_ups - before.wake_ups <= 3 * 25 + 5);
    assert!(hosts.node(2, 1).last_contact().unwrap() < TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn a_write_to_an_idle_group_wakes_no_other_group() {
    let hosts = Hosts::with_groups(3, 20).await;
    let before = hosts.total(|it| it.messages_sent).await;
    hosts.write(7..=7, 0..1).await;
    hosts.holds(3, 7, 0..1).await;
    hosts.become_idle().await;
    // An append for each follower, with its reply. The link tells the commit.
    assert_eq!(hosts.total(|it| it.messages_sent).await - before, 4);
}

#[tokio::test(start_paused = true)]
async fn the_commits_of_many_groups_share_the_heartbeats_of_their_hosts() {
    let hosts = Hosts::with_groups(3, 40).await;
    let before = hosts.total(|it| it.host_heartbeats_sent).await;
    for number in 1..=40 {
        write(&hosts.node(1, number), 0..1).await;
        sleep(Duration::from_millis(1)).await;
    }
    hosts.holds(3, 40, 0..1).await;
    let heartbeats = hosts.total(|it| it.host_heartbeats_sent).await - before;
    assert!(heartbeats < 40, "{heartbeats}");
}

#[tokio::test(start_paused = true)]
async fn the_answer_to_a_late_offer_of_an_earlier_term_ends_no_newer_delegation() {
    // Host 2 must hear the new leader before that host repeats its offer to follow host 2.
    for millis in (0..60).step_by(3) {
        let hosts = Hosts::with_groups(3, 1).await;
        hosts.network.cut_one_way(3, 2);
        for (from, to) in [(1, 2), (2, 1), (1, 3)] {
            let target = TransferTarget::Node(id(to));
            succeeds(hosts.node(from, 1).transfer_leadership(target)).await;
            sleep(Duration::from_millis(millis)).await;
        }
        hosts.network.heal();
        hosts.write(1..=1, 0..1).await;
        hosts.become_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_learns_of_a_commit_whose_notice_was_lost() {
    // The link outlasts only the first cut.
    for cut in [TIMEOUT / 2, 3 * TIMEOUT] {
        let hosts = Hosts::with_groups(3, 1).await;
        write(&hosts.node(1, 1), 0..1).await;
        sleep(Duration::from_millis(10)).await;
        hosts.network.cut(1, 3);
        sleep(cut).await;
        hosts.network.heal();
        hosts.holds(3, 1, 0..1).await;
        hosts.become_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_group_serves_reads_and_repeats_lost_messages() {
    let hosts = Hosts::with_groups(3, 1).await;
    (hosts.network).lose_when(|it| it.to == id(3));
    hosts.write(1..=1, 0..1).await;
    sleep(5 * TIMEOUT).await;
    hosts.network.heal();
    hosts.holds(3, 1, 0..1).await;
    for id in 1..=3 {
        hosts.become_idle().await;
        succeeds(hosts.node(id, 1).read_barrier(ReadMode::Linearizable)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_idle_groups_of_a_dead_host_are_led_again_without_a_request() {
    let mut hosts = Hosts::with_groups(3, 20).await;
    hosts.crash(1).await;
    hosts.lead(2..=3, 20).await;
    hosts.become_idle().await;
    // The first voter by rank has campaigned alone.
    assert_eq!(hosts.total(|it| it.election_timeouts).await, 20);
}

#[tokio::test(start_paused = true)]
async fn idle_leaders_step_down_and_are_replaced_if_their_links_fail_in_either_direction() {
    for cuts in [[(1, 2), (1, 3)], [(2, 1), (3, 1)], [(1, 2), (3, 1)]] {
        let hosts = Hosts::with_groups(3, 5).await;
        let began = Instant::now();
        for (from, to) in cuts {
            hosts.network.cut_one_way(from, to);
        }
        hosts.lead(2..=3, 5).await;
        hosts.lead(1..=1, 0).await;
        assert!(began.elapsed() < 5 * TIMEOUT);
        let peers = hosts.status(1).await.peers;
        assert!(peers.iter().all(|it| it.link == LinkState::Down));
        hosts.network.heal();
        hosts
            .until(async || hosts.counts(1).await.follower == 5)
            .await;
        hosts.become_idle().await;
    }
}

#[tokio::test(start_paused = true)]
async fn the_follower_with_the_newer_log_is_elected_although_the_stale_one_asked_first() {
    let hosts = Hosts::with_groups(3, 6).await;
    hosts.network.cut(1, 2);
    hosts.write(1..=6, 0..1).await;
    sleep(10 * TIMEOUT).await;
    hosts.network.cut(1, 3);
    hosts.lead(3..=3, 6).await;
    hosts.holds(2, 6, 0..1).await;
}

#[tokio::test(start_paused = true)]
async fn followers_stop_waiting_for_a_leader_that_has_stopped_on_a_reachable_host() {
    let mut hosts = Hosts::with_groups(3, 4).await;
    succeeds(hosts.node(1, 1).shutdown()).await;
    assert_ne!(hosts.leader(1).await, 1);
    succeeds(hosts.host(1).restart(group(2))).await;
    hosts.write(2..=2, 0..1).await;
    let demotion = MembershipChange::new().demote(1);
    // The leader may step down before it knows the outcome.
    drop(soon(hosts.node(1, 3).change_membership(demotion)).await);
    hosts.reaches(1, 3, GroupState::Follower).await;
    hosts.become_idle().await;
    assert_eq!(hosts.total(|it| it.links_ended).await, 0);
    // The host is back before any link could time out.
    hosts.crash(1).await;
    hosts.start(1).await;
    hosts.lead(1..=3, 4).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn groups_become_idle_and_hold_no_memory_for_a_follower_whose_host_is_down() {
    let mut hosts = Hosts::with_groups(3, 5).await;
    hosts.crash(3).await;
    for round in 0..3 {
        hosts.write(1..=5, round..round + 1).await;
        hosts.become_idle().await;
        let status = hosts.status(1).await;
        assert_eq!((status.cached_bytes, status.unapplied_bytes), (0, 0));
        let peers = hosts.node(1, 1).status().await.unwrap().raft.peers;
        assert!(peers.iter().all(|it| it.in_flight_bytes == 0));
    }
    hosts.start(3).await;
    hosts.holds(3, 5, 0..3).await;
    hosts.become_idle().await;
    assert_eq!(hosts.counts(1).await.behind, 0);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_restarts_beside_an_idle_leader_learns_the_commit_and_deposes_nobody() {
    let mut hosts = Hosts::with_groups(3, 3).await;
    hosts.write(1..=3, 0..2).await;
    hosts.become_idle().await;
    let leadership = *hosts.node(1, 1).watch().borrow();
    succeeds(hosts.host(2).restart(group(1))).await;
    hosts.crash(3).await;
    hosts.start(3).await;
    hosts.become_idle().await;
    for id in [2, 3] {
        hosts.holds(id, 1, 0..2).await;
        assert_eq!(hosts.counts(id).await.follower, 3);
        assert_eq!(hosts.status(id).await.counters.election_timeouts, 0);
    }
    assert_eq!(*hosts.node(1, 1).watch().borrow(), leadership);
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_learns_the_term_of_a_follower_whose_election_was_lost() {
    let hosts = Hosts::with_groups(3, 1).await;
    let (leader, target) = (hosts.node(1, 1), hosts.node(2, 1));
    let term = leader.watch().borrow().term;
    // Nothing arrives that the target says after it has begun its new term.
    let watched = target.watch();
    (hosts.network).lose_when(move |it| {
        it.from == id(2) && (watched.borrow().term > term || matches!(it.body, Body::Vote { .. }))
    });
    fails(leader.transfer_leadership(TransferTarget::Node(id(2)))).await;
    assert!(target.watch().borrow().term > term);
    assert_eq!(leader.watch().borrow().role, RoleName::Leader);
    hosts.network.heal();
    hosts.become_idle().await;
    assert!(leader.watch().borrow().term > term);
    hosts.write(1..=1, 0..1).await;
    hosts.holds(2, 1, 0..1).await;
    assert!(hosts.total(|it| it.election_timeouts).await < 10);
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_cannot_catch_up_does_not_campaign() {
    let hosts = Hosts::with_groups(3, 1).await;
    (hosts.network).lose_when(|it| it.to == id(3) && matches!(it.body, Body::Append { .. }));
    hosts.write(1..=1, 0..20).await;
    sleep(20 * TIMEOUT).await;
    assert_eq!(hosts.status(3).await.counters.election_timeouts, 0);
    hosts.network.heal();
    hosts.holds(3, 1, 0..20).await;
}

async fn with_leases() -> Hosts {
    let mut hosts = Hosts::unstarted(3);
    hosts.config.lease_reads = true;
    hosts.start_all().await;
    succeeds(hosts.host(1).create(group(1), members(3)).into_future()).await;
    // With leases, voters that have just started may let the first election fail.
    let leader = hosts.leader(1).await;
    if leader != 1 {
        hosts.become_idle().await;
        succeeds(
            hosts
                .node(leader, 1)
                .transfer_leadership(TransferTarget::Node(id(1))),
        )
        .await;
    }
    hosts.become_idle().await;
    hosts
}

#[tokio::test(start_paused = true)]
async fn a_link_that_is_up_gives_an_idle_leader_no_lease() {
    let hosts = with_leases().await;
    let leader = hosts.node(1, 1);
    // The messages of the group are lost, and those of the hosts arrive.
    hosts.network.lose_when(|_| true);
    let read = tokio::time::timeout(3 * TIMEOUT, leader.read_barrier(ReadMode::Lease));
    assert!(!matches!(read.await, Ok(Ok(_))));
}

#[tokio::test(start_paused = true)]
async fn a_lease_read_is_not_stale_after_a_change_of_the_leader() {
    for way in ["cut", "transfer", "demotion"] {
        let hosts = with_leases().await;
        let former = hosts.node(1, 1);
        succeeds(former.read_barrier(ReadMode::Lease)).await;
        match way {
            "cut" => hosts.network.isolate(1),
            "transfer" => drop(soon(former.transfer_leadership(TransferTarget::Node(id(2)))).await),
            _ => drop(soon(former.change_membership(MembershipChange::new().demote(1))).await),
        }
        hosts.network.isolate(1);
        hosts.node(2, 1).campaign();
        hosts.lead(2..=3, 1).await;
        let leader = hosts.node(2, 1).watch().borrow().leader.unwrap();
        write(&hosts.node(leader.get(), 1), 0..1).await;
        let read = tokio::time::timeout(POLL, former.read_barrier(ReadMode::Lease));
        assert!(!matches!(read.await, Ok(Ok(_))), "{way}");
    }
}

#[tokio::test(start_paused = true)]
async fn every_kind_of_read_works_on_a_group_that_has_been_idle_for_long() {
    let hosts = with_leases().await;
    let (within, lag) = (2 * TIMEOUT, 2 * TIMEOUT);
    for mode in [
        ReadMode::Lease,
        ReadMode::Timed { within },
        ReadMode::Bounded { lag },
    ] {
        for id in [1, 2] {
            sleep(5 * TIMEOUT).await;
            let read = soon(hosts.node(id, 1).read_barrier(mode)).await;
            assert!(read.is_ok(), "{mode:?} on host {id}: {read:?}");
        }
    }
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_of_an_idle_group_forwards_proposals() {
    let hosts = Hosts::with_groups(3, 1).await;
    let options = ProposeOptions::new().forward();
    succeeds(hosts.node(2, 1).propose_with("line 0", options)).await;
    hosts.holds(3, 1, 0..1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_is_told_to_campaign_leaves_its_idle_group_idle() {
    let hosts = Hosts::with_groups(3, 1).await;
    hosts.node(2, 1).campaign();
    hosts.become_idle().await;
    hosts.leader(1).await;
    for id in 1..=3 {
        assert_eq!(hosts.counts(id).await.leaderless, 0);
    }
}

#[tokio::test(start_paused = true)]
async fn an_idle_leader_steps_down_when_the_replicas_of_its_followers_stop() {
    let hosts = Hosts::with_groups(3, 1).await;
    for id in [2, 3] {
        succeeds(hosts.node(id, 1).shutdown()).await;
    }
    hosts.reaches(1, 1, GroupState::Leaderless).await;
    sleep(10 * TIMEOUT).await;
    succeeds(hosts.host(2).restart(group(1))).await;
    hosts.write(1..=1, 0..1).await;
    hosts.become_idle().await;
}

#[tokio::test(start_paused = true)]
async fn hosts_without_a_common_group_end_their_heartbeats() {
    let hosts = Hosts::with_groups(3, 1).await;
    succeeds(hosts.host(1).destroy(group(1))).await;
    for id in 1..=3 {
        hosts
            .until(async || hosts.status(id).await.peers.is_empty())
            .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_does_not_wake_for_a_preferred_voter_that_is_down() {
    let mut hosts = Hosts::with_groups(3, 1).await;
    hosts.crash(3).await;
    let wake_ups = async || {
        sleep(30 * TIMEOUT).await;
        let before = hosts.status(1).await.counters.wake_ups;
        sleep(30 * TIMEOUT).await;
        hosts.status(1).await.counters.wake_ups - before
    };
    let usual = wake_ups().await;
    let preference = MembershipChange::new().set_priority(3, Priority::new(200));
    hosts.change(1, 1, preference).await;
    let with_preference = wake_ups().await;
    assert!(
        with_preference <= usual + 10,
        "{with_preference}, and {usual} before"
    );
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_could_not_lead_makes_its_leader_ask_until_it_can() {
    let hosts = Hosts::unstarted(3);
    hosts.books[&3].state().may_block = true;
    let hosts = hosts.and_groups(1).await;
    let machine = hosts.books[&3].gate(1);
    machine.close();
    for line in 0..2 {
        write(&hosts.node(1, 1), line..line + 1).await;
        sleep(2 * TIMEOUT).await;
    }
    let messages = hosts.messages_during(TIMEOUT).await;
    machine.open();
    assert!(messages > 0);
    hosts.holds(3, 1, 0..2).await;
    hosts.become_idle().await;
}
