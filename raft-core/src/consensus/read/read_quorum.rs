//! Chooses the peers that a leader asks to confirm reads.
//!
//! A read needs the replies of a majority (thesis §6.4); further replies only cost time. So while
//! reads are frequent, the leader asks only the voters that have answered first. If those are late,
//! it asks all peers again. Each regular heartbeat goes to all peers, and the choice begins again
//! after it.
//!
//! Safety does not depend on the choice, because replies are counted in the same way whichever
//! peers were asked.

use crate::consensus::effect::Effects;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::{Leader, ReadQuorum};
use crate::consensus::state::timer::Timer;
use crate::id::NodeId;
use crate::message::Round;
use crate::time::Timestamp;

/// Reads count as frequent once they have needed this many rounds since the last regular heartbeat.
const FREQUENT_ROUNDS: u32 = 3;
/// The chosen voters are late after a heartbeat interval divided by this number.
const LATE_DIVISOR: u32 = 10;

impl Leader {
    /// Begins a round of heartbeats for the reads that wait.
    pub(crate) fn start_read_round(&mut self, state: &mut NodeState, out: &mut Effects) {
        let quorum = &mut self.read_quorum;
        quorum.rounds = (quorum.rounds + 1).min(FREQUENT_ROUNDS);
        // Reads that wait for an earlier round keep their deadline.
        if quorum.chosen.is_some() && !self.unconfirmed_reads.waits_for(self.round) {
            state.timers.set(Timer::ReadQuorum, late_at(state));
        }
        self.start_round(state, out);
    }

    /// Begins a round of heartbeats to all peers, and forgets the chosen voters.
    pub(crate) fn start_full_round(&mut self, state: &mut NodeState, out: &mut Effects) {
        self.read_quorum = ReadQuorum::default();
        state.timers.stop(Timer::ReadQuorum);
        self.start_round(state, out);
    }

    /// Whether the current round goes to `peer`. A peer whose own read waits for the round always
    /// gets the heartbeat, because it needs the commit index.
    pub(crate) fn asks(&self, peer: NodeId) -> bool {
        let chosen = self.read_quorum.chosen.as_ref();
        chosen.is_none_or(|chosen| chosen.contains(&peer))
            || self.unconfirmed_reads.has_read_of(peer, self.round)
    }

    /// A majority has answered `round`. Call this before the reads of that round are confirmed.
    pub(crate) fn choose_read_quorum(&mut self, state: &mut NodeState, round: Round) {
        if self.read_quorum.rounds < FREQUENT_ROUNDS || !self.unconfirmed_reads.waits_for(round) {
            return;
        }
        // Postpone the timer instead of stopping it, so that the driver need not reset its timer
        // twice for each read.
        state.timers.set(Timer::ReadQuorum, late_at(state));
        if self.read_quorum.chosen.is_some() {
            return;
        }
        let has_answered = |peer: &NodeId| {
            let progress = self.counted_progress(state, *peer);
            state.membership().is_voter(*peer)
                && progress.is_some_and(|progress| progress.round >= round)
        };
        self.read_quorum.chosen = Some(self.peers.keys().copied().filter(has_answered).collect());
    }

    /// The chosen voters have confirmed no read for a while, so all peers are asked.
    pub(crate) fn on_read_quorum_late(&mut self, state: &mut NodeState, out: &mut Effects) {
        if !self.unconfirmed_reads.is_empty() {
            self.start_full_round(state, out);
        }
    }
}

fn late_at(state: &NodeState) -> Timestamp {
    state.now + state.config.heartbeat_interval / LATE_DIVISOR
}
