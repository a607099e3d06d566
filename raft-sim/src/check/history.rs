//! Resets the checkers' record of committed entries after a disaster. A forced recovery or a
//! restore legitimately loses entries, so the record is cut back to what the survivor or the backup
//! has.

use raft_core::id::{ChainLink, LogIndex, NodeId};

use super::{CheckResult, Checks, broken};
use crate::node::disk::Image;
use crate::node::machine::Machine;

impl Checks {
    /// The index of the group's first entry.
    pub(crate) fn first_index(&self) -> LogIndex {
        self.committed_log
            .first()
            .map_or(LogIndex::FIRST, |link| link.id.index)
    }

    /// A forced recovery continues from this disk. Forgets the committed entries that it lacks, and returns the
    /// last one that remains.
    pub(crate) fn rewind_to(&mut self, survivor: &Image) -> LogIndex {
        while self
            .committed_log
            .pop_if(|link| !survivor.holds(*link))
            .is_some()
        {}
        let kept = self.committed();
        self.committed_memberships.retain(|at| at.index <= kept);
        self.states.retain(|index, _| *index <= kept);
        self.written.retain(|_, index| *index <= kept);
        self.completed = self.completed.min(kept);
        for committed in self.committed_in.values_mut() {
            *committed = kept.min(*committed);
        }
        self.progress.clear();
        // A rejected write may still be applied now: the survivor keeps all its entries, including
        // those that a later leader had replaced elsewhere.
        self.rejected.clear();
        kept
    }

    /// Checks that a recovered group has committed `forced`, the membership entry that the recovery
    /// appended, and so every entry that the survivor had.
    pub(crate) fn has_recovered(&self, forced: ChainLink) -> CheckResult {
        match self.committed_entry(forced.id.index) {
            Some(committed) if committed == forced => Ok(()),
            other => broken(
                "a recovery keeps the survivor's log",
                format!("the recovery appended {forced}, and {other:?} is committed there"),
            ),
        }
    }

    /// Starts the record of a group that was created from `backup`, and checks that its first node
    /// starts with that state. `first` is the node's state.
    pub(crate) fn begin_with(
        &mut self,
        node: NodeId,
        first: &Machine,
        backup: &Machine,
    ) -> CheckResult {
        if first.applied() < backup.applied() || first.encode() != backup.encode() {
            let detail = format!("node {node} starts as {first:?} from the backup {backup:?}");
            return broken("a new group continues its backup", detail);
        }
        self.committed_log = vec![first.last];
        self.completed = backup.applied();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft_core::entry::{Entry, Payload, Proposal};
    use raft_core::id::Term;
    use raft_core::time::ClusterTime;

    use super::*;

    fn entry(after: ChainLink, term: u64) -> Entry {
        Entry::new(
            after,
            Term::new(term),
            ClusterTime::ZERO,
            Proposal::new(Payload::Blank),
        )
    }

    #[test]
    fn a_recovery_may_lose_only_what_the_survivor_lacks() {
        let first = entry(ChainLink::ORIGIN, 1);
        let (lost, forced) = (entry(first.link(), 2).link(), entry(first.link(), 9).link());
        let mut checks = Checks {
            committed_log: vec![first.link(), lost],
            ..Checks::default()
        };
        checks.has_recovered(forced).unwrap_err();
        let survivor = Image::bootstrapped(vec![first]);
        assert_eq!(checks.rewind_to(survivor.durable()), LogIndex::FIRST);
        checks.has_recovered(forced).unwrap_err();
        checks.committed_log.push(forced);
        checks.has_recovered(forced).unwrap();
    }

    #[test]
    fn a_new_group_neither_repeats_an_index_nor_changes_the_state() {
        let (node, mut backup) = (NodeId::new(1), Machine::default());
        backup.apply(&entry(backup.last, 1));
        let behind = backup.clone();
        backup.apply(&entry(backup.last, 1));
        let mut checks = Checks::default();
        checks.begin_with(node, &behind, &backup).unwrap_err();
        let mut changed = backup.clone();
        changed.hash += 1;
        checks.begin_with(node, &changed, &backup).unwrap_err();
        checks.begin_with(node, &backup, &backup).unwrap();
        assert_eq!(checks.committed_entry(backup.applied()), Some(backup.last));
    }
}
