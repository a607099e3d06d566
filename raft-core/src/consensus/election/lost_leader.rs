//! Diagnostics for operators: records why the last leader was lost, and reports a group that stays
//! without one.

use crate::consensus::Raft;
use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::role::Role;
use crate::consensus::state::{LostLeader, NodeState, TransferStage};
use crate::message::{Body, Message};
use crate::report::LeadershipReason;
use crate::time::Timestamp;

/// The number of election timeouts without a leader after which a node reports it.
const REPORT_AFTER_TIMEOUTS: u32 = 2;

impl LostLeader {
    /// The state of a node that has known no leader since it started.
    pub(crate) fn at_start(now: Timestamp) -> Self {
        Self {
            reason: LeadershipReason::Started,
            since: now,
            timeouts: 0,
        }
    }
}

impl NodeState {
    /// An election timeout has passed in which no leader was known. Reports that once, when it has
    /// happened [`REPORT_AFTER_TIMEOUTS`] times.
    pub(crate) fn count_leaderless_timeout(&mut self, out: &mut Effects) {
        self.lost_leader.timeouts = self.lost_leader.timeouts.saturating_add(1);
        let belongs_to_group = self.membership().contains(self.id) && self.removed.is_none();
        if self.lost_leader.timeouts == REPORT_AFTER_TIMEOUTS && belongs_to_group {
            out.push(Effect::Leaderless {
                lasts: self.now.since(self.lost_leader.since),
                reason: self.lost_leader.reason,
            });
        }
    }
}

impl Raft {
    /// Records the reason why this node is about to lose the leader that it knows, which may be the
    /// node itself. Must be called before the role changes. If no leader is known, the last reason
    /// stays.
    pub(crate) fn note_leader_lost(&mut self, reason: LeadershipReason) {
        self.doubt_leader();
        if self.leader().is_some() {
            self.state.lost_leader = LostLeader {
                reason,
                ..LostLeader::at_start(self.state.now)
            };
        }
    }

    /// Called before this follower forgets its leader. Shortens the wait for the answers to
    /// commands that were forwarded to that leader, which may still arrive (`forward`).
    pub(super) fn doubt_leader(&mut self) {
        if let Role::Follower(follower) = &self.role
            && let Some(leader) = follower.leader
        {
            let timeout = self.state.config.election_timeout;
            let silent_at = follower
                .last_contact
                .map_or(self.state.now, |at| at + timeout);
            self.state.doubt_forwards(leader, silent_at);
        }
    }

    /// Records the loss of the leader if a message has a greater term, which ends the current one.
    pub(crate) fn note_greater_term(&mut self, message: &Message) {
        if message.term <= self.state.term() {
            return;
        }
        // The successor's reply to a heartbeat can overtake its vote request, which waits for its
        // disk.
        let transfer = self.state.transfer.as_ref();
        let is_successor = transfer.is_some_and(|transfer| {
            transfer.to == message.from && transfer.stage == TransferStage::Ordered
        });
        self.note_leader_lost(match message.body {
            Body::Vote { transfer: true, .. } => LeadershipReason::HandedOver(message.from),
            _ if is_successor => LeadershipReason::HandedOver(message.from),
            _ => LeadershipReason::HigherTerm(message.from),
        });
    }

    /// An election timeout has passed without a message of a leader. Records the loss of a leader
    /// that was known until now, or counts the timeout.
    pub(crate) fn note_silent_leader(&mut self, out: &mut Effects) {
        match &self.role {
            Role::Follower(follower) if follower.leader.is_some() => {
                self.note_leader_lost(LeadershipReason::LeaderSilent);
            }
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.state.count_leaderless_timeout(out);
            }
            Role::Leader(_) => {} // A leader has no election timer.
        }
    }
}
