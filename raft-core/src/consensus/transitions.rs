//! The only functions that change a node's role: the transitions between follower, candidate and
//! leader (thesis §3.3).

use super::Raft;
use super::effect::Effects;
use super::state::disk_speed::Unhashed;
use super::state::role::{Follower, Leader, Role, VoteTally};
use super::state::timer::Timer;
use crate::id::{NodeId, Term};
use crate::report::Leadership;

impl Raft {
    /// The leader of this term, if known.
    pub(super) fn leader(&self) -> Option<NodeId> {
        match &self.role {
            Role::Follower(follower) => follower.leader,
            Role::PreCandidate(_) | Role::Candidate(_) => None,
            Role::Leader(_) => Some(self.state.id),
        }
    }

    /// Role, term and known leader.
    pub fn leadership(&self) -> Leadership {
        Leadership {
            role: self.role.name(),
            term: self.state.term(),
            leader: self.leader(),
            reason: self.state.lost_leader.reason,
        }
    }

    /// Becomes a follower of `asserted`, if that is a greater term than the current one
    /// (thesis §3.3). Not called for two kinds of messages: a pre-vote only asks about a term
    /// (§9.6), and a request for a vote is ignored if a leader is heard (§4.2.3).
    pub(super) fn observe_term(&mut self, asserted: Term, out: &mut Effects) {
        if asserted > self.state.term() {
            self.become_follower(asserted, None, out);
        }
    }

    /// Becomes a follower in `term`, which is the current term or a later one, and of its leader,
    /// if known.
    ///
    /// A running election timer continues. It is restarted only when this node hears a leader or
    /// grants its vote (rule 60). A leader and a delegated follower have no running one, so it is
    /// started here.
    pub(super) fn become_follower(
        &mut self,
        term: Term,
        leader: Option<NodeId>,
        out: &mut Effects,
    ) {
        assert!(
            term >= self.state.term(),
            "term {term} is behind {}",
            self.state.term()
        );

        if term > self.state.term() {
            // A new term has no vote yet. Within a term the vote stays (rule 11).
            self.state.set_hard_state(term, None);
        }

        let follower = Follower {
            leader,
            ..Follower::default()
        };
        match std::mem::replace(&mut self.role, Role::Follower(follower)) {
            Role::Leader(leader) => {
                self.state.timers.stop(Timer::Heartbeat);
                self.state.timers.stop(Timer::ReadQuorum);
                leader.resign(&mut self.state, out);
                self.state.restart_election_timer();
            }
            Role::Follower(former) if former.is_delegated => self.state.restart_election_timer(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// Asks every voter whether it would vote for this node in the next term. No node changes its
    /// term or vote until a majority agrees.
    pub(super) fn become_pre_candidate(&mut self, out: &mut Effects) {
        assert!(
            !matches!(self.role, Role::Leader(_)),
            "a leader does not campaign in term {}",
            self.state.term()
        );
        self.state.restart_election_timer();
        let candidacy = self.role.candidacy().map(std::mem::take).map(Box::new);
        self.role = Role::PreCandidate(VoteTally {
            candidacy,
            ..VoteTally::default()
        });
        self.solicit_pre_votes(false, out);
        self.count_pre_vote(self.state.own(), true, out);
    }

    /// Begins a new term as a candidate. `ordered_by` is the leader that transfers its leadership
    /// to this node, if there is one. No vote is requested before term and vote are durable.
    /// Otherwise this node could forget them in a restart, and lead the same term twice with two
    /// logs (rule 9).
    pub(super) fn become_candidate(&mut self, ordered_by: Option<NodeId>, out: &mut Effects) {
        assert!(
            !matches!(self.role, Role::Leader(_)),
            "a leader does not campaign in term {}",
            self.state.term()
        );
        let (term, id) = (self.state.term().next(), self.state.id);
        self.state.set_hard_state(term, Some(id));
        self.state.restart_election_timer();
        self.role = Role::Candidate(VoteTally {
            ordered_by,
            began: Unhashed(self.state.now),
            ..VoteTally::default()
        });
        self.solicit_votes_when_durable(out);
    }

    /// Begins to lead the term in which this node was a candidate. The leader appends a first entry
    /// of that term, because only with such an entry it can commit the entries of earlier terms
    /// (thesis §3.6.2, §6.4).
    pub(super) fn become_leader(&mut self, out: &mut Effects) {
        let Some(tally) = self.role.candidacy() else {
            let role = self.role.name().as_str();
            unreachable!("only a candidate becomes leader, not a {role}");
        };
        self.state.timers.stop(Timer::Election);
        // The order matters: `note_predecessor` needs the former leader, which `note_leader`
        // replaces.
        let predecessor = self.state.note_predecessor();
        self.state.note_leader(self.state.id);
        self.state.forwards.begin_term(self.state.term());
        self.state.resolve_transfer(self.state.id, out);
        self.state.report_obstacle(None, out);
        let mut leader = Leader::new(&self.state, &tally.granted, predecessor);
        leader.allow_for_election(&self.state, self.state.now.since(tally.began.0));
        leader.begin(&mut self.state, out);
        self.role = Role::Leader(Box::new(leader));
    }
}
