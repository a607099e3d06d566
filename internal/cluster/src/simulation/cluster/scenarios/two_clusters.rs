//! Scenario tests in which a wrong `join` address connects two clusters of the same name, while the
//! directory of one of them is still collecting its hosts' groups (the census).

use tokio::time::sleep;

use crate::api::directory::DirectoryState;
use crate::simulation::cluster::clients::use_name;
use crate::simulation::cluster::troubles::{lose_directory, recover_directory};
use crate::simulation::cluster::world::{SECOND, World, simulate};

/// The hosts of the younger cluster. The older one, whose directory has the greater id, runs on host 1.
const YOUNGER: [u64; 3] = [2, 3, 4];
const SEEDS: u64 = 6;

/// Starts host 1, with a configuration that lists these hosts at addresses where nothing runs.
fn start_older(world: &World, listed: &[u64]) {
    world.add_server();
    for _ in YOUNGER {
        world.server(world.add_server(), |it| it.listed = Some(YOUNGER.into()));
    }

    world.restart(1, |it| it.listed = Some(listed.into()));
    for host in YOUNGER {
        world.server(host, |it| it.address.push('+'));
    }
}

async fn start_younger(world: &World) {
    sleep(5 * SECOND).await;
    world.start_all();
    use_name(world, &world.at(2), "acme").await.unwrap();
    sleep(10 * SECOND).await;
}

/// Gives host 1 or host 2 the address of the other, and checks that the clusters stay apart and report the conflict.
async fn assert_wrong_join_merges_nothing(world: &World, seed: u64) {
    let directory = world.at(2).report().await.group;
    let acme = world.at(2).cached_id("acme").unwrap();

    let (mistaken, target) = if seed.is_multiple_of(2) {
        (1, 2)
    } else {
        (2, 1)
    };
    let join = vec![world.address(target)];
    world.network.state().delay_millis_max = seed / 2 * 20;
    world.restart(mistaken, |it| it.join = join);
    sleep(30 * SECOND).await;

    for host in YOUNGER.into_iter().filter_map(|id| world.directory(id)) {
        assert_eq!(host.report().await.group, directory);
        assert_eq!(host.cached_id("acme"), Some(acme));
    }
    assert_eq!(world.at(1).cached_id("acme"), None);
    assert!(world.at(mistaken).second_cluster().is_some());
}

#[test]
fn a_census_absorbs_no_different_cluster_although_it_waits_for_the_same_ids() {
    for seed in 0..SEEDS {
        simulate(seed, async |world| {
            start_older(world, &YOUNGER);
            world.at(1).rebuild().await.unwrap();
            start_younger(world).await;
            assert_eq!(world.at(1).report().await.state, DirectoryState::Incomplete);

            assert_wrong_join_merges_nothing(world, seed).await;
        });
    }
}

#[test]
fn a_cluster_that_repeats_its_census_does_not_join_a_different_one() {
    for seed in 0..SEEDS {
        simulate(seed, async |world| {
            start_older(world, &[]);
            start_younger(world).await;
            recover_directory(world, 2).await;
            world.crash(4);
            sleep(30 * SECOND).await;
            assert_eq!(world.at(2).report().await.state, DirectoryState::Incomplete);

            assert_wrong_join_merges_nothing(world, seed).await;
        });
    }
}

#[test]
fn a_new_host_that_finds_two_clusters_joins_the_one_that_remains() {
    for (stopped, remaining) in [(&[1][..], 2), (&YOUNGER[..], 1)] {
        simulate(0, async |world| {
            start_older(world, &[]);
            start_younger(world).await;

            let new = world.add_server();
            let join = vec![world.address(1), world.address(2)];
            world.restart(new, |server| {
                server.listed = Some(Vec::new());
                server.join = join;
            });
            sleep(30 * SECOND).await;
            assert_eq!(world.at(new).report().await.group, None);

            stopped.iter().for_each(|host| world.crash(*host));
            sleep(30 * SECOND).await;
            let directory = world.at(remaining).report().await.group;
            assert_eq!(world.at(new).report().await.group, directory);
            assert_eq!(world.at(new).outsider_reason(), None);
        });
    }
}

#[test]
fn a_directory_that_is_rebuilt_on_an_empty_disk_takes_in_the_hosts_that_its_file_lists() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(1).await;
        for host in [1, 2] {
            world.isolate(&[host]);
        }
        lose_directory(world, &[1, 2, 3]).await;
        world.heal();

        let new = world.add_server();
        world.isolate(&[new]);
        world.start(new);
        world.at(new).rebuild().await.unwrap();
        sleep(20 * SECOND).await;

        world.heal();
        world.calm().await;
    });
}
