//! The operator of the group. A node whose disk is lost or damaged is removed, and a new node with a new id
//! takes its place.

use std::time::Duration;

use raft_core::change::MembershipChange;
use raft_core::consensus::{Raft, RoleName};
use raft_core::id::{LogIndex, NodeId};
use raft_core::membership::Membership;

use super::check::{Broken, Held};
use super::cluster::{Cluster, Happening};
use super::disk::Image;
use super::driver::SimNode;
use super::fault_rates::Operator;
use super::situation::Situation;
use super::story::Mark;

/// The interval at which the operator checks the group.
const LOOKS: Duration = Duration::from_millis(200);

impl Cluster {
    /// Marks a node that never runs again, because it must not act without the data that it has lost.
    pub(super) fn lose(&mut self, id: NodeId) {
        self.operator.wiped.forget(id);
        if self.operator.lost.insert(id) {
            self.tell(Some(id), Mark::Fault, || "is lost for ever".to_owned());
        }
    }

    pub(super) fn is_lost(&self, id: NodeId) -> bool {
        self.operator.lost.contains(&id)
    }

    /// Whether a node is lost, has damage that may still be unnoticed, or was not counted again since its
    /// repair.
    pub(super) fn is_impaired(&self, id: NodeId) -> bool {
        let node = self.nodes.get(&id);
        let is_unsound = |node: &SimNode| {
            let lacks = |(_, had): &(_, Image)| node.machine.applied() < had.last();
            node.disk.is_damaged() || node.is_repairing() || node.overwritten.iter().any(lacks)
        };
        self.is_lost(id) || self.operator.wiped.contains(id) || node.is_some_and(is_unsound)
    }

    /// Whether any member is impaired.
    pub(super) fn is_any_impaired(&self, membership: &Membership) -> bool {
        let mut members = membership.members().keys();
        members.any(|id| self.is_impaired(*id))
    }

    /// Whether the group can continue without this node's disk. The nodes with intact disks must be a
    /// majority of every membership that may come into force. Then every quorum that can elect a leader has
    /// a disk with each committed entry.
    pub(super) fn may_lose(&self, victim: NodeId) -> bool {
        let node = self.nodes.get(&victim);
        let is_again = node.is_some_and(|node| node.is_repairing() && !node.disk.is_damaged());
        let may_be_harmed = !self.is_impaired(victim) || (is_again && !self.is_lost(victim));
        if self.operator.harms_left == 0 || !may_be_harmed {
            return false;
        }
        if !self.is_remembered_without(victim) {
            return false;
        }
        if self.plan.mishaps.is_beyond_contract {
            return true;
        }
        let memberships = self.appended.that_may_count(&self.checks);
        let mut all = memberships.iter();
        let is_founded = !memberships.is_empty();
        is_founded && all.all(|membership| self.is_spared_by(membership, victim))
    }

    /// Whether the founders cannot found the group a second time after this disk is lost, if the group ever
    /// had a leader. One founder must never run again, or must have a disk that shows that the group
    /// exists. Otherwise, if all founders had new disks and could not reach the other members, none of them
    /// could know that the group exists.
    fn is_remembered_without(&self, victim: NodeId) -> bool {
        let founding = LogIndex::FIRST;
        let remembers = |id: NodeId, node: &SimNode| {
            let is_sound = !node.disk.is_damaged() && node.disk.durable().last() > founding;
            id != victim && is_sound
        };
        let is_founder = |id: NodeId| id.get() <= self.plan.nodes;
        let mut founders = self.nodes.iter().filter(|(id, _)| is_founder(**id));
        !is_founder(victim)
            || !self.checks.has_begun()
            || founders.any(|(id, node)| self.is_lost(*id) || remembers(*id, node))
    }

    /// Whether the group can continue with this membership and without the disk of `victim`.
    fn is_spared_by(&self, membership: &Membership, victim: NodeId) -> bool {
        // A change waits for its new members, and no other node can replace one that is lost.
        let is_successor = self
            .operator
            .successors
            .values()
            .any(|successor| *successor == victim);
        let is_awaited = membership.joining().contains(&victim)
            || (is_successor && !membership.is_voter(victim));
        // The vote of a node whose incarnation is not recorded counts in no later election.
        let is_met = |id: NodeId| {
            let incarnation = self.nodes.get(&id).map(|node| node.incarnation(id));
            incarnation.is_some() && membership.incarnation(id) == incarnation
        };
        let is_intact = |id: &&NodeId| **id != victim && !self.is_impaired(**id) && is_met(**id);
        let halves = [membership.voters(), membership.outgoing()];
        let mut halves = halves.iter().filter(|half| !half.is_empty());
        // A leader completes a change whichever voters of the goal remain.
        let is_sound = |id: &&NodeId| **id != victim && !self.is_impaired(**id);
        let spares_goal = membership
            .goal()
            .is_none_or(|goal| goal.voters.iter().filter(is_sound).count() * 2 > goal.voters.len());
        !is_awaited
            && spares_goal
            && halves.all(|half| half.iter().filter(is_intact).count() * 2 > half.len())
    }

    /// The leader of the latest term, if it is running.
    pub(super) fn newest_leader(&self) -> Option<&Raft> {
        let rafts = self.nodes.values().filter_map(|node| node.raft.as_ref());
        let leaders = rafts.filter(|raft| raft.leadership().role == RoleName::Leader);
        leaders.max_by_key(|raft| raft.leadership().term)
    }

    /// Checks the group, and repairs it if necessary.
    pub(super) fn operate(&mut self) -> Result<(), Broken> {
        self.schedule(LOOKS, Happening::Operator);
        self.replace_next();
        let Some(leader) = self.newest_leader().map(|raft| raft.leadership().leader) else {
            return Ok(());
        };
        let leader = leader.and_then(|id| Some((id, self.nodes.get(&id)?.raft.as_ref()?)));
        let Some((leader, raft)) = leader else {
            return Ok(());
        };
        let membership = raft.membership();
        let astray = self.cannot_be_found(leader, &membership);
        if membership.is_joint() || membership.goal().is_some() {
            // Aborts a change that waits for a node that never runs again, or that is to be found first.
            let never_comes = |id: &NodeId| self.is_lost(*id) || astray == Some(*id);
            let waits_in_vain = membership.joining().iter().any(never_comes);
            return match waits_in_vain {
                true => self.request_change(leader, MembershipChange::abort()),
                false => Ok(()),
            };
        }
        if let Some(id) = astray {
            let address = self.places.address(id);
            self.tell(Some(leader), Mark::Fault, || {
                format!("is told where {id} is")
            });
            return self.request_change(leader, MembershipChange::new().set_address(id, address));
        }
        if self.look_after_wiped(leader, &membership)? {
            return Ok(());
        }
        let mut members = membership.members().keys();
        let Some(lost) = members.find(|id| self.is_to_be_replaced(**id)).copied() else {
            return Ok(());
        };
        let successor = self.successor_of(lost);
        let reached = successor.map(|successor| (successor, self.places.address(successor)));
        let change = replacement(&membership, lost, reached);
        self.meet(Situation::LostNodeReplaced);
        self.tell(Some(leader), Mark::Fault, || match successor {
            Some(successor) => format!("is asked to replace {lost} by {successor}"),
            None => format!("is asked to remove {lost}, for which nobody is left"),
        });
        self.request_change(leader, change)
    }

    /// A running member that has moved, and knows only nodes that have left the group since. No node could
    /// tell the leader where it is.
    fn cannot_be_found(&self, leader: NodeId, membership: &Membership) -> Option<NodeId> {
        let is_up = |id: &NodeId| self.nodes.get(id).is_some_and(|node| node.raft.is_some());
        let mut members = membership.members().keys().copied();
        let is_astray = |id: &NodeId| is_up(id) && !self.finds(leader, *id);
        members.find(|id| !self.faults_go_on() && *id != leader && is_astray(id))
    }

    /// Whether there is a new node for the next one that never runs again.
    pub(super) fn has_spare_name(&self) -> bool {
        let Operator {
            lost,
            successors,
            wiped,
            ..
        } = &self.operator;
        let lost = lost.iter().copied().chain(wiped.to_be_replaced());
        let waiting = lost.filter(|lost| {
            let successor = successors.get(lost);
            successor.is_none_or(|successor| self.is_to_be_replaced(*successor))
        });
        waiting.count() < self.operator.reserve.len()
    }

    /// The node that replaces `lost`. It is new, and has no data.
    fn successor_of(&mut self, lost: NodeId) -> Option<NodeId> {
        let known = self.operator.successors.get(&lost).copied();
        if let Some(successor) = known.filter(|successor| !self.is_to_be_replaced(*successor)) {
            return Some(successor);
        }
        let successor = self.operator.reserve.pop()?;
        self.operator.successors.insert(lost, successor);
        let node = SimNode::new(successor, &self.plan, None);
        self.nodes.insert(successor, node);
        self.schedule(Duration::ZERO, Happening::Restart(successor));
        Some(successor)
    }

    /// After the last fault, restarts the nodes with damage so that they notice it. Then the operator
    /// continues until every lost node is replaced.
    pub(super) fn look_for_damage(&mut self) -> Held {
        let damaged = self.nodes.iter().filter(|(_, node)| node.disk.is_damaged());
        for id in damaged.map(|(id, _)| *id).collect::<Vec<_>>() {
            self.stop(id, "is stopped to be looked at")?;
            self.schedule(Duration::ZERO, Happening::Restart(id));
        }
        Ok(())
    }
}

/// The change that removes `lost` from the group. Its successor, if there is one, gets the same role.
fn replacement(
    membership: &Membership,
    lost: NodeId,
    successor: Option<(NodeId, String)>,
) -> MembershipChange {
    let change = MembershipChange::new().remove(lost);
    let Some((successor, address)) = successor else {
        return change;
    };
    match (membership.is_voter(lost), membership.contains(successor)) {
        (true, false) => change.add_voter(successor, address),
        (false, false) => change.add_learner(successor, address),
        (true, true) if !membership.is_voter(successor) => change.promote(successor),
        (_, true) => change,
    }
}
