//! Checks healing: the replacement of a replica's state after a comparison of digests has shown
//! that it diverged.
//!
//! Healing overwrites data, so it must never hit a state that is correct or that a majority has,
//! and the old state must first be saved in a durable copy.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::consensus::{Effect, Raft};
use raft_core::id::{LogIndex, NodeId};
use raft_core::internal::sim::{self, Replica};
use raft_core::node::{Healed, RoleName};

use super::step::Step;
use super::{CheckResult, broken};
use crate::node::SimNode;

const DETERMINISTIC: &str = "a deterministic machine is never healed";
const COPIED: &str = "a replaced state is in a durable copy";
/// The name of the property that [`is_in_service`] tests.
pub(crate) const SERVED: &str = "healing leaves a member that serves";

/// What the checker knows about one group's digest comparisons.
#[derive(Debug, Default)]
pub(crate) struct Healings {
    /// Whether a fault has made a state or a digest differ.
    pub(crate) may_differ: bool,
    /// Whether a fault has made a digest depend on more than the state.
    pub(crate) has_faulty_digest: bool,
    /// The number of entries that replicas have written for digest comparisons.
    pub(crate) entries_written: u64,
    /// Each node's digest, by the log index of the comparison. `None` for a node that has computed
    /// different digests for one index.
    sums: BTreeMap<LogIndex, BTreeMap<NodeId, Option<u128>>>,
}

impl Healings {
    pub(crate) fn note_sum(&mut self, node: NodeId, (at, sum): (LogIndex, u128)) {
        let known = self.sums.entry(at).or_default().entry(node);
        known.or_insert(Some(sum)).take_if(|known| *known != sum);
    }

    /// Checks after each turn of the event loop that a replica reports divergence or a faulty
    /// digest only if a fault has caused one, and that it does not lead while it waits to be
    /// healed.
    pub(crate) fn suspects_rightly(&self, node: NodeId, replica: &Replica) -> CheckResult {
        let raft = replica.raft();
        if !self.may_differ && !is_in_service(raft) {
            let detail = format!("node {node} is out of service, and no state has differed");
            return broken(DETERMINISTIC, detail);
        }
        if !self.has_faulty_digest && sim::has_faulty_digest(replica) {
            let detail = format!("node {node} calls the digest faulty");
            return broken("a correct digest is trusted", detail);
        }

        let leads = || raft.leadership().role == RoleName::Leader;
        if sim::is_healing(raft) && leads() && !replica.is_installing_snapshot() {
            return broken(SERVED, format!("node {node} leads, and waits to be healed"));
        }
        Ok(())
    }

    /// Checks, when `leader` announces that a member was healed, that a majority did not share the
    /// replaced state.
    pub(crate) fn heals_a_minority(&self, leader: &Raft, healed: &Healed) -> CheckResult {
        let Healed { node, index, .. } = healed;
        let sum_of = |node: &NodeId| *self.sums.get(index)?.get(node)?;
        // Skip the check if the membership has changed since the comparison, because its majority
        // may then be a different one.
        let Some(sum) = sum_of(node).filter(|_| leader.membership_at().index < *index) else {
            return Ok(());
        };

        let membership = leader.membership();
        let is_majority = |voters: &BTreeSet<NodeId>| {
            let equal = voters.iter().filter(|voter| sum_of(voter) == Some(sum));
            2 * equal.count() > voters.len()
        };
        if is_majority(membership.voters())
            && (!membership.is_joint() || is_majority(membership.outgoing()))
        {
            let detail = format!("node {node} has had the majority's state at {index}");
            return broken("a majority's state is never replaced", detail);
        }
        Ok(())
    }
}

impl Step<'_> {
    /// A state that healing replaces must be in a durable copy. A snapshot that replaces the log is
    /// exempt, because any member that lags far enough gets one.
    pub(crate) fn has_copied_what_it_replaces(&self, node: &SimNode) -> CheckResult {
        let heals = |effect: &Effect| matches!(effect, Effect::Restore(meta) if meta.id().index > self.raft.purged());
        if !self.moment.is_healing
            || !self.effects.iter().any(heals)
            || node.copies.has_state(&node.machine.encode())
        {
            return Ok(());
        }

        let (id, applied) = (node.id, node.machine.applied());
        let detail = format!("node {id} gives up its state after entry {applied}");
        broken(COPIED, detail)
    }
}

/// Checks that the node has the saved copy of its old state that the `Healed` report names.
pub(crate) fn has_reported_copy(node: &SimNode, healed: &Healed) -> CheckResult {
    match node.copies.has_name(&healed.copy) {
        true => Ok(()),
        false => broken(COPIED, format!("node {} lacks {healed:?}", node.id)),
    }
}

/// Whether this member has neither diverged nor is being healed, so that it applies commands and
/// answers reads.
pub(crate) fn is_in_service(raft: &Raft) -> bool {
    !sim::is_healing(raft) && !sim::has_diverged(raft)
}
