//! A scenario's record of one group in one recovery epoch: the checkers' state, all entries, and
//! the times of commits.
//!
//! After a forced recovery, nodes of the old epoch may keep running with a different log, so each
//! epoch has its own record.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::HardState;
use raft_core::entry::{Entry, Payload};
use raft_core::id::{Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::membership::Membership;
use raft_core::time::Timestamp;

use crate::check::Checks;
use crate::node::disk::Image;
use crate::node::machine::Machine;

#[derive(Clone, Debug, Default)]
pub(crate) struct History {
    pub(crate) checks: Checks,
    /// Every entry that was written.
    pub(crate) entries: BTreeMap<LogId, Entry>,
    /// Each commit index, with the time at which it was reached.
    committed_at: Vec<(LogIndex, Timestamp)>,
}

impl History {
    /// The history of a group that was recovered from `survivor`.
    pub(crate) fn recovered(&self, survivor: &Image, now: Timestamp) -> Self {
        let mut kept = self.clone();
        kept.checks.rewind_to(survivor);
        kept.note_commits(now);
        kept
    }

    pub(crate) fn note_entries(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.entries
                .entry(entry.id())
                .or_insert_with(|| entry.clone());
        }
    }

    pub(crate) fn note_commits(&mut self, now: Timestamp) {
        let committed = self.checks.committed();
        // A recovery lowers the commit index.
        let earlier = self
            .committed_at
            .partition_point(|commit| commit.0 < committed);
        let since = self
            .committed_at
            .get(earlier)
            .map_or(now, |commit| commit.1);
        self.committed_at.truncate(earlier);
        self.committed_at.push((committed, since));
    }

    /// The last entry that the group had committed before `then`.
    pub(crate) fn committed_before(&self, then: Timestamp) -> LogIndex {
        let before = self.committed_at.iter().rfind(|(_, at)| *at < then);
        before.map_or(LogIndex::ZERO, |(index, _)| *index)
    }

    /// Checks that the time and the membership of `machine`, which go into a snapshot's header,
    /// match the committed log.
    pub(crate) fn check_position(&self, machine: &Machine) {
        let jump = self.checks.jump_to(machine.applied());
        let last = jump.unwrap_or(machine.last).id;
        assert_eq!(machine.time, self.entries[&last].time(), "after {last}");
        let committed = self.memberships().filter(|(at, _)| {
            at.index <= last.index
                && self
                    .checks
                    .committed_entry(at.index)
                    .is_some_and(|link| link.id == *at)
        });
        let found = machine
            .membership
            .as_ref()
            .map(|(at, membership)| (*at, membership));
        assert_eq!(found, committed.last(), "the membership after {last}");
    }

    /// Whether this incarnation has sent a vote that `state` does not record.
    pub(crate) fn has_voted_since(&self, voter: (NodeId, Incarnation), state: HardState) -> bool {
        let is_recorded = |term| term < state.term || term == state.term && state.vote.is_some();
        !self.checks.terms_voted(voter).all(is_recorded)
    }

    /// Whether `node` was ever the only voter, and so decided without sending anything.
    pub(crate) fn was_alone(&self, node: NodeId) -> bool {
        self.memberships()
            .any(|(_, membership)| membership.voters().len() == 1 && membership.is_voter(node))
    }

    /// The memberships that may be in force: the last committed one, and all that were written
    /// after it. A recovery has ended those before the term `since`.
    pub(crate) fn memberships_in_question(
        &self,
        since: Term,
    ) -> impl Iterator<Item = &Arc<Membership>> {
        let (newest, committed) = (self.checks.newest_membership(), self.checks.committed());
        self.memberships()
            .filter(move |(at, _)| {
                at.term >= since && (at.index > committed || Some(*at) == newest)
            })
            .map(|(_, membership)| membership)
    }

    fn memberships(&self) -> impl Iterator<Item = (LogId, &Arc<Membership>)> {
        self.entries
            .values()
            .filter_map(|entry| match entry.payload() {
                Payload::Membership { membership, .. } => Some((entry.id(), membership)),
                _ => None,
            })
    }
}
