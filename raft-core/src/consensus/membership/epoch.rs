//! Lets a node without data join a group that was recovered from the loss of its quorum.
//!
//! Nodes of different recovery epochs reject each other, and a new disk begins in epoch zero. A
//! node without data has no old history that could conflict, so it adopts the later epoch of a node
//! that connects to it.

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::id::{LogIndex, RecoveryEpoch};

impl Raft {
    /// Whether this node may adopt `epoch`: the epoch is later than its own, the node has at most
    /// an initial membership, and it knows no leader, which might be about to send it data.
    pub(crate) fn may_join_epoch(&self, epoch: RecoveryEpoch) -> bool {
        let state = &self.state;
        let is_empty =
            state.log.last().id.index <= LogIndex::FIRST && state.committed == LogIndex::ZERO;
        epoch > state.epoch && is_empty && self.leader().is_none()
    }

    /// Adopts `epoch`, and discards the initial membership, because a recovered group is never
    /// bootstrapped again.
    pub(crate) fn on_epoch_joined(&mut self, epoch: RecoveryEpoch, out: &mut Effects) {
        assert!(
            self.may_join_epoch(epoch),
            "node {} cannot join recovery epoch {epoch}",
            self.state.id
        );
        self.become_follower(self.state.term(), None, out);

        let state = &mut self.state;
        if state.log.last().id.index == LogIndex::FIRST {
            state.truncate(LogIndex::FIRST, out);
        }
        state.epoch = epoch;
        state.pending.stage_epoch(epoch);
        state.report_obstacle(None, out);
    }
}
