//! Scenario tests against split brain: the hosts form one cluster, and a name has one group.

use raft_core::id::GroupId;
use raft_core::memory::MemoryHostStores;
use tokio::time::sleep;

use super::setting::hosts_in;
use crate::api::directory::{DirectoryState, HostState, NewHost};
use crate::cluster::HostChanges;
use crate::simulation::cluster::clients::{create_pinned, use_name};
use crate::simulation::cluster::troubles::lose_directory;
use crate::simulation::cluster::world::{SECOND, World, simulate};

const FIRST: [u64; 3] = [1, 2, 3];

fn removal_of(hosts: &[u64]) -> HostChanges {
    HostChanges {
        remove: hosts.to_vec(),
        ..HostChanges::default()
    }
}

/// Starts hosts 1 to 3 with one group, lets hosts 4 to 6 join through host 1, and then retires the
/// first three, so that the group moves.
async fn replace_first_hosts(world: &World) {
    for _ in FIRST {
        world.server(world.add_server(), |it| it.listed = Some(FIRST.into()));
    }
    world.grow(0).await;
    world.tenants(1).await;

    for _ in 0..3 {
        let join = vec![world.address(1)];
        world.server(world.add_server(), |it| it.join = join);
    }
    world.grow(0).await;
    world.at(4).change_hosts(removal_of(&FIRST)).await.unwrap();
    world.calm().await;
}

/// Starts a new host for each list of hosts to join.
fn start_joining(world: &World, lists: &[&[u64]]) {
    for list in lists {
        let join = list.iter().map(|id| format!("host-{id}")).collect();
        world.restart(world.add_server(), |it| it.join = join);
    }
}

/// Asserts that the host neither creates a name nor reports it as absent, and that its reason for
/// being outside the cluster contains `words`.
async fn assert_outside(world: &World, host: u64, words: &str) {
    let directory = world.at(host);
    assert_eq!(directory.find("new").await.unwrap_err().status(), 503);
    assert_eq!(
        directory.get_or_create("new").await.unwrap_err().status(),
        503
    );

    let reason = directory.outsider_reason().unwrap();
    assert!(reason.contains(words), "{reason}");
}

#[test]
fn retired_hosts_bootstrap_no_second_cluster_although_one_has_a_new_disk() {
    simulate(0, async |world| {
        replace_first_hosts(world).await;
        world.isolate(&FIRST);
        for host in FIRST {
            world.restart(host, |_| ());
        }
        sleep(20 * SECOND).await;
        assert_outside(world, 1, "was removed").await;
        assert_eq!(world.at(1).rebuild().await.unwrap_err().status(), 409);

        world.wipe(1);
        sleep(20 * SECOND).await;
        assert_eq!(world.at(1).report().await.state, DirectoryState::Absent);
    });
}

#[test]
fn retired_hosts_on_new_disks_stop_serving_when_their_cluster_reaches_one() {
    simulate(0, async |world| {
        replace_first_hosts(world).await;
        world.isolate(&FIRST);
        for host in FIRST {
            world.restart(host, |it| it.disk = MemoryHostStores::new());
        }
        let second = world.at(1).get_or_create("tenant-0").await.unwrap();

        world.heal();
        world.restart(4, |_| ());
        sleep(30 * SECOND).await;
        for host in FIRST {
            assert_outside(world, host, "was removed").await;
            assert!(
                world
                    .host(host)
                    .unwrap()
                    .node(GroupId::new(second.id))
                    .is_none()
            );
        }
        world.at(4).get_or_create("other").await.unwrap();
    });
}

#[test]
fn hosts_that_join_themselves_or_each_other_bootstrap_nothing() {
    simulate(0, async |world| {
        for address in ["host-1", "host-3", "host-2"] {
            world.restart(world.add_server(), |it| it.join = vec![address.into()]);
        }
        sleep(20 * SECOND).await;
        for host in world.ids() {
            assert_outside(world, host, "check that `join`").await;
        }
        assert_eq!(world.at(1).rebuild().await.unwrap_err().status(), 409);
    });
}

#[test]
fn hosts_that_all_join_the_first_form_a_cluster_after_one_rebuild_at_any_of_them() {
    for (count, chosen) in [(2, 1), (3, 1), (3, 3), (5, 2)] {
        simulate(0, async |world| {
            start_joining(world, &vec![[1].as_slice(); count]);
            sleep(20 * SECOND).await;
            for host in world.ids() {
                assert_outside(world, host, "raftctl hosts rebuild").await;
            }
            let told = world.network.state().told.clone();
            let advised = told.iter().filter(|it| it.contains("hosts rebuild"));
            assert_eq!(advised.count(), count, "{told:?}");

            world.at(chosen).rebuild().await.unwrap();
            world.tenants(1).await;
            world.calm().await;
        });
    }
}

#[test]
fn emptied_hosts_that_join_the_first_bootstrap_no_second_cluster() {
    simulate(0, async |world| {
        start_joining(world, &[[1].as_slice(); 5]);
        sleep(10 * SECOND).await;
        world.at(1).rebuild().await.unwrap();
        world.calm().await;
        let directory = world.at(1).report().await.group;

        // An empty host that is cut off rejects a rebuild, whether it is the first host or a later
        // one.
        for host in [1, 2] {
            world.isolate(&[host]);
            world.wipe(host);
            sleep(20 * SECOND).await;
            assert_outside(world, host, "check that `join`").await;
            assert_eq!(world.at(host).rebuild().await.unwrap_err().status(), 409);
            world.heal();
            world.calm().await;
            assert_eq!(world.at(host).report().await.group, directory);
        }

        world.isolate(&FIRST);
        for host in FIRST {
            world.wipe(host);
        }
        sleep(30 * SECOND).await;
        for host in FIRST {
            assert_outside(world, host, "start the hosts that have its data").await;
        }
    });
}

#[test]
fn after_a_mistaken_rebuild_emptied_hosts_return_to_their_cluster_with_their_new_groups() {
    const EMPTIED: [u64; 2] = [4, 5];

    simulate(0, async |world| {
        world.grow(3).await;
        create_pinned(world, 7, &FIRST).await;
        start_joining(world, &[&[1], &[1]]);
        world.calm().await;
        let directory = world.at(1).report().await.group;

        world.isolate(&EMPTIED);
        for host in EMPTIED {
            world.server(host, |it| it.join = vec!["host-4".into()]);
            world.wipe(host);
        }
        sleep(20 * SECOND).await;
        world.at(4).rebuild().await.unwrap();
        sleep(20 * SECOND).await;
        let acme = use_name(world, &world.at(4), "acme").await.unwrap();
        assert_ne!(world.at(4).report().await.group, directory);

        world.heal();
        sleep(30 * SECOND).await;
        world.calm().await;
        for host in EMPTIED {
            assert_eq!(world.at(host).report().await.group, directory);
        }

        let found = world.at(1).find("acme").await.unwrap();
        assert_eq!(found.map(|it| it.id), Some(acme.id));
    });
}

#[test]
fn no_rebuild_begins_a_cluster_while_a_join_address_may_lead_to_one() {
    let silent: &[&[u64]] = &[&[1, 9], &[1]];
    let known_only_to_host_1: &[&[u64]] = &[&[3], &[1], &[3]];
    for lists in [silent, known_only_to_host_1] {
        simulate(0, async |world| {
            start_joining(world, lists);
            world.network.state().cuts.extend([(2, 3), (3, 2)]);
            sleep(20 * SECOND).await;

            assert_eq!(world.at(2).rebuild().await.unwrap_err().status(), 409);
        });
    }
}

#[test]
fn three_hosts_that_list_exactly_each_other_in_join_are_first_hosts() {
    let clusters: [&[&[u64]]; 2] = [&[&[2, 3], &[1, 3], &[1, 2]], &[FIRST.as_slice(); 4]];
    for lists in clusters {
        simulate(0, async |world| {
            start_joining(world, lists);

            assert_eq!(world.at(3).group(GroupId::new(8)).await, Ok(None));
            world.tenants(1).await;
            world.calm().await;
            assert!(!world.was_told("hosts rebuild"));
        });
    }
}

#[test]
fn joining_hosts_bootstrap_nothing_if_their_lists_differ_or_name_a_silent_host() {
    let mistakes: [&[&[u64]]; 3] = [
        &[&[2], &[3], &[1]],
        &[&[2, 3], &[1], &[1]],
        &[&[2, 3], &[1, 3], &[1, 2, 9]],
    ];
    for lists in mistakes {
        simulate(0, async |world| {
            start_joining(world, lists);

            assert_eq!(world.report_after(30).await.state, DirectoryState::Absent);
        });
    }
}

#[test]
fn joining_hosts_form_a_directory_once_their_program_gives_them_a_shared_group() {
    simulate(0, async |world| {
        start_joining(world, &[&[2], &[1]]);
        create_pinned(world, 7, &[1]).await;
        assert_eq!(world.report_after(20).await.state, DirectoryState::Absent);

        create_pinned(world, 8, &[1, 2]).await;
        world.calm().await;
        assert_eq!(world.report_after(0).await.pinned, 2);
    });
}

#[test]
fn a_first_host_does_not_wait_for_a_joining_one_with_a_lower_id() {
    simulate(0, async |world| {
        world.server(world.add_server(), |it| it.join = vec!["host-2".into()]);
        world.server(world.add_server(), |it| it.listed = Some(Vec::new()));
        world.grow(0).await;
        assert_eq!(world.at(1).outsider_reason(), None);
    });
}

#[test]
fn an_established_cluster_reports_an_older_one_and_does_not_join_it() {
    simulate(0, async |world| {
        world.restart(world.add_server(), |it| it.listed = Some(Vec::new()));
        world.at(1).get_or_create("acme").await.unwrap();
        sleep(5 * SECOND).await;
        for _ in 0..2 {
            world.server(world.add_server(), |it| it.listed = Some(vec![2, 3]));
        }
        world.start_all();
        let acme = world.at(2).get_or_create("acme").await.unwrap();

        world.restart(1, |it| it.join = vec!["host-2".into()]);
        sleep(30 * SECOND).await;
        for host in [1, 2] {
            assert!(world.at(host).second_cluster().is_some());
            let problem = world.at(host).get_or_create("new").await.unwrap_err();
            assert!(problem.message.contains("two clusters"), "{problem}");
        }
        assert_eq!(world.at(2).find("acme").await, Ok(Some(acme)));

        world.wipe(1);
        world.calm().await;
        world.at(2).get_or_create("new").await.unwrap();
    });
}

#[test]
fn hosts_that_have_lost_their_directory_do_not_join_that_of_a_different_cluster() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(1).await;
        // Partition all hosts, or the leader would replace the first replica that is erased.
        world.isolate(&[1]);
        world.isolate(&[2]);
        lose_directory(world, &FIRST).await;
        world.heal();
        sleep(20 * SECOND).await;

        world.restart(world.add_server(), |it| it.listed = Some(Vec::new()));
        world.at(4).ready().await.unwrap();
        sleep(5 * SECOND).await;
        world.restart(4, |it| it.join = vec!["host-1".into()]);
        sleep(20 * SECOND).await;

        assert_eq!(world.at(1).report().await.state, DirectoryState::Absent);
    });
}

#[test]
fn a_rival_neither_serves_nor_inherits_the_name() {
    simulate(0, async |world| {
        world.grow(3).await;
        let recorded = world.tenants(1).await.remove(0);
        let id = GroupId::new(recorded.id);
        world.restart(world.add_server(), |it| it.listed = Some(Vec::new()));
        world.at(4).get_or_create("tenant-0").await.unwrap();

        world.restart(4, |it| it.join = vec!["host-1".into()]);
        sleep(SECOND / 2).await;
        for _ in 0..200 {
            assert!(world.host(4).unwrap().node(id).is_none());
            sleep(SECOND / 20).await;
        }
        assert_eq!(world.report_after(10).await.rival_hosts, [4].into());
        assert_eq!(world.at(1).destroy(id).await.unwrap_err().status(), 409);

        for host in FIRST {
            world.isolate(&[host]);
            world.host(host).unwrap().erase(id).await.unwrap();
        }
        world.heal();
        assert_eq!(world.report_after(30).await.unreachable.count, 1);
        assert_eq!(
            world.at(4).cached(id).unwrap().bootstrap_id,
            recorded.bootstrap_id
        );
    });
}

#[test]
fn a_rejected_change_of_the_hosts_changes_none() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(1).await;

        for hosts in [[1, 2, 3].as_slice(), &[1, 9], &[1, 2]] {
            let outcome = world.at(3).change_hosts(removal_of(hosts)).await;
            assert_eq!(outcome.unwrap_err().status(), 409);
            assert_eq!(
                hosts_in(&world.report_after(1).await, HostState::Active),
                FIRST
            );
        }
    });
}

#[test]
fn of_two_concurrent_changes_that_exclude_each_other_one_takes_effect_whole() {
    simulate(0, async |world| {
        world.grow(4).await;
        world.network.state().delay_millis_max = 20;
        let directory = world.at(1);

        let (one, other) = tokio::join!(
            directory.change_hosts(removal_of(&[1, 2])),
            directory.change_hosts(removal_of(&[3, 4])),
        );
        assert_ne!(one.is_ok(), other.is_ok());
        assert_eq!(
            hosts_in(&directory.report().await, HostState::Active).len(),
            2
        );
    });
}

#[test]
fn no_group_is_created_on_one_disk_while_the_other_hosts_are_leaving() {
    simulate(0, async |world| {
        world.grow(3).await;
        world.tenants(1).await;

        let mut replacement = removal_of(&[1, 2]);
        replacement.add = Some(NewHost::new(4));
        world.at(3).change_hosts(replacement).await.unwrap();

        let problem = world.at(3).get_or_create("acme").await.unwrap_err();
        assert!(
            problem.message.contains("too many are leaving"),
            "{problem}"
        );
    });
}
