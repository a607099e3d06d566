//! Decides which heartbeats a leader on a host can skip, and when it needs no timer at all. With
//! thousands of groups, their heartbeats would otherwise keep the host busy (`hosted`).
//!
//! There is no explicit sleep or wake-up. After every step, the heartbeat timer runs if and only if
//! the leader is not [idle](Leader::is_idle). A *round* is one numbered batch of heartbeats. A peer
//! is *delegated* if the hosts track its liveness in place of the group.

use super::leader::heartbeat;
use crate::consensus::effect::Effects;
use crate::consensus::state::progress::{Progress, Replication};
use crate::consensus::state::role::Leader;
use crate::consensus::state::{NodeState, quorum};
use crate::id::NodeId;
use crate::message::{Body, Round};

/// A peer whose reply is overdue gets a heartbeat after this many were withheld.
const OVERDUE_WITHHELD_MAX: u32 = 2;

impl Leader {
    /// Sends those regular heartbeats that are needed. Outside a host, all are needed.
    ///
    /// If a host sent all of them, every group with pending work would add messages in each
    /// interval, and an overloaded host would never catch up (rule 200).
    pub(super) fn start_regular_round(&mut self, state: &mut NodeState, out: &mut Effects) {
        if !self.needs_round(state) {
            return;
        }

        // Ask all peers if a voter's incarnation does not count. The vote of a lost disk is revoked
        // only after the other voters have answered a later round (`check_quorum`).
        let awaits_vote = |(peer, progress): (&NodeId, &Progress)| {
            state.membership().is_voter(*peer)
                && self.counted_progress(state, *peer).is_none()
                && !self.is_served(state, *peer, progress)
        };
        let asks_all = self.has_reads(state)
            || self.needs_full_round(state)
            || self.peers.iter().any(awaits_vote);

        let mut position = 0;
        while let Some((peer, progress)) = self.peers.at(position) {
            let withheld = if !asks_all && self.can_wait(state, peer, progress) {
                progress.heartbeats_withheld.saturating_add(1)
            } else {
                0
            };
            if let Some(progress) = self.peers.get_mut(&peer) {
                progress.heartbeats_withheld = withheld;
            }
            position += 1;
        }

        let is_asked = |progress: &Progress| progress.heartbeats_withheld == 0;
        if asks_all {
            self.start_full_round(state, out);
        } else if self.peers.values().any(is_asked) {
            let asks = |leader: &Self, peer| leader.peers.get(&peer).is_some_and(is_asked);
            self.start_round_to(asks, state, out);
        }
    }

    /// Whether reads depend on heartbeat replies: leases are enabled, or reads have needed a round
    /// since the last round to all peers.
    fn has_reads(&self, state: &NodeState) -> bool {
        state.config.lease_reads || self.read_quorum.rounds > 0
    }

    /// Returns a relayed heartbeat, which tells `peer` the commit index and gets no reply
    /// (`relay`), and records the peer as informed. `None` if the peer needs no heartbeat, or an
    /// ordinary one.
    pub(crate) fn take_relayed_heartbeat(
        &mut self,
        state: &NodeState,
        peer: NodeId,
    ) -> Option<Body> {
        let last = state.log.last().id.index;
        let is_unable =
            state.membership().is_voter(peer) && self.preferred.unable_to_lead.contains(&peer);
        let needs_reply = is_unable
            || !self.peers.get(&peer)?.has_caught_up()
            || self.full_disks.contains(&peer)
            || self.has_reads(state)
            || self.needs_full_round(state);
        if needs_reply || state.committed < last || !self.delegated.contains(&peer) {
            return None;
        }

        let progress = self.peers.get_mut(&peer)?;
        let (round, end) = progress.informed?;
        // By not replying, the peer confirms that its last reply still holds. So it must have
        // replied at least once under the current membership.
        let has_replied = progress.round >= round && end >= state.memberships.current_at().index;
        if !has_replied || end == last || progress.matched < last {
            return None;
        }

        progress.informed = Some((round, last));
        Some(heartbeat(state, Round::RELAYED, progress, last))
    }

    /// Whether the peer can do without this regular heartbeat. The link between the hosts tells
    /// each side that the other is alive, and appends carry the commit index. One heartbeat in each
    /// election timeout keeps the other facts current.
    fn can_wait(&self, state: &NodeState, peer: NodeId, progress: &Progress) -> bool {
        if self.is_served(state, peer, progress) {
            return true;
        }
        let (config, last) = (&state.config, state.log.last().id.index);
        let lacks_commit = state.committed == last
            && progress.matched == last
            && progress.informed.is_none_or(|(_, end)| end != last);
        let recovers =
            state.membership().is_voter(peer) && self.preferred.unable_to_lead.contains(&peer);
        let (interval, timeout) = (config.heartbeat_interval, config.election_timeout);
        let is_overdue = matches!(progress.state, Replication::Probe { .. })
            || !progress.has_caught_up()
            || progress.is_overdue(state.now, 2 * interval, timeout);
        let withheld = progress.heartbeats_withheld;
        let is_due = (u32::from(withheld) + 1) * interval >= timeout
            || withheld == u8::MAX
            || (is_overdue && u32::from(withheld) >= OVERDUE_WITHHELD_MAX);
        self.delegated.contains(&peer)
            && progress.removed_at.is_none()
            && !recovers
            && !lacks_commit
            && !is_due
    }

    /// Whether a regular round of heartbeats has any purpose.
    fn needs_round(&self, state: &NodeState) -> bool {
        let mut peers = self.peers.iter();
        state.committed < state.log.last().id.index
            || self.needs_full_round(state)
            || !peers.all(|(peer, progress)| self.is_served(state, *peer, progress))
    }

    /// Whether every peer must get the regular heartbeat: outside a host, and while a read, a
    /// leadership transfer or a membership change is pending.
    fn needs_full_round(&self, state: &NodeState) -> bool {
        state.hosting.is_none()
            || self.unconfirmed_reads.count() > 0
            || state.transfer.is_some()
            || state.membership().goal().is_some()
    }

    /// Whether the peer needs no heartbeat, because it is down or up to date. A removed peer always
    /// needs one.
    fn is_served(&self, state: &NodeState, peer: NodeId, progress: &Progress) -> bool {
        progress.removed_at.is_none()
            && (state.is_down(peer) || self.is_current(state, peer, progress))
    }

    /// Whether this leader has nothing to do until its next input.
    pub(crate) fn is_idle(&self, state: &NodeState) -> bool {
        let membership = state.membership();
        let others = || {
            membership
                .voters()
                .iter()
                .filter(|voter| **voter != state.id)
        };
        let is_preferred = |voter: &NodeId| {
            membership.priority(*voter) > membership.priority(state.id)
                && !state.is_down(*voter)
                && !state.has_diverged(*voter)
        };
        let is_fitter =
            |voter: &NodeId| state.is_unfit_to_lead() && self.could_take_over(state, *voter);
        let is_heard = |voter| {
            voter == state.id
                || (self.delegated.contains(&voter)
                    && self.counted_progress(state, voter).is_some())
        };
        state.apply.applied >= state.committed
            && state.pending.waiting_since().is_none()
            && !self.needs_round(state)
            && !state.has_stalled_disk()
            && !others().any(|voter| is_preferred(voter) || is_fitter(voter))
            && quorum::has_majority(membership, is_heard)
            // Entries that were kept for a follower are purged with the next heartbeat.
            && !state.has_unneeded(|| self.needed_after(state))
    }

    /// Records that the round which begins now tells these peers that the whole log is committed.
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

    /// Handles a reply to an earlier round, which may overwrite newer facts about its sender. An
    /// idle leader sends no regular round that would correct them, so this forces one.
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

    /// Whether the peer is delegated and up to date, so that a heartbeat would tell neither side
    /// anything new.
    fn is_current(&self, state: &NodeState, peer: NodeId, progress: &Progress) -> bool {
        let last = state.log.last().id.index;
        let knows_commit = |(round, end)| end == last && progress.round >= round;
        // A voter that cannot lead is usually being repaired or slow, and only its replies tell
        // when that is over, so it keeps getting heartbeats. There are two exceptions. A voter with
        // a full disk ends the delegation itself when it has space again. And a vote that only an
        // operator can give back does not return by itself.
        let is_lasting = self.full_disks.contains(&peer)
            || (self.counted_progress(state, peer).is_none()
                && state.membership().incarnation(peer).is_some()
                && !state.config.rejoin_with_empty_stores);
        let recovers = state.membership().is_voter(peer)
            && self.preferred.unable_to_lead.contains(&peer)
            && !is_lasting;
        progress.informed.is_some_and(knows_commit)
            && progress.matched == last
            && progress.has_caught_up()
            && matches!(progress.state, Replication::Replicate(_))
            && self.delegated.contains(&peer)
            && !recovers
    }
}
