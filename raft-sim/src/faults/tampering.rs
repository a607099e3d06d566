//! The faults that replace a stopped node's disk, as an operator might by mistake: with an older
//! image of its database, with an old copy of the whole disk, or with a different node's disk. Raft
//! guarantees nothing on such a disk, so the store or the leader must notice it.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::fmt;
use std::rc::Rc;
use std::time::Duration;

use raft_core::id::NodeId;

use crate::check::{Broken, CheckResult};
use crate::node::corrupt_parts::CorruptionError;
use crate::operator::{Operator, lose};
use crate::plan::Plan;
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Failure, Fault, Group, Happening};

/// Active at the plan's rate of [tampering](crate::Plan::tampering).
pub(super) struct Tampering {
    pub(super) operator: Rc<Operator>,
}

/// A change to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tampered {
    /// The database was replaced by an older image. The watermark and the snapshots stay.
    RolledBack,
    /// The whole disk was restored from a copy, including the data outside the database.
    Restored,
    /// The database was replaced by the one of this node.
    Swapped(NodeId),
}

impl fmt::Display for Tampered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RolledBack => f.write_str("gets an old image of its database back"),
            Self::Restored => f.write_str("gets an old copy of its whole disk back"),
            Self::Swapped(other) => write!(f, "gets the disk of {other}"),
        }
    }
}

impl Fault for Tampering {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if !cluster.asks.is_time_for(cluster.plan.tampering) {
            return Ok(());
        }

        let ids = cluster.ids();
        let (victim, other) = (
            cluster.asks.pick(&ids).copied(),
            cluster.asks.pick(&ids).copied(),
        );
        let Some((victim, other)) = victim.zip(other) else {
            return Ok(());
        };

        let swaps = victim != other && cluster.asks.coin();
        let node = cluster.group.nodes.get(&victim);
        if !swaps && node.is_some_and(|node| node.disk.outside.copy.is_none()) {
            copy_again(cluster, victim);
            return Ok(());
        }

        // A node that finds a different node's disk stops until the operator replaces it. So the
        // group must be able to spare the victim, and an unused node ID must remain.
        if !self.operator.may_lose(cluster, victim)
            || cluster.is_impaired(other)
            || !cluster.group.is_stored_on(victim)
            || !self.operator.has_spare_name(cluster)
        {
            return Ok(());
        }
        let restores_all = cluster.plan.restores_old_copies && !swaps;
        let is_apt = match restores_all {
            true => may_get_its_copy(cluster, victim),
            false => swaps || is_copy_of_same_replica(&cluster.group, victim),
        };
        if !is_apt {
            copy_again(cluster, victim);
            return Ok(());
        }

        let theirs = cluster
            .group
            .nodes
            .get(&other)
            .map(|node| node.disk.durable().clone());
        let Some(disk) = cluster
            .group
            .nodes
            .get_mut(&victim)
            .map(|node| &mut node.disk)
        else {
            return Ok(());
        };
        let tampered = if swaps {
            disk.outside.replaced_by = theirs.map(Box::new);
            Tampered::Swapped(other)
        } else if restores_all {
            put_copy_back(cluster, victim);
            Tampered::Restored
        } else {
            // The snapshots are outside the database, so the current ones stay.
            let copy = disk.outside.copy.take();
            let copy = copy.map(|copy| Box::new(copy.with_snapshots_of(disk.durable())));
            disk.outside.replaced_by = copy;
            Tampered::RolledBack
        };

        self.operator.count_harm();
        cluster.count(match tampered {
            Tampered::RolledBack => "disks rolled back",
            Tampered::Restored => "disks restored from a copy",
            Tampered::Swapped(_) => "disks swapped",
        });
        cluster.mark(victim, tampered);
        self.operator
            .stop_and_reopen(cluster, victim, "is stopped")?;

        // All groups of a host share the database. Mark all its replicas as replaced, so that the
        // other faults count on none of them before the next start.
        for disk in cluster.nodes_on(victim).map(|node| &mut node.disk) {
            let image = Box::new(disk.durable().clone());
            disk.outside.replaced_by.get_or_insert(image);
        }
        Ok(())
    }

    fn explains(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        failure: Failure<'_>,
    ) -> Result<bool, Broken> {
        let Failure::WrongDisk(CorruptionError(what)) = failure else {
            return Ok(false);
        };
        let was_replaced = cluster
            .group
            .nodes
            .get(&id)
            .is_some_and(|node| node.disk.is_replaced());
        cluster.cover_if(was_replaced, Situation::ForeignDiskFound);
        cluster.cover(Situation::DamageFoundAtStart);
        cluster.mark(id, format_args!("finds {what}"));
        lose(cluster, id);
        Ok(true)
    }
}

/// Reverts virtual machines to an image of a moment ago. They are back so soon that their leader still counts on
/// what they have acknowledged.
pub(crate) struct Reverts {
    chance: SharedChance,
    /// Decides whether the group can spare a disk, and limits the number of reverts.
    operator: Operator,
    /// The node whose disk was copied last.
    copied: Cell<Option<NodeId>>,
}

/// How often a revert is attempted, per million milliseconds.
const REVERTS: u64 = 20_000;

impl Reverts {
    pub(crate) fn new(plan: &Plan) -> Self {
        Self {
            chance: SharedChance::new(plan.seed, Stream::Tampering),
            operator: Operator::new(plan, false),
            copied: Cell::new(None),
        }
    }
}

impl Fault for Reverts {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if !self.chance.is_time_for(REVERTS) {
            return Ok(());
        }
        let may_revert = |id: &NodeId| {
            cluster.is_up(*id)
                && self.operator.may_lose(cluster, *id)
                && may_get_its_copy(cluster, *id)
        };
        let Some(victim) = self.copied.take().filter(may_revert) else {
            let next = self.chance.pick(&cluster.ids()).copied();
            self.copied.set(next);
            next.into_iter().for_each(|id| copy_again(cluster, id));
            return Ok(());
        };
        put_copy_back(cluster, victim);
        self.operator.count_harm();
        cluster.count("disks restored from a copy");
        cluster.mark(victim, Tampered::Restored);
        cluster.stop(victim, "is stopped")?;
        let after = self
            .chance
            .duration(Duration::ZERO, Duration::from_millis(20));
        cluster.schedule(after, Happening::Restart(victim));
        Ok(())
    }
}

/// Replaces the whole disk by its copy at the next start. Nothing on the disk shows that there was more data.
fn put_copy_back(cluster: &mut Cluster, id: NodeId) {
    for node in cluster.nodes_on(id).filter(|node| node.is_stored()) {
        let copy = node.disk.outside.copy.take();
        node.disk.outside.watermark = copy.as_ref().map_or(0, |copy| copy.stamp.syncs);
        node.disk.outside.replaced_by = copy;
        node.has_machine = false;
        let had = (node.incarnation, node.disk.durable().clone());
        node.overwritten.push(had);
    }
}

/// Whether there is a copy, and the replica was neither created nor deleted since.
fn is_copy_of_same_replica(group: &Group, id: NodeId) -> bool {
    group.nodes.get(&id).is_some_and(|node| {
        let copy = node.disk.outside.copy.as_ref();
        copy.is_some_and(|copy| copy.owner_records == node.disk.durable().owner_records)
    })
}

fn may_get_its_copy(cluster: &Cluster, victim: NodeId) -> bool {
    cluster.groups().all(|group| {
        is_copy_of_same_replica(group, victim)
            && (!group.is_stored_on(victim) || tolerates_copy(group, victim))
    })
}

/// Whether Raft's guarantees still hold if the whole disk of `victim` is replaced by its copy. No
/// node can notice that before the next heartbeat. So the copy must have the same term and vote,
/// and all other voters must have the entries that are lost. This must hold in the copy's
/// memberships too, and `victim` must not be the only voter.
fn tolerates_copy(group: &Group, victim: NodeId) -> bool {
    let Some(disk) = group.nodes.get(&victim).map(|node| &node.disk) else {
        return false;
    };
    let present = disk.durable();
    let Some((last, copy)) = present.last_link().zip(disk.outside.copy.as_deref()) else {
        return false;
    };
    let has_all = |voter: &NodeId| {
        let node = group
            .nodes
            .get(voter)
            .filter(|_| !group.is_impaired(*voter));
        node.is_some_and(|node| node.disk.durable().holds(last))
    };
    let kept = copy.bounds().last.id.index;
    let memberships = group.appended.that_may_count_from(kept, &group.checks);
    let mut voters = memberships
        .iter()
        .flat_map(|membership| membership.voters().union(membership.outgoing()));
    let is_alone = |half: &BTreeSet<NodeId>| half.len() == 1 && half.contains(&victim);
    let mut halves = memberships
        .iter()
        .flat_map(|membership| [membership.voters(), membership.outgoing()]);
    copy.hard_state == present.hard_state && voters.all(has_all) && !halves.any(is_alone)
}

/// Takes a new copy of a server's whole disk, except for corrupt replicas.
fn copy_again(cluster: &mut Cluster, id: NodeId) {
    for disk in cluster.nodes_on(id).map(|node| &mut node.disk) {
        disk.outside.copy = (!disk.is_corrupt()).then(|| Box::new(disk.durable().clone()));
    }
}
