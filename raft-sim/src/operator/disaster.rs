//! The operator's disaster recovery. A group that has lost its quorum is recovered from its
//! survivors with the real [`raft_core::recover`], or a new group is bootstrapped from a backup.
//! The checkers' history is then cut back to what has survived.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::host::StoredGroup;
use raft_core::id::{ChainLink, NodeId, RecoveryEpoch};
use raft_core::membership::Membership;
use raft_core::node::BackupMeta;
use raft_core::recover::{self, RecoverError, RecoveryPlan};
use raft_core::store::Stores;

use crate::check::{Broken, CheckResult, compare_logs};
use crate::node::Condition;
use crate::rng::{Chance, Stream};
use crate::world::{Cluster, FIRST_GROUP, Happening};

/// The operator tries this many times to add a host again, at the interval `ADD_EVERY`. All
/// attempts end before the checks require a stable cluster.
const ADD_ATTEMPTS: u32 = 20;
const ADD_EVERY: Duration = Duration::from_millis(200);

/// Crashes all nodes, destroys the disks of all but a minority, and forces a new membership on the
/// survivor with the most complete log. Returns that membership's entry, or `None` if no minority
/// is fit to survive.
pub(crate) fn lose_quorum(
    cluster: &mut Cluster,
    chance: &mut Chance,
) -> Result<Option<ChainLink>, Broken> {
    let mut sound = cluster.ids();
    sound.retain(|id| !cluster.is_impaired(*id) && !stays_lost(cluster, *id));
    for id in cluster.ids() {
        cluster.crash(id);
    }
    sound.retain(|id| cluster.group.is_stored_on(*id));
    let mut forced = None;
    if let Some(plan) = plan_recovery(cluster, chance, &sound)? {
        cluster.fence()?;
        forced = Some(carry_out(cluster, &plan)?);
        // Start the survivor first: a node without data is started at its address in the newest
        // membership of the running nodes.
        cluster.start(plan.found.identity.node)?;
    }
    start_all(cluster)?;
    Ok(forced)
}

/// Chooses up to three survivors that do not form a quorum, and up to two more voters with new
/// disks. `sound` lists the nodes with intact data.
fn plan_recovery(
    cluster: &mut Cluster,
    chance: &mut Chance,
    sound: &[NodeId],
) -> Result<Option<RecoveryPlan>, Broken> {
    let mut survivors = Vec::new();
    for _ in 0..chance.between(1, 3) {
        let Some(id) = chance.pick(sound).copied() else {
            break;
        };
        let found = on_stores(cluster, id, |stores| match recover::plan(stores, None) {
            Err(RecoverError::Empty | RecoverError::NoMembership(_)) => Ok(None),
            planned => planned.map(|plan| Some(plan.found)),
        })?;
        let is_of_group = |found: &recover::Found| {
            found
                .membership
                .founding()
                .is_some_and(|founding| cluster.group.checks.is_bootstrapped_as(founding))
        };
        survivors.extend(found.filter(is_of_group).map(|found| (found.last.id, id)));
    }

    survivors.sort_unstable_by(|a, b| compare_logs(b.0, a.0).then(b.1.cmp(&a.1)));
    survivors.dedup();
    let mut kept: Vec<NodeId> = survivors.into_iter().map(|(_, id)| id).collect();

    let mut others = cluster.ids();
    let may_join = |id| !cluster.is_lone(id) || cluster.group.id == FIRST_GROUP;
    others.retain(|id| !kept.contains(id) && may_join(*id) && !stays_lost(cluster, *id));
    let mut new_disks: Vec<NodeId> = (0..chance.below(3))
        .filter_map(|_| chance.pick(&others).copied())
        .collect();
    new_disks.dedup();

    while let Some(best) = kept.first().copied() {
        let membership = of_voters(cluster, kept.iter().chain(&new_disks).copied());
        let plan = on_stores(cluster, best, |stores| recover::plan(stores, membership))?;
        let mut plan = plan.with_new_disks(new_disks.clone());
        if !plan.kept_can_decide {
            // The real plan draws its epoch from the system's entropy, far above the terms in use.
            // Replace it with one that the seed determines.
            let terms = cluster
                .group
                .nodes
                .values()
                .map(|node| node.latest_term().get());
            let used = terms.fold(cluster.group.checks.newest_term().get(), u64::max);
            plan.epoch = RecoveryEpoch::new(used + chance.between(1, 1_000));
            return Ok(Some(plan));
        }
        kept.pop();
    }
    Ok(None)
}

fn carry_out(cluster: &mut Cluster, plan: &RecoveryPlan) -> Result<ChainLink, Broken> {
    let best = plan.found.identity.node;
    cluster.count("forced recoveries");
    cluster.mark(
        best,
        format_args!(
            "is recovered as {}, with new disks for {:?}",
            plan.membership, plan.new_disks
        ),
    );

    let mut chance = Chance::new(cluster.plan.seed, Stream::Recovery);
    let mut emptied = Vec::new();
    for id in cluster.ids() {
        if id == best {
            on_stores(cluster, id, |stores| {
                recover::force_membership(stores, plan)
            })?;
        } else if plan.membership.contains(id) && !plan.new_disks.contains(&id) {
            on_stores(cluster, id, |stores| recover::follow(stores, plan))?;
        } else if !plan.membership.contains(id) && chance.below(4) > 0 && empty_replica(cluster, id)
        {
            emptied.push(id);
        } else {
            replace_disk(cluster, id);
        }
    }

    // The hosts in `emptied` keep their old epoch. The plan has no command for them, so they must
    // learn of the recovery from their group.
    let nodes = cluster.group.nodes.values_mut();
    for node in nodes.filter(|node| !emptied.contains(&node.id)) {
        node.epoch = plan.epoch;
        if let Some(record) = &mut node.disk.durable_mut().owner_records.record
            && let Ok(Some(recovered)) =
                StoredGroup::record_in_epoch(node.group, record, plan.epoch)
        {
            *record = recovered;
        }
        node.disk.outside.copy = None; // A copy of the former epoch could not connect.
    }

    let disk = &cluster
        .group
        .nodes
        .get(&best)
        .expect("the plan was made on it")
        .disk;
    let kept = cluster.group.checks.rewind_to(disk.durable());
    cluster.group.clients.forget_after(kept);

    let forced = disk.durable().bounds().last;
    let entries = disk.read(forced.id.index..forced.id.index.next(), usize::MAX);
    let entries = entries.ok().flatten().unwrap_or_default();
    cluster.group.checks.appended(&entries)?;
    cluster.group.appended.note(&entries);
    Ok(forced)
}

/// Adds the hosts whose empty replicas have missed a recovery to the recovered group, as learners.
pub(crate) fn take_emptied_back(cluster: &mut Cluster) {
    let nodes = cluster.group.nodes.values();
    let latest = nodes.clone().map(|node| node.epoch).max();
    let emptied = nodes
        .filter(|node| Some(node.epoch) < latest)
        .map(|node| node.id);
    for id in Vec::from_iter(emptied) {
        add_learner(cluster, id, ADD_ATTEMPTS);
    }
}

fn add_learner(cluster: &mut Cluster, id: NodeId, attempts: u32) {
    cluster.after(ADD_EVERY, move |cluster| {
        if cluster.members().contains(&id) {
            cluster.note(id, "empty replicas taken back");
            return Ok(());
        }
        if attempts == 0 || cluster.group.is_to_be_destroyed() || cluster.is_to_be_replaced(id) {
            return Ok(());
        }
        add_learner(cluster, id, attempts - 1);
        let Some((_, leader)) = cluster.newest_leadership() else {
            return Ok(());
        };
        let change = MembershipChange::new().add_learner(id, cluster.address(id));
        cluster.request_change(leader, change)
    });
}

/// Destroys all disks, and bootstraps a new group on the first nodes. The backup is the state of a
/// random node.
pub(crate) fn restore_into_new_group(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let ids = cluster.ids();
    let source = chance.pick(&ids).and_then(|id| cluster.group.nodes.get(id));
    let Some(mut backup) = source.map(|node| node.machine.clone()) else {
        return Ok(());
    };
    let bytes = backup.encode();
    backup.saved = Some(bytes.clone());
    let Some(snapshot) = backup.meta() else {
        return Ok(()); // The node has applied nothing.
    };

    for id in &ids {
        cluster.crash(*id);
        replace_disk(cluster, *id);
    }
    cluster.fence()?;
    cluster.forget_group();
    cluster.group.clients.forget_after(backup.applied());

    cluster.count("new groups from a backup");
    cluster.mark(None, format_args!("a new group begins with {snapshot}"));
    let membership = of_voters(cluster, (1..=cluster.plan.nodes).map(NodeId::new));
    let meta = BackupMeta {
        cluster: None,
        snapshot,
    };
    for (id, node) in &mut cluster.group.nodes {
        node.initial_membership = membership.contains(*id).then(|| membership.clone());
        node.initial_state = Some((meta.clone(), bytes.clone()));
    }

    let first = NodeId::new(1);
    cluster.start(first)?;
    if let Some(node) = cluster.group.nodes.get(&first) {
        cluster
            .group
            .checks
            .begin_with(first, &node.machine, &backup)?;
    }
    start_all(cluster)
}

/// Whether a lost server stays lost after a disaster, because other groups may be replacing it.
/// Otherwise it gets a new disk.
fn stays_lost(cluster: &Cluster, id: NodeId) -> bool {
    let mut nodes = cluster.groups().filter_map(|group| group.nodes.get(&id));
    cluster.hosting.has_hosts()
        && (cluster.is_lost(id) || nodes.any(|node| node.disk.is_replaced()))
}

/// A host rebuilds its store, and keeps only the record of its replica. Returns whether it has such a replica.
fn empty_replica(cluster: &mut Cluster, id: NodeId) -> bool {
    // Skip this with lone nodes, because only messages between hosts carry the recovery epoch.
    if cluster.has_lone_nodes() || cluster.is_impaired(id) || !cluster.group.is_stored_on(id) {
        return false;
    }
    if let Some(node) = cluster.group.nodes.get_mut(&id) {
        node.rebuild("simulated", true, false);
        node.overwritten.clear();
    }
    cluster.note(id, "empty replicas of a former epoch");
    true
}

/// Erases everything that the server has of the group.
fn replace_disk(cluster: &mut Cluster, id: NodeId) {
    if stays_lost(cluster, id) {
        return super::lose(cluster, id);
    }
    if let Some(server) = cluster.servers.get_mut(&id) {
        server.is_lost = false;
    }
    if let Some(node) = cluster.group.nodes.get_mut(&id) {
        // The configuration stays as it was, with the initial membership.
        node.forget_everything(true);
        node.overwritten.clear();
        node.condition = Condition::Sound;
    }
}

fn start_all(cluster: &mut Cluster) -> CheckResult {
    let mut ids = cluster.ids().into_iter();
    ids.try_for_each(|id| cluster.happen(Happening::Restart(id)))
}

fn of_voters(cluster: &Cluster, voters: impl Iterator<Item = NodeId>) -> Membership {
    let voters = voters.map(|id| (id, cluster.address(id)));
    Membership::of_voters(voters).expect("there are voters, and they differ")
}

/// Runs an offline tool on the intact stores of a node that is down. It must succeed.
fn on_stores<T>(
    cluster: &mut Cluster,
    id: NodeId,
    tool: impl FnOnce(&mut Stores) -> Result<T, RecoverError>,
) -> Result<T, Broken> {
    let node = cluster
        .group
        .nodes
        .get_mut(&id)
        .expect("the id is that of a node");
    let done = node.on_stores(tool);
    done.map_err(|error| Broken {
        property: "intact stores can be recovered",
        detail: format!("node {id}: {error}"),
    })
}
