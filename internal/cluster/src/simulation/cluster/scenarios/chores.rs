//! Scenario tests of the work that the cluster does without an operator, and of its status
//! meanwhile.

use std::time::Duration;

use raft_core::host::Finding;
use raft_core::id::GroupId;
use tokio::time::sleep;

use crate::api::HostVerdict;
use crate::health::HealthState;
use crate::simulation::cluster::clients::{create_pinned, use_name, write};
use crate::simulation::cluster::late_volume::LateVolume;
use crate::simulation::cluster::status::{calm_is_healthy, healthy_means_service, status};
use crate::simulation::cluster::troubles::lose_directory;
use crate::simulation::cluster::world::{SECOND, World, simulate};

#[test]
fn names_are_found_after_every_replica_of_the_directory_is_erased() {
    simulate(0, async |world| {
        world.grow(3).await;
        let tenant = world.tenants(1).await.remove(0);
        world.calm().await;

        let directory = world.at(1).ready_id().unwrap();
        // Partition all hosts, or the leader would replace the first replica that is erased.
        world.isolate(&[1]);
        world.isolate(&[2]);
        for host in 1..=3 {
            world.host(host).unwrap().erase(directory).await.unwrap();
        }
        sleep(SECOND).await;
        world.heal();
        sleep(20 * SECOND).await;

        for host in 1..=3 {
            let found = world.at(host).find(&tenant.label).await.unwrap();
            assert_eq!(found.map(|it| it.id), Some(tenant.id));
            assert!(world.at(host).find("unknown").await.is_err());
        }
    });
}

#[test]
fn a_replica_that_only_a_retired_host_expects_is_not_missing() {
    simulate(0, async |world| {
        world.grow(4).await;
        world.at(1).remove_host(4.into(), false).await.unwrap();
        world.calm().await;
        sleep(5 * SECOND).await;

        for (peer, missing) in [(2, 1), (4, 0)] {
            let mut status = world.host(1).unwrap().status().await.unwrap();
            *status.health.expected.entry(peer.into()).or_default() += 1;

            let mut verdict = HostVerdict::of(&status);
            world.at(1).complete_verdict(&status, &mut verdict);
            assert_eq!(verdict.missing, missing, "expected by host {peer}");
        }
    });
}

#[test]
fn a_host_whose_volume_came_late_gets_its_votes_back_and_deletes_nothing() {
    // Mount the volume before, during and after the repair of the replicas on the empty root disk.
    for millis in [0, 300, 800, 1_500, 20_000] {
        simulate(millis, async |world| {
            world.grow(3).await;
            world.tenants(4).await;
            world.network.state().delay_millis_max = 100;

            let volume = LateVolume::of(world, 3);
            sleep(Duration::from_millis(millis)).await;
            volume.mount(world);
            sleep(20 * SECOND).await;

            world.calm().await;
            calm_is_healthy(world).await;
            let counters = world.host(3).unwrap().status().await.unwrap().counters;
            assert_eq!(counters.groups_deleted, 0);
        });
    }
}

#[test]
fn a_late_volume_gets_no_vote_while_a_write_depends_on_the_other_disk() {
    simulate(1, async |world| {
        world.grow(3).await;
        let group = world.tenants(1).await[0].id;
        let volume = LateVolume::of(world, 3);
        sleep(20 * SECOND).await;

        // Only host 1 and the root disk of host 3 get this write.
        world.crash(2);
        sleep(10 * SECOND).await;
        assert!(write(world, group).await);
        world.crash(1);
        volume.mount(world);
        world.start(2);

        sleep(30 * SECOND).await;
        assert!(!write(world, group).await);
        assert_eq!(status(world).await.state, HealthState::Unavailable);

        world.start(1);
        world.calm().await;
    });
}

#[test]
fn a_replica_that_may_not_rejoin_waits_for_that_setting() {
    simulate(1, async |world| {
        world.grow(3).await;
        let group = GroupId::new(world.tenants(1).await[0].id);
        let volume = LateVolume::of(world, 3);
        sleep(20 * SECOND).await;

        world.isolate(&[3]);
        volume.mount(world);
        sleep(SECOND).await;
        let host = world.host(3).unwrap();
        let node = host.node(group).unwrap();

        for may_rejoin in [false, true] {
            let mut config = node.config();
            config.rejoin_with_empty_stores = may_rejoin;
            node.set_config(config).await.unwrap();
            world.heal();
            sleep(20 * SECOND).await;

            let findings = host.status().await.unwrap().health.findings;
            assert_eq!(findings.contains_key(&Finding::OldDisk), !may_rejoin);
        }
    });
}

#[test]
fn a_host_gets_leaderships_back_after_its_restart() {
    simulate(1, async |world| {
        world.grow(3).await;
        world.tenants(30).await;
        world.crash(3);
        sleep(15 * SECOND).await;
        world.start(3);
        sleep(15 * SECOND).await;

        for host in world.ids().into_iter().filter_map(|id| world.host(id)) {
            assert!(host.status().await.unwrap().groups.leader >= 5);
            assert_eq!(host.rebalance().await.unwrap(), 0);
        }
    });
}

/// Stops two of the three voters of `tenant-0`, and forgets it. Returns the group, and its voters with the survivor first.
async fn forget_tenant(world: &World) -> (GroupId, Vec<u64>) {
    world.grow(5).await;
    let tenant = world.tenants(1).await.remove(0);
    let group = GroupId::new(tenant.id);
    world.crash(tenant.voters[1]);
    world.crash(tenant.voters[2]);
    sleep(15 * SECOND).await;

    world.at(tenant.voters[0]).forget(group, "").await.unwrap();
    sleep(15 * SECOND).await;
    (group, tenant.voters)
}

#[test]
fn a_forgotten_group_is_no_outage_and_returns_with_its_hosts() {
    simulate(1, async |world| {
        let (group, voters) = forget_tenant(world).await;
        let health = status(world).await;
        assert_eq!(health.state, HealthState::Degraded, "{health}");

        world.start(voters[1]);
        sleep(15 * SECOND).await;
        assert!(write(world, group.get()).await);
    });
}

#[test]
fn the_last_replica_of_a_forgotten_group_is_set_aside_when_the_group_cannot_return() {
    for ending in ["successor", "new disks", "removal"] {
        simulate(1, async |world| {
            let (group, voters) = forget_tenant(world).await;
            world.state().doomed.insert(group.get());
            let directory = world.at(voters[0]);

            for lost in voters[1..].iter().copied() {
                match ending {
                    "successor" => drop(use_name(world, &directory, "tenant-0").await.unwrap()),
                    "new disks" => world.wipe(lost),
                    _ => drop(
                        directory
                            .remove_lost_host(lost.into(), false)
                            .await
                            .unwrap(),
                    ),
                }
            }
            sleep(40 * SECOND).await;

            let survivor = world.host(voters[0]).unwrap();
            assert!(survivor.node(group).is_none(), "{ending}");
            assert_eq!(survivor.copies(0).await.unwrap()[0].group, group);
            if ending != "successor" {
                calm_is_healthy(world).await;
            }
        });
    }
}

#[test]
fn a_loss_is_repaired_only_when_earlier_records_show_that_no_group_is_missing() {
    simulate(1, async |world| {
        // Let a second pass, so that the directory is created after the time 0, which is used
        // below.
        sleep(SECOND).await;
        world.grow(3).await;
        world.tenants(2).await;
        create_pinned(world, 7, &[3]).await;
        world.calm().await;

        world.wipe(3);
        sleep(20 * SECOND).await;
        assert!(!world.at(3).is_loss_repaired(u64::MAX).await);

        world.at(3).forget(GroupId::new(7), "").await.unwrap();
        assert!(world.at(3).is_loss_repaired(u64::MAX).await);
        assert!(!world.at(3).is_loss_repaired(0).await);

        lose_directory(world, &[1, 2, 3]).await;
        drop(world.at(1).rebuild().await);
        sleep(20 * SECOND).await;
        world.at(3).refresh().await.unwrap();
        assert!(!world.at(3).is_loss_repaired(u64::MAX).await);
    });
}

#[test]
fn hosts_that_cannot_form_their_directory_are_unavailable() {
    simulate(1, async |world| {
        for _ in 0..3 {
            world.add_server();
        }
        world.start(1);
        world.start(2);
        sleep(10 * SECOND).await;

        healthy_means_service(world).await;
        let health = status(world).await;
        assert_eq!(health.state, HealthState::Unavailable, "{health}");
        assert!(health.to_string().contains("host 3"), "{health}");
    });
}

#[test]
fn a_host_that_takes_no_further_group_is_reported() {
    simulate(1, async |world| {
        world.grow(3).await;
        world.tenants(2).await;
        world.restart(3, |server| server.limits.groups_max = 2);
        sleep(20 * SECOND).await;

        let health = status(world).await;
        assert!(health.to_string().contains("groups_max"), "{health}");
    });
}
