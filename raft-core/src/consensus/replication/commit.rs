//! The commit rule: when a leader and a follower advance the commit index (thesis §3.6).

use super::leader::heartbeat;
use crate::consensus::effect::Effects;
use crate::consensus::state::role::{Follower, Leader};
use crate::consensus::state::{NodeState, quorum};
use crate::id::{LogIndex, NodeId};

impl Leader {
    /// Commits the entries that a majority of the voters stores durably, if the last of them is an
    /// entry of this term. An entry of an earlier term can still be replaced although a majority
    /// stores it (thesis §3.6.2, figure 3.7). Only the voters of the membership in force count.
    /// This node is one of them if it has a vote, and counts with the part of the log that is on
    /// its own disk.
    pub(crate) fn advance_commit(&mut self, state: &mut NodeState, out: &mut Effects) {
        if state.committed == state.log.last().id.index {
            return; // Nothing is left to commit. In a group of three, every second acknowledgement finds this.
        }

        let agreed = quorum::agreed(state.membership(), |voter| {
            if voter == state.id {
                return state.log.durable();
            }
            self.counted_progress(state, voter)
                .map_or(LogIndex::ZERO, |progress| progress.matched)
        });
        let Some(agreed) = agreed else { return };

        let is_own = state.log.term_at(agreed) == Some(self.term);
        if agreed <= state.committed || !is_own {
            return;
        }

        state.commit_through(agreed, out);
        self.time_commit(state);
        self.unconfirmed_reads.answer_committed(state, out);
        self.send_commit_notices(state, out);
    }

    /// Records that `node` is to be told as soon as the entry at `index` is committed.
    pub(crate) fn add_commit_notice(&mut self, node: NodeId, index: LogIndex) {
        let awaited = self.commit_notices.entry(node).or_default();
        *awaited = index.max(*awaited);
    }

    /// Sends an additional heartbeat to each node that waits for a commit, if its entry is
    /// committed and stored there. So the node need not wait for the next regular heartbeat.
    pub(crate) fn send_commit_notices(&mut self, state: &NodeState, out: &mut Effects) {
        let (round, peers) = (self.round, &mut self.peers);
        self.commit_notices.retain(|node, index| {
            let Some(progress) = peers.get_mut(node) else {
                return false;
            };
            let through = state.committed.min(progress.matched);
            let is_due = through >= *index;
            if is_due {
                progress.noticed = through;
                state.send(*node, heartbeat(state, round, progress, through), out);
            }
            !is_due
        });
    }
}

impl Follower {
    /// The leader has committed everything through `commit`. This node commits only the part of it
    /// that was compared with the leader's log, because later entries may be those of another
    /// leader (rule 35).
    pub(super) fn commit_verified(
        &self,
        state: &mut NodeState,
        commit: LogIndex,
        out: &mut Effects,
    ) {
        let cap = self.verified.max(state.committed);
        state.commit_through(commit.min(cap), out);
        state.note_other_incarnation(commit <= cap, out);
        if let Some(repair) = &mut state.repair {
            repair.has_all = commit <= cap;
        }
    }
}

impl NodeState {
    /// Commits everything through `index`. Does nothing if that is committed already.
    pub(crate) fn commit_through(&mut self, index: LogIndex, out: &mut Effects) {
        assert!(
            index <= self.log.last().id.index,
            "commit {index} is past the last entry {}",
            self.log.last()
        );
        if index > self.committed {
            self.committed = index;
            self.pump_apply(out);
        }
    }
}
