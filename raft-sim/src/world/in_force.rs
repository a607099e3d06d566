//! The memberships that may still come into force. They decide whether a group can spare a disk.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::entry::{Entry, Payload};
use raft_core::id::LogId;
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

    /// The newest committed membership, and every one that may be committed after it. Empty while the group
    /// is being founded.
    pub(crate) fn that_may_count(&self, checks: &Checks) -> Vec<Arc<Membership>> {
        let Some(newest) = checks.newest_membership() else {
            return Vec::new();
        };
        let committed = checks.committed();
        let may_count = |at: &LogId| *at == newest || at.index > committed;
        let memberships = self.0.iter().filter(|(at, _)| may_count(at));
        memberships
            .map(|(_, membership)| Arc::clone(membership))
            .collect()
    }
}
