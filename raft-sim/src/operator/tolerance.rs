//! Decides whether the group can spare a disk. Raft guarantees nothing to a group that loses more.

use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::Operator;
use crate::node::SimNode;
use crate::world::Cluster;

impl Operator {
    /// Whether the group can continue without this node's disk. The nodes with intact disks must be a
    /// majority of every membership that may come into force. Then every quorum that can elect a leader has
    /// a disk with each committed entry.
    pub(crate) fn may_lose(&self, cluster: &Cluster, victim: NodeId) -> bool {
        let node = cluster.nodes.get(&victim);
        let is_again = node.is_some_and(|node| node.is_repairing() && !node.disk.is_damaged());
        let may_be_harmed = !cluster.is_impaired(victim) || (is_again && !cluster.is_lost(victim));
        if self.harms_left.get() == 0 || !may_be_harmed {
            return false;
        }
        if !is_remembered_without(cluster, victim) {
            return false;
        }
        if cluster.plan.mishaps.is_beyond_contract {
            return true;
        }
        let memberships = cluster.appended.that_may_count(&cluster.checks);
        let mut all = memberships.iter();
        let is_founded = !memberships.is_empty();
        is_founded && all.all(|membership| self.is_spared_by(cluster, membership, victim))
    }

    /// Whether the group can continue with this membership and without the disk of `victim`.
    fn is_spared_by(&self, cluster: &Cluster, membership: &Membership, victim: NodeId) -> bool {
        // A change waits for its new members, and no other node can replace one that is lost.
        let is_successor = self
            .successors
            .borrow()
            .values()
            .any(|successor| *successor == victim);
        let is_awaited = membership.joining().contains(&victim)
            || (is_successor && !membership.is_voter(victim));
        // The vote of a node whose incarnation is not recorded counts in no later election.
        let is_met = |id: NodeId| {
            let incarnation = cluster.nodes.get(&id).map(|node| node.incarnation);
            incarnation.is_some() && membership.incarnation(id) == incarnation
        };
        let is_intact = |id: &&NodeId| **id != victim && !cluster.is_impaired(**id) && is_met(**id);
        let halves = [membership.voters(), membership.outgoing()];
        let mut halves = halves.iter().filter(|half| !half.is_empty());
        // A leader completes a change whichever voters of the goal remain. One that the change removes and adds
        // again has no vote in the last step.
        let spares_goal = membership.goal().is_none_or(|goal| {
            let is_recorded = |id| goal.members.get(id).and_then(|it| it.incarnation).is_some();
            let votes = |id| is_recorded(id) || !membership.is_voter(*id);
            let is_sound = |id: &&NodeId| **id != victim && !cluster.is_impaired(**id);
            let sound = goal.voters.iter().filter(is_sound).filter(|id| votes(*id));
            sound.count() * 2 > goal.voters.len()
        });
        !is_awaited
            && spares_goal
            && halves.all(|half| half.iter().filter(is_intact).count() * 2 > half.len())
    }
}

/// Whether the founders cannot found the group a second time after this disk is lost, if the group ever
/// had a leader. One founder must never run again, or must have a disk that shows that the group
/// exists. Otherwise, if all founders had new disks and could not reach the other members, none of them
/// could know that the group exists.
fn is_remembered_without(cluster: &Cluster, victim: NodeId) -> bool {
    let founding = cluster.checks.first_index();
    let remembers = |id: NodeId, node: &SimNode| {
        let is_sound = !node.disk.is_damaged() && node.disk.durable().last() > founding;
        id != victim && is_sound
    };
    let is_founder = |id: NodeId| id.get() <= cluster.plan.nodes;
    let mut founders = cluster.nodes.iter().filter(|(id, _)| is_founder(**id));
    !is_founder(victim)
        || !cluster.checks.has_begun()
        || founders.any(|(id, node)| cluster.is_lost(*id) || remembers(*id, node))
}
