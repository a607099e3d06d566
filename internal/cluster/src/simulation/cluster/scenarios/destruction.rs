//! Scenario tests that a destruction either commits or has no effect, whatever happens to its
//! caller.

use std::time::Duration;

use raft_core::id::GroupId;
use tokio::time::{sleep, timeout};

use crate::api::directory::GroupRecord;
use crate::simulation::cluster::checks::no_destruction_is_half_done;
use crate::simulation::cluster::clients::use_name;
use crate::simulation::cluster::operator::destroy;
use crate::simulation::cluster::world::{SECOND, World, simulate};

#[test]
fn a_destruction_without_a_quorum_fails_and_the_group_keeps_its_data() {
    // Without a pause, the directory still considers the dead voters reachable.
    for pause in [Duration::ZERO, 10 * SECOND] {
        simulate(0, async |world| {
            world.grow(5).await;
            let mut group = world.tenants(1).await.remove(0);
            let leader = world.report_after(1).await.leader;
            group.voters.sort_by_key(|it| Some(*it) != leader);
            let (survivor, others) = group.voters.split_first().unwrap();

            others.iter().for_each(|id| world.crash(*id));
            sleep(pause).await;
            let outcome = world.at(*survivor).destroy(GroupId::new(group.id)).await;
            assert_eq!(outcome.unwrap_err().status(), 503);

            world.crash(*survivor);
            others.iter().for_each(|id| world.start(*id));
            sleep(20 * SECOND).await;
            world.start(*survivor);
            world.calm().await;
        });
    }
}

#[test]
fn a_destruction_is_whole_whenever_its_caller_crashes() {
    simulate(0, async |world| {
        world.grow(3).await;
        let groups = world.tenants(8).await;
        world.network.state().delay_millis_max = 20;

        for (step, group) in (0..).zip(groups) {
            let directory = world.at(1);
            let destruction = destroy(world, &directory, GroupId::new(group.id));
            drop(timeout(step * SECOND / 50, destruction).await);
            world.restart(1, |_| ());

            sleep(10 * SECOND).await;
            no_destruction_is_half_done(world).await;
        }

        assert!((1..8).contains(&world.report_after(0).await.groups));
        world.calm().await;
    });
}

#[test]
fn a_destruction_by_one_host_frees_the_name_once_it_has_reached_every_voter() {
    simulate(0, async |world| {
        world.grow(3).await;
        let id = world.tenants(1).await[0].id;
        world.state().doomed.insert(id);

        world.isolate(&[1]);
        sleep(10 * SECOND).await;
        world
            .host(1)
            .unwrap()
            .destroy(GroupId::new(id))
            .await
            .unwrap();
        world.heal();

        world.calm().await;
        assert_eq!(world.at(2).find("tenant-0").await, Ok(None));
    });
}

/// Asserts that this host gives the name of a destroyed group to a new one.
async fn name_gets_new_group(world: &World, host: u64, former: &GroupRecord) {
    let new = use_name(world, &world.at(host), &former.label).await;
    assert_ne!(new.unwrap().id, former.id, "host {host}");
}

/// Starts three hosts, and creates a group that each host's copy of the directory still has after a
/// restart.
async fn group_that_copies_keep(world: &World) -> GroupRecord {
    world.grow(3).await;
    let group = world.tenants(1).await.remove(0);

    // Commit a later entry. Without a leader, a restarted host applies only the entries that later
    // ones show to be committed.
    use_name(world, &world.at(1), "later").await.unwrap();
    world.calm().await;
    group
}

#[test]
fn no_host_returns_a_group_whose_destruction_has_returned() {
    simulate(0, async |world| {
        world.grow(5).await;
        let groups = world.tenants(20).await;
        world.network.state().delay_millis_max = 100;

        for (host, group) in (2..=5).cycle().zip(&groups) {
            destroy(world, &world.at(1), GroupId::new(group.id)).await;
            name_gets_new_group(world, host, group).await;
        }
        world.calm().await;
    });
}

#[test]
fn a_host_that_has_missed_a_destruction_does_not_return_the_group_after_its_start() {
    simulate(0, async |world| {
        let group = group_that_copies_keep(world).await;

        world.crash(3);
        sleep(10 * SECOND).await;
        destroy(world, &world.at(1), GroupId::new(group.id)).await;

        world.isolate(&[3]);
        world.start(3);
        sleep(SECOND).await;
        assert!(world.at(3).cached_id(&group.label).is_some());

        world.heal();
        name_gets_new_group(world, 3, &group).await;
        world.calm().await;
    });
}

#[test]
fn a_host_that_starts_without_a_quorum_still_returns_the_groups_that_it_knows() {
    simulate(0, async |world| {
        let group = group_that_copies_keep(world).await;

        world.isolate(&[3]);
        world.restart(3, |_| ());
        let known = world.at(3).get_or_create(&group.label).await;
        assert_eq!(known.unwrap().id, group.id);
    });
}

#[test]
fn a_member_does_not_return_a_group_whose_destruction_the_directory_has_not_recorded_yet() {
    simulate(0, async |world| {
        world.grow(3).await;
        let group = world.tenants(1).await.remove(0);
        world.state().doomed.insert(group.id);
        world.network.state().delay_millis_max = 100;

        let host = world.host(1).unwrap();
        host.destroy(GroupId::new(group.id)).await.unwrap();
        assert!(world.at(1).cached_id(&group.label).is_some());

        name_gets_new_group(world, 1, &group).await;
        world.calm().await;
    });
}
