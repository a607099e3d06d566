//! Lets the log skip ahead to a much later index. The state in a restored backup may contain log
//! indexes, so the group's own must continue above them (rules 213 to 215).
//!
//! ```text
//! | begin | chunks | jump | blank | blank |      at least 2³² indexes      | landing | blank | commands
//!                         `-- void: the first entries of later leaders         `-- the backup, as a snapshot
//! ```
//!
//! The restore then ends with a *jump* entry, which names a later position, its *landing*. The jump
//! is *open* from its append until it is applied. Meanwhile a leader appends only the first entry
//! of its term. Such entries after the jump are *void*: they are never applied.
//!
//! The applier stores the backup as a snapshot at the landing, and reports that index. The node
//! then *lands*: it replaces its log by that snapshot. Members land in any order.
//! `docs/internals/divergences.md` shows why that is safe.

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::consensus::state::progress::Replication;
use crate::consensus::state::role::{Leader, Role};
use crate::consensus::state::{Jump, NodeState, TransferStage};
use crate::entry::Payload;
use crate::id::{ChainLink, LogId, LogIndex, Term};
use crate::message::Body;

impl Raft {
    /// Whether the log has a jump that is not applied yet. A leader then rejects every proposal.
    pub(crate) fn has_open_jump(&self) -> bool {
        self.state.jump.is_some()
    }

    /// Called when the state machine has applied the entry of `jump`, and reports the index
    /// `applied`. That is the landing, unless the backup was incomplete.
    #[cold]
    pub(crate) fn close_jump(&mut self, jump: Jump, applied: LogIndex, out: &mut Effects) {
        let state = &mut self.state;
        if applied != jump.landing.id.index {
            // The backup is incomplete, so there is no jump. Every member finds the same, and the
            // log continues right after the jump entry.
            if let Role::Leader(leader) = &mut self.role {
                leader.stop_awaiting_landing(state, out);
            }
            return;
        }
        state.land(jump.landing);
        match &mut self.role {
            Role::Leader(leader) => leader.continue_after_landing(state, out),
            Role::Follower(follower) => {
                // Acknowledge the landing, in place of the appends that this follower ignored while
                // it waited to land (`awaits_landing`).
                if let Some(leader) = follower.leader {
                    state.send_when_durable(leader, Body::AppendAccepted { matched: applied }, out);
                }
            }
            Role::PreCandidate(_) | Role::Candidate(_) => {} // Its votes hold for the longer log too.
        }
    }
}

impl Leader {
    /// After landing, appends a first entry of the term as after an election, because the original
    /// one may have been void.
    fn continue_after_landing(&mut self, state: &mut NodeState, out: &mut Effects) {
        let landing = state.log.last().id.index;
        self.first = landing.next();
        for progress in self.peers.values_mut() {
            if !matches!(progress.state, Replication::Snapshot { .. }) {
                progress.follow_snapshot(landing);
            }
        }
        // The target of a transfer had the whole log, but now needs the new entry too.
        if let Some(transfer) = &mut state.transfer
            && transfer.stage == TransferStage::Ordered
        {
            transfer.stage = TransferStage::HandingOver;
        }
        self.append_own(state, Payload::Blank, out);
        Self::end_idle_pause(state);
        self.replicate_to_all(state, out);
    }

    /// Called when a jump does not take place. Fails the unconfirmed reads, because some may wait
    /// for an index that the log will not reach.
    fn stop_awaiting_landing(&mut self, state: &mut NodeState, out: &mut Effects) {
        std::mem::take(&mut self.unconfirmed_reads).fail(state, out);
        self.commit_notices.clear();
    }
}

impl NodeState {
    /// The index of the open jump's landing.
    pub(crate) fn landing(&self) -> Option<LogIndex> {
        self.jump.as_ref().map(|jump| jump.landing.id.index)
    }

    /// Lowers `through` so that no void entry is applied.
    pub(crate) fn until_jump(&self, through: LogIndex) -> LogIndex {
        self.jump.as_ref().map_or(through, |it| through.min(it.at))
    }

    /// Whether an append after the entry `theirs` must be ignored, because the leader has already
    /// landed and this node is about to.
    pub(crate) fn awaits_landing(&mut self, theirs: LogId, out: &mut Effects) -> bool {
        let Some(&Jump { at, landing }) = self.jump.as_deref() else {
            return false;
        };
        if theirs == landing.id {
            self.commit_through(at, out); // Only a committed jump has a landing.
        }
        at <= self.committed && theirs.index >= landing.id.index
    }

    /// Whether `theirs` may be a void entry, from a leader that has not yet made the jump that this
    /// node has made. Such an entry does not conflict with this log. Neither a bootstrap nor a
    /// recovery leaves a jump open, so a landing has a later term than the entries that those
    /// create.
    pub(crate) fn may_be_void(&self, theirs: LogId) -> bool {
        let base = self.log.base().id;
        let first_term = self.epoch.first_term().max(Term::ZERO.next());
        base.is_far_ahead_of(theirs) && base.term > first_term
    }

    /// Replaces the log by the snapshot at `landing`. No void entry changes the membership or the
    /// command version, so the log's current ones are also the snapshot's.
    fn land(&mut self, landing: ChainLink) {
        self.continue_after(landing, self.log.last_time(), self.log.command_version());
        self.memberships.forget_before(landing.id.index);
        self.apply.handed = landing.id.index;
    }
}
