//! Admission control: keeps an overload from building a long backlog in the log.
//!
//! An entry must be applied even if its caller has left, so such a backlog would be an outage. Each
//! member therefore admits only as many of its own proposals as its state machine can apply soon.
//! After a late commit, it also admits only as many bytes as the quorum has recently committed. The
//! other proposals are *held* outside the log, where they can still be dropped. The library's own
//! entries are never held.

use std::time::Duration;

use crate::consensus::Conditions;
use crate::entry::Proposal;
use crate::id::LogIndex;
use crate::replica::Replica;
use crate::replica::api::error::ProposeError;
use crate::replica::requests::held_proposals::{Call, HeldProposals};
use crate::replica::requests::pending_proposals::Responder;
use crate::replica::workers::jobs::Progress;
use crate::report::RoleName;

/// A commit is late after this time, or after an election timeout if that is longer.
const COMMIT_WAIT_MIN: Duration = Duration::from_secs(1);

impl Replica {
    /// Adds a proposal to those that wait for [`Self::flush`], or holds it until there is room.
    #[inline]
    pub fn propose(&mut self, proposal: Proposal, responder: Responder, conditions: Conditions) {
        if self.must_hold(conditions) {
            self.hold_call(vec![(proposal, responder)], conditions);
        } else {
            self.admit(proposal, responder, conditions);
        }
    }

    /// As [`Self::propose`], for the proposals of one call. They are not separated.
    pub(super) fn propose_many(
        &mut self,
        mut proposals: Vec<(Proposal, Responder)>,
        conditions: Conditions,
    ) {
        if conditions.in_order && proposals.len() > self.pace.window() {
            // Their caller sends these again, so they need not make a backlog.
            for (_, responder) in proposals.split_off(self.pace.window()) {
                responder.answer(Err(ProposeError::Overloaded));
            }
        }

        if self.must_hold(conditions) {
            self.hold_call(proposals, conditions);
        } else {
            self.admit_call(proposals, conditions);
        }
    }

    /// The size of the commands that wait outside the log, and on a leader of those that wait in it, in bytes.
    pub fn unapplied_bytes(&self) -> usize {
        let held = self.held.as_deref().map_or(0, HeldProposals::bytes);
        self.raft.unapplied_bytes() + held
    }

    /// Sets the number of replicas on this host that have proposals in flight, and so share its
    /// links.
    #[inline]
    pub(crate) fn share_links(&mut self, busy_replicas: usize) {
        if let Some(held) = &mut self.held {
            held.window.busy_replicas = busy_replicas;
        }
    }

    /// Admits the held proposals for which there is room. Returns whether there were any.
    pub(crate) fn release_proposals(&mut self) -> bool {
        let mut room = self.bytes_for_quorum();
        let mut has_released = false;
        while self.is_holding()
            && room > 0
            && self.has_room()
            && let Some(held) = &mut self.held
            && let Some(call) = held.next(self.now, &mut self.counters.proposals_refused)
        {
            room = room.saturating_sub(call.bytes());
            self.admit_call(call.proposals, call.conditions);
            has_released = true;
        }

        if has_released {
            self.flush_proposals();
        }
        has_released
    }

    /// Rejects the held proposals whose callers have given up.
    pub(crate) fn expire_held(&mut self) {
        self.measure_commits();
        if let Some(held) = &mut self.held {
            held.committed(self.raft.term_and_commit().1, self.now);
            self.counters.proposals_refused += held.expire(self.now);
        }
    }

    /// A proposal of this node has become the entry at `index`.
    pub(super) fn note_own_entry(&mut self, index: LogIndex) {
        if let Some(held) = &mut self.held {
            held.appended(index, self.now);
        }
    }

    /// Updates the estimate of the state machine's speed after it has completed jobs.
    pub(super) fn measure_pace(&mut self, progress: &Progress) {
        // The time of a snapshot says nothing about the commands.
        if progress.commands.is_none() || progress.restored > 0 || !progress.frozen.is_empty() {
            return self.pace.begin(self.now);
        }

        let commands = progress.responses.len();
        let (_, membership) = self.raft.membership_in_force();
        let members = membership.members().len();
        let held = self.held.as_deref();
        let travel = held.map_or(Duration::ZERO, HeldProposals::travel);

        self.pace.applied(commands, members, travel, self.now);
    }

    #[inline]
    pub(crate) fn is_holding(&self) -> bool {
        self.held.as_ref().is_some_and(|held| !held.is_empty())
    }

    #[inline]
    fn must_hold(&self, conditions: Conditions) -> bool {
        let may_be_accepted =
            || conditions.forward || self.raft.leadership().role == RoleName::Leader;
        // Check only for the first proposal of a batch. The result holds for the rest.
        let waits_for_quorum = || self.pending.proposals.queued() == 0 && self.is_commit_late();
        (self.is_holding() || !self.has_room() || waits_for_quorum()) && may_be_accepted()
    }

    #[inline]
    pub(crate) fn is_commit_late(&self) -> bool {
        self.raft.commit_wait(self.now) >= self.commit_wait_max()
    }

    #[inline]
    fn commit_wait_max(&self) -> Duration {
        COMMIT_WAIT_MIN.max(self.raft.config().election_timeout)
    }

    /// The number of bytes of held proposals that may be admitted now. The last admitted call may
    /// exceed it.
    fn bytes_for_quorum(&mut self) -> usize {
        // Without a leader the proposals are rejected, so release them all, and let their callers
        // try elsewhere.
        if self.raft.leadership().leader.is_none() {
            return usize::MAX;
        }

        self.measure_commits();
        let (is_late, wait_max) = (self.is_commit_late(), self.commit_wait_max());
        let held = self.held.as_deref_mut();
        match held.and_then(|held| held.window.bytes_max(is_late, wait_max, self.now)) {
            // The size of forwarded commands without an answer is unknown.
            Some(_) if is_late && self.raft.has_unanswered_forwards() => 0,
            Some(limit) => limit.saturating_sub(self.raft.bytes_under_way()),
            None => usize::MAX,
        }
    }

    #[inline]
    fn measure_commits(&mut self) {
        if self.held.is_none() {
            return;
        }

        let (bytes, wait_max) = (self.raft.take_delivered_bytes(), self.commit_wait_max());
        if let Some(held) = &mut self.held {
            held.window.committed(bytes, wait_max, self.now);
        }
    }

    /// Whether a further proposal may go to the core. One that will be rejected needs no room.
    #[inline]
    fn has_room(&self) -> bool {
        if self.awaits_choice() {
            return false;
        }

        let queued = self.pending.proposals.queued();
        let appended = self.pending.proposals.proposals();
        let forwarded = self.pending.forwarding.under_way();
        if self.pace.has_room(queued + appended + forwarded) {
            return true;
        }

        // Count only the proposals of this node's current role. A former leader's state machine may
        // hang, and the new leader answers without it.
        let leadership = self.raft.leadership();
        let under_way = match (leadership.role, leadership.leader) {
            (RoleName::Leader, _) => appended,
            (_, Some(_)) => forwarded,
            (_, None) => return true,
        };
        self.pace.has_room(queued + under_way) || self.withheld_reason().is_some()
    }

    #[cold]
    fn hold_call(&mut self, proposals: Vec<(Proposal, Responder)>, conditions: Conditions) {
        let bytes_max = self.raft.unapplied_bytes_max();
        let mut bytes = self.unapplied_bytes();
        let mut call = Call {
            proposals: Vec::with_capacity(proposals.len()),
            conditions,
        };

        let mut has_gap = false;
        for (proposal, responder) in proposals {
            if has_gap || (bytes > 0 && bytes + proposal.len() > bytes_max) {
                has_gap = conditions.in_order;
                self.counters.proposals_refused += 1;
                responder.answer(Err(ProposeError::Overloaded));
            } else {
                bytes += proposal.len();
                call.proposals.push((proposal, responder));
            }
        }

        if self.held.is_none() {
            // The measurement begins now. Discard the bytes of earlier commits, whose time is
            // unknown.
            self.raft.take_delivered_bytes();
        }
        self.held.get_or_insert_default().hold(call, self.now);
    }

    fn admit_call(&mut self, proposals: Vec<(Proposal, Responder)>, conditions: Conditions) {
        for (proposal, responder) in proposals {
            self.admit(proposal, responder, conditions);
        }
        if conditions.in_order {
            // A rejection also rejects the rest of an ordered batch, so keep the next call out of
            // this one.
            self.flush_proposals();
        }
    }

    #[inline(always)] // A call would copy every proposal.
    fn admit(&mut self, proposal: Proposal, responder: Responder, conditions: Conditions) {
        if self.withheld_reason().is_some() {
            // The response would come from a state that must not be served. A leader with such a
            // state is about to transfer its leadership.
            let leader = self
                .raft
                .leadership()
                .leader
                .filter(|id| *id != self.identity.node);
            return responder.answer(Err(ProposeError::NotLeader { leader }));
        }
        self.queue_proposal(proposal, responder, conditions);
    }
}
