//! Decides when a leader in a host needs no heartbeats, and no timer (`hosted`).
//!
//! Nothing puts a leader to sleep or wakes it. After every step its timer runs exactly if it is not [idle](Leader::is_idle).

use crate::consensus::state::progress::{Progress, Replication};
use crate::consensus::state::role::Leader;
use crate::consensus::state::{NodeState, quorum};
use crate::id::NodeId;
use crate::message::Round;

impl Leader {
    /// Whether a regular round of heartbeats has any purpose. For a lone node it always has.
    pub(super) fn needs_round(&self, state: &NodeState) -> bool {
        let is_served = |(peer, progress): (&NodeId, &Progress)| {
            progress.removed_at.is_none()
                && (state.is_down(*peer) || self.is_current(state, *peer, progress))
        };
        state.hosting.is_none()
            || state.committed < state.log.last().id.index
            || self.unconfirmed_reads.count() > 0
            || state.transfer.is_some()
            || state.membership().goal().is_some()
            || !self.peers.iter().all(is_served)
    }

    /// Whether this leader has nothing to do until its next input.
    pub(crate) fn is_idle(&self, state: &NodeState) -> bool {
        let membership = state.membership();
        let others = || membership.voters().iter().filter(|it| **it != state.id);
        let is_preferred = |voter: &NodeId| {
            membership.priority(*voter) > membership.priority(state.id) && !state.is_down(*voter)
        };
        let has_more_room =
            |voter: &NodeId| state.disk_is_full && self.could_take_over(state, *voter);
        let is_heard = |voter| {
            voter == state.id
                || (self.delegated.contains(&voter)
                    && self.counted_progress(state, voter).is_some())
        };
        state.apply.applied >= state.committed
            && state.pending.waiting_since().is_none()
            && !self.needs_round(state)
            && !state.has_stalled_disk()
            && !others().any(|voter| is_preferred(voter) || has_more_room(voter))
            && quorum::has_majority(membership, is_heard)
    }

    /// Notes the peers to which the round that begins now tells that the whole log is committed.
    pub(super) fn note_informed(&mut self, state: &NodeState) {
        let last = state.log.last().id.index;
        if state.hosting.is_none() || state.committed < last {
            return;
        }
        for progress in self.peers.values_mut() {
            if progress.matched == last && progress.informed.is_none_or(|(_, end)| end != last) {
                progress.informed = Some((self.round, last));
            }
        }
    }

    /// A late reply may replace newer facts about its sender. No regular round would correct them on an idle leader, so it
    /// needs one more.
    pub(crate) fn doubt_late_reply(
        &mut self,
        peer: NodeId,
        round: Round,
        may_lead: bool,
        is_full: bool,
    ) {
        if let Some(progress) = self.peers.get_mut(&peer)
            && progress.informed.is_some()
            && round <= progress.round
            && (may_lead == self.preferred.unable_to_lead.contains(&peer)
                || is_full != self.full_disks.contains(&peer))
        {
            progress.informed = None;
        }
    }

    /// Whether the host watches the peer, and a heartbeat would tell neither side anything new.
    fn is_current(&self, state: &NodeState, peer: NodeId, progress: &Progress) -> bool {
        let last = state.log.last().id.index;
        let knows_commit = |(round, end)| end == last && progress.round >= round;
        // A voter that cannot lead is being repaired, or is slow, and only its replies tell when that is over. A full disk
        // ends the delegation when it has room again. A vote that waits for an operator does not come back by itself.
        let is_lasting = self.full_disks.contains(&peer)
            || (self.counted_progress(state, peer).is_none()
                && state.membership().incarnation(peer).is_some()
                && !state.config.rejoin_with_empty_stores);
        let recovers = state.membership().is_voter(peer)
            && self.preferred.unable_to_lead.contains(&peer)
            && !is_lasting;
        progress.informed.is_some_and(knows_commit)
            && progress.matched == last
            && matches!(progress.state, Replication::Replicate(_))
            && self.delegated.contains(&peer)
            && !recovers
    }
}
