//! Scenario tests of the moves that follow when hosts join, leave and die.

use std::sync::atomic::Ordering;

use raft_core::MembershipChange;
use raft_core::id::GroupId;
use raft_core::node::TransferTarget;
use raft_core::units::HumanDuration;
use tokio::time::sleep;

use super::setting::hosts_in;
use crate::api::directory::{HostState, NewHost};
use crate::autopilot::Mode;
use crate::simulation::cluster::checks::{no_write_is_lost, nothing_moves};
use crate::simulation::cluster::clients::create_pinned;
use crate::simulation::cluster::troubles::recover;
use crate::simulation::cluster::world::{SECOND, World, simulate};

async fn with_autopilot(world: &World, hosts: usize, zones: u64) {
    world.state().zones = zones;
    world.state().autopilot.mode = Mode::On;
    world.state().autopilot.dead_after = HumanDuration(20 * SECOND);
    world.grow(hosts).await;
    world.tenants(6).await;
}

#[test]
fn a_cluster_grows_and_shrinks_without_a_needless_move_and_can_lose_a_zone() {
    simulate(0, async |world| {
        world.state().zones = 3;
        world.grow(3).await;
        world.tenants(30).await;

        for _ in 4..=9 {
            world.start(world.add_server());
            sleep(2 * SECOND).await;
        }
        world.calm().await;
        for id in 4..=9 {
            let status = world.host(id).unwrap().status().await.unwrap();
            assert!(
                status.groups.total() > 0 && status.counters.groups_deleted == 0,
                "host {id}"
            );
        }

        for id in 1..=3 {
            world.at(9).remove_host(id.into(), false).await.unwrap();
        }
        world.calm().await;
        (1..=3).for_each(|id| world.lose(id));
        nothing_moves(world).await;
        assert!(
            world
                .report_after(0)
                .await
                .zones
                .iter()
                .all(|it| it.at_risk.count == 0 && !it.holds_directory)
        );

        world.lose(4);
        world.lose(7);
        let zones = world.report_after(5).await.zones;
        assert_eq!(
            Vec::from_iter(zones.iter().map(|it| it.at_risk.count)),
            [30, 0, 30]
        );
        no_write_is_lost(world).await;
    });
}

#[test]
fn a_host_leaves_only_when_its_groups_may_move_and_have_somewhere_to_go() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(2).await;
        create_pinned(world, 7, &[1, 2, 3]).await;
        world.at(1).remove_host(3.into(), false).await.unwrap();
        world.moves_wait_for("add a host").await;
        assert_eq!(
            world
                .host(3)
                .unwrap()
                .status()
                .await
                .unwrap()
                .groups
                .total(),
            3
        );
        world.start(world.add_server());
        world.moves_wait_for("--move-pinned").await;
        world.at(1).remove_host(3.into(), true).await.unwrap();
        world.calm().await;
        assert_eq!(
            world.at(1).cached(GroupId::new(7)).unwrap().voters,
            [1, 2, 4]
        );

        world.wipe(3);
        assert_eq!(
            hosts_in(&world.report_after(10).await, HostState::Retired),
            [3]
        );
        assert!(
            world
                .at(3)
                .report()
                .await
                .problem
                .unwrap()
                .contains("hosts add 3")
        );
        world.at(1).add_host(NewHost::new(3)).await.unwrap();
        world.calm().await;
    });
}

#[test]
fn a_move_says_why_it_waits_and_goes_on_when_that_is_fixed() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(12).await;
        world.restart(world.add_server(), |it| it.limits.groups_max = 2);
        world.moves_wait_for("host 4 has groups_max").await;
        world.restart(4, |it| it.limits.groups_max = 99);
        sleep(SECOND / 100).await;
        world.server(4, |it| {
            it.machines.fail_to_open.store(true, Ordering::Relaxed);
        });
        world.moves_wait_for("a simulated failure").await;
        world.crash(4);
        world.moves_wait_for("host 4 is silent").await;
        let is_changing = |it: &raft_core::Membership| it.goal().is_some();
        assert!(
            !world
                .replicas()
                .await
                .iter()
                .any(|(_, it)| it.membership.as_deref().is_some_and(is_changing))
        );
        world.restart(4, |it| {
            it.machines.fail_to_open.store(false, Ordering::Relaxed);
        });
        world.calm().await;
    });
}

#[test]
fn a_move_that_waits_makes_way_for_the_repair_of_a_dead_host() {
    simulate(0, async |world| {
        world.grow(5).await;
        create_pinned(world, 7, &[1, 2, 3]).await;
        let set_broken = |id, is_broken| {
            world.server(id, |it| {
                it.machines.fail_to_open.store(is_broken, Ordering::Relaxed);
            });
        };
        let members = async || {
            let node = world.host(3).unwrap().node(GroupId::new(7)).unwrap();
            node.status().await.unwrap().raft.membership
        };

        set_broken(4, true);
        set_broken(5, true);
        world.at(3).remove_host(1.into(), true).await.unwrap();
        sleep(30 * SECOND).await;
        let receiver = members().await.joining()[0].get();
        let other = world.others(&[1, 2, 3, receiver])[0];
        set_broken(other, false);

        world.lose(2);
        sleep(10 * SECOND).await;
        world.at(3).remove_host(2.into(), true).await.unwrap();
        sleep(30 * SECOND).await;

        let voters = Vec::from_iter(members().await.voters().iter().map(|it| it.get()));
        assert_eq!(voters, [1, 3, other]);
        world.restart(receiver, |it| {
            it.machines.fail_to_open.store(false, Ordering::Relaxed);
        });
        world.calm().await;
    });
}

#[test]
fn a_new_host_takes_the_address_of_a_dead_one() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(2).await;
        let address = world.address(3);
        world.lose(3);
        world.restart(world.add_server(), |it| it.address = address);
        world.at(1).remove_host(3.into(), false).await.unwrap();
        world.calm().await;
    });
}

#[test]
fn a_retired_host_that_returns_learns_that_its_replicas_have_moved() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(2).await;
        world.crash(3);
        for old in [3, 2, 1] {
            world.start(world.add_server());
            world.at(1).remove_host(old.into(), false).await.unwrap();
            world.calm().await;
        }
        world.lose(1);
        world.lose(2);
        world.start(3);
        world.calm().await;
    });
}

#[test]
fn a_recovered_group_gets_its_replicas_again() {
    simulate(0, async |world| {
        world.grow(3).await;
        let group = GroupId::new(world.tenants(1).await[0].id);
        world.calm().await;
        (1..=3).for_each(|id| world.crash(id));
        recover(world, 1, group);
        world.start_all();
        world.moves_wait_for("from before a recovery").await;
        for id in [2, 3] {
            world.host(id).unwrap().discard(group).await.unwrap();
        }
        world.calm().await;
    });
}

#[test]
fn the_autopilot_replaces_a_dead_host_and_none_that_a_witness_hears() {
    simulate(0, async |world| {
        with_autopilot(world, 6, 3).await;
        let leader = world.report_after(0).await.leader.unwrap();
        let victim = world.others(&[leader])[0];
        world
            .network
            .state()
            .cuts
            .extend([(leader, victim), (victim, leader)]);
        assert_eq!(
            hosts_in(&world.report_after(60).await, HostState::Active).len(),
            6
        );
        world.lose(victim);
        assert_eq!(
            hosts_in(&world.report_after(15).await, HostState::Active).len(),
            6
        );
        world.calm().await;
    });
}

#[test]
fn the_autopilot_leaves_a_large_outage_to_the_operator() {
    for (hosts, zones, dead, reason) in [(7, 3, [2, 5], "whole zone"), (6, 0, [1, 2], "a third")] {
        simulate(0, async |world| {
            with_autopilot(world, hosts, zones).await;
            dead.into_iter().for_each(|id| world.lose(id));
            assert_eq!(
                hosts_in(&world.report_after(70).await, HostState::Active).len(),
                hosts
            );
            assert!(world.was_told(reason));
        });
    }
}

#[test]
fn a_retired_host_that_comes_to_lead_a_group_is_leaving_again() {
    simulate(0, async |world| {
        world.grow(4).await;
        create_pinned(world, 7, &[1]).await;
        world.at(1).remove_host(4.into(), true).await.unwrap();
        world.calm().await;
        // Cut both hosts off, so that host 1 cannot report the new member to the directory.
        world.isolate(&[1, 4]);
        sleep(10 * SECOND).await;
        let node = world.host(1).unwrap().node(GroupId::new(7)).unwrap();
        let change = MembershipChange::new().add_voter(4, world.address(4));
        node.change_membership(change).await.unwrap();
        node.transfer_leadership(TransferTarget::Node(4.into()))
            .await
            .unwrap();
        world.heal();
        world.moves_wait_for("pinned to host 4").await;
        world.at(1).remove_host(4.into(), true).await.unwrap();
        world.calm().await;
    });
}
