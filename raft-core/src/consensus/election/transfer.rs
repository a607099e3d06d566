//! Leadership transfer (thesis §3.10): the target catches up, then begins an election at once.
//!
//! A transfer must not cost the group its working leader. So the target first asks the other voters
//! whether they would follow it. Meanwhile the leader accepts proposals as before. When a majority
//! has agreed, the leader rejects proposals until the target has the rest of the log and leads:
//!
//! ```text
//!  leader                    target                     other voters
//!    | -- prepare to lead -->  |                              |
//!    |  (proposals accepted)   | -- pre-vote, transfer -----> |
//!    |                         | <------------------ granted  |
//!    | <----- ready to lead -- |                              |
//!    |  (proposals rejected)   |                              |
//!    | -- the last entries --> |                              |
//!    | -- timeout now -------> | -- vote, transfer ---------> |
//! ```
//!
//! If the target cannot be reached or cannot lead, the old leader continues after an election
//! timeout.

use std::collections::BTreeSet;

use crate::consensus::Raft;
use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::role::{Leader, Role, VoteTally};
use crate::consensus::state::timer::Timer;
use crate::consensus::state::{NodeState, Replica, Transfer, TransferStage};
use crate::id::NodeId;
use crate::message::Body;
use crate::report::{TransferError, TransferTarget};
use crate::time::Timestamp;

/// Within this number of election timeouts, the target must catch up and find a majority. It then
/// has another election timeout to become the leader.
const ASKING_TIMEOUTS: u32 = 1;

impl Leader {
    /// A transfer of leadership was requested.
    pub(crate) fn on_transfer(
        &mut self,
        state: &mut NodeState,
        to: TransferTarget,
        out: &mut Effects,
    ) {
        match self.transfer_target(state, to) {
            Ok(target) => self.begin_transfer(state, target, out),
            Err(error) => out.push(Effect::TransferEnded(Err(error))),
        }
    }

    /// The node that can take over, or the reason why the transfer is rejected.
    fn transfer_target(
        &self,
        state: &NodeState,
        to: TransferTarget,
    ) -> Result<NodeId, TransferError> {
        if let Some(transfer) = state.transfer {
            return Err(TransferError::InProgress(transfer.to));
        }
        match to {
            TransferTarget::Best => self
                .best_successor(state, state.membership().voters().iter().copied())
                .ok_or(TransferError::NoOtherVoter),
            TransferTarget::Node(node) if !state.membership().contains(node) => {
                Err(TransferError::UnknownNode(node))
            }
            TransferTarget::Node(node) if !state.membership().voters().contains(&node) => {
                Err(TransferError::NotVoter(node))
            }
            TransferTarget::Node(node) if node == state.id => Err(TransferError::IsLeader),
            TransferTarget::Node(node) if self.counted_progress(state, node).is_none() => {
                Err(TransferError::NotAdmitted(node))
            }
            TransferTarget::Node(node) => Ok(node),
        }
    }

    /// Transfers the leadership to the best of `successors` that is a voter now. Returns whether a
    /// transfer is in progress, be it this one or an earlier one.
    pub(crate) fn transfer_to_best(
        &mut self,
        state: &mut NodeState,
        successors: &BTreeSet<NodeId>,
        out: &mut Effects,
    ) -> bool {
        if state.transfer.is_some() {
            return true;
        }
        let voting = successors
            .intersection(state.membership().voters())
            .copied();
        let Some(successor) = self.best_successor(state, voting) else {
            return false;
        };
        self.begin_transfer(state, successor, out);
        true
    }

    /// Begins a transfer of leadership to `to`, which is a voter.
    pub(crate) fn begin_transfer(&mut self, state: &mut NodeState, to: NodeId, out: &mut Effects) {
        self.note_slow_handover(state);
        let stage = TransferStage::CatchingUp(state.log.last().id.index);
        state.transfer = Some(Transfer { to, stage });
        let timeout = ASKING_TIMEOUTS * state.config.election_timeout;
        state.timers.set(Timer::Transfer, state.now + timeout);
        Self::end_idle_pause(state);
        self.replicate_to(to, state, out);
        self.continue_transfer(state, out);
    }

    /// Takes the next step of a transfer when the target has the entries for it.
    pub(crate) fn continue_transfer(&mut self, state: &mut NodeState, out: &mut Effects) {
        let Some(Transfer { to, stage }) = state.transfer else {
            return;
        };
        let matched = self
            .counted_progress(state, to)
            .map(|progress| progress.matched);
        let has_all = matched == Some(state.log.last().id.index);
        let (next, order) = match stage {
            TransferStage::CatchingUp(through) if matched >= Some(through) => {
                (TransferStage::Asking, Body::PrepareToLead)
            }
            TransferStage::HandingOver if has_all => (TransferStage::Ordered, Body::TimeoutNow),
            TransferStage::CatchingUp(_)
            | TransferStage::Asking
            | TransferStage::HandingOver
            | TransferStage::Ordered => return,
        };
        state.transfer = Some(Transfer { to, stage: next });
        state.send(to, order, out);
    }

    /// Repeats the last message to the target with every heartbeat, because it may have been lost.
    pub(crate) fn repeat_transfer(&mut self, state: &mut NodeState, out: &mut Effects) {
        match state.transfer.map(|transfer| (transfer.to, transfer.stage)) {
            Some((to, TransferStage::Asking)) => state.send(to, Body::PrepareToLead, out),
            Some((to, TransferStage::Ordered)) => state.send(to, Body::TimeoutNow, out),
            Some(_) | None => {}
        }
    }

    /// The target reports that a majority would follow it. From now on the leader rejects
    /// proposals, so that the target can get the whole log.
    pub(crate) fn on_ready_to_lead(
        &mut self,
        state: &mut NodeState,
        from: NodeId,
        out: &mut Effects,
    ) {
        let is_awaited = |transfer: &&mut Transfer| {
            transfer.to == from && transfer.stage == TransferStage::Asking
        };
        let Some(transfer) = state.transfer.as_mut().filter(is_awaited) else {
            return; // The message is repeated, or its transfer was given up.
        };
        transfer.stage = TransferStage::HandingOver;
        let timeout = state.config.election_timeout;
        state.timers.set(Timer::Transfer, state.now + timeout);
        self.continue_transfer(state, out);
    }
}

impl Raft {
    /// The leader wants to transfer its leadership to this node. So this node asks the voters
    /// whether they would follow it.
    pub(crate) fn on_prepare_to_lead(&mut self, from: NodeId, out: &mut Effects) {
        let is_draining = (self.state.hosting.as_ref()).is_some_and(|hosting| hosting.is_draining);
        if self.leader() != Some(from) || !self.state.could_lead() || is_draining {
            return; // The leader gives the transfer up after a while.
        }
        // Clients would get no answers, or late ones.
        if self.state.withholds_state() || self.has_backlog() || self.has_slow_machine() {
            return;
        }
        let now = self.state.now;
        let timeout = ASKING_TIMEOUTS * self.state.config.election_timeout;
        let Role::Follower(follower) = &mut self.role else {
            return;
        };
        // The leader repeats its request with every heartbeat, and the count of the answers
        // continues. After a while it begins again, because old answers may no longer be valid.
        let is_recent = |(since, _): &(Timestamp, Box<VoteTally>)| now.since(*since) < timeout;
        let known = follower.readiness.take().filter(is_recent);
        follower.readiness = Some(known.unwrap_or_else(|| (now, Box::default())));
        self.solicit_pre_votes(true, out);
        self.count_readiness(self.state.own(), out);
    }

    /// A voter would follow this node after a transfer of leadership.
    pub(crate) fn count_readiness(&mut self, from: Replica, out: &mut Effects) {
        let Role::Follower(follower) = &mut self.role else {
            return;
        };
        let (Some(leader), Some((_, tally))) = (follower.leader, &mut follower.readiness) else {
            return;
        };
        tally.count(&self.state, from, true);
        if tally.outcome(&self.state) == Some(true) {
            follower.readiness = None;
            self.state.send(leader, Body::ReadyToLead, out);
        }
    }

    /// The transfer has taken too long, and is given up. A leader accepts proposals again. If its
    /// order to campaign is still on its way, the target may begin an election in a later term,
    /// which is safe (rule 68).
    pub(crate) fn on_transfer_timeout(&mut self, out: &mut Effects) {
        let Some(transfer) = self.state.transfer.take() else {
            return;
        };
        let error = match &self.role {
            Role::Leader(_) => {
                self.state.note_failure(transfer.to);
                TransferError::TargetNotReady(transfer.to)
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                TransferError::Unknown(transfer.to)
            }
        };
        out.push(Effect::TransferEnded(Err(error)));
    }
}

impl NodeState {
    /// The node that is about to take over the leadership. While there is one, the leader rejects
    /// proposals.
    pub(crate) fn successor(&self) -> Option<NodeId> {
        let Transfer { to, stage } = self.transfer?;
        matches!(stage, TransferStage::HandingOver | TransferStage::Ordered).then_some(to)
    }

    /// A leader is known, so a transfer that this node has begun is over. It has succeeded if
    /// `leader` is its target.
    pub(crate) fn resolve_transfer(&mut self, leader: NodeId, out: &mut Effects) {
        let Some(transfer) = self.transfer.take() else {
            return;
        };
        self.timers.stop(Timer::Transfer);
        let outcome = if leader == transfer.to {
            Ok(leader)
        } else {
            Err(TransferError::OtherLeader(leader))
        };
        out.push(Effect::TransferEnded(outcome));
    }
}
