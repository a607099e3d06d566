//! A log skips indexes only from a committed jump to its landing, and so skips no membership.

use std::cmp::Ordering;

use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, LogId, LogIndex, NodeId};

use super::step::Step;
use super::{CheckResult, Checks, broken};

/// Only a jump puts two logs of a run this far apart.
const FAR: u64 = 1 << 30;

impl Step<'_> {
    /// Whether the node has left its log behind without a leader's snapshot.
    pub(crate) fn lands(&self) -> bool {
        self.moment.snapshot.is_none() && self.raft.purged() > self.moment.before.last.index
    }
}

impl Checks {
    /// The landing of a committed jump.
    pub(super) fn landing_at(&self, index: LogIndex) -> Option<ChainLink> {
        self.jumps.get(&self.jump_to(index)?.id).copied()
    }

    /// The committed jump that lands at `index`.
    pub(crate) fn jump_to(&self, index: LogIndex) -> Option<ChainLink> {
        let mut jumps = self
            .jumps
            .iter()
            .filter(|(_, landing)| landing.id.index == index);
        jumps.find_map(|(jump, _)| self.in_canon(jump.index).filter(|it| it.id == *jump))
    }

    /// Continues the history at a landing, if this node is the first to be there.
    pub(super) fn note_landing(&mut self, node: NodeId, raft: &Raft) -> CheckResult {
        let base = raft.purged();
        // A group may also begin at a far index, with a backup.
        if self.canon.is_empty() || base.distance_from(self.committed()) < FAR {
            return Ok(());
        }
        let landing = self.landing_at(base);
        let jump = self.jump_to(base).map(|it| it.id);
        let membership = self.canon_memberships.last().copied();
        if raft.link_at(base) != landing || membership > jump {
            let detail = format!(
                "node {node} lands at {base}, after the jump {jump:?} and the membership {membership:?}"
            );
            return broken("a log skips only void entries", detail);
        }
        self.canon.extend(landing);
        Ok(())
    }

    /// Whether the history has jumped over this index. A leader that has not landed may still commit it.
    pub(super) fn is_void(&self, index: LogIndex) -> bool {
        let skips = |landing: &ChainLink| {
            let jump = self
                .in_canon(landing.id.index)
                .and(self.jump_to(landing.id.index));
            jump.is_some_and(|jump| jump.id.index < index && index < landing.id.index)
        };
        self.jumps.values().any(skips)
    }

    /// The number of committed indexes that have no entry, if there was a jump.
    pub(crate) fn jumped_indexes(&self) -> u64 {
        let missing = self.committed().get() - self.canon.len() as u64;
        if missing < FAR { 0 } else { missing }
    }
}

/// Orders two logs by their last entries. The greater one is more complete.
pub(crate) fn compare_logs(last: LogId, other: LogId) -> Ordering {
    match last.index.get().abs_diff(other.index.get()) < FAR {
        true => last.cmp(&other),
        false => last.index.cmp(&other.index),
    }
}
