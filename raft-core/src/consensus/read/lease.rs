//! Leases: reads without messages, for groups that rely on their clocks (thesis §6.4.1).
//!
//! A node that hears a leader promises to vote for no other node within an election timeout. If a
//! majority has promised this, no other node can be elected, and the leader may answer reads at
//! once. It counts its lease from the time at which it *sent* the heartbeat that the majority
//! answered. So the lease ends before the promises do, unless a clock drifts more than configured.
//! A node that restarts does not know its promises, so it grants no vote for as long as one can
//! last.
//!
//! A transfer of leadership is an exception: the followers vote at once for the node that the
//! leader has ordered to campaign. That node leads only after the old leader has answered it in the
//! new term, and so has ended its lease (`VoteTally::awaits_leader`).

use std::time::Duration;

use crate::collections::queue::pop_front_if;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::Leader;
use crate::id::NodeId;
use crate::time::Timestamp;

impl NodeState {
    /// Promises to vote for no other node than `leader` within an election timeout, if the group
    /// reads by lease.
    pub(crate) fn promise(&mut self, leader: NodeId) {
        if self.config.lease_reads {
            self.promise = Some((leader, self.now + self.config.election_timeout));
        }
    }

    /// Called at startup. Promises are not stored, so this node may have made one before it
    /// restarted. It therefore grants no vote until such a promise would have expired. Hearing a
    /// leader does not end the wait, because the promise may have gone to a later leader.
    pub(crate) fn keep_former_promise(&mut self) {
        if self.config.lease_reads {
            self.former_promise = self.now + self.config.election_timeout;
        }
    }

    /// Whether a promise prevents this node from voting for `candidate`.
    pub(crate) fn is_bound_against(&self, candidate: NodeId) -> bool {
        let binds = |(to, until)| self.now < until && to != candidate;
        self.now < self.former_promise || self.promise.is_some_and(binds)
    }
}

impl Leader {
    /// Whether no other node can lead at the moment, so that this leader knows everything that is
    /// committed.
    pub(crate) fn has_lease(&self, state: &NodeState) -> bool {
        self.lease_end(state).is_some_and(|end| state.now < end)
    }

    /// The end of the lease, counted from the last round that a majority has answered.
    pub(crate) fn lease_end(&self, state: &NodeState) -> Option<Timestamp> {
        if !state.config.lease_reads || state.committed < self.first {
            return None;
        }
        let answered = self.answered_round(state)?;
        let (_, sent) = self.sent_rounds.iter().rfind(|sent| sent.0 <= answered)?;
        Some(*sent + lease_length(state))
    }

    /// Records when the current round was sent. Forgets rounds that are too old for a lease.
    pub(crate) fn record_sent_round(&mut self, state: &NodeState) {
        if !state.config.lease_reads {
            return;
        }
        self.sent_rounds.push_back((self.round, state.now));
        let oldest = state.now.before(state.config.election_timeout);
        while pop_front_if(&mut self.sent_rounds, |(_, sent)| *sent < oldest).is_some() {}
    }
}

/// The length of a lease: an election timeout, less twice the permitted drift. The leader's clock
/// may be slow by the drift while a follower's is fast by it.
fn lease_length(state: &NodeState) -> Duration {
    let kept = 100 - 2 * state.config.clock_drift_max_percent.min(40);
    state.config.election_timeout * kept / 100
}
