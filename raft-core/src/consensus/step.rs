//! [`Raft::step`], the core's entry point: one event in, effects out. It dispatches each event and
//! each message to its function. Where one is ignored, a comment says why.

use super::Raft;
use super::effect::{Effect, Effects, Refusal};
use super::event::{Conditions, Event, Reader, Sequence};
use super::invariants::{self, Mark};
use super::replication::admission::DISK_IS_FULL;
use super::replication::backlog::HAS_BACKLOG;
use super::state::pending::Deferred;
use super::state::role::{Leader, Role};
use super::state::timer::Timer;
use super::state::{Freshness, NodeState, Replica};
use crate::change::MembershipChange;
use crate::entry::{Entry, Proposal};
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::message::{Body, Message, ReadId, Round};
use crate::report::{
    ChangeRefusal, InvalidMessage, LeadershipReason, TransferError, TransferTarget,
};
use crate::time::Timestamp;

impl Raft {
    /// Handles one event, and adds the resulting effects to `effects`. Execute them in order. `now`
    /// is the current time; an earlier time than that of the last step is ignored. After
    /// [`Effect::Halt`] every further event is ignored.
    pub fn step(&mut self, now: Timestamp, event: Event, effects: &mut Effects) {
        if self.state.halted {
            return;
        }

        let before = Mark::of(self);
        let leadership = self.leadership();
        let first = effects.len(); // `effects` may still hold those of earlier steps.

        self.note_time(now);
        self.on_event(event, effects);
        if matches!(&self.role, Role::Leader(leader) if leader.steps_down_when_committed) {
            self.note_leader_lost(LeadershipReason::Removed);
            self.become_follower(self.state.term(), None, effects);
        }

        self.state.note_repair(effects);
        self.state.issue_write(first, effects);
        self.settle_hosted();

        if leadership != self.leadership() {
            self.end_former_forwards();
            self.state.ask_for_forwarded_reads(self.leader(), effects);
            effects.push(Effect::StatusChanged(self.leadership()));
        }

        invariants::check_step(&before, self);
    }

    fn on_event(&mut self, event: Event, out: &mut Effects) {
        match event {
            Event::TimePassed => self.on_time_passed(out),
            Event::Received(message) => self.on_message(message, out),
            Event::Persisted(sequence) => self.on_persisted(sequence, out),
            Event::Proposed(conditions, batch) => self.on_proposed(conditions, batch, out),
            Event::ReadsRequested(reads) => self.on_reads(reads, Freshness::Linearizable, out),
            Event::LeaseReadsRequested(reads) => self.on_reads(reads, Freshness::Lease, out),
            Event::TimedReadsRequested(reads, age) => {
                self.on_reads(reads, Freshness::Timed(age), out);
            }
            Event::BoundedReadsRequested(reads, lag) => {
                self.on_reads(reads, Freshness::Bounded(lag), out);
            }
            Event::Responded { to, responses } => {
                self.state.send(to, Body::Responses { responses }, out);
            }
            Event::AppliedAwaited(reads, index) => self.on_applied_awaited(reads, index, out),
            Event::Applied(index) => {
                if let Some(jump) = self.state.jump.take_if(|jump| jump.at <= index) {
                    self.close_jump(*jump, index, out);
                }
                self.state.on_applied(index, out);
                self.if_leader(|leader, state| leader.on_applied(state, index));

                let first = self.role.as_leader().map(|leader| leader.first);
                let knows_commit = first.is_some_and(|first| first <= self.state.committed);
                self.state.advance_backlog(knows_commit);
            }
            Event::Fetched {
                reader, entries, ..
            } => self.on_fetched(reader, entries, out),
            // A snapshot has replaced the entries, so the reader continues as if none had been
            // read.
            Event::FetchPurged { reader } => self.on_fetched(reader, Vec::new(), out),
            Event::DiskSpaceChanged { is_full } => self.on_disk_space_changed(is_full, out),
            Event::SnapshotTaken(meta) => {
                let needed_after = self.needed_after();
                self.state.on_snapshot_taken(&meta, needed_after, out);
            }
            Event::SnapshotNotTaken => self.state.on_snapshot_not_taken(),
            Event::SnapshotReceived { from, term, meta } => {
                self.on_snapshot_received(from, term, meta, out);
            }
            Event::SnapshotProgressed {
                to,
                term,
                confirmed,
            } => self.if_leader_of(term, |leader, state| {
                leader.on_snapshot_progressed(state, to, confirmed);
            }),
            Event::SnapshotSent { to, term, last } => {
                self.if_leader_of(term, |leader, state| {
                    leader.on_snapshot_sent(state, to, last, out);
                });
            }
            Event::SnapshotNotSent { to, term, last } => {
                self.if_leader_of(term, |leader, state| {
                    leader.on_snapshot_not_sent(state, to, last);
                });
            }
            Event::SnapshotUnreadable { to, term } => self.on_snapshot_unreadable(to, term, out),
            Event::Unreachable(peer) => self.on_unreachable(peer),
            Event::ChangeRequested(change) => self.on_change_requested(&change, out),
            Event::TransferRequested(to) => self.on_transfer_requested(to, out),
            Event::CampaignRequested => self.on_campaign_requested(out),
            Event::MemberMoved { node, address } => self.pass_on_address(node, address, out),
            Event::EpochJoined(epoch) => self.on_epoch_joined(epoch, out),
            Event::ConfigChanged(config) => self.on_config_changed(*config, out),
        }
    }

    /// Calls `act` if this node leads. For events that another role ignores: they answer requests
    /// of a leadership that is over.
    fn if_leader(&mut self, act: impl FnOnce(&mut Leader, &mut NodeState)) {
        if let Role::Leader(leader) = &mut self.role {
            act(leader, &mut self.state);
        }
    }

    /// Calls `act` if this node leads `term`. For results of work that was begun in that term.
    pub(super) fn if_leader_of(
        &mut self,
        term: Term,
        act: impl FnOnce(&mut Leader, &mut NodeState),
    ) {
        self.if_leader(|leader, state| {
            if leader.term == term {
                act(leader, state);
            }
        });
    }

    /// Calls `act` if this node leads and the reply may be used, because it comes from the latest
    /// incarnation of the sender. `round` is set if it is the reply to a heartbeat.
    pub(super) fn on_reply(
        &mut self,
        sender: Replica,
        round: Option<Round>,
        act: impl FnOnce(&mut Leader, &mut NodeState),
    ) {
        self.if_leader(|leader, state| {
            if leader.record_incarnation(state, sender, round) {
                act(leader, state);
            }
        });
    }

    fn on_fetched(&mut self, reader: Reader, entries: Vec<Entry>, out: &mut Effects) {
        match reader {
            Reader::StateMachine => self.state.on_fetched_to_apply(entries, out),
            Reader::Peer(to) => {
                self.if_leader(|leader, state| leader.on_fetched(state, to, entries, out));
            }
        }
    }

    fn on_disk_space_changed(&mut self, is_full: bool, out: &mut Effects) {
        self.state.disk_is_full = is_full;
        // The leader learns of the change only by the reply to a heartbeat.
        self.end_delegation();
        self.state.purge_unneeded(self.needed_after());
        self.state.consider_snapshot(out);
    }

    /// The index after which entries must not be purged, because followers need them. Without
    /// followers there is no such index, and every entry may be purged.
    fn needed_after(&self) -> LogIndex {
        let leader = self.role.as_leader();
        leader.map_or(LogIndex::new(u64::MAX), |leader| {
            leader.needed_after(&self.state)
        })
    }

    fn on_time_passed(&mut self, out: &mut Effects) {
        let now = self.state.now;
        // For the first step after a start: the entries that were committed before it can be
        // applied at once, without a leader.
        self.state.pump_apply(out);

        if let Some(deadline) = self.state.timers.take_due(Timer::Election, now) {
            self.on_election_timeout(deadline, out);
        }

        if let Some(deadline) = self.state.timers.take_due(Timer::Heartbeat, now)
            && let Role::Leader(leader) = &mut self.role
            && let Some(reason) = leader.on_heartbeat_due(&mut self.state, deadline, out)
        {
            self.note_leader_lost(reason);
            self.become_follower(self.state.term(), None, out);
        }

        if self.state.timers.take_due(Timer::ReadQuorum, now).is_some()
            && let Role::Leader(leader) = &mut self.role
        {
            leader.on_read_quorum_late(&mut self.state, out);
        }

        if self.state.timers.take_due(Timer::Transfer, now).is_some() {
            self.on_transfer_timeout(out);
        }

        if self.state.timers.take_due(Timer::Reads, now).is_some() {
            let leader = self.leader();
            self.state.retry_reads(leader, out);
        }

        if self.state.timers.take_due(Timer::Forwards, now).is_some() {
            self.state.expire_forwards(out);
        }

        if self.state.timers.take_due(Timer::Snapshot, now).is_some() {
            self.state.on_snapshot_due(self.needed_after(), out);
        }
    }

    /// Handles a message in this order: drops it if it is for another node or group, decides about
    /// its term, and passes it to the role. Only pre-votes, and requests for a vote that are
    /// ignored, do not raise this node's term.
    fn on_message(&mut self, message: Message, out: &mut Effects) {
        let state = &mut self.state;
        let from = message.from;
        let is_foreign = message.group != state.group;
        if message.to != state.id || is_foreign || from == state.id {
            return state.drop_invalid(InvalidMessage::WrongAddressee { from }, out);
        }
        if state.drop_other_bootstrap(from, message.founding, out) {
            return self.on_other_bootstrap(&message, out);
        }
        if matches!(message.body, Body::Heartbeat { commit, .. } if commit.id.term > message.term) {
            let claim = "to have committed an entry of a later term than its own";
            return state.drop_invalid(InvalidMessage::Impossible { from, claim }, out);
        }
        if !self.accept_term(&message, out) {
            return;
        }

        self.state.note_existing_group(from, message.founding);
        match message.body {
            // A pre-vote only asks about a term, so this node's term stays.
            Body::PreVote { last, transfer } => {
                return self.on_pre_vote(&message, last, transfer, out);
            }
            Body::PreVoteReply {
                granted: true,
                transfer,
                removed: _,
            } => {
                let sender = (from, message.incarnation);
                // A grant carries the term that was asked about.
                if message.term != self.state.term().next() {
                    return; // The reply belongs to an earlier question.
                } else if transfer {
                    return self.count_readiness(sender, out);
                }
                return self.count_pre_vote(sender, true, out);
            }
            Body::Vote {
                transfer: false, ..
            } if self.hears_a_leader_other_than(from) => return,
            _ => {
                self.note_greater_term(&message);
                self.observe_term(message.term, out);
            }
        }

        // Forwarded commands and their answers are valid in every later term.
        let Some(body) = self.on_forwarding(from, message.term, message.body, out) else {
            return;
        };

        if message.term < self.state.term() {
            return self.on_outdated(from, &body, out);
        }
        self.on_current((from, message.incarnation), body, out);
    }

    /// Handles a message from an earlier term. A sender that leads or campaigns is told the current
    /// term, which makes it step down and leads to a new election. Otherwise this node could be cut
    /// off permanently: it ignores that leader, and the others ignore its vote requests as long as
    /// they hear the leader (rule 56).
    fn on_outdated(&mut self, from: NodeId, body: &Body, out: &mut Effects) {
        let state = &self.state;
        let answer = match body {
            Body::Vote { .. } => Body::VoteReply { granted: false },
            Body::Append { .. } | Body::Heartbeat { .. } => state.empty_reply(),
            Body::ReadIndex { read, .. } => return state.answer_read(from, *read, None, out),
            // A removed node may have a later term than the group, which ignores it.
            Body::PreVoteReply {
                removed: Some(at), ..
            } => {
                self.on_removal(*at, out);
                return;
            }
            // Replies to questions of an earlier term, and orders of its leader, are ignored (rule
            // 19).
            Body::PreVote { .. }
            | Body::PreVoteReply { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::HeartbeatReply { .. }
            | Body::SnapshotInstalled { .. }
            | Body::TimeoutNow
            | Body::PrepareToLead
            | Body::ReadyToLead
            | Body::ReadIndexReply { .. }
            | Body::Propose { .. }
            | Body::ProposeReply { .. }
            | Body::MemberMoved { .. }
            | Body::Responses { .. } => return,
        };

        state.send(from, answer, out);
    }

    /// Handles a message of the current term.
    fn on_current(&mut self, sender @ (from, _): Replica, body: Body, out: &mut Effects) {
        match body {
            // `on_message` has handled these.
            Body::PreVote { .. }
            | Body::Propose { .. }
            | Body::ProposeReply { .. }
            | Body::Responses { .. } => {}
            Body::PreVoteReply {
                removed: Some(at), ..
            } if self.on_removal(at, out) => {} // This node has stopped campaigning.
            // A rejection. The target of a transfer counts only grants, which `on_message` has
            // handled.
            Body::PreVoteReply { transfer: true, .. } => {}
            Body::PreVoteReply { granted, .. } => self.count_pre_vote(sender, granted, out),
            Body::Vote { last, transfer: _ } => self.on_vote(from, last, out),
            Body::VoteReply { granted } => self.count_vote(sender, granted, out),
            Body::Append {
                previous,
                entries,
                commit,
            } => {
                if let Some((follower, state)) = self.follow(from, out) {
                    follower.on_append(state, from, previous, entries, commit, out);
                }
            }
            Body::Heartbeat {
                round,
                commit,
                acknowledged,
            } => {
                if let Some((follower, state)) = self.follow(from, out) {
                    follower.on_heartbeat(state, from, round, commit, acknowledged, out);
                }
            }
            Body::SnapshotInstalled { through } => self.on_reply(sender, None, |leader, state| {
                leader.expect_backlog(from);
                leader.on_accepted(state, from, through, out);
            }),
            Body::AppendAccepted { matched } => {
                self.on_reply(sender, None, |leader, state| {
                    leader.on_accepted(state, from, matched, out);
                });
            }
            Body::AppendRejected { previous, hint } => {
                self.on_reply(sender, None, |leader, state| {
                    leader.on_rejected(state, from, previous, hint, out);
                });
            }
            Body::HeartbeatReply {
                round,
                verified,
                may_lead,
                supersedes,
                lost_after,
                command_version,
            } => self.on_reply(sender, Some(round), |leader, state| {
                let is_full = lost_after == Some(DISK_IS_FULL);
                leader.doubt_late_reply(from, round, may_lead, is_full);
                leader.note_may_lead(state, from, may_lead);
                leader.note_room(from, is_full);
                let has_caught_up =
                    leader.note_backlog(from, round, lost_after == Some(HAS_BACKLOG));
                if let Some(last) = lost_after {
                    leader.on_loss(state, from, last, out);
                }
                leader.on_command_version(from, round, command_version);
                leader.on_heartbeat_reply(state, from, round, verified, out);
                leader.on_incarnation_ended(state, from, supersedes, out);
                if has_caught_up {
                    leader.drive_change(state, out);
                }
            }),
            Body::TimeoutNow => self.on_timeout_now(from, out),
            Body::PrepareToLead => self.on_prepare_to_lead(from, out),
            Body::ReadyToLead => self.on_reply(sender, None, |leader, state| {
                leader.on_ready_to_lead(state, from, out);
            }),
            Body::ReadIndex {
                read,
                lease,
                time_within,
            } => match &mut self.role {
                Role::Leader(leader) => {
                    leader.on_read_index(&mut self.state, sender, read, lease, time_within, out);
                }
                Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                    self.state.answer_read(from, read, None, out);
                }
            },
            Body::ReadIndexReply { read, index } => self.on_read_reply(from, read, index, out),
            Body::MemberMoved { node, address } => self.on_member_moved(from, node, address, out),
        }
    }

    fn on_persisted(&mut self, sequence: Sequence, out: &mut Effects) {
        self.state.time_write();
        self.if_leader(|leader, state| leader.review_stall_allowance(state));
        self.state.persisted_at.0 = self.state.now;
        let mut released = self.state.pending.persisted(sequence);
        self.state.compaction.cost.note_commit();
        if let Some(log_end) = released.log_end {
            self.state.log.set_durable(log_end);
            self.state.pump_apply(out);
        }
        for deferred in released.deferred.pop_each() {
            match deferred {
                Deferred::Send(message) => out.push(Effect::Send(message)),
                Deferred::SolicitVotes(term) => self.solicit_votes(term, out),
            }
        }
        self.if_leader(|leader, state| {
            leader
                .disk_race
                .note_durable(state.now, state.log.durable());
            leader.advance_commit(state, out);
            leader.drive_change(state, out);
        });
    }

    /// Commands were proposed on this node. A leader appends them. Any other node forwards them to
    /// its leader if the conditions allow it.
    fn on_proposed(&mut self, conditions: Conditions, batch: Vec<Proposal>, out: &mut Effects) {
        let leader = self.leader();
        let current = self.state.term();
        let reject = |reason, out: &mut Effects| {
            let count = batch.len();
            out.push(Effect::Refused { count, reason });
        };
        let other_term = |expected: &Term| *expected != current;
        let may_be_here = matches!(self.role, Role::Leader(_)) || conditions.forward;
        match conditions.expected_term.filter(other_term) {
            Some(expected) if may_be_here => {
                reject(Refusal::TermChanged { expected, current }, out);
            }
            Some(_) | None => match (&mut self.role, leader) {
                (Role::Leader(role), _) => {
                    role.on_proposed(&mut self.state, batch, conditions.in_order, out);
                }
                (_, Some(leader)) if conditions.forward => {
                    self.state.forward(leader, batch, conditions.in_order, out);
                }
                (_, leader) => reject(Refusal::NotLeader(leader), out),
            },
        }
    }

    fn on_change_requested(&mut self, change: &MembershipChange, out: &mut Effects) {
        let leader = self.leader();
        match &mut self.role {
            Role::Leader(role) => role.on_change(&mut self.state, change, out),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                let refusal = ChangeRefusal::NotLeader(leader);
                out.push(Effect::ChangeAnswered(Err(refusal)));
            }
        }
    }

    fn on_transfer_requested(&mut self, to: TransferTarget, out: &mut Effects) {
        let leader = self.leader();
        match &mut self.role {
            Role::Leader(role) => role.on_transfer(&mut self.state, to, out),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                let error = TransferError::NotLeader(leader);
                out.push(Effect::TransferEnded(Err(error)));
            }
        }
    }

    /// Tells the leader the new address of a member. The member itself may be unable to do so,
    /// because it may not know the leader's address. So it connects to all members, and they tell
    /// the leader.
    fn pass_on_address(&self, node: NodeId, address: String, out: &mut Effects) {
        if let Some(leader) = self.leader().filter(|leader| *leader != self.state.id) {
            let body = Body::MemberMoved { node, address };
            self.state.send(leader, body, out);
        }
    }

    /// `from` reports the new address of the member `node`.
    fn on_member_moved(&self, from: NodeId, node: NodeId, address: String, out: &mut Effects) {
        let leads = matches!(self.role, Role::Leader(_));
        if leads && self.state.membership().contains(from) {
            out.push(Effect::MemberMoved { node, address });
        }
    }

    fn on_reads(&mut self, reads: Vec<ReadId>, freshness: Freshness, out: &mut Effects) {
        let leader = self.leader();
        let Some(reads) = self.state.admit_reads(reads, freshness, out) else {
            return;
        };
        match &mut self.role {
            Role::Leader(role) => role.on_reads(&mut self.state, reads, out),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                self.state.forward_reads(reads, leader, out);
            }
        }
    }

    fn on_applied_awaited(&mut self, reads: Vec<ReadId>, index: LogIndex, out: &mut Effects) {
        if let Some(reads) = self.state.admit_reads(reads, Freshness::Known, out) {
            self.state.await_applied(reads, index);
            self.state.release_reads(out);
        }
    }

    /// Handles the leader's reply to a `ReadIndex` request. The index refers to an entry of the
    /// leader's term. If this node has committed a different entry there, its history has diverged,
    /// so it halts instead of serving the read.
    fn on_read_reply(
        &mut self,
        from: NodeId,
        read: ReadId,
        index: Option<LogIndex>,
        out: &mut Effects,
    ) {
        if read == self.state.greeting {
            return self.on_greeted(from, out);
        }
        let state = &mut self.state;
        match index.and_then(|index| state.conflict(LogId::new(state.term(), index))) {
            Some(fault) => state.halt(fault, out),
            None => state.on_read_index_reply(read, index, out),
        }
    }
}
