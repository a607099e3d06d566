//! Detects the rare situations of the coverage report, such as a leader that crashes in a joint
//! membership. It only counts, and neither checks nor changes the run.

use raft_core::consensus::{Effect, Event, Raft, Reader, Refusal, Write};
use raft_core::id::{NodeId, Term};
use raft_core::internal::sim::{Brief, Replica};
use raft_core::message::Body;
use raft_core::node::{ProposeError, RoleName};

use super::Cluster;
use crate::node::disk::CrashLoss;
use crate::report::coverage::Situation;

/// The part of an event that is needed after the step.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ObservedEvent {
    TimePassed,
    Vote,
    /// A member asks for a read index, and permits no lease.
    ReadRequest(NodeId),
    Message,
    Snapshot,
    Other,
}

impl Cluster {
    pub(crate) fn cover(&mut self, situation: Situation) {
        self.report.situations.cover(situation);
    }

    pub(crate) fn cover_if(&mut self, is_met: bool, situation: Situation) {
        if is_met {
            self.cover(situation);
        }
    }

    /// Counts the situations in an event that a node in the state `before` is about to receive.
    pub(crate) fn observe_event(
        &mut self,
        replica: &Replica,
        before: &Brief,
        event: &Event,
    ) -> ObservedEvent {
        match event {
            Event::TimePassed => ObservedEvent::TimePassed,
            Event::Received(message) => {
                let is_old = message.term < before.term;
                self.cover_if(self.is_down(message.from), Situation::MessageOutlivedSender);
                self.cover_if(!before.is_member, Situation::MessageToStranger);
                match &message.body {
                    Body::Append { .. } => self.cover_if(is_old, Situation::OldAppend),
                    Body::AppendAccepted { .. } => {
                        self.cover_if(is_old, Situation::OldAcknowledgement);
                    }
                    Body::VoteReply { granted: true } => {
                        self.cover_if(is_old, Situation::OldVoteReply);
                    }
                    Body::TimeoutNow => {
                        self.cover_if(is_old, Situation::OldTimeoutNow);
                        let sender = self.raft(message.from).map(Raft::status_brief);
                        let leads_on = |sender: Brief| {
                            sender.is_leader
                                && sender.term == message.term
                                && !sender.is_transferring
                        };
                        self.cover_if(sender.is_some_and(leads_on), Situation::LateTimeoutNow);
                    }
                    Body::Vote { .. } => return ObservedEvent::Vote,
                    Body::ReadIndex { lease: false, .. } => {
                        return ObservedEvent::ReadRequest(message.from);
                    }
                    _ => {}
                }
                ObservedEvent::Message
            }
            Event::SnapshotReceived { term, .. } => {
                self.cover_if(*term < before.term, Situation::SnapshotOfOldTerm);
                ObservedEvent::Snapshot
            }
            Event::FetchPurged { .. } => {
                self.cover(Situation::FetchPurged);
                ObservedEvent::Other
            }
            Event::SnapshotTaken(_) => {
                self.cover_if(before.is_joint, Situation::SnapshotTakenInJoint);
                ObservedEvent::Other
            }
            Event::MemberMoved { .. } => {
                self.count("members that moved told to the leader");
                ObservedEvent::Other
            }
            Event::ChangeRequested(_) if !replica.has_unanswered_change() => {
                self.count("members that moved written down");
                ObservedEvent::Other
            }
            _ => ObservedEvent::Other,
        }
    }

    /// Counts the situations in a step from the state `before` to `after`.
    pub(crate) fn observe_step(
        &mut self,
        id: NodeId,
        raft: &Raft,
        seen: ObservedEvent,
        (before, after): (&Brief, &Brief),
        effects: &[Effect],
    ) {
        if before.role != after.role || before.term != after.term {
            self.observe_role(id, raft, seen, before, after);
        }
        if after.is_leader && after.committed > before.committed {
            self.cover_if(after.is_joint, Situation::CommittedInJoint);
            let first = raft.link_at(before.committed.next());
            let is_inherited = first.is_some_and(|first| first.id.term < after.term);
            self.cover_if(is_inherited, Situation::InheritanceCommitted);
        }
        if seen == ObservedEvent::Vote && effects.is_empty() && before.is_member {
            self.cover(Situation::VoteIgnored);
        }
        if let ObservedEvent::ReadRequest(reader) = seen {
            self.observe_read_request(id, raft, reader, effects);
        }
        let restores = |effect: &Effect| matches!(effect, Effect::Restore(_));
        if seen == ObservedEvent::Snapshot && !effects.iter().any(restores) {
            self.cover(Situation::SnapshotUnneeded);
        }
        for effect in effects {
            self.observe_effect(id, before, effect);
        }
    }

    /// Counts the reads that a leader confirms without a heartbeat round, and the circumstances in
    /// which that shortcut is risky.
    fn observe_read_request(
        &mut self,
        id: NodeId,
        raft: &Raft,
        reader: NodeId,
        effects: &[Effect],
    ) {
        let confirms = |effect: &Effect| {
            matches!(effect, Effect::Send(message)
                if matches!(message.body, Body::ReadIndexReply { index: Some(_), .. }))
        };
        let membership = raft.membership();
        if !membership.is_voter(reader) || !effects.iter().any(confirms) {
            return;
        }

        let brief = raft.status_brief();
        let is_new = raft.term_at(brief.committed) < Some(brief.term);
        let is_changing =
            membership.goal().is_some() || raft.membership_at().index > brief.committed;
        let is_hosted = !self.is_lone(id);
        let circumstances = [
            (true, "reads without a round"),
            (is_hosted, "reads without a round on a host"),
            (is_new, "reads without a round after an election"),
            (brief.is_transferring, "reads without a round in a transfer"),
            (is_changing, "reads without a round in a change"),
        ];
        for (_, what) in circumstances.into_iter().filter(|(is_met, _)| *is_met) {
            self.count(what);
        }
    }

    fn observe_role(
        &mut self,
        id: NodeId,
        raft: &Raft,
        seen: ObservedEvent,
        before: &Brief,
        after: &Brief,
    ) {
        let is_later = after.term > before.term;
        match (before.role, after.role) {
            (_, RoleName::Leader) if !before.is_leader => self.observe_election(id, raft, after),
            (RoleName::Leader, RoleName::Follower) if is_later => {
                self.cover(Situation::DeposedByTerm);
            }
            (RoleName::Leader, RoleName::Follower) => {
                self.cover_if(!before.is_voter, Situation::LeaderVotedOut);
                self.cover_if(before.is_voter, Situation::SteppedDownAlone);
                let is_stalled = seen == ObservedEvent::TimePassed && after.is_stalled;
                self.cover_if(is_stalled, Situation::DiskStalledLeader);
            }
            (RoleName::Candidate, RoleName::Follower) => self.cover(Situation::CandidateDefeated),
            (RoleName::Candidate, RoleName::PreCandidate) => {
                self.cover(Situation::CandidateTimedOut);
            }
            (RoleName::PreCandidate, RoleName::Follower) => {
                self.cover(Situation::PreCandidateDefeated);
            }
            _ => {}
        }
        let campaigns = after.role != RoleName::Follower && before.role == RoleName::Follower;
        self.cover_if(campaigns && !after.is_voter, Situation::VotedOutCampaigned);
    }

    fn observe_election(&mut self, id: NodeId, raft: &Raft, after: &Brief) {
        self.cover(Situation::LeaderElected);
        self.observe_moments(id);
        let mut nodes = self.group.nodes.keys();
        let has_rival = nodes.any(|other| *other != id && self.leads(*other));
        self.cover_if(has_rival, Situation::TwoLeaders);
        // Skip the last entry, which the new leader has just appended itself.
        let has_heritage = after.last.index.previous() > after.committed;
        self.cover_if(has_heritage, Situation::ElectedWithInheritance);
        self.cover_if(after.is_joint, Situation::ElectedInJoint);
        let voters = raft.membership().voters().len();
        self.cover_if(voters == 1, Situation::ElectedAlone);
    }

    fn observe_effect(&mut self, id: NodeId, before: &Brief, effect: &Effect) {
        match effect {
            Effect::Send(message) => match &message.body {
                Body::PreVoteReply { granted: false, .. } => self.cover(Situation::PreVoteRefused),
                Body::VoteReply { granted: false } => self.cover(Situation::VoteRefused),
                Body::AppendRejected { .. } => self.cover(Situation::AppendRejected),
                Body::Append { entries, .. } => {
                    self.cover_if(entries.len() > 1, Situation::AppendOfMany);
                }
                _ => {}
            },
            Effect::Persist(write) => self.observe_truncation(id, write),
            Effect::Fetch { reader, .. } => self.cover(match reader {
                Reader::Peer(_) => Situation::FetchedForPeer,
                Reader::StateMachine => Situation::FetchedForMachine,
            }),
            Effect::SendSnapshot { .. } => self.cover(Situation::SnapshotSent),
            Effect::Restore(meta) => {
                self.cover(Situation::SnapshotInstalled);
                let overshoots = before.last.index > meta.id().index;
                self.cover_if(overshoots, Situation::SnapshotReplacedConflict);
            }
            Effect::Refused { reason, .. } => match reason {
                Refusal::Overloaded => self.cover(Situation::WriteOverloaded),
                Refusal::Transferring(_) => self.cover(Situation::WriteInTransfer),
                Refusal::TooNew { .. } => self.cover(Situation::CommandTooNew),
                _ => {}
            },
            Effect::ReadFailed { .. } => self.cover(Situation::ReadFailed),
            Effect::ChangeAnswered(Err(_)) => self.cover(Situation::ChangeRefused),
            Effect::ChangeAnswered(Ok(_)) => self.group.changed_by = Some(id),
            Effect::MembershipSettled { .. } => {
                self.cover(Situation::ChangeSettled);
                let is_successor = self
                    .group
                    .changed_by
                    .take()
                    .is_some_and(|begun| begun != id);
                self.cover_if(is_successor, Situation::ChangeInherited);
            }
            Effect::MembershipChanged { membership, .. } if membership.is_joint() => {
                self.cover(Situation::JointEntered);
                let (new, old) = (membership.voters(), membership.outgoing());
                let replaced = new.symmetric_difference(old).count();
                self.cover_if(replaced > 2, Situation::SeveralReplaced);
                let is_old = before.is_leader && !new.contains(&id);
                self.cover_if(is_old, Situation::LeaderInOldHalfOnly);
            }
            Effect::TransferEnded(Ok(_)) => self.cover(Situation::TransferSucceeded),
            Effect::TransferEnded(Err(_)) => self.cover(Situation::TransferFailed),
            _ => {}
        }
    }

    fn observe_truncation(&mut self, id: NodeId, write: &Write) {
        let Some((from, node)) = write.truncate_from.zip(self.group.nodes.get(&id)) else {
            return;
        };
        let suffix = node.disk.suffix(from);
        self.cover(Situation::SuffixTruncated);
        self.cover_if(suffix.spans_terms, Situation::SuffixOfTermsTruncated);
        self.cover_if(suffix.has_membership, Situation::MembershipTruncated);
        self.cover_if(suffix.is_unsynced, Situation::UnsyncedSuffixTruncated);
    }

    /// Counts the situations in the crash of a node whose state was `last`.
    pub(crate) fn observe_crash(&mut self, last: &Brief, lost: CrashLoss) {
        let has_uncommitted = last.last.index > last.committed;
        let down = self
            .group
            .nodes
            .keys()
            .filter(|id| self.is_down(**id))
            .count();
        let (nodes, is_candidate) = (self.group.nodes.len(), last.role == RoleName::Candidate);
        if last.is_leader {
            self.cover_if(has_uncommitted, Situation::LeaderCrashedWithUncommitted);
            self.cover_if(lost.had_entries, Situation::LeaderCrashedUnsynced);
            self.cover_if(last.is_joint, Situation::LeaderCrashedInJoint);
            self.cover_if(last.is_transferring, Situation::LeaderCrashedInTransfer);
        } else {
            self.cover_if(lost.had_entries, Situation::FollowerCrashedUnsynced);
        }
        self.cover_if(is_candidate, Situation::CandidateCrashed);
        self.cover_if(lost.had_vote, Situation::CrashedBetweenVoteAndSync);
        self.cover_if(lost.is_torn, Situation::WriteTorn);
        self.cover_if(lost.has_kept, Situation::UnsyncedWriteSurvived);
        self.cover_if(lost.has_lost, Situation::UnsyncedWriteLost);
        self.cover_if(
            lost.has_early_hard_state,
            Situation::HardStateAheadOfEntries,
        );
        self.cover_if(down * 2 > nodes, Situation::MajorityDown);
        self.cover_if(down == nodes, Situation::EveryoneDown);
    }

    /// Counts the situation behind a failed proposal.
    pub(crate) fn observe_rejection(&mut self, error: &ProposeError) {
        match error {
            ProposeError::TermChanged { .. } => self.cover(Situation::WriteInAnotherTerm),
            ProposeError::Overwritten { .. } => self.cover(Situation::ForwardOverwritten),
            ProposeError::ResponseLost { .. } => self.cover(Situation::ForwardLeftToSnapshot),
            ProposeError::TimedOut { .. } => self.cover(Situation::DeadlinePassed),
            ProposeError::LeadershipLost { .. } => self.cover(Situation::WriteLostItsLeader),
            _ => {} // Other situations cover these errors.
        }
    }

    /// Counts the situations in an answered read. `began` was the newest term when the read began.
    pub(crate) fn observe_read(&mut self, id: NodeId, began: Term) {
        let raft = self.raft(id);
        let Some(brief) = raft.map(Raft::status_brief) else {
            return;
        };
        self.cover(match (brief.is_leader, brief.is_voter) {
            (true, _) => Situation::LeaderRead,
            (false, true) => Situation::FollowerRead,
            (false, false) => Situation::LearnerRead,
        });
        self.cover_if(brief.term > began, Situation::ReadAcrossLeaders);
    }

    pub(crate) fn observe_pause(&mut self, id: NodeId) {
        let now = self.now;
        let paused = self
            .servers
            .values()
            .filter(|server| server.paused_until > now);
        let several = paused.count() > 1;
        self.cover_if(several, Situation::SeveralPaused);
        self.cover_if_leads(id, Situation::LeaderPaused);
    }

    pub(crate) fn observe_cut(&mut self) {
        let ids = self.ids();
        let is_cut = |from: &NodeId, to: &NodeId| self.network.is_cut(*from, *to);
        let is_one_way = |from| ids.iter().any(|to| is_cut(from, to) && !is_cut(to, from));
        let one_way = ids.iter().any(is_one_way);
        let leader = self.any_leader();
        let reached = leader.map(|leader| {
            let others = ids.iter().filter(|id| **id != leader);
            others
                .filter(|id| !is_cut(&leader, id) && !is_cut(id, &leader))
                .count()
        });
        let is_cut_off = reached.is_some_and(|reached| (reached + 1) * 2 <= ids.len());
        self.cover_if(one_way, Situation::OneWayCut);
        self.cover_if(is_cut_off, Situation::LeaderCutOff);
    }

    /// Counts the situation in which a node crashed while it replaced the tail of its log, and has
    /// restarted within a heartbeat interval, so that its leader may not have noticed.
    pub(crate) fn observe_return(&mut self, id: NodeId) {
        let now = self.now;
        let is_quick = self.group.nodes.get_mut(&id).is_some_and(|node| {
            let lost_at = node.tail_lost_at.take();
            lost_at.is_some_and(|at| now.since(at) < node.config.heartbeat_interval)
        });
        self.cover_if(is_quick, Situation::BackWithReplacedTail);
    }

    /// Counts two situations at a node's election: it was elected twice during one fsync of a
    /// different server, and a client's write is waiting on a node that does not lead.
    fn observe_moments(&mut self, id: NodeId) {
        let now = self.now;
        let Some(before) = self
            .group
            .nodes
            .get_mut(&id)
            .map(|node| node.elected_at.replace(now))
        else {
            return;
        };
        let others = self.servers.iter().filter(|(other, _)| **other != id);
        let mut syncs = others.filter_map(|(_, server)| server.process.as_ref()?.log.syncing_since);
        if before.is_some_and(|before| syncs.any(|since| since <= before)) {
            self.cover(Situation::LedTwiceWithinSync);
        }
        let follows = |at: &NodeId| self.raft(*at).is_some() && !self.leads(*at);
        let mut waiting = self.group.clients.waiting.values();
        if waiting.any(|operation| operation.is_write() && follows(&operation.node)) {
            self.cover(Situation::ElectedWhileForwarding);
        }
    }

    pub(crate) fn cover_if_leads(&mut self, id: NodeId, situation: Situation) {
        self.cover_if(self.leads(id), situation);
    }
}
