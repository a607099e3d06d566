//! Tells a node that it was removed from the group while it was down or cut off.
//!
//! Otherwise it would campaign indefinitely. So a member that rejects its pre-vote names the
//! committed entry whose membership no longer contains the node. The node then reports its removal
//! once, and campaigns only rarely. One member's reply is enough, because a mistake does no harm:
//! the node still answers every message, and counts as a member again when it hears a leader.
//!
//! A node that restarts may have its removal in its log, and not know that it is committed. It is
//! told in the same way. A learner never campaigns, so it asks by a pre-vote that no member can
//! grant.

use crate::consensus::Raft;
use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::NodeState;
use crate::id::{LogId, NodeId, Term};
use crate::message::{Body, Message};

/// A removed node campaigns once in this number of election timeouts.
const REMOVED_TIMEOUTS: u32 = 100;
/// As `REMOVED_TIMEOUTS`, for a replica on a host. It is shorter, because on each timeout the host
/// asks the members for proof that it may delete the replica, and a member that has not yet learnt
/// that the removal is committed does not answer.
const HOSTED_REMOVED_TIMEOUTS: u32 = 10;

impl NodeState {
    /// The least number of election timeouts between two campaigns of this node, once it knows of
    /// its removal.
    pub(crate) fn timeouts_after_removal(&self) -> u32 {
        if self.hosting.is_some() {
            HOSTED_REMOVED_TIMEOUTS
        } else {
            REMOVED_TIMEOUTS
        }
    }

    /// The entry of the last committed membership, if neither that membership nor a later one
    /// contains `node`.
    pub(crate) fn removal_of(&self, node: NodeId) -> Option<LogId> {
        let is_known = !self.membership().is_founding() && !self.lacks_recovery();
        let at = self.memberships.committed_at(self.committed)?;
        let mut in_force = self.memberships.since(self.committed);
        let is_gone = in_force.all(|membership| !membership.contains(node));
        (is_known && is_gone).then_some(at)
    }

    /// Records that this node was removed from the group with the entry `at`, and reports it once.
    fn note_removal(&mut self, at: LogId, out: &mut Effects) {
        if self.removed != Some(at) {
            self.removed = Some(at);
            out.push(Effect::Removed { at });
        }
    }

    /// Called when no leader was heard for an election timeout. Checks whether this node's own log
    /// shows its removal. If not, a learner asks the voters, by a pre-vote for term zero.
    pub(crate) fn look_for_removal(&mut self, out: &mut Effects) {
        if let Some(at) = self.removal_of(self.id) {
            return self.note_removal(at, out);
        }

        // A host makes this inquiry itself, for all of its replicas.
        if self.hosting.is_some() || self.removed.is_some() || !self.is_learner() {
            return;
        }
        let question = Body::PreVote {
            last: self.log.last().id,
            transfer: true,
        };
        for voter in self.membership().voters() {
            let message = Message {
                term: Term::ZERO,
                ..self.message(*voter, question.clone())
            };
            out.push(Effect::Send(message));
        }
    }

    /// Whether this node is a member of a bootstrapped group by some membership that may be in
    /// force, and a voter by none.
    fn is_learner(&self) -> bool {
        let in_force = || self.memberships.since(self.committed);
        !self.membership().is_founding()
            && in_force().any(|membership| membership.contains(self.id))
            && !in_force().any(|membership| membership.is_voter(self.id))
    }
}

impl Raft {
    /// Called when a member has rejected a pre-vote because this node was removed with the entry
    /// `at`. Returns whether this node accepts that, and so stops its campaign. It does not if its
    /// log has a later membership, because the member's knowledge is then outdated. Nor does it if
    /// it hears a leader: the rejection is then late, and the node must keep rejecting that
    /// leader's rivals.
    pub(crate) fn on_removal(&mut self, at: LogId, out: &mut Effects) -> bool {
        let is_news = at >= self.state.memberships.current_at();
        if !is_news || self.hears_a_leader_other_than(self.state.id) {
            return false;
        }
        self.state.note_removal(at, out);
        self.become_follower(self.state.term(), None, out);
        self.state.restart_election_timer();
        true
    }
}
