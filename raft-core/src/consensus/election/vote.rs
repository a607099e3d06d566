//! The vote rule: when a node grants its vote or its pre-vote (thesis §3.4, §3.6.1, §4.2.3, §9.6).

use crate::consensus::Raft;
use crate::consensus::effect::{Effect, Effects};
use crate::consensus::state::NodeState;
use crate::consensus::state::role::Role;
use crate::id::{LogId, NodeId};
use crate::message::{Body, Message};

impl Raft {
    /// Grants this node's vote under three conditions: it has voted for no other candidate in this
    /// term; it knows no other leader of this term (rule 13); and the candidate's log, which ends
    /// with `last`, is at least as up-to-date as its own. The vote is sent when it is durable
    /// (thesis §3.8).
    pub(crate) fn on_vote(&mut self, from: NodeId, last: LogId, out: &mut Effects) {
        let is_free = match self.state.hard_state.vote {
            Some(candidate) => candidate == from,
            None => self.leader().is_none_or(|leader| leader == from),
        };
        let refuses = self.state.must_abstain() || self.state.rejects_bootstrap_by(last);
        if !is_free || refuses || !self.state.is_up_to_date(last) {
            let reply = Body::VoteReply { granted: false };
            return self.state.send(from, reply, out);
        }

        if self.state.hard_state.vote.is_none() {
            self.state.set_hard_state(self.state.term(), Some(from));
        }
        self.state.restart_election_timer();
        self.state
            .send_when_durable(from, Body::VoteReply { granted: true }, out);
    }

    /// Answers whether this node would vote for the sender, whose log ends with `last`. Term and
    /// vote stay. A rejection carries this node's term, because a sender with an earlier term must
    /// learn it (rules 56 and 57).
    ///
    /// `transfer` is true if the leader wants to transfer its leadership to the sender. In that
    /// case it does not matter what the sender's log lacks, because the leader first sends the
    /// rest. But this node must hear the leader: otherwise its own log may lack so much that the
    /// sender, with its vote, could commit nothing for a long time.
    pub(crate) fn on_pre_vote(
        &mut self,
        message: &Message,
        last: LogId,
        transfer: bool,
        out: &mut Effects,
    ) {
        let is_new = message.term > self.state.term();
        let hears_leader = self.hears_a_leader_other_than(message.from);
        let would_follow = match transfer {
            true => hears_leader,
            false => !hears_leader && self.state.is_up_to_date(last),
        };
        let granted = is_new
            && !self.state.must_abstain()
            && !self.state.rejects_bootstrap_by(last)
            && would_follow;
        if is_new && !granted && !transfer && !hears_leader {
            self.campaign_instead();
        }
        if granted && !transfer {
            // This node's vote in the current term is still waiting for the disk, so do not answer.
            // A grant would end the election that waits for that vote, and a rejection could make
            // the sender give up.
            if self.state.pending.holds_vote() {
                return;
            }
            self.yield_to(message.from, last);
        }

        let answer = Body::PreVoteReply {
            granted,
            transfer,
            removed: self.state.removal_of(message.from),
        };
        let mut reply = self.state.message(message.from, answer);
        // A grant carries the term that was asked about, because it says nothing about this node's
        // term.
        if granted {
            reply.term = message.term;
        }
        out.push(Effect::Send(reply));
    }

    /// Whether this node has heard a leader other than `candidate` within an election timeout, or
    /// has made a lease promise to one (`lease`). It then ignores the candidate's vote request and
    /// its term, because the candidate is partitioned or removed (thesis §4.2.3). A request from
    /// the leader itself is not ignored, because it shows that the leader has stepped down.
    pub(crate) fn hears_a_leader_other_than(&self, candidate: NodeId) -> bool {
        if self.state.is_bound_against(candidate) {
            return true;
        }
        match &self.role {
            // A leader that has lost its quorum steps down by itself (`Leader::on_heartbeat_due`).
            Role::Leader(_) => true,
            Role::Follower(follower) => {
                follower.leader != Some(candidate)
                    && follower.last_contact.is_some_and(|last_contact| {
                        self.state.now.since(last_contact) < self.state.config.election_timeout
                    })
            }
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }
}

impl NodeState {
    /// Whether the log of a candidate, which ends with `last`, is at least as up-to-date as this
    /// node's log (thesis §3.6.1). It must also reach the entries that the last leader counted on
    /// this node to have, in case this node's disk has lost them (`lost_entries`).
    pub(super) fn is_up_to_date(&self, last: LogId) -> bool {
        self.covers_relied_on(last) && last.covers(self.log.last().id)
    }
}
