//! Tracks the one loss that a corrupt WAL may leave unreported: a replica that was just created.
//!
//! A rebuild cannot name a group that appears only in the lost *commit* (a batch of WAL writes with
//! one fsync). That is safe while the replica has promised nothing.

use std::collections::BTreeMap;

use raft_core::id::GroupId;

use super::contents::Contents;

/// The groups whose last commit created a replica that is still unused, each with the tombstone
/// that the replica replaced, if any.
#[derive(Default)]
pub(super) struct Creations(BTreeMap<GroupId, Option<Contents>>);

impl Creations {
    pub(super) fn record(&mut self, group: GroupId, old: Option<&Contents>, new: &Contents) {
        if old == Some(new) {
            return;
        }
        let old = old.filter(|contents| **contents != Contents::default());
        let is_created =
            old.is_none_or(|contents| contents.is_tombstone(group)) && !new.is_tombstone(group);
        if is_created && new.is_unused() {
            self.0.insert(group, old.cloned());
        } else {
            self.0.remove(&group);
        }
    }

    /// Whether the loss of such a commit explains what was `found` of the group.
    pub(super) fn is_undone(&self, group: GroupId, found: Option<&Contents>) -> bool {
        self.0.get(&group).is_some_and(|old| old.as_ref() == found)
    }
}

#[cfg(test)]
mod tests {
    use raft_core::HardState;
    use raft_core::id::{LogIndex, NodeId};
    use raft_core::store::{StableKey, StableRecord};

    use super::*;

    fn created() -> Contents {
        let mut contents = Contents::default();
        contents.stable.insert(StableKey::Identity, vec![1]);
        contents
    }

    fn may_vanish(commits: &[Contents]) -> bool {
        let group = GroupId::new(1);
        let mut creations = Creations::default();
        let mut old = None;
        for new in commits {
            creations.record(group, old, new);
            old = Some(new);
        }
        creations.is_undone(group, None)
    }

    #[test]
    fn a_replica_may_vanish_only_until_a_second_commit_changes_it() {
        assert!(may_vanish(&[created()]));
        assert!(may_vanish(&[Contents::default(), created(), created()]));

        let mut changed = created();
        changed.record = "different".into();
        assert!(!may_vanish(&[created(), changed]));
    }

    #[test]
    fn a_replica_with_a_vote_or_purged_entries_must_leave_a_trace() {
        let hard_state = HardState {
            vote: Some(NodeId::new(1)),
            ..HardState::default()
        };
        let mut voter = created();
        let record = hard_state.to_record().unwrap();
        voter.stable.insert(StableKey::HardState, record);
        assert!(!may_vanish(&[voter]));

        let mut purged = created();
        purged.purged.id.index = LogIndex::FIRST;
        assert!(!may_vanish(&[purged]));
    }
}
