//! Decides whether a group has fully recovered: it has a leader, a settled membership, and members
//! that have applied the whole log. The liveness checks wait for that. If it has not, these
//! functions return the reason, for the violation's text.

use raft_core::consensus::Raft;
use raft_core::id::NodeId;

use super::Cluster;

impl Cluster {
    /// Why the selected members have not all applied their leader's whole log. `None` if they have.
    pub(crate) fn lack_of(&self, is_meant: impl Fn(NodeId) -> bool) -> Option<String> {
        let Some((term, leader)) = self.newest_leadership().filter(|(_, id)| is_meant(*id)) else {
            return Some("it has no leader".to_owned());
        };
        let last = self.raft(leader)?.last_index();
        let membership = self.raft(leader)?.membership();
        let mut members = membership.members().keys().filter(|id| is_meant(**id));
        members.find_map(|id| {
            let Some(replica) = self.replica(*id) else {
                return Some(format!(
                    "the replica of member {id} is {:?}",
                    self.state_of(*id)
                ));
            };
            let own = replica.raft().leadership();
            let is_complete =
                own.term == term && own.leader == Some(leader) && replica.applied() == last;
            (!is_complete).then(|| format!("member {id} lacks a part of the log of {leader}"))
        })
    }

    /// Why the group has not fully recovered. `None` if it has a leader, a settled membership with
    /// current addresses and incarnations, and members that have applied everything.
    pub(crate) fn flaw(&self) -> Option<String> {
        self.lack_of(|_| true).or_else(|| {
            let membership = self.group.membership();
            if !self.group.is_settled() {
                return Some(format!("its membership is still changing: {membership}"));
            }
            if let Some(id) = self.misplaced(&membership).first() {
                return Some(format!("its membership has a former address of node {id}"));
            }
            let mut voters = membership.voters().iter();
            let lost = voters.find(|id| !self.group.is_recorded(**id, &membership))?;
            Some(format!("node {lost} has no vote in {membership}"))
        })
    }

    /// The state of each replica, one a line, for the report of a violation.
    pub(crate) fn describe_replicas(&self) -> String {
        let describe = |id: &NodeId| match (self.raft(*id).map(Raft::status), self.host(*id)) {
            (Some(status), _) => format!("{id}: {status:?}"),
            (None, Some(host)) => format!("{id}: {:?}", host.summary(self.group.id)),
            (None, None) => format!("{id}: down"),
        };
        let lines: Vec<String> = self.group.nodes.keys().map(describe).collect();
        lines.join("\n")
    }
}
