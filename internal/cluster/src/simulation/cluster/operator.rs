//! The simulated operator. During faults it gives random commands at any host. Afterwards it does
//! only what the directory's reports advise.

use std::collections::BTreeMap;
use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::host::GroupState;
use raft_core::id::GroupId;
use tokio::time::{Instant, sleep, timeout};

use super::checks::{
    best_report, is_calm, may_be_given_up, was_directory_harmed, was_host_lost_before_formation,
};
use super::clients::LABEL_BY_ID;
use super::world::{SECOND, World};
use crate::api::directory::{DirectoryReport, DirectoryState, HostState, NewHost, RecordState};
use crate::cluster::Directory;

/// The operator gives a group up once a ready directory has reported it as a problem (see
/// `hopeless_groups`) for this long.
const GIVE_UP_AFTER: Duration = Duration::from_secs(120);

/// Gives one command, which may be a mistake, and waits only a moment for its outcome.
pub(super) async fn command(world: &World) {
    let Some(directory) = world.any_directory() else {
        return;
    };
    let chance = &world.chance;
    let host = chance.pick(world.ids()).unwrap();
    let group = GroupId::new(*chance.pick(world.state().writes.keys()).unwrap_or(&0));
    let is_pinned = world.state().pinned.contains_key(&group.get());

    let given = async {
        match chance.below(9) {
            0 | 1 => {
                remove(world, &directory, host, chance.one_in(2)).await;
            }
            2 => {
                world.note("hosts changed or taken back", host);
                let mut new = NewHost::new(host);
                new.address = Some("a typo".to_owned()).filter(|_| chance.one_in(2));
                new.weight = chance.pick([50, 100, 300]);
                drop(directory.add_host(new).await);
            }
            3 => {
                world.note("hosts added that do not exist", ());
                drop(directory.add_host(NewHost::new(99)).await);
            }
            4 => destroy(world, &directory, group).await,
            5 if !is_pinned => {
                let replicas = chance.pick([None, Some(3), Some(4), Some(5)]).flatten();
                world.note("placements changed", (group, replicas));
                drop(directory.set_replicas(&[group], replicas).await);
            }
            6 if !is_pinned => {
                world.note("manual changes", (group, host));
                for node in world
                    .ids()
                    .into_iter()
                    .filter_map(|id| world.host(id)?.node(group))
                {
                    drop(
                        node.change_membership(
                            MembershipChange::new().add_voter(host, world.address(host)),
                        )
                        .await,
                    );
                }
            }
            7 if !may_ask_for_new_cluster(world, &directory) => {
                world.note("needless rebuilds", ());
                drop(directory.rebuild().await);
            }
            _ => {}
        }
    };

    drop(timeout(chance.millis_below(5_000), Box::pin(given)).await);
}

pub(super) async fn destroy(world: &World, directory: &Directory, group: GroupId) {
    world.note("destructions", group);
    let id = group.get();
    let was_live = world.state().writes.contains_key(&id);
    if world.state().doomed.insert(id) && was_live {
        world.state().destructions.insert(id);
    }

    if directory.destroy(group).await.is_ok() && world.state().destructions.contains(&id) {
        world.note("destructions acknowledged", group);
        world.state().histories.ended.insert(id);
    }
}

async fn remove(world: &World, directory: &Directory, host: u64, moves_pinned: bool) {
    world.note("removals", (host, moves_pinned));
    for voters in world.state().pinned.values_mut().filter(|_| moves_pinned) {
        voters.retain(|it| *it != host);
    }
    match world.ids().contains(&host) {
        true => drop(directory.remove_host(host.into(), moves_pinned).await),
        false => drop(directory.remove_lost_host(host.into(), moves_pinned).await),
    }
}

/// Whether a rebuild here could bootstrap a second cluster. Among new hosts that join only each
/// other, a rebuild is the operator's assurance that no cluster exists.
fn may_ask_for_new_cluster(world: &World, directory: &Directory) -> bool {
    let state = world.state();
    let joining = state.servers.values().filter(|it| !it.join.is_empty());
    let joining = joining.count();
    drop(state);

    joining > 1 && directory.hosts().is_empty()
}

/// Follows the advice in the reports until the cluster is calm (see `checks::is_calm`). Panics if
/// that takes too long, so the cluster must recover with no other help.
pub(super) async fn restore_calm(world: &World) {
    let began = Instant::now();
    let mut led_at = Instant::now();
    let mut reported_since = BTreeMap::new();

    // Delayed requests from the period of faults may still arrive.
    sleep(15 * SECOND).await;
    while let Err(reason) = is_calm(world).await {
        assert!(began.elapsed() < 400 * SECOND, "convergence: {reason}");
        let (at, report) = best_report(world).await;
        let directory = world.directory(at).unwrap();

        if report.leader.is_some() {
            led_at = Instant::now();
            let reported = hopeless_groups(world, &directory, &report).await;
            reported_since.retain(|group, _| reported.contains(group));
            for group in reported {
                let since = reported_since.entry(group).or_insert_with(Instant::now);
                if since.elapsed() >= GIVE_UP_AFTER {
                    give_up(world, group);
                }
            }
            follow_advice(world, &directory, &report).await;
        } else if led_at.elapsed() > 30 * SECOND {
            assert!(
                was_directory_harmed(world) || was_host_lost_before_formation(world, &report),
                "the directory is lost: {reason}"
            );
            if report
                .problem
                .is_some_and(|it| it.contains("hosts rebuild"))
            {
                world.note("rebuilds", at);
                drop(directory.rebuild().await);
            }
        }
        sleep(5 * SECOND).await;
    }

    for host in best_report(world).await.1.hosts {
        if host.state == HostState::Retired
            && world.ids().contains(&host.id)
            && !world.chance.one_in(3)
        {
            world.note("retired hosts switched off", host.id);
            world.lose(host.id);
        }
    }
}

/// The groups that are reported as a conflict, as unreachable, or as waiting for their first leader.
async fn hopeless_groups(
    world: &World,
    directory: &Directory,
    report: &DirectoryReport,
) -> Vec<u64> {
    if report.state != DirectoryState::Ready {
        return Vec::new();
    }
    let mut groups = report.conflicts.examples.clone();
    groups.extend(&report.unreachable.examples);
    // A group that was being created with a given id, and whose record is lost, looks like one from
    // `Host::create`. Only its host reports it, so examine the replicas too.
    for (_, replica) in world.replicas().await {
        let record = directory.cached(replica.info.id);
        let is_recorded = record.is_some_and(|it| it.state != RecordState::Destroyed);
        let is_waiting = replica.state == GroupState::Leaderless && replica.bootstrap.is_none();
        if is_waiting && !is_recorded && &*replica.info.label == LABEL_BY_ID {
            groups.push(replica.info.id.get());
        }
    }
    groups
}

fn give_up(world: &World, group: u64) {
    if world.state().doomed.insert(group) {
        world.note("failed attempts given up", group);
        may_be_given_up(world, group);
    } else if world.state().destructions.remove(&group) {
        world.note("remains of destructions given up", group);
        assert!(
            was_directory_harmed(world),
            "convergence: the destruction of group {group} does not end by itself"
        );
    }
}

async fn follow_advice(world: &World, directory: &Directory, report: &DirectoryReport) {
    let waits_for = |words| report.waits.iter().any(|it| it.reason.contains(words));
    let is_ready = report.state == DirectoryState::Ready;
    for host in report
        .hosts
        .iter()
        .filter(|it| it.state != HostState::Retired)
    {
        let is_leaving = host.state == HostState::Leaving;
        let is_gone = !world.ids().contains(&host.id);
        if (is_gone && !(is_leaving && is_ready))
            || (is_leaving && !host.moves_pinned && waits_for("--move-pinned"))
        {
            remove(world, directory, host.id, true).await;
        }
    }
    let staying = report
        .hosts
        .iter()
        .filter(|it| !it.state.is_removed() && world.ids().contains(&it.id));
    if waits_for("add a host") || staying.count() < 3 {
        let id = world.add_server();
        world.note("hosts added", id);
        world.start(id);
    }
    if is_ready {
        end_destructions(world, directory).await;
    }
}

/// Removes the groups that the operator has given up.
async fn end_destructions(world: &World, directory: &Directory) {
    let mut doomed = world.state().doomed.clone();
    doomed.retain(|it| !world.state().destructions.contains(it));
    for group in doomed.into_iter().map(GroupId::new) {
        let record = directory.cached(group);
        // The record of a committed destruction has no members.
        if record.as_ref().is_some_and(|it| it.voters.is_empty()) {
            continue;
        }
        for host in world.ids().into_iter().filter_map(|id| world.host(id)) {
            drop(host.erase(group).await);
        }
        if record.is_some_and(|it| it.state != RecordState::Destroyed) {
            drop(directory.forget(group, "").await);
        }
    }
}
