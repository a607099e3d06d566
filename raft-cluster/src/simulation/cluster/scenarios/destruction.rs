//! A destruction is committed or has no effect, whatever becomes of its caller.

use std::time::Duration;

use raft_core::id::GroupId;
use tokio::time::{sleep, timeout};

use crate::simulation::cluster::checks::no_destruction_is_half_done;
use crate::simulation::cluster::operator::destroy;
use crate::simulation::cluster::world::{SECOND, simulate};

#[test]
fn a_destruction_without_a_quorum_fails_and_the_group_keeps_its_data() {
    // At first the directory still takes the dead voters for reachable.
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
