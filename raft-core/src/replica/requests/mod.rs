//! The requests of handles, and the callers that wait for their answers.
//!
//! Every caller must get an answer, whether its entry is applied, the leader changes or the node
//! stops. So the replica passes every effect of the core, and all progress of the state machine, to
//! one place: [`PendingRequests`].

pub(crate) mod call_batch;
pub(crate) mod check_config;
pub(crate) mod commit_window;
pub(crate) mod feed;
mod forwarding;
pub(crate) mod held_proposals;
pub(crate) mod loss_hook;
pub(crate) mod machine_pace;
mod owed_responses;
pub(crate) mod pending_changes;
pub(crate) mod pending_proposals;
pub(crate) mod pending_snapshots;
pub(crate) mod reply_queue;
pub(crate) mod request;
pub(crate) mod restore_order;
pub(crate) mod retention;
pub(crate) mod waiting_line;

use std::time::Duration;

use self::forwarding::Forwarding;
use self::owed_responses::OwedResponses;
use self::pending_changes::PendingChanges;
use self::pending_proposals::PendingProposals;
use super::api::error::StopReason;
use super::api::results::ReadPoint;
use super::workers::jobs::Progress;
use crate::config::Config;
use crate::consensus::Effect;
use crate::id::LogIndex;
use crate::time::{ClusterTime, Timestamp, earliest};

/// The time for which a forwarded proposal or a change of membership waits for a leader, in election timeouts.
const LEADER_WAIT_TIMEOUTS: u32 = 10;

/// All waiting callers. Each is answered, even if the leadership is lost or the node stops.
#[derive(Debug)]
pub(crate) struct PendingRequests {
    /// Proposals and reads of this node.
    pub(crate) proposals: PendingProposals,
    /// Proposals that were forwarded to the leader.
    pub(crate) forwarding: Forwarding,
    /// On a leader: the followers that wait for the responses to proposals that they have
    /// forwarded.
    pub(crate) owed: OwedResponses,
    /// Changes of membership and transfers.
    pub(crate) administration: PendingChanges,
    /// The time of the last applied entry.
    pub(crate) time: ClusterTime,
    /// The time for which a caller waits for the next leader.
    leader_wait: Duration,
}

impl PendingRequests {
    /// The state machine has applied everything through `applied`.
    pub(crate) fn new(config: &Config, applied: LogIndex) -> Self {
        Self {
            proposals: PendingProposals::default(),
            forwarding: Forwarding::new(leader_wait(config), applied),
            owed: OwedResponses::default(),
            administration: PendingChanges::default(),
            time: ClusterTime::ZERO,
            leader_wait: leader_wait(config),
        }
    }

    /// The settings have changed.
    pub(crate) fn set_leader_wait(&mut self, config: &Config) {
        self.leader_wait = leader_wait(config);
        self.forwarding.set_leader_wait(self.leader_wait);
    }

    /// Answers the callers that an effect of the core concerns. The ends of transfers are left to the
    /// replica, which knows their callers ([`PendingChanges::transfer_ended`]).
    pub(crate) fn hear(&mut self, said: &Effect, now: Timestamp) {
        match said {
            Effect::Apply(entries) => {
                if let Some(last) = entries.last() {
                    self.proposals.applying(last.index());
                }
                self.administration.committed(entries);
            }
            // A snapshot does not show the outcome of a membership change, so fail the callers that
            // wait for it in the log.
            Effect::Restore(_) => self.administration.give_up(|_| true),
            Effect::MembershipChanged { membership, .. } => {
                self.administration.membership_changed(membership);
            }
            Effect::Accepted { term, indexes } => self.proposals.accepted(*term, indexes),
            Effect::Refused { count, reason } => self.proposals.refused(*count, reason),
            Effect::Forwarded { forward, count } => {
                let slots = self.proposals.take_proposed(*count);
                self.forwarding.sent(*forward, slots);
            }
            Effect::ForwardAnswered {
                forward,
                term,
                indexes,
                refused,
            } => self
                .forwarding
                .answered(*forward, *term, indexes, refused.as_ref()),
            Effect::ForwardLost { forward } => self.forwarding.lost(*forward),
            Effect::ForwardResponded { responses } => {
                for (id, response) in responses {
                    self.forwarding.applied(*id, response);
                }
            }
            Effect::TakenFrom {
                node,
                term,
                indexes,
            } => self.owed.taken(*node, *term, indexes),
            Effect::ReadReady { reads, index } => {
                let (index, time) = (*index, self.time);
                self.proposals.reads_ready(reads, ReadPoint { index, time });
            }
            Effect::ReadFailed { reads, reason } => self.proposals.reads_failed(reads, reason),
            Effect::LeadershipLost { term } => {
                self.proposals.leadership_lost(*term);
                self.administration.leadership_lost(now + self.leader_wait);
            }
            Effect::ChangeAnswered(answer) => self.administration.change_answered(answer.clone()),
            Effect::MembershipSettled { at } => self.administration.settled(*at),
            Effect::StatusChanged(leadership) => {
                self.forwarding
                    .leader_known(leadership.leader.is_some(), now);
            }
            _ => {} // No caller waits for these.
        }
    }

    /// Answers the callers that the progress of the state machine concerns. The core is told afterwards; it
    /// may release reads. Responses for other nodes are sent later ([`OwedResponses::take_ready`]).
    pub(crate) fn progressed(&mut self, progress: &mut Progress) {
        for (id, response) in progress.responses.drain(..) {
            self.forwarding.applied(id, &response);
            self.owed.applied(id, &response);
            self.proposals.applied(id, response);
        }
        if let Some(through) = progress.through {
            self.time = progress.time;
            self.forwarding
                .applied_through(through, progress.restored > 0);
        }
    }

    /// The number of proposals that wait to be applied.
    pub(crate) fn proposals(&self) -> usize {
        self.proposals.proposals() + self.forwarding.count()
    }

    /// Whether no caller waits for a proposal or a read.
    pub(super) fn is_empty(&self) -> bool {
        self.proposals() == 0 && !self.proposals.has_reads()
    }

    /// The time at which [`PendingRequests::expire`] is to be called.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        earliest([
            self.proposals.deadline(),
            self.forwarding.deadline(),
            self.administration.deadline(),
        ])
    }

    /// Answers the callers that have waited for too long.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        self.proposals.expire(now);
        self.forwarding.expire(now);
        self.administration.give_up(|until| until <= now);
    }

    /// Answers the callers of all proposals, because the state machine gives no further responses.
    pub(crate) fn abandon_proposals(&mut self) {
        self.proposals.abandon();
        self.forwarding.abandon();
        self.owed = OwedResponses::default();
    }

    /// Answers every caller, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        self.proposals.fail_all(reason);
        self.forwarding.fail_all(reason);
        self.administration.fail_all(reason);
    }
}

/// The time for which a forwarded proposal waits for a leader.
fn leader_wait(config: &Config) -> Duration {
    LEADER_WAIT_TIMEOUTS * config.election_timeout
}
