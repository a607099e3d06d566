//! Simulated operator mistakes that could bootstrap a second cluster, or bring a destroyed group
//! back.

use raft_core::id::GroupId;
use raft_core::internal::cluster::HostLayer;
use tokio::time::{sleep, timeout};

use super::operator::destroy;
use super::world::{SECOND, World};
use crate::api::directory::{HostState, RecordState};

/// Starts a new host with a careless `join` address: one where nothing listens, its own, or that of
/// a random host, which may be retired or may itself have failed to join.
pub(super) fn join_wrongly(world: &World) {
    let new = world.add_server();
    let any = world.chance.pick(world.ids()).unwrap();
    let address = world
        .chance
        .pick(["nowhere".to_owned(), world.address(new), world.address(any)]);

    world.note("wrong join addresses", (new, &address));
    world.restart(new, |it| it.join = Vec::from_iter(address));
}

/// Restarts the retired hosts with a configuration that lists only each other, like that of a
/// cluster's first hosts. Half of the time they are also cut off from the other hosts. They must
/// not bootstrap a second cluster.
pub(super) async fn restart_retired(world: &World) {
    let Some(directory) = world.any_directory() else {
        return;
    };
    let report = directory.report().await;
    let Some(group) = report.group.map(GroupId::new) else {
        return;
    };

    let mut retired = Vec::new();
    for record in report
        .hosts
        .iter()
        .filter(|it| it.state == HostState::Retired)
    {
        // Skip hosts with no record of the directory group: with this configuration they would
        // rightly bootstrap a new cluster.
        if let Some(host) = world.host(record.id)
            && let Ok(catalog) = HostLayer::new(host).catalog(None, usize::MAX).await
            && catalog.contains(&group)
        {
            retired.push(record.id);
        }
    }

    if world.chance.one_in(2) {
        world.isolate(&retired);
    }
    for id in retired.iter().copied() {
        world.note("retired hosts restarted", id);
        world.restart(id, |it| it.listed = Some(retired.clone()));
        // Later restarts use the normal configuration again.
        world.server(id, |it| it.listed = None);
    }
}

/// Crashes all but one of a group's voters, and tries to destroy the group. Then crashes that voter
/// and restarts the others, which may not know of the attempt.
pub(super) async fn destroy_without_quorum(world: &World) {
    let group = world.chance.pick(world.state().names.values()).copied();
    let record = group.and_then(|id| world.any_directory()?.cached(GroupId::new(id)));
    let Some(mut record) = record.filter(|it| it.state == RecordState::Live) else {
        return;
    };
    record.voters.retain(|it| world.ids().contains(it));
    let Some((survivor, others)) = record.voters.split_first() else {
        return;
    };

    world.note("quorums lost before a destruction", others);
    others.iter().for_each(|id| world.crash(*id));
    sleep(world.chance.millis_below(8_000)).await;
    if let Some(directory) = world.any_directory() {
        let destruction = destroy(world, &directory, GroupId::new(record.id));
        drop(timeout(20 * SECOND, Box::pin(destruction)).await);
    }

    world.crash(*survivor);
    others.iter().for_each(|id| world.start(*id));
}
