//! Scenario tests of bootstrapping the directory, and of losing it.

use std::sync::atomic::Ordering;

use futures_util::FutureExt as _;
use raft_core::Membership;
use raft_core::host::{GroupError, GroupQuery, HostEvent};
use raft_core::id::GroupId;
use raft_core::internal::cluster::INTERNAL_LABEL;
use tokio::time::{sleep, timeout};

use super::setting::hosts_in;
use crate::api::directory::{DirectoryState, HostState, NewPlacedGroup};
use crate::cluster::place;
use crate::group_name::ids_of;
use crate::simulation::cluster::checks::only_requested_changes;
use crate::simulation::cluster::clients::{create_pinned, use_name, write};
use crate::simulation::cluster::troubles::{lose_directory, move_all, recover_directory};
use crate::simulation::cluster::world::{SECOND, World, simulate};

/// Creates a group whose only replica is on this host, and returns its name.
async fn name_only_on(world: &World, host: u64) -> String {
    let directory = world.at(host);
    let mut names = (0..).map(|number| format!("single-{number}"));
    let name = names
        .find(|it| place(&directory.hosts(), GroupId::new(*ids_of(it).start()), 1) == [host])
        .unwrap();
    directory
        .create(NewPlacedGroup::named(&name).replicas(1))
        .await
        .unwrap();
    use_name(world, &directory, &name).await.unwrap();
    name
}

#[test]
fn the_directory_forms_within_a_second_and_its_group_is_hidden() {
    simulate(0, async |world| {
        for _ in 0..3 {
            world.server(world.add_server(), |it| it.limits.groups_max = 1);
        }
        world.start_all();
        let host = world.host(1).unwrap();
        let mut events = host.events();
        timeout(SECOND, world.at(3).ready()).await.unwrap().unwrap();

        let id = GroupId::new(world.report_after(1).await.group.unwrap());
        let status = host.status().await.unwrap();
        assert_eq!(
            status.groups.total() + status.peers.len() + status.health.findings.len(),
            0
        );
        assert_eq!(
            status.counters.groups_created + status.counters.entries_applied,
            0
        );
        assert!(status.health.expected.values().all(|it| *it == 0));

        assert!(
            host.groups(GroupQuery::default())
                .await
                .unwrap()
                .groups
                .is_empty()
        );
        assert!(host.node(id).is_none() && host.group(id).await.unwrap().is_none());
        assert!(matches!(
            host.destroy(id).await,
            Err(GroupError::Unknown(_))
        ));

        while let Some(event) = events.next().now_or_never() {
            assert!(
                matches!(event, Some(HostEvent::LinkChanged { .. })),
                "{event:?}"
            );
        }

        let alone = Membership::of_voters([(1, "a")]).unwrap();
        assert!(matches!(
            host.create(GroupId::new(1), alone)
                .label(INTERNAL_LABEL)
                .await,
            Err(GroupError::InvalidLabel)
        ));
        assert_eq!(world.tenants(1).await[0].voters, [1, 2, 3]);
    });
}

#[test]
fn calls_at_hosts_that_have_just_started_wait_for_the_directory() {
    for seed in 0..10 {
        simulate(seed, async |world| {
            world.network.state().delay_millis_max = 40;
            for _ in 0..3 + seed % 2 {
                world.add_server();
            }
            world.start_all();
            sleep(world.chance.millis_below(500)).await;

            let directory = world.any_directory().unwrap();
            let unknown = [GroupId::new(8)];
            let (group, list, moves, destroyed, placed, refreshed) = tokio::join!(
                directory.group(unknown[0]),
                directory.groups(None, 1),
                directory.moves(None, 1),
                directory.destroy(unknown[0]),
                directory.set_replicas(&unknown, None),
                directory.refresh(),
            );

            assert_eq!(group, Ok(None));
            assert!(list.unwrap().is_current);
            assert!(moves.unwrap().moves.is_empty());
            assert_eq!(destroyed.unwrap_err().status(), 404);
            assert_eq!(placed.unwrap_err().status(), 404);
            assert_eq!(refreshed, Ok(()));
        });
    }
}

#[test]
fn a_call_fails_promptly_while_the_directory_waits_for_a_host_that_is_down() {
    simulate(0, async |world| {
        world.add_server();
        world.add_server();
        world.start(1);
        let directory = world.at(1);
        let reason = async || {
            sleep(10 * SECOND).await;
            let outcome = timeout(2 * SECOND, directory.group(GroupId::new(8))).await;
            outcome.unwrap().unwrap_err().message
        };

        assert!(reason().await.contains("answer: host 2"));
        directory.rebuild().await.unwrap();
        assert!(reason().await.contains("their groups: 2."));
    });
}

#[test]
fn the_directory_waits_for_the_last_upgrade_and_pins_the_groups_that_it_finds() {
    simulate(0, async |world| {
        for is_old in [false, false, true] {
            world.server(world.add_server(), |it| it.is_old = is_old);
        }
        world.start_all();
        create_pinned(world, 0, &[3]).await;
        create_pinned(world, u64::MAX, &[1, 2, 3]).await;
        let report = world.report_after(20).await;
        assert_eq!(report.state, DirectoryState::Absent);
        assert!(report.problem.unwrap().contains("host 3"));
        world.restart(3, |it| it.is_old = false);
        world.grow(3).await;
        assert_eq!(world.report_after(20).await.pinned, 2);
        only_requested_changes(world);
    });
}

#[test]
fn a_host_says_that_the_directory_waits_for_a_peer_that_only_others_know() {
    simulate(0, async |world| {
        for listed in [vec![1, 2], vec![1, 2, 3], vec![]] {
            world.server(world.add_server(), |it| it.listed = Some(listed));
        }
        world.start(1);
        world.start(2);
        sleep(20 * SECOND).await;
        let problem = world.at(1).report().await.problem.unwrap();
        assert!(problem.contains("until host 2 reaches all"), "{problem}");
    });
}

#[test]
fn a_host_that_has_begun_alone_brings_its_groups_into_the_older_cluster() {
    simulate(0, async |world| {
        world.grow(3).await;
        let older = world.report_after(0).await.group;
        world.restart(world.add_server(), |it| it.listed = Some(Vec::new()));
        use_name(world, &world.at(4), "acme").await.unwrap();
        world.restart(4, |it| it.listed = Some(vec![2]));
        world.calm().await;
        assert_eq!(world.report_after(0).await.group, older);
    });
}

#[test]
fn all_hosts_move_at_once_although_each_lists_only_the_first() {
    simulate(0, async |world| {
        for _ in 0..6 {
            world.server(world.add_server(), |it| it.listed = Some(vec![1]));
        }
        world.grow(0).await;
        world.tenants(6).await;
        move_all(world);
        world.calm().await;
    });
}

#[test]
fn groups_serve_and_are_found_without_the_directorys_quorum() {
    simulate(0, async |world| {
        world.grow(3).await;
        let group = world.tenants(1).await.remove(0);
        assert_eq!(world.at(1).rebuild().await.unwrap_err().status(), 409);
        sleep(10 * SECOND).await;
        world.crash(3);
        lose_directory(world, &[1, 2]).await;
        world.start(3);
        assert_eq!(world.report_after(20).await.state, DirectoryState::NoQuorum);
        for host in world.ids() {
            assert_eq!(
                world.at(host).get_or_create("tenant-0").await.unwrap().id,
                group.id
            );
            assert_eq!(
                world.at(host).find("other").await.unwrap_err().status(),
                503
            );
        }
        assert!(write(world, group.id).await);
        world.at(1).rebuild().await.unwrap();
        world.calm().await;
    });
}

#[test]
fn a_new_directory_creates_nothing_until_every_host_has_told_its_groups() {
    simulate(0, async |world| {
        world.grow(4).await;
        let name = name_only_on(world, 4).await;
        lose_directory(world, &world.ids()).await;
        world.crash(4);
        world.at(1).rebuild().await.unwrap();
        world.at(1).remove_host(4.into(), false).await.unwrap();
        let mistaken = world.at(1).remove_lost_host(2.into(), false).await;
        assert_eq!(mistaken.unwrap_err().status(), 409);
        let problem = world.at(2).get_or_create(&name).await.unwrap_err();
        assert!(problem.message.contains("their groups: 4."), "{problem}");
        let unknown = timeout(SECOND / 2, world.at(2).group(GroupId::new(8))).await;
        assert_eq!(unknown, Ok(Err(problem)));

        world.start(4);
        world.calm().await;
    });
}

#[test]
fn a_rebuilt_directory_remembers_the_groups_of_lost_hosts() {
    simulate(0, async |world| {
        world.grow(3).await;
        let name = name_only_on(world, 3).await;
        sleep(SECOND).await;
        world.lose(2);
        world.lose(3);
        sleep(10 * SECOND).await;
        world.at(1).rebuild().await.unwrap();
        for host in [2, 3] {
            world
                .at(1)
                .remove_lost_host(host.into(), false)
                .await
                .unwrap();
        }
        let report = world.report_after(10).await;
        assert_eq!(report.state, DirectoryState::Ready);
        assert_eq!(hosts_in(&report, HostState::Leaving), [3]);
        assert_eq!(
            report.unreachable.examples,
            [world.at(1).get_or_create(&name).await.unwrap().id]
        );
    });
}

#[test]
fn a_directory_that_is_recovered_from_an_outdated_replica_takes_a_census() {
    simulate(0, async |world| {
        world.grow(4).await;
        world.isolate(&[1]);
        sleep(5 * SECOND).await;
        let name = name_only_on(world, 4).await;
        recover_directory(world, 1).await;
        world.crash(4);
        world.heal();
        sleep(20 * SECOND).await;
        assert_eq!(world.at(1).find(&name).await.unwrap_err().status(), 503);
        world.start(4);
        world.calm().await;
    });
}

#[test]
fn the_directory_outlasts_voters_that_die_one_after_the_other() {
    simulate(0, async |world| {
        world.grow(7).await;
        for voter in world.report_after(0).await.voters.into_iter().take(4) {
            world.lose(voter);
            assert_eq!(world.report_after(40).await.state, DirectoryState::Ready);
        }
    });
}

#[test]
fn a_group_that_a_host_brings_along_outlasts_a_failed_creation_of_its_name() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.crash(3);
        let directory = world.at(1);
        timeout(SECOND / 2, directory.get_or_create("acme"))
            .await
            .unwrap_err();
        sleep(70 * SECOND).await;
        world.start(3);
        world.restart(world.add_server(), |it| it.listed = Some(Vec::new()));
        let group = use_name(world, &world.at(4), "acme").await.unwrap();
        assert!(directory.cached(GroupId::new(group.id)).is_some());
        world.restart(4, |it| it.listed = Some(vec![2]));
        world.calm().await;
    });
}

#[test]
fn a_replica_that_does_not_start_confirms_no_creation_in_a_census() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.lose(3);
        timeout(SECOND / 2, world.at(1).get_or_create("acme"))
            .await
            .unwrap_err();
        assert_eq!(world.report_after(4).await.creating.count, 1);
        world.server(2, |it| {
            it.machines.fail_to_open.store(true, Ordering::Relaxed);
        });
        recover_directory(world, 1).await;
        let report = world.report_after(20).await;
        assert_eq!(report.creating.count, 1);
        world.at(1).remove_lost_host(3.into(), false).await.unwrap();
        world.restart(2, |it| {
            it.machines.fail_to_open.store(false, Ordering::Relaxed);
        });
        world.grow(1).await;
        use_name(world, &world.at(1), "acme").await.unwrap();
    });
}

#[test]
fn a_retired_host_names_the_remedy_once_the_directory_that_rejected_it_is_lost() {
    simulate(0, async |world| {
        let advice = async || {
            sleep(20 * SECOND).await;
            world.at(4).report().await.problem.unwrap()
        };
        world.grow(5).await;
        world.at(1).remove_host(4.into(), false).await.unwrap();
        world.calm().await;
        assert!(advice().await.contains("was removed"));
        world.isolate(&[4]);
        assert!(advice().await.contains("was removed"));

        world.lose(5);
        // Partition the hosts, or the leader would replace the first replica that is erased.
        world.isolate(&[1]);
        world.isolate(&[2]);
        lose_directory(world, &[1, 2, 3]).await;
        sleep(SECOND).await;
        world.heal();
        assert!(advice().await.contains("hosts rebuild"));
    });
}
