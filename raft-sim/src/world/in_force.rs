//! Tracks which memberships may still come into force. An uncommitted one may yet be committed, so
//! a fault may only destroy a disk if the group keeps a quorum in all of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::entry::{Entry, Payload};
use raft_core::id::{LogId, LogIndex};
use raft_core::membership::Membership;

use crate::check::Checks;

/// Every membership that a leader has appended, committed or not.
#[derive(Clone, Debug, Default)]
pub(crate) struct Appended(BTreeMap<LogId, Arc<Membership>>);

impl Appended {
    /// Records the memberships among these entries.
    pub(crate) fn note(&mut self, entries: &[Entry]) {
        for entry in entries {
            if let Payload::Membership { membership, .. } = entry.payload() {
                self.0.insert(entry.id(), Arc::clone(membership));
            }
        }
    }

    pub(super) fn get(&self, at: LogId) -> Option<&Arc<Membership>> {
        self.0.get(&at)
    }

    /// Whether any of them may still be committed after this entry.
    pub(super) fn may_follow(&self, last: LogId) -> bool {
        self.0
            .keys()
            .any(|at| at.index > last.index && at.term >= last.term)
    }

    /// The newest committed membership, and every one that may be committed after it. Empty during
    /// the bootstrap.
    pub(crate) fn that_may_count(&self, checks: &Checks) -> Vec<Arc<Membership>> {
        self.that_may_count_from(checks.committed(), checks)
    }

    /// As `that_may_count`, for a node whose log is cut back to `last`, and which then passes
    /// through all later memberships again.
    pub(crate) fn that_may_count_from(
        &self,
        last: LogIndex,
        checks: &Checks,
    ) -> Vec<Arc<Membership>> {
        if checks.newest_membership().is_none() {
            return Vec::new();
        }
        let last = last.min(checks.committed());
        let in_force = checks.membership_through(last);
        let may_count = |at: &LogId| Some(*at) == in_force || at.index > last;
        let memberships = self.0.iter().filter(|(at, _)| may_count(at));
        memberships
            .map(|(_, membership)| Arc::clone(membership))
            .collect()
    }
}
