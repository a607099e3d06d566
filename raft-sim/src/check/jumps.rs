//! Checks log jumps. To restore a backup that is ahead of the log, the leader appends a *jump*
//! entry. Once that is committed, each replica discards its log and continues at a far higher
//! index, the *landing*.
//!
//! This is the only case in which a log may skip indexes. The skip must start at a committed jump,
//! end at its landing, and pass over no membership entry.

use std::cmp::Ordering;

use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, LogId, LogIndex, NodeId};

use super::step::Step;
use super::{CheckResult, Checks, broken};

/// An index distance that only a jump can cause. No simulated run appends this many entries.
const FAR: u64 = 1 << 30;

impl Step<'_> {
    /// Whether this step skipped log indexes: the node purged past its last entry without
    /// installing a snapshot.
    pub(crate) fn completes_jump(&self) -> bool {
        self.moment.snapshot.is_none() && self.raft.purged() > self.moment.before.last.index
    }
}

impl Checks {
    /// The landing at `index`, if a committed jump leads there.
    pub(super) fn landing_at(&self, index: LogIndex) -> Option<ChainLink> {
        self.jumps.get(&self.jump_to(index)?.id).copied()
    }

    /// The committed jump that lands at `index`.
    pub(crate) fn jump_to(&self, index: LogIndex) -> Option<ChainLink> {
        let mut jumps = self
            .jumps
            .iter()
            .filter(|(_, landing)| landing.id.index == index);
        jumps.find_map(|(jump, _)| {
            self.in_committed_log(jump.index)
                .filter(|link| link.id == *jump)
        })
    }

    /// If this node is the first to complete a jump, checks its landing and adds that to the
    /// committed history.
    pub(super) fn note_landing(&mut self, node: NodeId, raft: &Raft) -> CheckResult {
        let base = raft.purged();
        // A group that was created from a backup also begins at a high index, without a jump.
        if self.committed_log.is_empty() || base.distance_from(self.committed()) < FAR {
            return Ok(());
        }
        let landing = self.landing_at(base);
        let jump = self.jump_to(base).map(|jump| jump.id);
        let membership = self.committed_memberships.last().copied();
        if raft.link_at(base) != landing || membership > jump {
            let detail = format!(
                "node {node} lands at {base}, after the jump {jump:?} and the membership {membership:?}"
            );
            return broken("a log skips only void entries", detail);
        }
        self.committed_log.extend(landing);
        Ok(())
    }

    /// Whether a jump has skipped this index. A leader that has not completed the jump may still
    /// commit an entry there.
    pub(super) fn is_void(&self, index: LogIndex) -> bool {
        let skips = |landing: &ChainLink| {
            let jump = self
                .in_committed_log(landing.id.index)
                .and(self.jump_to(landing.id.index));
            jump.is_some_and(|jump| jump.id.index < index && index < landing.id.index)
        };
        self.jumps.values().any(skips)
    }

    /// The number of indexes that jumps have skipped, or zero if there was no jump.
    pub(crate) fn jumped_indexes(&self) -> u64 {
        let missing = self.committed().get() - self.committed_log.len() as u64;
        if missing < FAR { 0 } else { missing }
    }
}

/// Orders two logs by their last entries; the greater one is more up to date. A log that has
/// completed a jump wins, whatever its term.
pub(crate) fn compare_logs(last: LogId, other: LogId) -> Ordering {
    match last.index.get().abs_diff(other.index.get()) < FAR {
        true => last.cmp(&other),
        false => last.index.cmp(&other.index),
    }
}
