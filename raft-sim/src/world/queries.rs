//! Questions about the current state of the cluster.

use std::sync::Arc;

use raft_core::consensus::{Raft, RoleName};
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::membership::Membership;

use super::Cluster;
use crate::node::{Condition, SimNode};

impl Cluster {
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// The node that a random number picks. A list of all nodes would cost too much in every tick.
    pub(crate) fn any_node(&self, random: u64) -> Option<NodeId> {
        let at = usize::try_from(random.checked_rem(self.nodes.len() as u64)?).ok()?;
        self.nodes.keys().nth(at).copied()
    }

    /// The core of a node. `None` while the node is down.
    pub(crate) fn raft(&self, id: NodeId) -> Option<&Raft> {
        self.nodes.get(&id)?.raft()
    }

    /// Whether this process of the node is still running.
    pub(crate) fn is_running(&self, id: NodeId, process: u64) -> bool {
        self.nodes
            .get(&id)
            .is_some_and(|node| node.raft().is_some() && node.process == process)
    }

    pub(crate) fn is_down(&self, id: NodeId) -> bool {
        self.nodes
            .get(&id)
            .is_some_and(|node| node.raft().is_none())
    }

    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        self.raft(id).is_some() && !self.is_paused(id)
    }

    pub(crate) fn leads(&self, id: NodeId) -> bool {
        let raft = self.raft(id);
        raft.is_some_and(|raft| raft.leadership().role == RoleName::Leader)
    }

    pub(crate) fn any_leader(&self) -> Option<NodeId> {
        self.nodes.keys().copied().find(|id| self.leads(*id))
    }

    /// The leader of the latest term, if it is running.
    pub(crate) fn newest_leader(&self) -> Option<&Raft> {
        let rafts = self.nodes.values().filter_map(|node| node.raft());
        let leaders = rafts.filter(|raft| raft.leadership().role == RoleName::Leader);
        leaders.max_by_key(|raft| raft.leadership().term)
    }

    /// The newest term with a leader, and that leader.
    pub(crate) fn newest_leadership(&self) -> Option<(Term, NodeId)> {
        let leadership = self.newest_leader()?.leadership();
        Some((leadership.term, leadership.leader?))
    }

    /// The leader of the newest term, and its membership.
    pub(crate) fn led_membership(&self) -> Option<(NodeId, Arc<Membership>)> {
        let (_, leader) = self.newest_leadership()?;
        Some((leader, self.raft(leader)?.membership()))
    }

    /// Whether the disk of this node is full.
    pub(crate) fn is_full(&self, id: NodeId) -> bool {
        let node = self.nodes.get(&id);
        node.is_some_and(|node| self.faults_go_on() && node.hardware.full_until > self.now)
    }

    /// The members that the newest leader knows.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let membership = self.newest_leader().map(Raft::membership);
        let members = membership.iter().flat_map(|known| known.members().keys());
        members.copied().collect()
    }

    pub(crate) fn is_lost(&self, id: NodeId) -> bool {
        self.condition(id) == Some(Condition::Lost)
    }

    /// Whether this node will be replaced by a different one.
    pub(crate) fn is_to_be_replaced(&self, id: NodeId) -> bool {
        let is_added_again = false;
        self.is_lost(id) || self.condition(id) == Some(Condition::Wiped { is_added_again })
    }

    fn condition(&self, id: NodeId) -> Option<Condition> {
        self.nodes.get(&id).map(|node| node.condition)
    }

    pub(crate) fn is_impaired(&self, id: NodeId) -> bool {
        self.nodes.get(&id).is_some_and(SimNode::is_impaired)
    }

    /// Whether a member is still waiting until its vote counts again.
    pub(crate) fn is_any_repairing(&self) -> bool {
        let raft = self.any_leader().and_then(|id| self.raft(id));
        let is_repairing = |id| self.nodes.get(id).is_some_and(SimNode::is_repairing);
        let membership = raft.map(Raft::membership);
        let mut members = membership.iter().flat_map(|known| known.members().keys());
        members.any(is_repairing)
    }

    /// Whether all members that the leader knows have applied the entry, and no change of the membership is
    /// in progress.
    pub(crate) fn is_applied_everywhere(&self, goal: LogIndex) -> bool {
        let Some(raft) = self.any_leader().and_then(|id| self.raft(id)) else {
            return false;
        };
        let membership = raft.status().membership;
        membership.goal().is_none()
            && membership.members().keys().all(|id| {
                let node = self.nodes.get(id);
                node.is_some_and(|node| node.machine.applied() >= goal)
                    && !self.is_to_be_replaced(*id)
            })
    }
}
