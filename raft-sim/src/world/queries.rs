//! Read-only queries about the servers and the group in focus, such as who runs and who leads.
//! Faults and checks use them. They see the true state, which no single node knows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use raft_core::StateMachine;
use raft_core::consensus::Raft;
use raft_core::host::GroupState;
use raft_core::id::{LogIndex, NodeId, Term};
use raft_core::internal::sim::{Groups, Replica};
use raft_core::membership::Membership;

use super::group::FIRST_GROUP;
use super::server::{Process, Server};
use super::{Cluster, ServerDriver};
use crate::node::{Condition, SimNode};

impl Cluster {
    pub(crate) fn ids(&self) -> Vec<NodeId> {
        self.group.nodes.keys().copied().collect()
    }

    /// The node that a random number picks. A list of all nodes would cost too much in every tick.
    pub(crate) fn any_node(&self, random: u64) -> Option<NodeId> {
        let at = usize::try_from(random.checked_rem(self.group.nodes.len() as u64)?).ok()?;
        self.group.nodes.keys().nth(at).copied()
    }

    pub(crate) fn process(&self, id: NodeId) -> Option<&Process<ServerDriver>> {
        self.servers.get(&id)?.process.as_deref()
    }

    pub(crate) fn process_mut(&mut self, id: NodeId) -> Option<&mut Process<ServerDriver>> {
        self.servers.get_mut(&id)?.process.as_deref_mut()
    }

    /// Whether this process of the server is still running.
    pub(crate) fn is_in_process(&self, id: NodeId, start: u64) -> bool {
        let server = self.servers.get(&id);
        server.is_some_and(|server| server.process.is_some() && server.starts == start)
    }

    /// The lone node or the host on a server. `None` while the server is down.
    pub(crate) fn host(&self, id: NodeId) -> Option<&Groups<ServerDriver>> {
        self.process(id)?.groups.as_deref()
    }

    /// Whether a server runs, and is not paused.
    pub(crate) fn is_awake(&self, id: NodeId) -> bool {
        self.process(id).is_some() && !self.is_paused(id)
    }

    pub(crate) fn is_lone(&self, id: NodeId) -> bool {
        !self.hosting.has_hosts() || self.servers.get(&id).is_some_and(|server| server.is_lone)
    }

    /// Whether a lone node still serves this group, as a member or a former one. It needs the
    /// group's own heartbeats, so the group never falls idle.
    pub(crate) fn has_lone_nodes(&self) -> bool {
        self.group.id == FIRST_GROUP
            && self
                .servers
                .values()
                .any(|server| server.is_lone && !server.is_lost)
    }

    /// The state of the group's replica on this server. `None` if the server is down, or has no
    /// record of the group.
    pub(crate) fn state_of(&self, id: NodeId) -> Option<GroupState> {
        Some(self.host(id)?.summary(self.group.id)?.state)
    }

    /// The running replica. `None` if there is none, and also during its server's turn.
    pub(crate) fn replica(&self, id: NodeId) -> Option<&Replica> {
        replica_on(&self.servers, self.group.nodes.get(&id)?)
    }

    pub(crate) fn raft(&self, id: NodeId) -> Option<&Raft> {
        self.replica(id).map(Replica::raft)
    }

    /// Whether this start of the replica is still running.
    pub(crate) fn is_running(&self, id: NodeId, process: u64) -> bool {
        let node = self.group.nodes.get(&id);
        node.is_some_and(|node| node.runs() && node.process == process)
    }

    /// Whether no replica runs on this server.
    pub(crate) fn is_down(&self, id: NodeId) -> bool {
        self.group.nodes.get(&id).is_some_and(|node| !node.runs())
    }

    /// Whether the replica runs, and is not paused.
    pub(crate) fn is_up(&self, id: NodeId) -> bool {
        self.group.nodes.get(&id).is_some_and(SimNode::runs) && !self.is_paused(id)
    }

    pub(crate) fn leads(&self, id: NodeId) -> bool {
        let brief = self.group.nodes.get(&id).and_then(|node| node.brief);
        brief.is_some_and(|brief| brief.is_leader)
    }

    pub(crate) fn any_leader(&self) -> Option<NodeId> {
        self.leaders().next().map(|(_, id)| id)
    }

    fn leaders(&self) -> impl Iterator<Item = (Term, NodeId)> {
        let nodes = self.group.nodes.values();
        nodes.filter_map(|node| Some((node.brief.filter(|brief| brief.is_leader)?.term, node.id)))
    }

    /// The leader of the latest term, if it is running.
    pub(crate) fn newest_leader(&self) -> Option<&Raft> {
        self.raft(self.newest_leadership()?.1)
    }

    /// The newest term with a leader, and that leader.
    pub(crate) fn newest_leadership(&self) -> Option<(Term, NodeId)> {
        self.leaders().max()
    }

    /// The leader of the newest term, and its membership.
    pub(crate) fn led_membership(&self) -> Option<(NodeId, Arc<Membership>)> {
        let (_, leader) = self.newest_leadership()?;
        Some((leader, self.raft(leader)?.membership()))
    }

    /// Whether the disk of this node is full.
    pub(crate) fn is_full(&self, id: NodeId) -> bool {
        let server = self.servers.get(&id);
        server.is_some_and(|server| self.faults_go_on() && server.hardware.full_until > self.now)
    }

    /// The members that the newest leader knows.
    pub(crate) fn members(&self) -> Vec<NodeId> {
        let membership = self.newest_leader().map(Raft::membership);
        let members = membership.iter().flat_map(|known| known.members().keys());
        members.copied().collect()
    }

    /// Whether the members' state machines support different command versions. Their digests are
    /// then not compared.
    pub(crate) fn has_mixed_versions(&self) -> bool {
        let version = |id| {
            let machine = self.group.nodes.get(&id)?.own_machine.as_ref()?;
            Some(machine.command_versions().latest())
        };
        let versions: BTreeSet<_> = self.members().into_iter().map(version).collect();
        versions.len() > 1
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
        self.group.nodes.get(&id).map(|node| node.condition)
    }

    pub(crate) fn is_impaired(&self, id: NodeId) -> bool {
        self.group.is_impaired(id)
    }

    /// Whether a member is still waiting until its vote counts again.
    pub(crate) fn is_any_repairing(&self) -> bool {
        let raft = self.any_leader().and_then(|id| self.raft(id));
        let is_repairing = |id| self.group.nodes.get(id).is_some_and(SimNode::is_repairing);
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
        let membership = raft.membership();
        membership.goal().is_none()
            && membership.members().keys().all(|id| {
                let node = self.group.nodes.get(id);
                node.is_some_and(|node| node.machine.applied() >= goal)
                    && !self.is_to_be_replaced(*id)
            })
    }
}

pub(super) fn replica_on<'a>(
    servers: &'a BTreeMap<NodeId, Server<ServerDriver>>,
    node: &'a SimNode,
) -> Option<&'a Replica> {
    #[cfg(test)]
    if node.replica.is_some() {
        return node.replica.as_ref();
    }
    let groups = servers.get(&node.id)?.process.as_ref()?.groups.as_ref()?;
    groups.replica(node.group).map(|(_, replica, _)| replica)
}
