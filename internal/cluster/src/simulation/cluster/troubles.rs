//! Sets up a random simulated cluster, and injects faults.
//!
//! The directory may lose all its data. No other group loses more than Raft tolerates.

use std::sync::atomic::Ordering;
use std::time::Duration;

use raft_core::Membership;
use raft_core::host::HostLimits;
use raft_core::id::{GroupId, RecoveryEpoch};
use raft_core::recover::{force_membership, plan};
use raft_core::store::HostStore as _;
use raft_core::units::HumanDuration;
use tokio::time::{sleep, timeout};

use super::checks::{is_directory, is_healthy, members_of};
use super::clients::create_pinned;
use super::late_volume::LateVolume;
use super::status::healthy_means_service;
use super::world::{SECOND, World};
use super::{mistakes, operator};
use crate::autopilot::Mode;

const HOSTS_MAX: usize = 8;

/// Starts a random cluster. Half of the clusters begin with a program that has no directory, and
/// are upgraded one host at a time. In some of the others, all hosts are set to join the first.
pub(super) async fn set_up(world: &World) {
    let chance = &world.chance;
    world.state().zones = chance.pick([0, 2, 3, 3]).unwrap();
    world.state().autopilot.mode = chance.pick([Mode::Advise, Mode::On]).unwrap();
    world.state().autopilot.dead_after = HumanDuration(15 * SECOND);
    world.state().election_timeout = chance.pick([1, 2, 2, 3].map(Duration::from_secs));
    let is_old = chance.one_in(2);
    for _ in 0..3 + chance.below(4) {
        world.server(world.add_server(), |it| it.is_old = is_old);
    }
    if !is_old && chance.one_in(3) {
        form_by_joining(world).await;
    }
    world.start_all();
    create_pinned(world, u64::MAX, &[1, 2, 3]).await;
    for id in world.ids().into_iter().filter(|_| is_old) {
        sleep(chance.millis_below(5_000)).await;
        assert!(
            !world
                .replicas()
                .await
                .iter()
                .any(|(_, it)| is_directory(it)),
            "upgrade: the directory has not waited for host {id}"
        );
        world.note("upgrades", id);
        world.restart(id, |it| it.is_old = false);
    }
}

/// Sets every host to join host 1, checks that none bootstraps by itself, and then starts the
/// cluster with a rebuild. The hosts keep this configuration until the first call of `repair`.
async fn form_by_joining(world: &World) {
    let first = world.address(1);
    for id in world.ids() {
        world.restart(id, |it| it.join = vec![first.clone()]);
    }
    sleep(15 * SECOND).await;
    assert!(
        world.replicas().await.is_empty(),
        "joining: the hosts have not waited for the operator"
    );

    world.note("clusters begun by the operator", ());
    world.any_directory().unwrap().rebuild().await.unwrap();
}

/// Injects a random series of faults, operator commands and repairs.
pub(super) async fn cause(world: &World) {
    let chance = &world.chance;
    world.network.state().delay_millis_max = chance.pick([0, 5, 40, 150]).unwrap();
    world.network.state().lost_percent = chance.pick([0, 0, 1, 5]).unwrap();
    let mut may_lose_data = true;
    for _ in 0..4 + chance.below(24) {
        sleep(chance.millis_below(chance.pick([300, 3_000, 12_000]).unwrap())).await;
        // The status does not reflect slow admin requests, so check it only while they are not
        // delayed.
        if world.network.state().request_delay.is_zero() && chance.one_in(3) {
            healthy_means_service(world).await;
        }

        let id = chance.pick(world.ids()).unwrap();
        match chance.below(23) {
            0..=5 => operator::command(world).await,
            6 | 7 if may_lose_data && can_lose(world, id).await => {
                may_lose_data = false;
                lose_data(world, id).await;
            }
            8 if chance.one_in(2) => harm_directory(world, id).await,
            9 if world.ids().len() < HOSTS_MAX => {
                let new = world.add_server();
                world.note("hosts added", new);
                world.start(new);
            }
            10..=13 => {
                world.note("repairs", ());
                repair(world);
            }
            20 if world.ids().len() < HOSTS_MAX && chance.one_in(2) => {
                mistakes::join_wrongly(world);
            }
            21 => mistakes::restart_retired(world).await,
            22 => mistakes::destroy_without_quorum(world).await,
            _ => disturb(world, id),
        }
    }
}

fn disturb(world: &World, id: u64) {
    let chance = &world.chance;
    let mut some = world.ids();
    some.retain(|it| *it == id || chance.one_in(3));

    match chance.below(11) {
        0..=2 => {
            world.note("crashes", id);
            world.crash(id);
        }
        3 => {
            world.note("restarts", &some);
            some.into_iter().for_each(|id| world.restart(id, |_| ()));
        }
        4 | 5 => {
            world.note("partitions", &some);
            world.isolate(&some);
        }
        6 => {
            world.note("one-way cuts", (id, &some));
            world
                .network
                .state()
                .cuts
                .extend(some.iter().map(|to| (id, *to)));
        }
        7 => {
            world.note("full hosts", id);
            world.restart(id, |it| it.limits.groups_max = 2);
        }
        8 => {
            world.note("machines that do not open", id);
            world.server(id, |it| {
                it.machines.fail_to_open.store(true, Ordering::Relaxed);
            });
        }
        9 => {
            world.note("late requests", ());
            world.network.state().request_delay = chance.millis_below(10_000);
        }
        _ => move_all(world),
    }
}

/// Restarts every host at a new address.
pub(super) fn move_all(world: &World) {
    world.note("moves of all hosts", ());
    for id in world.ids() {
        world.crash(id);
        world.server(id, |it| it.address.push('+'));
    }
    world.start_all();
}

/// Whether every group of this host would keep a quorum without it.
async fn can_lose(world: &World, id: u64) -> bool {
    let replicas = world.replicas().await;
    let mut shared = replicas
        .iter()
        .map(|(_, it)| it)
        .filter(|it| members_of(it).contains(&id));
    let all_run = world.ids().iter().all(|it| world.host(*it).is_some());
    all_run
        && shared.all(|it| {
            is_healthy(it)
                && it
                    .membership
                    .as_ref()
                    .is_some_and(|it| it.voters().len() >= 3 && it.outgoing().len() != 2)
        })
}

async fn lose_data(world: &World, id: u64) {
    if world.chance.one_in(3) {
        let volume = LateVolume::of(world, id);
        sleep(world.chance.millis_below(40_000)).await;
        if can_lose(world, id).await {
            volume.mount(world);
        }
    } else if world.chance.one_in(2) {
        world.note("lost disks", id);
        world.wipe(id);
    } else {
        world.note("lost hosts", id);
        world.lose(id);
    }
}

async fn harm_directory(world: &World, id: u64) {
    let mut hosts = world.ids();
    match world.chance.below(3) {
        0 => return recover_directory(world, id).await,
        1 => hosts.retain(|it| *it != id),
        _ => {} // Every host loses its replica.
    }
    lose_directory(world, &hosts).await;
}

/// Erases the directory's replica on each of `hosts` that is running, and restarts the host, so
/// that it also loses its copy in memory.
pub(super) async fn lose_directory(world: &World, hosts: &[u64]) {
    world.note("directories lost", hosts);
    let mut replicas = world.replicas().await;
    replicas.retain(|(host, it)| is_directory(it) && hosts.contains(host));
    for (host, replica) in &replicas {
        drop(timeout(SECOND, world.host(*host).unwrap().erase(replica.info.id)).await);
    }
    replicas
        .iter()
        .for_each(|(host, _)| world.restart(*host, |_| ()));
}

/// Stops all hosts, makes host `id` the directory's only member, however outdated its replica is,
/// and starts them again.
pub(super) async fn recover_directory(world: &World, id: u64) {
    world.start(id);
    sleep(Duration::from_millis(1)).await;
    let replicas = world.replicas().await;
    let own = replicas
        .iter()
        .rfind(|(host, it)| *host == id && is_directory(it));
    if let Some((_, replica)) = own {
        world.note("directories recovered", id);
        world.ids().into_iter().for_each(|it| world.crash(it));
        recover(world, id, replica.info.id);
        world.start_all();
    }
}

/// Makes a stopped host the only member of a group, unless it has no data or already is the only
/// member.
pub(super) fn recover(world: &World, id: u64, group: GroupId) {
    let mut stores = world.server(id, |it| it.disk.open().open(group).unwrap());
    if let Ok(mut plan) = plan(
        &stores,
        Membership::of_voters([(id, world.address(id))]).unwrap(),
    ) {
        // `plan` picks a random epoch. Derive it from the clock instead, to keep the run
        // deterministic.
        plan.epoch = RecoveryEpoch::new(world.elapsed().as_micros().try_into().unwrap());
        drop(force_membership(&mut stores, &plan));
    }
}

/// Heals the network, undoes faulty settings, and starts every host.
fn repair(world: &World) {
    world.heal();
    world.network.state().request_delay = Duration::ZERO;
    let groups_max = HostLimits::default().groups_max;
    for id in world.ids() {
        world.server(id, |it| {
            it.machines.fail_to_open.store(false, Ordering::Relaxed);
        });
        if world.server(id, |it| {
            std::mem::replace(&mut it.limits.groups_max, groups_max)
        }) != groups_max
        {
            world.crash(id);
        }
        if !world
            .server(id, |it| std::mem::take(&mut it.join))
            .is_empty()
        {
            world.crash(id);
        }
    }
    world.start_all();
}

pub(super) fn end(world: &World) {
    world.note("episodes", ());
    world.network.state().lost_percent = 0;
    world.network.state().delay_millis_max = 0;
    repair(world);
}
