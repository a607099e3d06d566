//! Queries about a core's log, from which a host decides whether it may delete or replace the
//! replica's data.

use crate::consensus::{Raft, Recovery};
use crate::id::{ChainLink, FoundingId, Incarnation, LogIndex};

/// The extent of a replica's log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct History {
    pub(crate) incarnation: Incarnation,
    pub(crate) last: ChainLink,
    pub(crate) committed: ChainLink,
    /// The index of the last membership that is known to be committed, or zero.
    pub(crate) committed_membership: LogIndex,
}

impl Raft {
    pub(crate) fn history(&self) -> History {
        let state = &self.state;
        let membership = state.memberships.committed_at(state.committed);
        History {
            incarnation: state.incarnation,
            last: state.log.last(),
            committed: state.log.link_at(state.committed).unwrap_or_default(),
            committed_membership: membership.map_or(LogIndex::ZERO, |at| at.index),
        }
    }

    /// Whether the log has exactly this entry, and so the same entries before it. `None` if that
    /// part is purged.
    pub(crate) fn holds(&self, link: ChainLink) -> Option<bool> {
        let log = &self.state.log;
        let is_purged = link.id.index < log.base().id.index;
        (!is_purged).then(|| log.link_at(link.id.index) == Some(link))
    }

    pub(crate) fn has_snapshot(&self) -> bool {
        self.state.compaction.snapshot.is_some()
    }

    /// Whether the stores were rebuilt and have no membership yet. The state machine may still have
    /// its state.
    pub(crate) fn has_lost_its_log(&self) -> bool {
        self.state.must_not_bootstrap()
    }

    /// Whether this node is a voter, and its next election is the first one after a bootstrap or a
    /// recovery. That election needs the vote of every voter (`bootstrap`).
    pub(crate) fn needs_every_vote(&self) -> bool {
        self.state.is_founding() && self.state.has_vote_in(self.state.membership())
    }

    /// Whether the membership in force is committed and durable, so that neither a leader nor a
    /// crash can undo it.
    pub(crate) fn has_final_membership(&self) -> bool {
        let state = &self.state;
        state.memberships.current_at().index <= state.committed.min(state.log.durable())
    }
}

impl Recovery {
    /// The bootstrap ID of the stored data.
    pub(crate) fn founding(&self) -> Option<FoundingId> {
        self.memberships.current().founding()
    }
}
