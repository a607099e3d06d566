//! Keeps the leadership away from a member whose state differs from that of a majority.
//!
//! Its log is intact, so it still votes and stores entries. It may also be the only running member with the newest
//! entries. Then it has to win the election, and hands the leadership over as soon as a different voter has them.

use crate::consensus::Raft;
use crate::consensus::state::NodeState;
use crate::consensus::state::findings::{Findings, Suspect};
use crate::id::NodeId;

impl NodeState {
    /// The finding against a member, unless its data was replaced since.
    #[inline]
    pub(crate) fn suspect(&self, node: NodeId) -> Option<Suspect> {
        let mut suspects = self.findings.as_ref()?.suspects.iter();
        let suspect = suspects.find(|it| it.node == node)?;
        self.is_current(suspect).then_some(*suspect)
    }

    #[cold]
    fn is_current(&self, suspect: &Suspect) -> bool {
        if suspect.node == self.id {
            return suspect.incarnation == self.incarnation;
        }
        let recorded = self.membership().incarnation(suspect.node);
        self.membership().contains(suspect.node)
            && recorded.is_none_or(|it| it == suspect.incarnation)
    }

    pub(crate) fn has_diverged(&self, node: NodeId) -> bool {
        self.suspect(node).is_some_and(|it| it.has_diverged)
    }

    /// Whether this node, if it leads, should leave that to any voter that is able to.
    pub(crate) fn is_unfit_to_lead(&self) -> bool {
        self.disk_is_full || self.has_diverged(self.id)
    }
}

impl Raft {
    /// Whether this node's state differs from that of a majority.
    pub(crate) fn has_diverged(&self) -> bool {
        self.state.has_diverged(self.state.id)
    }

    /// The findings of the last verification, as far as they still hold.
    pub(crate) fn findings(&self) -> Option<Findings> {
        let mut findings = self.state.findings.as_deref()?.clone();
        findings.suspects.retain(|it| self.state.is_current(it));
        Some(findings)
    }

    /// These findings were applied. They take effect with the next step.
    pub(crate) fn note_findings(&mut self, findings: Findings) {
        findings.update(&mut self.state.findings);
    }

    /// A snapshot replaces the log, in which later findings may have been. The leader repeats those that still hold.
    pub(crate) fn forget_findings(&mut self) {
        self.state.findings = None;
    }
}
