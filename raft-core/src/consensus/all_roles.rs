//! The actions of a node in every role: sending, keeping term and vote, appending, truncating,
//! committing, and waiting for a leader (the box "Rules for Servers: All Servers" in figure 2 of
//! the Raft paper).

use std::sync::Arc;
use std::time::Duration;

use super::effect::{Effect, Effects};
use super::state::pending::Deferred;
use super::state::timer::Timer;
use super::state::{Jump, NodeState};
use crate::entry::{Entries, Payload};
use crate::hard_state::HardState;
use crate::id::{LogIndex, NodeId, Term};
use crate::membership::Membership;
use crate::message::{Body, Message, Round};
use crate::report::{Fault, InvalidMessage};

impl NodeState {
    /// Whether this node may campaign when it hears no leader. In addition to the conditions of
    /// [`may_take_over`](Self::may_take_over), it must not have promised a leader with a lease to
    /// wait (`lease`).
    pub(super) fn may_campaign(&self) -> bool {
        self.may_take_over() && !self.is_bound_against(self.id)
    }

    /// Whether this node may campaign when its leader orders it to. In addition to the conditions
    /// of [`could_lead`](Self::could_lead), its log must have every entry that its leader counted
    /// on it to have (`lost_entries`), and its host must not be shutting down.
    pub(super) fn may_take_over(&self) -> bool {
        if self.is_stopping() {
            return false;
        }
        self.could_lead() && self.covers_relied_on(self.log.last().id)
    }

    /// Whether this node could lead if it had the leader's whole log: it has a vote, and is able to
    /// lead. A vote in the last committed membership is enough, because the node may be needed to
    /// commit the next one.
    pub(super) fn could_lead(&self) -> bool {
        let votes = |membership: &Membership| self.has_vote_in(membership);
        let is_voter = self.memberships.since(self.committed).any(votes);
        is_voter && self.is_able_to_lead()
    }

    /// The extra time for which a leader waits for replies while its host is overloaded. Zero
    /// outside a host.
    pub(super) fn overload_allowance(&self) -> Duration {
        self.hosting
            .as_ref()
            .map_or(Duration::ZERO, |hosting| hosting.allowance)
    }

    /// Whether this node's host is shutting down.
    pub(super) fn is_stopping(&self) -> bool {
        self.hosting
            .as_ref()
            .is_some_and(|hosting| hosting.is_stopping)
    }

    /// Whether this node could campaign if it were a voter: it meets all other conditions of
    /// [`may_campaign`](Self::may_campaign), and its last vote is not waiting for the disk.
    pub(super) fn is_free_to_campaign(&self) -> bool {
        self.is_able_to_lead()
            && !self.is_stopping()
            && !self.pending.holds_vote()
            && !self.is_bound_against(self.id)
            && self.covers_relied_on(self.log.last().id)
    }

    /// Whether nothing on this node itself prevents it from leading. Its data must not have been
    /// lost, its disk must work (rule 7), its newest snapshot must be readable (rule 67), and its
    /// state machine must not be restoring a snapshot (rule 104). The node also must not be about
    /// to bootstrap a group that may exist already (`bootstrap`), or have recently stepped down
    /// because its entries did not reach the followers (`lag`).
    fn is_able_to_lead(&self) -> bool {
        !self.must_abstain()
            && !self.waits_to_bootstrap_alone()
            && self.existing_group_member().is_none()
            && !self.apply.is_restoring()
            && !self.has_stalled_disk()
            && !self.is_replacing_snapshot()
            && !self.abstains_for_lost_entries()
    }

    /// The time for which the oldest write has been waiting for the disk. Zero if none waits.
    pub(super) fn disk_waits(&self) -> Duration {
        let since = self.pending.waiting_since();
        since.map_or(Duration::ZERO, |since| self.now.since(since))
    }

    /// How long the disk has completed neither a write nor an fsync while a write was waiting. This
    /// excludes time spent queued behind a slow write that has since completed, because that
    /// completion shows that the disk works.
    pub(super) fn disk_silence(&self) -> Duration {
        self.disk_waits().min(self.now.since(self.persisted_at.0))
    }

    /// Whether the disk has finished no write for too long.
    pub(super) fn has_stalled_disk(&self) -> bool {
        self.disk_silence() >= self.config.stall_timeout()
            || (self.hosting.as_ref()).is_some_and(|hosting| hosting.is_disk_stalled)
    }

    /// Connects to the other members, so that they learn this node's address, which may have
    /// changed. Only a node that may not campaign needs this, because vote requests open
    /// connections too.
    pub(super) fn contact_members(&self, out: &mut Effects) {
        if self.membership().contains(self.id) {
            for peer in self.peers() {
                out.push(Effect::Connect(peer));
            }
        }
    }

    pub(super) fn message(&self, to: NodeId, body: Body) -> Message {
        Message {
            group: self.group,
            from: self.id,
            incarnation: self.incarnation,
            founding: self.founding(),
            to,
            term: self.term(),
            body,
        }
    }

    /// Sends a message at once. Only for messages that claim nothing to be durable (rule 2).
    pub(super) fn send(&self, to: NodeId, body: Body, out: &mut Effects) {
        out.push(Effect::Send(self.message(to, body)));
    }

    /// Sends when all changes of this step and of the steps before it are durable.
    pub(super) fn send_when_durable(&mut self, to: NodeId, body: Body, out: &mut Effects) {
        let message = self.message(to, body);
        if let Some(Deferred::Send(message)) = self.pending.defer(Deferred::Send(message)) {
            out.push(Effect::Send(message));
        }
    }

    /// Sets term and vote together. They reach the disk as one record.
    pub(super) fn set_hard_state(&mut self, term: Term, vote: Option<NodeId>) {
        self.hard_state = HardState { term, vote };
        self.pending.stage_hard_state(self.hard_state);
    }

    /// Appends entries to the log in memory, and stages their write. A membership among them is in
    /// force at once.
    pub(super) fn append(&mut self, entries: Entries, out: &mut Effects) {
        self.log.append(entries.clone());
        for entry in &entries {
            if let Payload::Membership { membership, .. } = entry.payload() {
                self.memberships.push(entry.id(), Arc::clone(membership));
                self.announce_membership(out);
            } else if let Some(jump) = Jump::of(entry) {
                self.jump = Some(Box::new(jump));
            }
        }
        if self.first_state.is_some() {
            self.note_first_state_parts(&entries);
        }
        self.pending.stage_append(entries);
    }

    /// Removes the entry at `from` and all later ones, because they conflict with the leader's log.
    ///
    /// # Panics
    /// If that entry is committed (rule 3).
    pub(super) fn truncate(&mut self, from: LogIndex, out: &mut Effects) {
        assert!(
            from > self.committed,
            "entry {from} is committed (through {}), it cannot be truncated",
            self.committed
        );
        self.log.truncate(from);
        self.pending.stage_truncate(from);
        self.jump.take_if(|jump| jump.at >= from);
        if self.memberships.truncate(from) {
            self.announce_membership(out);
        }
    }

    pub(super) fn announce_membership(&self, out: &mut Effects) {
        out.push(Effect::MembershipChanged {
            at: self.memberships.current_at(),
            membership: Arc::clone(self.membership()),
        });
    }

    /// Starts the election timer when the node starts. A sole voter campaigns at once, because no
    /// other node can lead or hold a lease.
    pub(super) fn await_first_leader(&mut self) {
        let is_alone = |membership: &Membership| {
            membership.voters().iter().eq([&self.id]) && !membership.is_joint()
        };
        if self.memberships.since(self.committed).all(is_alone) && self.may_campaign() {
            return self.timers.set(Timer::Election, self.now);
        }
        self.restart_election_timer();
        self.keep_former_promise();
    }

    /// Waits for a leader for a random time, from one to two election timeouts. A removed node
    /// waits much longer.
    pub(super) fn restart_election_timer(&mut self) {
        let times = self.removed.map_or(1, |_| self.timeouts_after_removal());
        let wait = self.timers.randomised(times * self.config.election_timeout);
        self.timers.set(Timer::Election, self.now + wait);
    }

    pub(super) fn drop_invalid(&mut self, invalid_message: InvalidMessage, out: &mut Effects) {
        self.dropped += 1;
        out.push(Effect::Dropped(invalid_message));
    }

    /// The reply to a leader that this node does not follow. It tells only this node's term and
    /// bootstrap ID.
    pub(super) fn empty_reply(&self) -> Body {
        Body::HeartbeatReply {
            round: Round::default(),
            verified: LogIndex::ZERO,
            may_lead: false,
            supersedes: None,
            lost_after: None,
            command_version: self.command_version,
        }
    }

    pub(super) fn halt(&mut self, fault: Fault, out: &mut Effects) {
        self.halted = true;
        out.push(Effect::Halt(fault));
    }

    /// Makes one write of the changes that this step has staged. `first` is the position of the
    /// step's first effect. The write is inserted there, so that the disk begins to work before
    /// messages are sent.
    pub(super) fn issue_write(&mut self, first: usize, out: &mut Effects) {
        if let Some(write) = self.pending.issue(self.now) {
            out.insert(first, Effect::Persist(write));
        }
    }
}
