//! Two operators run the same restore, and keep being interrupted, while hosts fail and clients call the reserved names.
//!
//! A real upload needs threads. So here the leader proposes the number `BACKUP` in place of an
//! upload, and clients write the number `PAYMENT`. A group without `BACKUP` counts as empty. A
//! `BACKUP` that follows a `PAYMENT` is a violation, because a real backup would have erased that
//! write.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::id::{GroupId, LogId};
use raft_core::node::ProposeOptions;
use raft_core::{Node, codec};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

use super::checks::best_report;
use super::operator::restore_calm;
use super::troubles;
use super::world::{SECOND, World, simulate};
use crate::api::Problem;
use crate::api::restore::{NewRestore, PendingGroup, RestoreStep, RestoreTarget, Subject};
use crate::cluster::Directory;
use crate::group_name::ids_of;

const NAMES: [&str; 4] = ["lost-a", "lost-b", "lost-c", "lost-d"];
const BACKUP: u64 = 1;
const PAYMENT: u64 = 2;

/// Runs one restore under faults, and checks the result. The cluster must be calm (see `checks`)
/// before the call, and is calm after it.
pub(super) async fn interrupt(world: &World) {
    let directory = ready_directory(world).await;
    // One of the groups exists before the restore reserves its name.
    directory.get_or_create(NAMES[0]).await.unwrap();
    let restore = reserve(&directory).await;
    drop(directory);

    let mut tasks = JoinSet::new();
    for _ in 0..2 {
        tasks.spawn(client(world.clone()));
        tasks.spawn(operator(world.clone(), restore));
    }
    disturb(world).await;
    troubles::end(world);

    let finished = async {
        while ready_directory(world)
            .await
            .step_restore(restore, RestoreStep::End)
            .await
            .is_err()
        {
            sleep(SECOND).await;
        }
    };
    let finished = timeout(200 * SECOND, finished).await;
    assert!(finished.is_ok(), "convergence: the restore does not end");
    drop(tasks);

    restore_calm(world).await;
    sleep(5 * SECOND).await;
    for name in NAMES {
        let paid = pay(world, &ready_directory(world).await, name).await;
        assert!(paid.is_some(), "restore: {name} does not serve");
    }
    assert_eq!(world.state().violation, None);
}

async fn ready_directory(world: &World) -> Directory {
    world.directory(best_report(world).await.0).unwrap()
}

async fn reserve(directory: &Directory) -> u64 {
    let new = NewRestore {
        key: "monday".to_owned(),
        command: "raftctl restore monday".to_owned(),
        is_whole: true,
    };
    let restore = directory.restores().begin(new).await.unwrap().id;

    let groups = NAMES.map(|name| PendingGroup {
        subject: Subject::Name(name.to_owned()),
        backup_time: 1,
    });
    for step in [RestoreStep::Reserve(groups.into()), RestoreStep::Seal] {
        directory.step_restore(restore, step).await.unwrap();
    }
    restore
}

async fn disturb(world: &World) {
    let chance = &world.chance;
    world.network.state().delay_millis_max = chance.pick([5, 40, 150]).unwrap();
    world.network.state().lost_percent = chance.pick([0, 1, 5]).unwrap();

    for _ in 0..12 {
        sleep(chance.millis_below(3_000)).await;
        let id = chance.pick(world.ids()).unwrap();
        match chance.below(6) {
            0 => world.crash(id),
            1 => world.isolate(&[id]),
            2 => world
                .ids()
                .into_iter()
                .for_each(|it| world.restart(it, |_| ())),
            _ => {
                world.heal();
                world.start_all();
            }
        }
    }
}

/// Keeps restoring random groups. It never asks which are done, like a second operator whose list
/// is out of date.
async fn operator(world: World, restore: u64) {
    loop {
        sleep(world.chance.millis_below(1_000)).await;
        let name = world.chance.pick(NAMES).unwrap();
        let attempt = async {
            let group = prepare(&world.any_directory()?, restore, name).await?;
            sleep(world.chance.millis_below(1_000)).await;
            upload(&world, restore, group, world.chance.millis_below(1_000)).await
        };

        match timeout(world.chance.millis_below(4_000), Box::pin(attempt)).await {
            Ok(Some(_)) => world.note("groups restored", name),
            Ok(None) => {} // The group is done, or cannot be reached.
            Err(_) => world.count("restores interrupted"),
        }
    }
}

async fn prepare(directory: &Directory, restore: u64, name: &str) -> Option<GroupId> {
    let target = RestoreTarget {
        id: *ids_of(name).start(),
        label: name.to_owned(),
        replicas: None,
        is_pinned: false,
    };
    let group = directory.restores().prepare(restore, target).await.ok()?;
    Some(GroupId::new(group.id))
}

async fn upload(world: &World, restore: u64, group: GroupId, lasts: Duration) -> Option<LogId> {
    let leaders = replicas(world, group).filter(|it| it.watch().borrow().leader == Some(it.id()));
    let node = world.chance.pick(leaders)?;
    let directory = world.directory(node.id().get())?;

    let work = Box::pin(async {
        // A real upload also fails if there is an election meanwhile.
        let term = node.watch().borrow().term;
        sleep(lasts).await;
        if node.watch().borrow().term != term {
            return Err(Problem::unavailable(&"the leader has changed"));
        }

        let (entry, numbers) = propose(&node, BACKUP, ProposeOptions::new()).await?;
        if numbers.contains(&PAYMENT) {
            violate(
                world,
                format!("durability: a backup erases a write to group {group}"),
            );
        }
        Ok(entry)
    });
    directory
        .restores()
        .load(Some(restore), &node, work)
        .await
        .ok()
}

async fn client(world: World) {
    loop {
        sleep(world.chance.millis_below(500)).await;
        if let Some(directory) = world.any_directory() {
            let name = world.chance.pick(NAMES).unwrap();
            drop(timeout(2 * SECOND, pay(&world, &directory, name)).await);
        }
    }
}

async fn pay(world: &World, directory: &Directory, name: &str) -> Option<LogId> {
    let group = directory.get_or_create(name).await.ok()?;
    let node = world.chance.pick(replicas(world, GroupId::new(group.id)))?;

    let (entry, numbers) = propose(&node, PAYMENT, ProposeOptions::new().forward())
        .await
        .ok()?;
    if !numbers.contains(&BACKUP) {
        violate(world, format!("restore: {name} serves an empty state"));
    }
    Some(entry)
}

fn replicas(world: &World, group: GroupId) -> impl Iterator<Item = Node> {
    world
        .ids()
        .into_iter()
        .filter_map(move |id| world.host(id)?.node(group))
}

async fn propose(
    node: &Node,
    number: u64,
    options: ProposeOptions,
) -> Result<(LogId, BTreeSet<u64>), Problem> {
    let command = codec::encode("number", &number).unwrap();
    let applied = node
        .propose_with(command, options.deadline(3 * SECOND))
        .await?;
    Ok((
        applied.id,
        codec::decode_response(&applied.response).unwrap(),
    ))
}

fn violate(world: &World, text: String) {
    world.note("violation", &text);
    world.state().violation.get_or_insert(text);
}

async fn start_hosts(world: &World) -> Directory {
    for _ in 0..4 {
        world.add_server();
    }
    world.start_all();
    restore_calm(world).await;
    world.directory(1).unwrap()
}

#[test]
fn an_interrupted_restore_serves_no_empty_group_and_erases_no_write() {
    let seeds = if std::env::var_os("RAFT_LONG").is_some() {
        0..60
    } else {
        0..3
    };
    for seed in seeds {
        simulate(seed, async |world: &World| {
            start_hosts(world).await;
            interrupt(world).await;
        });
    }
}

#[test]
fn a_rebuilt_directory_keeps_the_reservations_and_the_progress() {
    simulate(0, async |world: &World| {
        let directory = start_hosts(world).await;
        let restore = reserve(&directory).await;
        let done = prepare(&directory, restore, NAMES[0]).await.unwrap();
        upload(world, restore, done, SECOND).await.unwrap();
        let empty = prepare(&directory, restore, NAMES[1]).await.unwrap();
        sleep(SECOND).await;

        let _client = JoinSet::from_iter([client(world.clone())]);
        troubles::lose_directory(world, &[2, 3, 4]).await;
        restore_calm(world).await;

        let report = directory.report().await;
        assert_eq!(
            [report.restores[0].done, report.restores[0].reserved],
            [1, 3]
        );
        upload(world, restore, empty, SECOND).await.unwrap();
        assert_eq!(world.state().violation, None);
    });
}

#[test]
fn a_cancellation_ends_the_upload_and_removes_only_the_new_groups() {
    simulate(0, async |world: &World| {
        let directory = start_hosts(world).await;
        let former = directory.get_or_create(NAMES[0]).await.unwrap().id;
        let restore = reserve(&directory).await;
        prepare(&directory, restore, NAMES[1]).await.unwrap();

        let cancel = async {
            sleep(SECOND).await;
            let all = NAMES.map(|name| Subject::Name(name.to_owned()));
            directory
                .step_restore(restore, RestoreStep::Cancel(all.into()))
                .await
                .unwrap();

            let node = replicas(world, GroupId::new(former)).next().unwrap();
            propose(&node, PAYMENT, ProposeOptions::new().forward())
                .await
                .unwrap();
        };
        let slow = upload(world, restore, GroupId::new(former), 20 * SECOND);
        futures_util::future::join(slow, cancel).await;

        assert_eq!(world.state().violation, None);
        assert_eq!(directory.find(NAMES[0]).await.unwrap().unwrap().id, former);
        assert_eq!(directory.find(NAMES[1]).await, Ok(None));
    });
}

#[test]
fn a_cancellation_frees_a_name_only_when_its_group_cannot_return() {
    simulate(0, async |world: &World| {
        let directory = start_hosts(world).await;
        let restore = reserve(&directory).await;
        let group = prepare(&directory, restore, NAMES[0]).await.unwrap();
        let cancel = RestoreStep::Cancel(vec![Subject::Name(NAMES[0].to_owned())]);

        world.network.state().request_delay = 1_000 * SECOND;
        directory
            .step_restore(restore, cancel.clone())
            .await
            .unwrap_err();
        assert!(directory.restores().has_name(NAMES[0]));

        world.network.state().request_delay = Duration::ZERO;
        sleep(30 * SECOND).await;
        directory.step_restore(restore, cancel).await.unwrap();

        sleep(30 * SECOND).await;
        assert_eq!(directory.find(NAMES[0]).await, Ok(None));
        assert_eq!(replicas(world, group).count(), 0);
    });
}

#[test]
fn the_first_restore_does_not_wait_for_a_dead_host() {
    simulate(0, async |world: &World| {
        start_hosts(world).await;
        world.crash(best_report(world).await.0);
        sleep(10 * SECOND).await;

        let directory = ready_directory(world).await;
        reserve(&directory).await;
        assert!(directory.restores().has_name(NAMES[0]));
    });
}

#[test]
fn a_lost_host_does_not_keep_a_rebuilt_directory_from_inheriting_the_reservations() {
    simulate(0, async |world: &World| {
        let directory = start_hosts(world).await;
        reserve(&directory).await;

        world.lose(4);
        troubles::lose_directory(world, &[2]).await;
        for (host, replica) in world.replicas().await {
            world
                .host(host)
                .unwrap()
                .erase(replica.info.id)
                .await
                .unwrap();
        }
        restore_calm(world).await;

        assert_eq!(directory.report().await.restores[0].reserved, NAMES.len());
    });
}
