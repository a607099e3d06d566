//! The properties that must hold once a simulated cluster is *calm*: the faults have ended, and no
//! work is left.
//!
//! They are checked against the replicas themselves, not against the directory's reports.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::host::GroupState;
use raft_core::id::GroupId;
use raft_core::internal::cluster::{INTERNAL_LABEL, ReplicaView};
use tokio::time::sleep;

use super::clients::write;
use super::world::{SECOND, World};
use crate::api::directory::{DirectoryReport, DirectoryState, HostState, RecordState};
use crate::cluster::place;

/// The id and the report of the best-informed host: one with the newest directory, and its leader
/// if possible.
pub(super) async fn best_report(world: &World) -> (u64, DirectoryReport) {
    let mut reports = Vec::new();
    for id in world.ids() {
        if let Some(directory) = world.directory(id) {
            reports.push((id, directory.report().await));
        }
    }
    reports
        .into_iter()
        .max_by_key(|(id, it)| (it.group, it.leader == Some(*id)))
        .unwrap()
}

/// Fails with the reason unless all hosts have settled, every group is on the hosts that placement
/// chooses, its record matches its replicas, and there is no other replica.
pub(super) async fn is_calm(world: &World) -> Result<(), String> {
    let (at, report) = best_report(world).await;
    let active = report
        .hosts
        .iter()
        .filter(|it| it.state == HostState::Active);
    let active = BTreeSet::from_iter(active.map(|it| it.id));
    let has_all = world
        .ids()
        .iter()
        .all(|id| report.hosts.iter().any(|it| it.id == *id));
    let are_settled = report.hosts.iter().all(|it| match it.state {
        HostState::Active => {
            world.host(it.id).is_some() && !it.is_silent && it.address == world.address(it.id)
        }
        state => state == HostState::Retired,
    });

    let troubled = report.moves
        + report.creating.count
        + report.unreachable.count
        + report.conflicts.count
        + report.under_replicated.count;
    let voters = if active.len() >= 5 {
        5
    } else {
        active.len().min(3)
    };

    if report.state != DirectoryState::Ready
        || !has_all
        || !are_settled
        || troubled > 0
        || report.voters.len() != voters
    {
        return Err(format!("{report:?}"));
    }

    let records = world
        .directory(at)
        .unwrap()
        .groups(None, usize::MAX)
        .await
        .map_err(|it| it.message)?;
    let mut expected = BTreeMap::from([(report.group.unwrap(), active.clone())]);
    for group in records
        .groups
        .iter()
        .filter(|it| it.state == RecordState::Live)
    {
        let members = BTreeSet::from_iter(group.voters.iter().chain(&group.learners).copied());
        let placed = group
            .replicas
            .map(|count| BTreeSet::from_iter(place(&report.hosts, GroupId::new(group.id), count)));
        if placed.is_some_and(|it| it != members) {
            return Err(format!("misplaced: {group:?}"));
        }
        expected.insert(group.id, members);
    }

    let mut found = BTreeMap::<u64, BTreeSet<u64>>::new();
    for (host, replica) in world.replicas().await {
        let id = replica.info.id.get();
        // A retired host has no directory, so it never learns which groups are gone. Ignore its
        // replicas of those.
        if !active.contains(&host) && !expected.contains_key(&id) {
            continue;
        }
        if !is_healthy(&replica) || expected.get(&id) != Some(&members_of(&replica)) {
            return Err(format!(
                "host {host} has {replica:?}, and the record is {:?}",
                records.groups.iter().find(|it| it.id == id)
            ));
        }
        found.entry(id).or_default().insert(host);
    }

    match expected
        .iter()
        .find(|(id, members)| found.get(id) != Some(members))
    {
        Some((id, members)) => Err(format!(
            "group {id} has the members {members:?}, and replicas on {:?}",
            found.get(id)
        )),
        None => Ok(()),
    }
}

pub(super) fn is_healthy(replica: &ReplicaView) -> bool {
    matches!(replica.state, GroupState::Leader | GroupState::Follower)
        && replica.unreliable.is_empty()
        && replica.is_committed
}

pub(super) fn members_of(replica: &ReplicaView) -> BTreeSet<u64> {
    replica
        .membership
        .iter()
        .flat_map(|it| it.members().keys())
        .map(|it| it.get())
        .collect()
}

pub(super) fn is_directory(replica: &ReplicaView) -> bool {
    &*replica.info.label == INTERNAL_LABEL
}

/// Checks that every group that a caller was given still serves, has its name, and has every
/// acknowledged write, unless the operator has destroyed it or given it up.
pub(super) async fn no_write_is_lost(world: &World) {
    let directory = world.directory(best_report(world).await.0).unwrap();
    let doomed = world.state().doomed.clone();
    let names = world.state().names.clone();
    for (name, id) in names.iter().filter(|(_, id)| !doomed.contains(id)) {
        assert_eq!(
            directory.cached_id(name),
            Some(GroupId::new(*id)),
            "one winner: {name}"
        );
    }
    let groups = Vec::from_iter(world.state().writes.keys().copied());
    for group in groups.into_iter().filter(|it| !doomed.contains(it)) {
        // The last transfer of a leadership may still be under way.
        if !write(world, group).await {
            sleep(5 * SECOND).await;
            assert!(
                write(world, group).await,
                "durability: group {group} does not serve"
            );
        }
    }
    assert_eq!(world.state().violation, None);
}

/// A group that a caller has tried to destroy is either gone, or serves with all its writes.
pub(super) async fn no_destruction_is_half_done(world: &World) {
    let directory = world.directory(best_report(world).await.0).unwrap();
    let groups = world.state().destructions.clone();

    for group in groups {
        let is_live = directory
            .cached(GroupId::new(group))
            .is_some_and(|it| it.state == RecordState::Live);
        if write(world, group).await != is_live {
            // The last transfer of a leadership may still be under way.
            sleep(5 * SECOND).await;
            assert!(
                is_live && write(world, group).await,
                "destruction: group {group} contradicts its record"
            );
        }
    }
    assert_eq!(world.state().violation, None);
}

/// Whether the run has erased, force-recovered or needlessly rebuilt a directory.
pub(super) fn was_directory_harmed(world: &World) -> bool {
    let is_harm = |event: &&str| event.starts_with("directories") || *event == "needless rebuilds";
    world.events().iter().any(is_harm)
}

/// Whether a host was lost before the first directory existed. That directory waits for every host,
/// so only the operator can then start it.
pub(super) fn was_host_lost_before_formation(world: &World, best: &DirectoryReport) -> bool {
    best.group.is_none() && world.events().contains(&"lost hosts")
}

/// Checks that the reports were right to make the operator give this group up. It must have no
/// acknowledged write, and a directory must have been harmed, which can leave a half-created group
/// behind.
pub(super) fn may_be_given_up(world: &World, group: u64) {
    let is_unused = world
        .state()
        .writes
        .get(&group)
        .is_none_or(BTreeSet::is_empty);
    assert!(
        is_unused,
        "advice: group {group} has data, and is reported as hopeless"
    );
    assert!(
        was_directory_harmed(world),
        "convergence: the directory leaves group {group} to the operator"
    );
}

/// Checks that each pinned group still has the voters that the operator has not asked to move.
pub(super) fn only_requested_changes(world: &World) {
    let mut pinned = world.state().pinned.clone();
    pinned.retain(|id, _| !world.state().doomed.contains(id));
    for (group, voters) in pinned {
        for host in voters.into_iter().filter_map(|id| world.host(id)) {
            assert!(
                host.node(GroupId::new(group)).is_some(),
                "pinning: group {group} has left {host:?}"
            );
        }
    }
}

/// Checks that an idle cluster changes no membership and writes nothing.
pub(super) async fn nothing_moves(world: &World) {
    let marks = async || {
        let replicas = world.replicas().await;
        Vec::from_iter(
            replicas
                .iter()
                .map(|(host, it)| (*host, it.info.id, it.membership_at, it.size_bytes)),
        )
    };
    sleep(15 * SECOND).await;
    let before = marks().await;
    sleep(40 * SECOND).await;
    let mut changed = marks().await;
    changed.retain(|it| !before.contains(it));
    assert_eq!(changed, [], "calm: replicas change without a cause");
}
