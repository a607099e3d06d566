//! Decides whether a node has caught up: its state machine has applied the log, so that it can
//! serve (rule 377).
//!
//! A node has a backlog after its start, after it has received a snapshot, and when it follows with
//! a slow state machine. Under load no member ever has applied everything. So catching up is
//! measured in rounds, as it is for a new voter's log (thesis §4.2.1). Each round covers the
//! entries that were committed when it began. The backlog ends with a round of at most an election
//! timeout.
//!
//! A state machine that is no faster than the writes never has such a round. Waiting for it would
//! not help, so its backlog no longer counts once its rounds stop getting shorter.

use crate::consensus::state::role::Leader;
use crate::consensus::state::{Backlog, NodeState};
use crate::id::{LogId, LogIndex, NodeId};
use crate::message::Round;

/// A follower reports its backlog by this value of `lost_after` in its replies to heartbeats. No
/// loss has this value, so a leader that does not know the report ignores it.
pub(crate) const HAS_BACKLOG: LogIndex = LogIndex::new(u64::MAX - 1);
/// A backlog no longer counts after this many rounds, even if each was a little shorter than the
/// one before it.
const ROUNDS_MAX: u32 = 10;

impl NodeState {
    /// Whether this node has not caught up yet. A halted state machine does not count, because it
    /// is reported as a separate fault.
    #[inline]
    pub(crate) fn has_backlog(&self) -> bool {
        let backlog = self.apply.backlog.0.as_deref();
        let is_behind = backlog.is_some_and(|it| it.rounds < ROUNDS_MAX)
            && self.apply.applied < self.heard_commit();
        self.apply.is_paused() || (is_behind && !self.apply.is_halted())
    }

    /// The highest commit index that this node has heard of, even if its log ends earlier.
    pub(crate) fn heard_commit(&self) -> LogIndex {
        self.relied_on.index.max(self.committed)
    }

    /// Updates the backlog on a heartbeat, which names the committed entry `commit`.
    pub(crate) fn review_backlog(&mut self, commit: LogId) {
        if self.apply.is_slow(self.now) {
            self.apply.backlog.0.get_or_insert_default();
        }

        // Until a leader has committed an entry of its own term, its commit index may be too low.
        // That matters only if this log has entries after `commit`. Entry 1 does not count, because
        // it is the initial membership.
        let has_tail = self.log.last().id.index > commit.index.max(LogIndex::FIRST);
        self.advance_backlog(commit.term == self.term() || !has_tail);
    }

    /// Ends the current round if its entries are applied. The first round begins once
    /// `knows_commit` is true, which means that this node knows the group's commit index.
    #[inline]
    pub(crate) fn advance_backlog(&mut self, knows_commit: bool) {
        if let Some(backlog) = self.apply.backlog.0.take() {
            self.apply.backlog.0 = self.rest_of(backlog, knows_commit);
        }
    }

    /// The backlog that remains at the current applied index. `None` if the node has caught up.
    #[cold]
    fn rest_of(&self, mut backlog: Box<Backlog>, knows_commit: bool) -> Option<Box<Backlog>> {
        let commit = self.heard_commit();
        let applied = self.apply.applied;
        let Some((since, end)) = backlog.round.or(knows_commit.then_some((self.now, commit)))
        else {
            return Some(backlog);
        };
        if applied >= commit {
            return None;
        }
        if applied < end {
            backlog.round = Some((since, end));
            return Some(backlog);
        }

        let took = self.now.since(since);
        if took <= self.config.election_timeout {
            return None;
        }

        let gains = backlog.last_round.is_none_or(|last| took < last);
        *backlog = Backlog {
            round: Some((self.now, commit)),
            last_round: Some(took),
            rounds: if gains {
                backlog.rounds + 1
            } else {
                ROUNDS_MAX
            },
        };
        Some(backlog)
    }
}

impl Leader {
    /// `node` has reported in its reply to `round` whether it has a backlog. Returns whether it is
    /// now known to have caught up, and was not before.
    pub(crate) fn note_backlog(&mut self, node: NodeId, round: Round, has_backlog: bool) -> bool {
        let progress = self.peers.get_mut(&node);
        let Some(progress) = progress.filter(|progress| round >= progress.round) else {
            return false;
        };

        let is_news = !progress.has_caught_up() && !has_backlog;
        progress.has_backlog.0 = Some(has_backlog);
        is_news
    }

    /// `node` has stored a snapshot, which it still has to load.
    pub(crate) fn expect_backlog(&mut self, node: NodeId) {
        if let Some(progress) = self.peers.get_mut(&node) {
            progress.has_backlog.0 = None;
        }
    }
}
