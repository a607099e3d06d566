//! Simulated operator mistakes that could lead to a second cluster, or to a second group for a
//! name.

use raft_core::id::GroupId;
use raft_core::internal::cluster::HostLayer;
use tokio::time::{sleep, timeout};

use super::operator::destroy;
use super::world::{SECOND, World};
use crate::api::directory::{HostState, RecordState};

/// Starts a new host whose `join` leads nowhere, to itself, or to any host, which may be retired or as lost as this one.
pub(super) fn join_wrongly(world: &World) {
    let new = world.add_server();
    let any = world.chance.pick(world.ids()).unwrap();
    let address = world
        .chance
        .pick(["nowhere".to_owned(), world.address(new), world.address(any)]);

    world.note("wrong join addresses", (new, &address));
    world.restart(new, |it| it.join = Vec::from_iter(address));
}

/// Restarts retired hosts as if they had been the first ones, whose files list only each other.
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
        // On an empty disk, such a file asks for a new cluster.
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
        world.server(id, |it| it.listed = None);
    }
}

/// Destroys a group while only one voter runs. Then the others run without that one.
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
