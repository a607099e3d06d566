//! Checks that a node which has lost its disk does not act as its former self. It has forgotten its
//! votes and entries, so it returns as a new *incarnation*. The checks cover how it votes, which
//! incarnations it declares ended, and which ones a leader removes.

use raft_core::consensus::{Effect, Raft};
use raft_core::id::{LogId, NodeId};
use raft_core::message::Body;

use super::step::{MessageKind, Step, StepEvent};
use super::{CheckResult, Checks, Nodes, broken};
use crate::node::SimNode;
use crate::node::disk::Disk;

impl Step<'_> {
    /// A node with rebuilt stores does not vote while votes count by node ID alone, as they do
    /// during a bootstrap.
    pub(crate) fn votes_as_who_it_is(&self, node: &SimNode) -> CheckResult {
        let moment = self.moment;
        let counts_by_name =
            moment.membership_at == LogId::ORIGIN || moment.membership.is_founding();
        let is_admitted = moment.membership.admits(self.node, node.incarnation);
        let is_given = self.raft.vote().is_some()
            && (self.raft.vote() != moment.vote || self.after.term > moment.before.term);
        // A node that discovers lost data on its disk records a vote for the current leader. That
        // vote elects nobody, so it is exempt.
        let is_late = matches!(
            moment.took,
            StepEvent::Message {
                says: MessageKind::Leads,
                ..
            }
        );
        if !is_given || is_late || is_admitted || !counts_by_name || !node.is_repairing() {
            return Ok(());
        }
        let (voter, term) = (self.node, self.after.term);
        let detail =
            format!("node {voter} has forgotten what it had promised, and votes in {term}");
        broken("a rebuilt node elects no other by name", detail)
    }

    /// A node claims that an incarnation has ended only if its stores prove it.
    pub(crate) fn claims_what_it_knows(&self, node: &SimNode) -> CheckResult {
        for effect in self.effects {
            let Effect::Send(message) = effect else {
                continue;
            };
            let Body::HeartbeatReply {
                supersedes: Some(over),
                ..
            } = &message.body
            else {
                continue;
            };
            let former = node.disk.durable().former.as_ref();
            if !former.is_some_and(|former| former.include(*over)) {
                let detail = format!("node {} says that {over} is over: {former:?}", self.node);
                return broken("only what is known to be over is said to be", detail);
            }
        }
        Ok(())
    }

    /// When a member reports that an earlier incarnation of it has ended, the leader removes only
    /// that incarnation from the membership, and never one that is still running.
    pub(crate) fn strikes_off_who_is_over(&self, nodes: Nodes<'_>) -> CheckResult {
        let (StepEvent::Message { from, .. }, Some(over)) =
            (self.moment.took, self.moment.claims_over)
        else {
            return Ok(());
        };
        let (before, after) = (&self.moment.membership, self.raft.membership());
        let recorded = before.incarnation(from);
        // Only a settled membership is checked, because a requested change may remove an
        // incarnation too.
        let is_settled = before.goal().is_none() && !before.is_joint();
        let is_struck_off = self.after.is_leader
            && is_settled
            && recorded.is_some()
            && after.contains(from)
            && after.incarnation(from) != recorded;
        let goes_on = nodes(from).map(|node| node.incarnation) == recorded;
        if !is_struck_off || (recorded == Some(over) && !goes_on) {
            return Ok(());
        }
        let node = self.node;
        let detail = format!("leader {node} removes {recorded:?} of {from}, but {over} has ended");
        broken("only an ended incarnation is removed", detail)
    }
}

impl Checks {
    pub(crate) fn started(&mut self, node: &SimNode, raft: &Raft) -> CheckResult {
        self.has_membership(raft.membership_at());
        Self::knows_its_past(node.id, raft, &node.disk)
    }

    /// A starting node knows whether its stores were rebuilt, until it has recorded that it is a
    /// voter again.
    pub(crate) fn knows_its_past(id: NodeId, raft: &Raft, disk: &Disk) -> CheckResult {
        if raft.remembers_damage() == disk.is_repairing() {
            return Ok(());
        }
        let (knows, stored) = (raft.remembers_damage(), disk.is_repairing());
        let detail =
            format!("node {id} considers its stores rebuilt: {knows}; its disk says: {stored}");
        broken("a node knows that its stores were rebuilt", detail)
    }

    /// Checks that a repair which a node reports as complete is permanent: no truncation or crash
    /// can bring back a membership without the node's new incarnation.
    pub(crate) fn repaired(&self, id: NodeId, node: &SimNode, raft: &Raft) -> CheckResult {
        let at = raft.membership_at();
        let link = raft.link_at(at.index);
        let is_committed = self
            .committed_entry(at.index)
            .is_some_and(|known| known.id == at);
        let is_durable = link.is_none_or(|link| node.disk.durable().holds(link));
        if is_committed && is_durable {
            return Ok(());
        }
        let detail = format!("node {id} takes itself for repaired by {at}, which may not last");
        broken("a repair is over when that is committed", detail)
    }
}
