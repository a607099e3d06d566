//! The operator's part of a recovery. It does only what the hosts cannot do by themselves.

use raft_core::change::MembershipChange;
use raft_core::id::{GroupId, NodeId};
use raft_core::membership::Member;

use super::ledger::{DestroyState, LONE_GROUP};
use super::world::World;
use crate::check::CheckResult;

impl World {
    pub(super) fn tidy_up(&mut self) -> CheckResult {
        self.bootstrap_sole_node()?;
        for id in self.awake() {
            if !self.is_lone(id) {
                self.tidy_up_host(id)?;
            } else if self.holds_up_its_group(id) {
                self.upgrade(id);
            }
        }
        (self.group_ids().into_iter()).try_for_each(|group| self.tell_addresses(group))
    }

    /// Resumes a drained host, and deletes the replicas that cannot find out.
    fn tidy_up_host(&mut self, id: NodeId) -> CheckResult {
        if (self.process(id)).is_some_and(|it| !it.is_leaving && it.groups.status().is_draining) {
            self.turn(id, |groups| groups.set_draining(false))?;
        }
        for group in self.group_ids() {
            if self.replica(id, group).is_none() {
                self.discard_if_forsaken(id, group)?;
                continue;
            }
            if self.run_state().ledger(group).destroy_state == Some(DestroyState::Unsure) {
                self.destroy(id, group)?;
            } else if self.is_orphan(id, group) {
                self.announce(Some(id), "orphans discarded", group);
                let own = self.run_state().store(id).incarnation(group);
                self.run_state().ledger(group).lose(id, own);
                self.turn(id, |groups| drop(groups.discard(group)))?;
            }
        }
        self.make_room(id)
    }

    /// Whether no member needs this replica, and it may know no host that can tell it so.
    fn is_orphan(&self, id: NodeId, group: GroupId) -> bool {
        let Some(known) = self.replica(id, group).map(|it| it.raft().membership()) else {
            return false;
        };
        let mut run_state = self.run_state();
        let misplaced = run_state.misplaced(&known);
        let ledger = run_state.ledger(group);
        let membership = ledger.membership();
        if ledger.destroy_state.is_some() {
            return known.members() != membership.members() || !misplaced.is_empty();
        }
        let can_tell =
            |it: &NodeId| membership.contains(*it) && !self.is_lone(*it) && !misplaced.contains(it);
        let knows_a_member = known.members().keys().any(can_tell);
        ledger.is_settled() && !membership.contains(id) && !(known.contains(id) && knows_a_member)
    }

    /// Whether a host is a member of a living group, and has no replica of it.
    fn lacks(&self, id: NodeId, group: GroupId) -> bool {
        let names_it = |other: &NodeId| {
            let replica = self.replica(*other, group);
            replica.is_some_and(|it| it.raft().membership().contains(id))
        };
        let witnesses = self
            .leader_of(group)
            .map_or_else(|| self.ids(), |it| vec![it]);
        self.awake().contains(&id)
            && self.state_of(id, group).is_none()
            && self.run_state().ledger(group).destroy_state.is_none()
            && witnesses.iter().any(names_it)
    }

    /// Destroys a group if a full host has declined a different one. That one must then come without further help.
    fn make_room(&mut self, id: NodeId) -> CheckResult {
        let groups = self.group_ids();
        let mut held = groups.clone();
        held.retain(|group| self.replica(id, *group).is_some());
        held.retain(|group| self.run_state().ledger(*group).destroy_state.is_none());
        let is_full = held.len() >= self.plan.limits.groups_max;
        match held.last() {
            Some(victim) if is_full && groups.iter().any(|it| self.lacks(id, *it)) => {
                self.announce(Some(id), "groups destroyed to make room", victim);
                self.destroy(id, *victim)
            }
            _ => Ok(()),
        }
    }

    /// A lone node creates no replica on a host, and never deletes its own.
    fn holds_up_its_group(&self, id: NodeId) -> bool {
        let is_unwanted = {
            let mut run_state = self.run_state();
            let ledger = run_state.ledger(LONE_GROUP);
            ledger.destroy_state.is_some()
                || (ledger.is_settled() && !ledger.membership().contains(id))
        };
        let is_awaited = || self.ids().iter().any(|it| self.lacks(*it, LONE_GROUP));
        is_unwanted || (self.leader_of(LONE_GROUP) == Some(id) && is_awaited())
    }

    /// A host that has moved can state its address to nobody if it knows no present member at its present address.
    fn tell_addresses(&mut self, group: GroupId) -> CheckResult {
        let leader = self.leader_of(group).filter(|it| self.awake().contains(it));
        let Some((leader, replica)) = leader.and_then(|it| Some((it, self.replica(it, group)?)))
        else {
            return Ok(());
        };
        let membership = replica.raft().membership();
        let knows_nobody = |id: &NodeId| {
            let is_gone = |(it, member): (&NodeId, &Member)| {
                it == id
                    || !membership.contains(*it)
                    || self.run_state().has_left(*it, &member.address)
            };
            let own = self.replica(*id, group).map(|it| it.raft().membership());
            *id != leader
                && self.awake().contains(id)
                && own.is_none_or(|it| it.members().iter().all(is_gone))
        };
        let misplaced = self.run_state().misplaced(&membership);
        let Some(id) = misplaced.into_iter().find(knows_nobody) else {
            return Ok(());
        };
        let address = self.run_state().address(id);
        self.announce(Some(leader), "addresses told by the operator", &address);
        let change = MembershipChange::new().set_address(id, address);
        self.request_change(leader, group, change)
    }
}
