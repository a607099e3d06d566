//! Scenario tests of creating groups by name and by id, and of ending them.

use futures_util::future::join_all;
use raft_core::Membership;
use raft_core::id::GroupId;
use tokio::time::{sleep, timeout};

use crate::api::directory::{NewPlacedGroup, RecordState};
use crate::cluster::place;
use crate::group_name::ids_of;
use crate::simulation::cluster::clients::{create_pinned, use_name, write};
use crate::simulation::cluster::world::{SECOND, World, simulate};

const SEVEN: GroupId = GroupId::new(7);

/// The hosts that placement chooses for the first attempt to create the group `acme`.
fn first_choice(world: &World, replicas: u8) -> Vec<u64> {
    place(
        &world.at(1).hosts(),
        GroupId::new(*ids_of("acme").start()),
        replicas,
    )
}

#[test]
fn a_name_has_one_winner_although_a_chosen_host_has_just_died() {
    simulate(0, async |world| {
        world.grow(4).await;
        let leader = world.report_after(0).await.leader;
        let dead = first_choice(world, 3)
            .into_iter()
            .rfind(|it| Some(*it) != leader)
            .unwrap();
        world.crash(dead);
        let create = async |id| use_name(world, &world.at(id), "acme").await.unwrap();
        for group in join_all(world.others(&[dead]).into_iter().map(create)).await {
            assert_eq!(group.id, ids_of("acme").start() + 1);
        }
        world.start(dead);
        world.calm().await;
    });
}

#[test]
fn a_group_that_is_created_on_two_of_three_hosts_gets_its_third_replica() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.crash(3);
        assert_eq!(world.tenants(1).await[0].voters, [1, 2]);
        assert_eq!(world.report_after(1).await.under_replicated.count, 1);
        world.start(3);
        world.calm().await;
    });
}

#[test]
fn a_new_group_avoids_full_hosts_as_long_as_a_quorum_remains() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(1).await;
        world.restart(3, |it| it.limits.groups_max = 1);
        world.calm().await;
        assert_eq!(
            world.at(1).get_or_create("acme").await.unwrap().voters,
            [1, 2]
        );
        world.restart(2, |it| it.limits.groups_max = 1);
        let problem = world.at(1).get_or_create("more").await.unwrap_err();
        assert!(problem.message.contains("groups_max"), "{problem}");
    });
}

#[test]
fn a_late_request_does_not_bootstrap_a_live_group_again() {
    simulate(0, async |world| {
        world.grow(3).await;
        let only = first_choice(world, 1)[0];
        let caller = world.at(world.others(&[only])[0]);
        world.network.state().request_delay = 20 * SECOND;
        let group = caller
            .create(NewPlacedGroup::named("acme").replicas(1))
            .await
            .unwrap();
        world.wipe(only);
        assert_eq!(
            world.report_after(40).await.unreachable.examples,
            [group.id]
        );
        assert!(!write(world, group.id).await);
    });
}

#[test]
fn a_creation_without_its_caller_is_given_up_if_a_host_stays_away() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.crash(3);
        timeout(SECOND / 2, world.at(1).get_or_create("acme"))
            .await
            .unwrap_err();
        assert_eq!(world.report_after(2).await.creating.count, 1);
        assert_eq!(world.at(1).find("acme").await, Ok(None));
        assert_eq!(world.report_after(8).await.creating.count, 0);
        assert_eq!(
            world
                .host(1)
                .unwrap()
                .status()
                .await
                .unwrap()
                .groups
                .total(),
            0
        );
    });
}

#[test]
fn a_given_id_is_completed_on_other_hosts_when_its_dead_host_is_removed() {
    simulate(0, async |world| {
        world.grow(4).await;
        let leader = world.report_after(0).await.leader.unwrap();
        let directory = world.at(leader);
        let dead = place(&directory.hosts(), SEVEN, 3)
            .into_iter()
            .rfind(|it| *it != leader)
            .unwrap();
        world.lose(dead);
        let problem = directory
            .create(NewPlacedGroup::with_id(SEVEN, "orders"))
            .await
            .unwrap_err();
        assert!(
            problem.message.contains(&format!("hosts remove {dead}")),
            "{problem}"
        );
        directory.remove_host(dead.into(), false).await.unwrap();
        world.calm().await;
        assert!(write(world, 7).await);
        let problem = directory
            .create(NewPlacedGroup::with_id(SEVEN, "other"))
            .await
            .unwrap_err();
        assert_eq!(problem.status(), 409);
    });
}

#[test]
fn a_destroyed_name_begins_again_and_a_replica_that_has_missed_it_all_goes() {
    simulate(0, async |world| {
        world.grow(3).await;
        let id = world.tenants(1).await[0].id;
        world.crash(3);
        sleep(5 * SECOND).await;
        world.state().doomed.insert(id);
        world.at(1).destroy(GroupId::new(id)).await.unwrap();
        assert_eq!(world.at(1).find("tenant-0").await, Ok(None));
        // Add hosts, and wipe those that have a tombstone of the group, so that only the directory
        // knows of its destruction.
        for _ in 0..3 {
            world.start(world.add_server());
        }
        sleep(40 * SECOND).await;
        for host in [1, 2] {
            world.wipe(host);
            sleep(15 * SECOND).await;
        }
        assert_eq!(world.tenants(1).await[0].id, id + 1);
        world.start(3);
        world.calm().await;
    });
}

#[test]
fn a_silent_group_is_reported_until_it_is_forgotten_and_may_come_back() {
    simulate(0, async |world| {
        world.grow(3).await;
        create_pinned(world, 7, &[3]).await;
        world.calm().await;
        assert_eq!(
            world.at(1).forget(SEVEN, "").await.unwrap_err().status(),
            409
        );
        world.crash(3);
        assert_eq!(world.report_after(60).await.unreachable.examples, [7]);
        world.at(1).forget(SEVEN, "").await.unwrap();
        assert_eq!(world.report_after(1).await.unreachable.count, 0);
        world.start(3);
        world.calm().await;
        assert_eq!(world.at(1).cached(SEVEN).unwrap().state, RecordState::Live);
    });
}

#[test]
fn a_lost_group_can_be_created_again_once_it_is_forgotten() {
    simulate(0, async |world| {
        world.grow(3).await;
        let new = NewPlacedGroup::with_id(SEVEN, "orders").replicas(1);
        let lost = world.at(1).create(new.clone()).await.unwrap();
        world.wipe(lost.voters[0]);
        assert_eq!(world.report_after(20).await.unreachable.examples, [7]);
        world.at(1).forget(SEVEN, "").await.unwrap();
        assert_ne!(
            world.at(1).create(new).await.unwrap().bootstrap_id,
            lost.bootstrap_id
        );
        world.calm().await;
    });
}

#[test]
fn a_second_group_with_one_id_is_rejected_or_reported() {
    simulate(0, async |world| {
        world.grow(3).await;
        create_pinned(world, 7, &[1, 2]).await;
        world.calm().await;
        assert_eq!(
            world.at(3).check_unused(SEVEN).await.unwrap_err().status(),
            409
        );
        let third = world.host(3).unwrap();
        third
            .create(
                SEVEN,
                Membership::of_voters([(3, world.address(3))]).unwrap(),
            )
            .await
            .unwrap();
        assert_eq!(world.report_after(10).await.conflicts.examples, [7]);
        assert_eq!(world.at(1).cached(SEVEN).unwrap().voters, [1, 2]);
        third.destroy(SEVEN).await.unwrap();
        world.calm().await;
    });
}

#[test]
fn a_destruction_spares_a_second_group_with_the_same_id() {
    simulate(0, async |world| {
        world.grow(3).await;
        create_pinned(world, 7, &[1, 2, 3]).await;
        world.calm().await;
        world.isolate(&[1]);
        world.wipe(1);
        create_pinned(world, 7, &[1]).await;
        world.heal();
        assert_eq!(world.report_after(20).await.conflicts.examples, [7]);
        world.at(1).destroy(SEVEN).await.unwrap();
        sleep(20 * SECOND).await;
        assert!(world.host(1).unwrap().node(SEVEN).is_some());
        assert!(world.host(2).unwrap().node(SEVEN).is_none());
    });
}
