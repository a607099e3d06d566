//! Handles a disk that has lost acknowledged entries without visible corruption. This happens if an
//! old copy of the disk is put back, or if the disk reports an fsync that it has not done.
//!
//! With every heartbeat a leader tells each follower what the follower has acknowledged in this
//! term. If the follower's log ends earlier, or differs from the leader's in that part, it has lost
//! entries. It reports this, and the leader forgets the acknowledgements and sends the entries
//! again. Meanwhile elections must not lose committed entries. So a node neither votes for a log
//! nor campaigns with one that lacks entries on which its last leader relied
//! ([`covers_relied_on`](NodeState::covers_relied_on)).

use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::NodeState;
use crate::consensus::state::role::{Follower, Leader};
use crate::id::{LogId, LogIndex, NodeId};

impl Follower {
    /// Checks, on each heartbeat, that the log still has the entries that this node has
    /// acknowledged. `commit` is the committed entry that the heartbeat names. If entries are lost,
    /// returns the index through which the log can be trusted.
    pub(crate) fn note_loss(
        &mut self,
        state: &mut NodeState,
        leader: NodeId,
        commit: LogId,
        out: &mut Effects,
    ) -> Option<LogIndex> {
        let (acknowledged, term) = (self.acknowledged, state.term());
        // A leader that has committed an entry of its own term knows of all commits. So its
        // `commit` may even lower `relied_on`, which undoes the effect of an earlier false
        // heartbeat.
        if commit.term == term || commit.covers(state.relied_on) {
            state.relied_on = commit;
        }

        let lacks_commit = commit.index > self.verified.max(state.committed);
        let differs = std::mem::take(&mut self.has_rejected_acknowledged)
            || (lacks_commit && commit.index <= acknowledged);
        let last = match state.log.last().id.index {
            end if end < acknowledged => end,
            _ if differs && state.committed < acknowledged => state.committed,
            _ => return None,
        };

        let lost = LogId::new(term, acknowledged);
        if lost.covers(state.relied_on) {
            state.relied_on = lost;
        }
        if self.lost.replace(acknowledged) != Some(acknowledged) {
            out.push(Effect::LossFound { acknowledged, last });
        }

        // The disk may also have lost this node's vote, and the node must not vote again in this
        // term. So it records a vote for the leader. That is harmless, because the leader is
        // elected already.
        if state.hard_state.vote.is_none() {
            state.set_hard_state(term, Some(leader));
        }
        Some(last)
    }
}

impl NodeState {
    /// Whether a log that ends with `last` can contain the entries that the last leader counted on
    /// this node to have. If no data is lost, the usual comparison of the logs ensures this.
    /// Otherwise this check blocks elections until a node with those entries is back.
    pub(crate) fn covers_relied_on(&self, last: LogId) -> bool {
        last.covers(self.relied_on)
    }
}

impl Leader {
    /// `node` lacks entries after `last` that it had acknowledged. Its acknowledgements no longer
    /// count, and it is sent the missing entries.
    pub(crate) fn on_loss(
        &mut self,
        state: &mut NodeState,
        node: NodeId,
        last: LogIndex,
        out: &mut Effects,
    ) {
        let Some(progress) = self.peers.get_mut(&node) else {
            return;
        };
        if progress.matched <= last {
            return; // The loss was reported before, or is repaired already.
        }
        let acknowledged = progress.matched;
        progress.forget_acknowledged(last.next());
        out.push(Effect::PeerLostEntries {
            node,
            acknowledged,
            last,
        });
        self.replicate_to(node, state, out);
    }
}
