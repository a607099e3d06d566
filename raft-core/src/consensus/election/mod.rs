//! Elections: when a node campaigns, and how it counts the votes (thesis §3.4, §9.6). `vote` has
//! the voter's side.
//!
//! Slow disks must not make elections fail again and again, so an election lasts as long as the
//! disks need to store the votes. A node whose vote is not durable yet neither campaigns nor grants
//! a pre-vote, so no later term begins unless a quorum can do without that node. And a candidate
//! whose timeout has passed still counts the votes of its term.

mod bootstrap;
mod divergence;
mod first_state;
mod lost_leader;
mod priority;
mod slow_disk;
mod term_jump;
mod transfer;
mod vote;

use std::cmp::Reverse;

use super::Raft;
use super::effect::{Effect, Effects};
use super::state::pending::Deferred;
use super::state::role::{Role, VoteTally};
use super::state::timer::Timer;
use super::state::{NodeState, Replica, quorum};
use crate::id::{LogId, NodeId, Term};
use crate::message::{Body, Message};
use crate::report::{LeadershipReason, Obstacle};
use crate::time::Timestamp;

/// A node that knows that there is no leader campaigns within a heartbeat interval divided by this
/// number, and does not wait for an election timeout. The time is random, so that of several such
/// nodes one is first and wins.
const EARLY_CAMPAIGN_DIVISOR: u32 = 5;

impl Raft {
    /// No leader was heard for an election timeout. `deadline` is the time at which the timer was
    /// due.
    pub(super) fn on_election_timeout(&mut self, deadline: Timestamp, out: &mut Effects) {
        let now = self.state.now;
        self.look_for_obstacle(out);
        self.state.look_for_removal(out);

        // After a long pause of this process, heartbeats of the leader may wait in the inbox. So
        // the node waits for another election timeout, and reads them first (rule 62).
        let overslept = now.since(deadline) >= self.state.config.election_timeout;
        if !overslept {
            self.note_silent_leader(out);
        }

        if overslept || !self.state.may_campaign() {
            if let (Role::Follower(follower), false) = (&mut self.role, overslept) {
                follower.leader = None;
                self.state.contact_members(out);
            }
            return self.state.restart_election_timer();
        }

        if self.state.listen_first() || self.defer_to_preferred() {
            return;
        }
        match &self.role {
            // A vote in a later term would have to wait for the disk too.
            _ if self.state.pending.holds_vote() => self.state.restart_election_timer(),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.become_pre_candidate(out);
            }
            Role::Leader(_) => {} // A leader has no election timer.
        }
    }

    /// The connection to a peer broke. If the peer is the leader, it may have died, so this node
    /// campaigns soon. This does no harm if the leader is alive: the nodes that hear it reject the
    /// pre-vote, and this node follows it again with its next heartbeat.
    pub(super) fn on_unreachable(&mut self, peer: NodeId) {
        self.state.doubt_forwards(peer, self.state.now);
        self.end_former_forwards();

        let state = &mut self.state;
        match &mut self.role {
            Role::Leader(leader) => leader.on_unreachable(state, peer),
            Role::Follower(follower) if follower.leader == Some(peer) => {
                // With leases, this node has promised the leader not to vote for others. That
                // promise still holds.
                if !state.config.lease_reads && follower.last_contact.take().is_some() {
                    state.campaign_soon();
                }
            }
            // The peer is not this node's leader.
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// Asks every other voter whether it would vote for this node in the next term. `transfer` is
    /// true if the leader wants to transfer its leadership to this node.
    pub(super) fn solicit_pre_votes(&self, transfer: bool, out: &mut Effects) {
        let last = self.state.log.last().id;
        let term = self.state.term().next();
        for peer in self.voting_peers() {
            self.state.greet(peer, out);
            let question = Body::PreVote { last, transfer };
            let message = Message {
                term,
                ..self.state.message(peer, question)
            };
            out.push(Effect::Send(message));
        }
    }

    /// Requests votes as soon as the term and this node's vote for itself are durable (rule 9).
    pub(super) fn solicit_votes_when_durable(&mut self, out: &mut Effects) {
        let solicit = Deferred::SolicitVotes(self.state.term());
        if self.state.pending.defer(solicit).is_some() {
            self.solicit_votes(self.state.term(), out);
        }
    }

    /// The term and this node's vote for itself are durable. If this node is still a candidate in
    /// `term`, it requests the votes of the others, and counts its own.
    pub(super) fn solicit_votes(&mut self, term: Term, out: &mut Effects) {
        let Role::Candidate(VoteTally { ordered_by, .. }) = self.role else {
            return;
        };
        if term != self.state.term() {
            return;
        }
        let last = self.state.log.last().id;
        let transfer = ordered_by.is_some();
        // The leader that ordered the election is asked even if it is no longer a voter, because
        // its answer shows that it no longer reads by lease (`VoteTally::awaits_leader`).
        let mut asked = self.voting_peers();
        asked.extend(ordered_by.filter(|leader| !asked.contains(leader)));
        for peer in asked {
            self.state.send(peer, Body::Vote { last, transfer }, out);
        }
        self.count_vote(self.state.own(), true, out);
    }

    /// This node has rejected a pre-vote although it hears no leader, usually because the sender's
    /// log lacks entries. Such a sender may be unable to win, so this node campaigns soon, if it
    /// may.
    fn campaign_instead(&mut self) {
        if !matches!(self.role, Role::Candidate(_)) && self.state.may_campaign() {
            self.state.stop_deferring();
            self.state.campaign_soon();
        }
    }

    /// Called when this node has granted a pre-vote to `rival`, whose log ends with `last`. If both
    /// are pre-candidates, both would become candidates and split the vote. So this node yields if
    /// the rival has the more up-to-date log, or else the higher priority, or else the lower ID.
    fn yield_to(&mut self, rival: NodeId, last: LogId) {
        let state = &self.state;
        let rank = |node| (state.membership().priority(node), Reverse(node));
        if let Role::PreCandidate(tally) = &mut self.role {
            tally.yields |= last != state.log.last().id || rank(rival) > rank(state.id);
        }
    }

    /// Counts the answer to a pre-vote. With a majority of grants, this node becomes a candidate.
    pub(super) fn count_pre_vote(&mut self, from: Replica, granted: bool, out: &mut Effects) {
        let Role::PreCandidate(tally) = &mut self.role else {
            return;
        };
        tally.count(&self.state, from, granted);
        match tally.outcome(&self.state) {
            // This node has yielded to a rival. The rival may fail, so retry the pre-vote soon.
            Some(true) if tally.yields => {
                let again = self.state.now + self.state.config.heartbeat_interval;
                self.state.timers.bring_forward(Timer::Election, again);
            }
            // Since the pre-vote began, the node may have lost the ability to lead, for example
            // because of its disk.
            Some(true) if self.state.may_campaign() => self.become_candidate(None, out),
            Some(_) => {
                self.look_for_obstacle(out);
                self.become_follower(self.state.term(), None, out);
            }
            None => {}
        }
    }

    /// Counts a vote or its rejection. With a majority of votes, this node becomes the leader.
    pub(super) fn count_vote(&mut self, from: Replica, granted: bool, out: &mut Effects) {
        let own = self.state.id;
        let Some(tally) = self.role.candidacy() else {
            // The election is over. If this node has won it, the vote still tells the leader which
            // incarnation of the sender is running, and a change of membership may wait for that.
            return self.on_reply(from, None, |leader, state| {
                leader.drive_change(state, out);
            });
        };
        if self.state.is_stopping() {
            return self.become_follower(self.state.term(), None, out);
        }
        tally.count(&self.state, from, granted);
        match tally.outcome(&self.state) {
            // A majority without this node's own vote is not enough: that vote may not be durable
            // yet, and after a restart the node could lead the term again (rule 9).
            Some(true) if tally.granted.contains_key(&own) => self.become_leader(out),
            Some(false) => self.become_follower(self.state.term(), None, out),
            Some(true) | None => {}
        }
    }

    /// The leader orders this node to campaign at once, in order to transfer its leadership
    /// (thesis §3.10). The order counts only from the leader of this term, and only for a voter
    /// (rule 21).
    pub(super) fn on_timeout_now(&mut self, from: NodeId, out: &mut Effects) {
        if self.leader() != Some(from) || from == self.state.id {
            return;
        }
        // If the leader reads by lease, this node may campaign, but leads only after that leader
        // has answered (`VoteTally::awaits_leader`).
        if self.state.may_take_over() {
            self.note_leader_lost(LeadershipReason::HandedOver(self.state.id));
            self.become_candidate(Some(from), out);
        }
    }

    /// An operator or a test has requested an election. It begins with a pre-vote, as any other.
    pub(super) fn on_campaign_requested(&mut self, out: &mut Effects) {
        // The only initial member of a new group needs this request to bootstrap the group
        // (`bootstrap`).
        self.state.may_bootstrap_alone = true;
        if !matches!(self.role, Role::Leader(_)) && self.state.may_campaign() {
            self.doubt_leader();
            self.state.timers.stop(Timer::Election);
            self.become_pre_candidate(out);
        }
    }

    /// The other voters of the membership in force.
    fn voting_peers(&self) -> Vec<NodeId> {
        let mut peers = self.state.peers();
        peers.retain(|peer| self.state.membership().is_voter(*peer));
        peers
    }

    /// Reports why no leader is elected, if the answers to this node's last campaign show a reason.
    /// Called when an election timeout has passed without a leader, or a pre-vote was lost.
    pub(super) fn look_for_obstacle(&mut self, out: &mut Effects) {
        let state = &self.state;
        let group = state.existing_group_member();
        let group = group.map(|member| Obstacle::GroupExists { member });
        let found = match &self.role {
            _ if state.waits_to_bootstrap_alone() && group.is_none() => Some(Obstacle::FoundsAlone),
            _ if state.must_not_bootstrap() => Some(Obstacle::DamagedFounder),
            _ if group.is_some() => group,
            Role::PreCandidate(tally) | Role::Candidate(tally) => tally.obstacle(state),
            // A follower has not campaigned, so it has no answers.
            Role::Follower(_) | Role::Leader(_) => return,
        };
        self.state.report_obstacle(found, out);
    }
}

impl NodeState {
    /// Records the obstacle, and reports it if it differs from the last one. `None` if there is a
    /// leader, or no reason is known.
    pub(crate) fn report_obstacle(&mut self, obstacle: Option<Obstacle>, out: &mut Effects) {
        if let Some(obstacle) = obstacle.as_ref().filter(|_| obstacle != self.obstacle) {
            out.push(Effect::Obstructed(obstacle.clone()));
        }
        self.obstacle = obstacle;
    }

    fn campaign_soon(&mut self) {
        let most = self.config.heartbeat_interval / EARLY_CAMPAIGN_DIVISOR;
        let soon = self.now + self.timers.random_up_to(most);
        self.timers.bring_forward(Timer::Election, soon);
    }
}

impl VoteTally {
    /// Counts the answer of a node. A vote counts only if it comes from the incarnation that the
    /// group has recorded (rule 25). A rejection always counts.
    pub(super) fn count(&mut self, state: &NodeState, (from, incarnation): Replica, granted: bool) {
        let counts = state.may_count_vote(from, incarnation);
        if !counts {
            self.replaced.insert(from);
        }
        if !granted {
            self.refused.insert(from);
        } else if counts {
            self.granted.insert(from, incarnation);
        }
    }

    /// `Some(true)` if the election is won, `Some(false)` if it can no longer be won, and `None`
    /// while that is open. Only voters of the membership in force count (rule 15).
    pub(super) fn outcome(&self, state: &NodeState) -> Option<bool> {
        let membership = state.membership();
        if state.is_founding() {
            return self.unanimity(state);
        }
        if quorum::has_majority(membership, |voter| self.granted.contains_key(&voter)) {
            return (!self.awaits_leader(state)).then_some(true);
        }
        let may_be_won = quorum::has_majority(membership, |voter| !self.refused.contains(&voter));
        if may_be_won { None } else { Some(false) }
    }

    /// Whether the candidate must still wait for the answer of the leader that ordered this
    /// election, because that leader may be serving reads by lease. In a transfer, voters grant
    /// their votes despite their lease promises (`lease`), so nothing else prevents stale reads. An
    /// answer in this term shows that the old leader has stepped down.
    fn awaits_leader(&self, state: &NodeState) -> bool {
        let has_answered = |leader: &NodeId| {
            self.granted.contains_key(leader)
                || self.refused.contains(leader)
                || self.replaced.contains(leader)
        };
        let awaited = self.ordered_by.filter(|leader| !has_answered(leader));
        state.config.lease_reads && awaited.is_some()
    }
}
