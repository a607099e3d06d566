//! Keeps a voter that has lost its disk from counting as if it still had its data (rules 25 and
//! 26).
//!
//! A node whose disk was wiped has forgotten its votes and acknowledgements. It comes back with the
//! same id, and its messages must not be taken for those of the node that had the data. So a node
//! gets a random number with each new disk, its incarnation. The membership records the incarnation
//! of each voter. Votes, acknowledgements, and replies to heartbeats count only if they come from
//! that incarnation.
//!
//! Before the first election the incarnations of the first members are not known. `bootstrap`
//! describes how a group begins without them.

use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::progress::Progress;
use crate::consensus::state::role::Leader;
use crate::consensus::state::{NodeState, Replica};
use crate::id::{Incarnation, NodeId};
use crate::membership::Membership;
use crate::message::Round;

impl NodeState {
    /// This node with its incarnation.
    pub(crate) fn own(&self) -> Replica {
        (self.id, self.incarnation)
    }

    /// Whether the group was recovered from the loss of its quorum, and this log does not have the
    /// recovered membership yet. The memberships in the log are then those before the loss. They
    /// neither give this node a vote nor take one away, so only the recovered node can be elected.
    pub(crate) fn lacks_recovery(&self) -> bool {
        self.log.last().id.term < self.epoch.first_term()
    }

    /// Whether a vote granted by this incarnation may be recorded. A non-voter's may, because the
    /// majority is computed over the voters only. That non-voter can be the leader that has ordered
    /// this election, whose answer is awaited (`VoteTally::awaits_leader`).
    pub(crate) fn may_count_vote(&self, voter: NodeId, incarnation: Incarnation) -> bool {
        match self.membership().incarnation(voter) {
            Some(recorded) => recorded == incarnation,
            None => !self.membership().is_voter(voter) || self.is_founding(),
        }
    }

    /// Whether the current incarnation of this node has a vote in `membership`.
    pub(crate) fn has_vote_in(&self, membership: &Membership) -> bool {
        membership.is_voter(self.id)
            && !self.lacks_recovery()
            && match membership.incarnation(self.id) {
                Some(recorded) => recorded == self.incarnation,
                None => self.is_founding(),
            }
    }

    /// The incarnation of this node that has the vote in place of the current one, if there is one.
    pub(crate) fn other_incarnation_with_vote(&self) -> Option<Incarnation> {
        let recorded = self.memberships.own_incarnation()?;
        (recorded != self.incarnation && !self.lacks_recovery()).then_some(recorded)
    }

    /// Reports once if a different incarnation has this node's vote and only an operator can change
    /// that. `has_all` tells whether this node has the whole committed log. Until it does, a later
    /// membership may still give it the vote, so nothing is reported.
    pub(crate) fn note_other_incarnation(&mut self, has_all: bool, out: &mut Effects) {
        let other = self.other_incarnation_with_vote().filter(|_| has_all);
        // If that incarnation is known to have ended, the leader gives its vote to the current one
        // (`repair`).
        let is_over = other.is_some() && self.ended_incarnation_with_vote() == other;
        if let Some(by) = other.filter(|_| other != self.superseded_by && !is_over) {
            out.push(Effect::IncarnationSuperseded { by });
        }
        self.superseded_by = other;
    }
}

impl Leader {
    /// Records which incarnation of a node has sent a message. Returns whether the message may be
    /// used. `round` is set if it is a reply to a heartbeat.
    ///
    /// A new incarnation starts with new progress, because the acknowledgements of the former one
    /// say nothing about its log (rule 26). It is accepted only with a reply to a later round than
    /// all replies so far. Otherwise a late message of the former incarnation could replace the
    /// progress of the new one.
    pub(crate) fn record_incarnation(
        &mut self,
        state: &NodeState,
        from: Replica,
        round: Option<Round>,
    ) -> bool {
        let (node, incarnation) = from;
        let Some(progress) = self.peers.get_mut(&node) else {
            return false;
        };
        if progress.incarnation.is_none() {
            progress.incarnation = Some(incarnation);
        }
        if progress.incarnation == Some(incarnation) && !progress.awaits_reply {
            progress.note_message();
            return true;
        }
        let is_later = round.is_some_and(|round| round <= self.round && progress.is_later(round));
        if is_later {
            let next = state.log.last().id.index.next();
            *progress = progress.renewed(incarnation, next, state.now);
        }
        is_later
    }

    /// The progress of a voter, if its acknowledgements count: the incarnation that was last heard
    /// is the recorded one. `None` for this node itself.
    pub(crate) fn counted_progress(&self, state: &NodeState, voter: NodeId) -> Option<&Progress> {
        let progress = self.peers.get(&voter)?;
        let recorded = state.membership().incarnation(voter)?;
        (progress.incarnation == Some(recorded)).then_some(progress)
    }

    /// The latest incarnation of a node that this leader has heard.
    pub(crate) fn incarnation_of(&self, state: &NodeState, node: NodeId) -> Option<Incarnation> {
        if node == state.id {
            return Some(state.incarnation);
        }
        self.peers.get(&node)?.incarnation
    }

    /// Records the incarnations of voters without a recorded one, if they have answered and have
    /// the log. This is a change of membership too, so it waits until the last one is committed.
    pub(crate) fn record_voters(&mut self, state: &mut NodeState, out: &mut Effects) {
        // During a transfer of leadership the log does not grow, because the successor must have
        // all of it. If the transfer fails, this is done later.
        if state.transfer.is_some() || !self.may_step(state) {
            return;
        }
        let mut ready: Vec<NodeId> = state.membership().unrecorded().collect();
        if ready.is_empty() {
            return;
        }
        ready.retain(|node| {
            let is_alive = self.peers.get(node).is_some_and(|peer| peer.is_alive);
            is_alive && self.have_the_log(state, &[*node])
        });
        let step = state.membership().recording(|node| {
            let progress = self.peers.get(&node)?;
            progress.incarnation.filter(|_| ready.contains(&node))
        });
        if let Some(step) = step {
            // If the membership is rejected, the next reply or heartbeat retries it.
            let _ = self.append_membership(state, step, out);
        }
    }

    /// Called after a change from the membership `before`. If the change has dropped the recorded
    /// incarnation of `peer`, the node may have been wiped. So the peer must prove again that it is
    /// running, by replying to a later round of heartbeats.
    pub(crate) fn forget_incarnation(
        &mut self,
        state: &NodeState,
        peer: NodeId,
        before: &Membership,
    ) {
        if before.incarnation(peer).is_some()
            && state.membership().incarnation(peer).is_none()
            && let Some(progress) = self.peers.get_mut(&peer)
        {
            *progress = progress
                .clone()
                .of_incarnation(progress.incarnation, self.round);
        }
    }
}
