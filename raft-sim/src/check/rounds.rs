//! Tracks a leader's heartbeat rounds for the checkers of reads and leases. A read is safe only
//! after a quorum has answered a round that was sent after the read arrived. So this records when
//! each round was sent, who has answered it, and which forwarded reads wait for a later one.

use std::collections::BTreeMap;
use std::sync::Arc;

use raft_core::consensus::Effect;
use raft_core::id::NodeId;
use raft_core::membership::Membership;
use raft_core::message::{Body, ReadId, Round};
use raft_core::time::Timestamp;

use super::step::{RoundEvent, Step};
use super::tally::Tally;

/// The rounds of one leadership.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rounds {
    /// The time at which each round was first sent, by the leader's clock.
    pub(crate) sent: BTreeMap<Round, Timestamp>,
    /// For each follower's read, the newest round that had been sent when the request first
    /// arrived. A later round must confirm the read. `None` if it needs no round.
    pub(crate) asked: BTreeMap<(NodeId, ReadId), Option<Round>>,
    /// The newest round that each follower has answered.
    answered: Tally<Round>,
    /// The newest round that a quorum has answered, by the membership that was in force then.
    pub(crate) confirmed: Round,
    membership: Option<Arc<Membership>>,
}

/// The number of remembered rounds. They cover far more time than a lease.
const ROUNDS_MAX: usize = 2_000;

impl Rounds {
    /// Records the rounds of this step.
    pub(crate) fn note(&mut self, step: &Step<'_>) {
        if !step.after.is_leader || step.is_elected() {
            *self = Self::default();
        }
        if !step.after.is_leader {
            return;
        }

        let newest = self.sent.last_key_value();
        let newest = newest.map_or(Round::default(), |(round, _)| *round);
        match step.moment.heard {
            Some(RoundEvent::Answer(from, round)) if step.moment.is_of(step.after.term) => {
                if let Some(sender) = step.moment.sender {
                    self.answered.note(from, sender, round);
                }
            }
            Some(RoundEvent::Read(from, read)) if step.is_asked_by_quorum(from) => {
                self.asked.insert((from, read), None);
            }
            Some(RoundEvent::Read(from, read)) => {
                self.asked.entry((from, read)).or_insert(Some(newest));
            }
            _ => {}
        }

        for effect in step.effects {
            if let Effect::Send(message) = effect
                && let Body::Heartbeat { round, .. } = message.body
            {
                self.sent.entry(round).or_insert(step.moment.local);
            }
        }
        if self.sent.len() > ROUNDS_MAX {
            self.sent.pop_first();
        }

        let is_unchanged = self.membership.is_some()
            && step.raft.membership_at() == step.moment.membership_at
            && step.moment.heard.is_none()
            && self
                .sent
                .last_key_value()
                .is_some_and(|(last, _)| *last == newest);
        if is_unchanged {
            return;
        }

        let now = step.raft.membership();
        let before = self.membership.replace(Arc::clone(&now));
        if let Some(before) = before.filter(|before| !Arc::ptr_eq(before, &now)) {
            // The step may have confirmed reads before it changed the membership.
            self.confirm(&before, step.node);
        }
        self.confirm(&now, step.node);
    }

    fn confirm(&mut self, membership: &Membership, leader: NodeId) {
        // A leader that is the only voter confirms each round by itself.
        let newest = self.sent.last_key_value();
        let all = newest.map_or(Round::default(), |(round, _)| Round(round.0 + 1));
        let answered = self.answered_by_quorum_of(membership, leader);
        self.confirmed = answered.unwrap_or(all).max(self.confirmed);
    }

    /// The newest round that a majority has answered, or a majority of both voter sets of a joint
    /// membership. `None` if the leader is the only voter.
    pub(crate) fn answered_by_quorum(&self, step: &Step<'_>) -> Option<Round> {
        self.answered_by_quorum_of(&step.raft.membership(), step.node)
    }

    fn answered_by_quorum_of(&self, membership: &Membership, leader: NodeId) -> Option<Round> {
        let own = Round(u64::MAX);
        Some(self.answered.of_quorum(membership, leader, own)).filter(|round| *round != own)
    }
}

impl Step<'_> {
    /// Whether the message from `reader` is of the leader's term, and the two are a quorum.
    fn is_asked_by_quorum(&self, reader: NodeId) -> bool {
        let moment = self.moment;
        let mut is_in_term = Tally::default();
        if let Some(incarnation) = moment.sender {
            is_in_term.note(reader, incarnation, moment.is_of(self.after.term));
        }
        is_in_term.of_quorum(&moment.membership, self.node, true)
    }
}
