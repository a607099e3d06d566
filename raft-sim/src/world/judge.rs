//! Passes each step of a core, and its reports, to the checkers.

use raft_core::consensus::InvalidMessage;
use raft_core::id::{LogIndex, NodeId};

use super::{Cluster, Failure};
use crate::check::{Broken, CheckResult, Nodes, Stepped, broken};
use crate::node::SimNode;
use crate::report::coverage::Situation;

/// The checks that apply. Each level adds to those before it, and assumes more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Rigor {
    /// The promises of each node, which hold even if messages and disks lie.
    Node,
    /// The safety properties of the group.
    Safety,
    /// The rules that assume that every message comes from a correct node.
    Protocol,
    /// The checks that assume that every entry was created in this run, and that the faults explain every failure.
    Run,
}

impl Cluster {
    pub(super) fn judge(&mut self, id: NodeId, stepped: &Stepped) -> CheckResult {
        let nodes: Nodes<'_> = &|id| self.nodes.get(&id);
        let Some((node, step)) = nodes(id).and_then(|node| Some((node, stepped.of(node)?))) else {
            return Ok(());
        };
        let watched = self.watched.entry(id).or_default();
        if self.rigor > Rigor::Node {
            self.checks.is_safe(&step, nodes, self.now)?;
        }
        step.keeps_its_promises(watched, node)?;
        if self.rigor <= Rigor::Safety {
            return Ok(());
        }
        // Nodes that have missed a recovery may continue by themselves.
        let peers: Nodes<'_> = &|id| nodes(id).filter(|other| other.epoch == node.epoch);
        self.checks
            .follows_the_protocol(&step, watched, peers, self.now)?;
        if self.rigor == Rigor::Protocol {
            return Ok(());
        }
        step.replaces_what_it_cannot_read(node)?;
        let at = (self.now, self.report.steps);
        let clocks_jump = self.plan.mishaps.clock_jump > 0;
        self.checks
            .publishes_safely(&step, &self.nodes, at, clocks_jump)?;
        if self.calm.contains(&id) {
            step.is_calm()?;
        }
        Ok(())
    }

    /// Correct nodes never send an invalid message, but nodes of other groups may.
    pub(crate) fn on_invalid_message(
        &mut self,
        id: NodeId,
        invalid_message: &InvalidMessage,
    ) -> CheckResult {
        if self.checks.excuses(invalid_message) {
            return Ok(());
        }
        let violation = Broken {
            property: "no invalid messages among correct nodes",
            detail: format!("node {id} dropped {invalid_message:?}"),
        };
        self.fail(id, Failure::Dropped(invalid_message), violation)
    }

    /// A node reports that its disk, or a follower's disk, lacks acknowledged entries.
    pub(crate) fn on_loss(&mut self, id: NodeId, acknowledged: LogIndex) -> CheckResult {
        let node = self.nodes.get(&id);
        if node.is_some_and(|node| !node.overwritten.is_empty()) {
            self.count("old copies found out");
            return Ok(());
        }
        let detail = format!("node {id} is said to lack {acknowledged}, which it acknowledged");
        broken("no loss among correct disks", detail)
    }

    /// A node has reported that its repair is complete.
    pub(crate) fn on_repaired(&mut self, id: NodeId) -> CheckResult {
        let raft = self.raft(id);
        let is_voter = raft.is_some_and(|raft| raft.membership().is_voter(id));
        self.count("nodes repaired");
        if is_voter {
            self.meet(Situation::DamagedVoterBack);
        }
        if raft_has_forgotten(self.nodes.get(&id), id) {
            let detail =
                format!("node {id} counts as an incarnation that the membership does not record");
            return broken(
                "a node that has lost its disk is not taken for its former incarnation",
                detail,
            );
        }
        self.nodes
            .get(&id)
            .map_or(Ok(()), |node| self.checks.repaired(id, node))
    }
}

/// Whether the group has recorded another incarnation for this voter.
fn raft_has_forgotten(node: Option<&SimNode>, id: NodeId) -> bool {
    let Some(raft) = node.and_then(|node| node.raft()) else {
        return false;
    };
    let membership = raft.membership();
    let own = node.map(|node| node.incarnation);
    membership.is_voter(id) && membership.incarnation(id) != own
}
