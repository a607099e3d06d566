//! Keeps the leadership away from a member that cannot serve clients: its state machine's data
//! (its *state*) has diverged, has failed an integrity check or is missing, or its program is too
//! old. A *verification* compares digests of the members' states, and its *findings* name the
//! suspects.
//!
//! Its log is intact, so it still votes and stores entries. It may also be the only running member
//! with the newest entries. It then has to win the election, and transfers the leadership as soon
//! as a different voter has them.

use crate::consensus::Raft;
use crate::consensus::state::progress::Replication;
use crate::consensus::state::{Integrity, NodeState};
use crate::entry::{Findings, Suspect};
use crate::id::{LogIndex, NodeId};

impl NodeState {
    /// The finding of the last verification against a member, if any. It applies to every
    /// incarnation of the member, because a state machine's database can outlive the node's log.
    #[inline]
    pub(crate) fn suspect(&self, node: NodeId) -> Option<Suspect> {
        let mut suspects = self.findings.as_ref()?.suspects.iter();
        let suspect = suspects.find(|suspect| suspect.node == node)?;
        self.is_current(suspect).then_some(*suspect)
    }

    /// Whether a finding still applies: it is about this node or a current member.
    #[cold]
    fn is_current(&self, suspect: &Suspect) -> bool {
        suspect.node == self.id || self.membership().contains(suspect.node)
    }

    pub(crate) fn has_diverged(&self, node: NodeId) -> bool {
        self.suspect(node)
            .is_some_and(|suspect| suspect.has_diverged)
    }

    /// Whether this node must not answer clients from its state.
    #[inline]
    pub(crate) fn withholds_state(&self) -> bool {
        self.apply.is_halted() || self.has_diverged(self.id)
    }

    /// Whether this node, if it leads, should transfer its leadership to any voter that is ready.
    pub(crate) fn is_unfit_to_lead(&self) -> bool {
        self.disk_is_full || self.has_diverged(self.id) || self.apply.integrity != Integrity::Intact
    }
}

impl Raft {
    /// Whether this node's state differs from that of a majority.
    pub(crate) fn has_diverged(&self) -> bool {
        self.state.has_diverged(self.state.id)
    }

    /// What the last verification has found against a member.
    pub(crate) fn suspect(&self, node: NodeId) -> Option<Suspect> {
        self.state.suspect(node)
    }

    pub(crate) fn integrity(&self) -> Integrity {
        self.state.apply.integrity
    }

    /// Sets or clears the mark that the state has failed an integrity check but is still in use.
    /// Does nothing if the state machine has halted.
    pub(crate) fn set_in_doubt(&mut self, is_in_doubt: bool) {
        if self.state.apply.is_halted() {
            return;
        }

        self.set_integrity(if is_in_doubt {
            Integrity::InDoubt
        } else {
            Integrity::Intact
        });
    }

    /// Records that the state machine has halted at an entry that is too new for it. A snapshot
    /// that it is restoring will never finish loading.
    pub(crate) fn set_outdated(&mut self) {
        self.state.apply.restoring = None;
        self.set_integrity(Integrity::Outdated);
    }

    /// Records that the state machine has applied commands that a recovery from quorum loss may
    /// have discarded. Only a snapshot can make it usable again (rule 231).
    pub(crate) fn set_outlived(&mut self) {
        self.set_integrity(Integrity::Missing);
    }

    /// Accepts the state machine's existing database as the group's initial state. Entries are
    /// passed to the state machine again when it next reports its applied index.
    pub(crate) fn adopt_database(&mut self) {
        self.set_integrity(Integrity::Intact);
    }

    /// Records the stage of a *healing*, which replaces a diverged state with a snapshot. If the
    /// healing is abandoned, entries are passed to the state machine again when it next reports its
    /// applied index.
    pub(crate) fn set_healing(&mut self, integrity: Integrity) {
        self.set_integrity(integrity);
    }

    fn set_integrity(&mut self, integrity: Integrity) {
        self.state.apply.integrity = integrity;
        // The leader must learn of this from a heartbeat reply. If this node leads, it transfers
        // its leadership with its next heartbeat.
        self.end_delegation();
        self.settle_hosted();
    }

    /// This node has no use for a snapshot that ends at this index or before.
    #[doc(hidden)]
    #[inline]
    pub fn snapshot_horizon(&self) -> LogIndex {
        let apply = &self.state.apply;
        if apply.awaits_snapshot() {
            LogIndex::new(apply.applied.get().saturating_sub(1))
        } else {
            self.state.committed
        }
    }

    /// Whether this node leads, and sends a snapshot to `node` because the entries for it are
    /// purged.
    pub(crate) fn sends_snapshot_to(&self, node: NodeId) -> bool {
        let progress = self
            .role
            .as_leader()
            .and_then(|leader| leader.peers.get(&node));
        progress.is_some_and(|progress| matches!(progress.state, Replication::Snapshot { .. }))
    }

    /// The findings of the last verification, without those against former members.
    pub(crate) fn findings(&self) -> Option<Findings> {
        let mut findings = self.state.findings.as_deref()?.clone();
        findings
            .suspects
            .retain(|suspect| self.state.is_current(suspect));
        Some(findings)
    }

    /// As [`Self::findings`], including those against former members.
    pub(crate) fn last_findings(&self) -> Option<&Findings> {
        self.state.findings.as_deref()
    }

    /// Records findings that were applied from the log. They take effect with the next step.
    pub(crate) fn note_findings(&mut self, findings: Findings) {
        findings.update(&mut self.state.findings);
    }

    /// Forgets the findings when a snapshot replaces the log, because the skipped entries may have
    /// contained newer ones. The leader repeats the findings that still hold.
    pub(crate) fn forget_findings(&mut self) {
        self.state.findings = None;
    }
}
