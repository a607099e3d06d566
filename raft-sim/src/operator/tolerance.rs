//! Decides whether a fault may destroy a disk. Raft guarantees nothing once a quorum's data is
//! lost, so a run that went further would report false violations. The faults ask here first.

use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::Operator;
use crate::node::SimNode;
use crate::world::{Cluster, Group};

impl Operator {
    /// Whether the whole disk of a server may be lost now.
    pub(crate) fn may_lose(&self, cluster: &Cluster, victim: NodeId) -> bool {
        let bears_it = |group: &Group| {
            if group.is_to_be_destroyed() {
                // This disk may hold the only tombstone, which the remaining replicas need to learn
                // of the destruction.
                return !has_remains(cluster, group);
            }
            let is_stranger = !group.is_stored_on(victim)
                && group.is_settled()
                && !group.membership().contains(victim);
            is_stranger || self.can_spare(cluster, group, victim)
        };
        self.harms_left.get() > 0 && !cluster.is_lost(victim) && cluster.groups().all(bears_it)
    }

    /// Whether a server's data of the group in focus may be lost now.
    pub(crate) fn may_lose_replica(&self, cluster: &Cluster, victim: NodeId) -> bool {
        self.harms_left.get() > 0 && self.can_spare_replica(cluster, victim)
    }

    pub(crate) fn can_spare_replica(&self, cluster: &Cluster, victim: NodeId) -> bool {
        !cluster.group.is_to_be_destroyed() && self.can_spare(cluster, &cluster.group, victim)
    }

    /// Whether the group can continue without this node's disk. The nodes with intact disks must be a
    /// majority of every membership that may come into force. Then every quorum that can elect a leader has
    /// a disk with each committed entry.
    fn can_spare(&self, cluster: &Cluster, group: &Group, victim: NodeId) -> bool {
        let node = group.nodes.get(&victim);
        let is_again = node.is_some_and(|node| node.is_repairing() && !node.disk.is_corrupt());
        let may_be_harmed = !group.is_impaired(victim) || (is_again && !cluster.is_lost(victim));
        if !may_be_harmed {
            return false;
        }
        if !is_remembered_without(cluster, group, victim) {
            return false;
        }
        if cluster.plan.mishaps.is_beyond_contract {
            return true;
        }
        let memberships = group.appended.that_may_count(&group.checks);
        let mut all = memberships.iter();
        let is_bootstrapped = !memberships.is_empty();
        is_bootstrapped
            && all.all(|membership| self.is_spared_by(cluster, group, membership, victim))
    }

    /// Whether the group can continue with this membership and without the disk of `victim`.
    fn is_spared_by(
        &self,
        cluster: &Cluster,
        group: &Group,
        membership: &Membership,
        victim: NodeId,
    ) -> bool {
        // A pending change waits for its new members, and nothing can replace a new member that is
        // lost. So spare those.
        let is_successor = self
            .successors
            .borrow()
            .values()
            .any(|successor| *successor == victim);
        let is_awaited = membership.joining().contains(&victim)
            || (is_successor && !membership.is_voter(victim));

        // Count only voters that could take part in a later election. That excludes a node whose
        // incarnation is not recorded. It also excludes a host whose new address is not recorded:
        // it announces the address only to the members that it knows, and those may all be gone.
        let misplaced = cluster.misplaced(membership);
        let is_met = |id: NodeId| {
            group.is_recorded(id, membership) && (cluster.is_lone(id) || !misplaced.contains(&id))
        };
        let is_intact = |id: &&NodeId| **id != victim && !group.is_impaired(**id) && is_met(**id);
        let halves = [membership.voters(), membership.outgoing()];
        let mut halves = halves.iter().filter(|half| !half.is_empty());

        // The target membership of a pending change needs a majority too, because the leader
        // completes the change regardless of losses. A voter that the change removes and adds again
        // has no vote in its last step.
        let spares_goal = membership.goal().is_none_or(|goal| {
            let is_recorded = |id| {
                goal.members
                    .get(id)
                    .and_then(|member| member.incarnation)
                    .is_some()
            };
            let votes = |id| is_recorded(id) || !membership.is_voter(*id);
            let is_sound = |id: &&NodeId| **id != victim && !group.is_impaired(**id);
            let sound = goal.voters.iter().filter(is_sound).filter(|id| votes(*id));
            sound.count() * 2 > goal.voters.len()
        });

        !is_awaited
            && spares_goal
            && halves.all(|half| half.iter().filter(is_intact).count() * 2 > half.len())
    }
}

/// Whether the group cannot be bootstrapped a second time after this disk is lost. If it ever had a
/// leader, one initial voter must be permanently down, or must keep a disk that shows that the
/// group exists. Otherwise the initial voters, all on new disks and cut off from the other members,
/// could not know of it.
fn is_remembered_without(cluster: &Cluster, group: &Group, victim: NodeId) -> bool {
    let founding = group.checks.first_index();
    let remembers = |id: NodeId, node: &SimNode| {
        let is_sound = !node.disk.is_corrupt() && node.disk.durable().last() > founding;
        id != victim && is_sound
    };
    let is_initial_voter = |id: NodeId| group.initial.is_voter(id);
    let mut initial_voters = group.nodes.iter().filter(|(id, _)| is_initial_voter(**id));
    // A host's catalog records the bootstrap, and a host with a new disk bootstraps nothing. So
    // hosts are safe, unless a replica has missed the bootstrap: it would invite the other initial
    // voters to a new one.
    let may_invite = |(id, node): (&NodeId, &SimNode)| {
        *id != victim && node.is_stored() && node.disk.durable().last() <= founding
    };
    let is_recorded = group.creator.is_some() && !initial_voters.clone().any(may_invite);
    is_recorded
        || !is_initial_voter(victim)
        || !group.checks.has_begun()
        || initial_voters.any(|(id, node)| cluster.is_lost(*id) || remembers(*id, node))
}

/// Whether any server still stores or lists a replica of the group.
fn has_remains(cluster: &Cluster, group: &Group) -> bool {
    let is_listed = |id| {
        cluster
            .host(id)
            .is_some_and(|host| host.summary(group.id).is_some())
    };
    let mut ids = group.nodes.keys().copied();
    ids.any(|id| group.is_stored_on(id) || is_listed(id))
}
