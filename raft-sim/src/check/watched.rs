//! The checkers' history of one node's process: when it heard from whom, which writes are pending,
//! and what it gave its state machine.
//!
//! Rules about timeouts and leases depend on earlier steps. The core's own timers cannot serve as
//! evidence, because they are under test, so the checkers keep this record independently. A restart
//! begins a new one.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use raft_core::consensus::{Effect, Raft, Sequence};
use raft_core::entry::{Entry, Payload};
use raft_core::id::{Incarnation, LogIndex, NodeId};
use raft_core::internal::sim::stall_timeout;
use raft_core::membership::Membership;
use raft_core::node::RoleName;
use raft_core::time::Timestamp;

use super::rounds::Rounds;
use super::step::{MessageKind, Step, StepEvent, rejects};
use super::tally::Tally;
use super::wait::Wait;
use crate::node::SimNode;

/// The recorded facts about one process of a node.
#[derive(Clone, Debug, Default)]
pub(crate) struct ProcessHistory {
    /// The leader that sent the last message, and the time of that message.
    pub(crate) leader_heard: Option<(NodeId, Timestamp)>,
    /// For a leader, the time of the last answer of each node.
    heard: Tally<Timestamp>,
    /// The followers that were *delegated* at the last check: the hosts' own heartbeats replace the
    /// group's heartbeats to them.
    delegated: Vec<(NodeId, Incarnation)>,
    /// The most extra time that the host has granted this leader to hear from a quorum, because of
    /// overload.
    pub(super) allowance: Duration,
    /// When the node's term began. For a leader, that is the start of its election.
    term_since: Timestamp,
    /// How long this leader's disk may stall, if that exceeds the usual timeout. A disk that was
    /// slow during the election and in every write since gets more time.
    pub(super) stall_allowance: Duration,
    /// When the node was last elected.
    pub(super) leads_since: Timestamp,
    /// How long the leader has waited for answers from a quorum. An election starts this stopwatch,
    /// and a pause or a reconfiguration may restart it (see `wait.rs`).
    alone: Wait,
    /// How long the node has led without being a voter, since its last membership change was
    /// committed.
    pub(super) voteless: Option<Wait>,
    /// How long the current leadership transfer has lasted.
    pub(super) transferring: Option<Wait>,
    /// The time at which the disk has last finished a write.
    pub(crate) persisted_at: Timestamp,
    /// The writes that are not durable yet, each with the time at which the core issued it.
    pub(crate) writes: VecDeque<(Sequence, Timestamp)>,
    /// The index through which the current leader's appends and snapshots have shown that this
    /// follower's log matches the leader's.
    pub(crate) verified: LogIndex,
    /// The last entry that the state machine was given.
    pub(crate) fed: LogIndex,
    pub(super) rounds: Rounds,
    /// The node must not vote before this time, because a leader may still hold a lease that the
    /// node acknowledged before its restart.
    pub(crate) silent_until: Option<Timestamp>,
    pub(crate) last_step: Timestamp,
    /// The time of the last step that proves that the node was not paused.
    pub(crate) last_sign: Timestamp,
    /// What the leader had in use when its settings last changed.
    pub(crate) in_use: InUse,
    /// The size of the largest command or backup chunk that the node has written to its log.
    pub(super) proposal_bytes_max: usize,
}

/// The amounts that a leader had in use when its limits changed. While they exceed a new limit, they may not
/// grow.
#[derive(Clone, Debug, Default)]
pub(crate) struct InUse {
    /// The append messages on their way to each node.
    pub(crate) messages: BTreeMap<NodeId, usize>,
    /// The bytes of proposals that are not applied.
    pub(crate) proposal_bytes: usize,
}

impl ProcessHistory {
    /// A process that starts `now`.
    pub(crate) fn new(node: &SimNode, raft: &Raft, now: Timestamp) -> Self {
        // A sole voter may vote at once, because no other node can have held a lease.
        let membership = raft.membership();
        let is_sole_voter = membership.voters().iter().eq([&node.id]) && !membership.is_joint();
        let may_have_promised = node.config.lease_reads && !is_sole_voter;
        let silence = may_have_promised.then_some(node.config.election_timeout);
        Self {
            fed: node.machine.applied(),
            silent_until: silence.map(|silence| node.local(now) + silence),
            ..Self::default()
        }
    }

    /// Records what a host has told the core between its steps. A delegated follower counts as heard, and a leader whose
    /// link is down does not.
    pub(crate) fn note_contacts(&mut self, raft: &Raft, local: Timestamp) {
        self.leader_heard
            .take_if(|(leader, _)| raft.is_down(*leader));
        for (peer, incarnation) in self.delegated.drain(..) {
            self.heard.note(peer, incarnation, local);
        }
        if raft.leadership().role == RoleName::Leader {
            self.allowance = self.allowance.max(raft.overload_allowance());
            let membership = raft.membership();
            let members = membership.members().iter();
            let delegated = members.filter(|(peer, _)| raft.is_delegated(**peer));
            self.delegated
                .extend(delegated.filter_map(|(peer, member)| Some((*peer, member.incarnation?))));
        }
    }

    /// Records the facts of this step.
    pub(crate) fn note(&mut self, step: &Step<'_>) {
        self.note_leader(step);
        self.note_leadership(step);
        self.note_slowness(step);
        self.note_writes(step);
        self.note_verified(step);
        self.rounds.note(step);
        self.in_use.note(step);
        let (after, local) = (step.after, step.moment.local);
        self.transferring = after
            .is_transferring
            .then(|| self.transferring.unwrap_or(Wait::new(local)));
        self.last_step = local;
        if proves_running(step) {
            self.last_sign = local;
        }
    }

    fn note_leader(&mut self, step: &Step<'_>) {
        let Step { moment, after, .. } = step;
        let is_new_term = after.term != moment.before.term;
        if is_new_term || after.role != RoleName::Follower {
            self.leader_heard = None;
        }
        match moment.took {
            StepEvent::Message {
                from,
                term,
                says: MessageKind::Leads,
            } if term == after.term && step.raft.leadership().leader == Some(from) => {
                self.leader_heard = Some((from, moment.local));
            }
            StepEvent::Unreachable(peer) => {
                self.leader_heard = self.leader_heard.filter(|(leader, _)| *leader != peer);
            }
            _ => {}
        }
    }

    fn note_leadership(&mut self, step: &Step<'_>) {
        let Step { moment, after, .. } = step;
        let local = moment.local;
        if !after.is_leader {
            self.heard = Tally::default();
            self.voteless = None;
            self.allowance = Duration::ZERO;
            return;
        }

        // An idle leader sends a heartbeat every 2.5 intervals, so a longer gap between steps means
        // that it was paused.
        let was_paused = proves_running(step)
            && local.since(self.last_sign) > 3 * step.config.heartbeat_interval;
        let has_changed = step.raft.membership_at() != moment.membership_at;
        if step.is_elected() {
            self.leads_since = local;
            self.alone = Wait::new(local);
        } else if was_paused || has_changed {
            self.excuse_silence(&moment.membership, step.node, local);
        }

        let membership = step.raft.membership();
        match moment.took {
            StepEvent::Message {
                from,
                term,
                says: MessageKind::Follows | MessageKind::Rejects { .. },
            } if term == after.term => {
                if let Some(sender) = moment.sender {
                    self.heard.note(from, sender, local);
                }
            }
            // The stream of a snapshot does not name the incarnation of its receiver.
            StepEvent::Receives(to) => {
                if let Some(recorded) = membership.incarnation(to) {
                    self.heard.note(to, recorded, local);
                }
            }
            _ => {}
        }

        let is_done = membership.goal().is_none()
            && step.raft.membership_at().index <= after.committed
            && step.raft.term_at(after.committed) == Some(after.term);
        let is_voteless = !after.is_voter && is_done;
        self.voteless = is_voteless.then(|| self.voteless.unwrap_or(Wait::new(local)));
    }

    /// The leader's wait for the answers of a quorum.
    pub(super) fn silence(
        &self,
        membership: &Membership,
        leader: NodeId,
        local: Timestamp,
    ) -> Wait {
        self.alone
            .after(self.heard.of_quorum(membership, leader, local))
    }

    fn excuse_silence(&mut self, membership: &Membership, leader: NodeId, local: Timestamp) {
        self.alone = self.silence(membership, leader, local);
        self.alone.excuse(local);
    }

    fn note_verified(&mut self, step: &Step<'_>) {
        let Step { moment, after, .. } = step;
        if after.term != moment.before.term || after.role != RoleName::Follower {
            self.verified = LogIndex::ZERO;
        }
        let StepEvent::Message { from, .. } = moment.took else {
            return;
        };
        if !moment.is_of(after.term) || rejects(step.effects, from) {
            return;
        }
        self.verified = self.verified.max(moment.covers.unwrap_or_default());
        for effect in step.effects {
            if let Effect::Restore(meta) = effect {
                self.verified = meta.id().index;
            }
        }
        if let Some(last) = moment.snapshot {
            self.verified = self.verified.max(last);
        }
    }

    fn note_slowness(&mut self, step: &Step<'_>) {
        let local = step.moment.local;
        if step.after.term != step.moment.before.term {
            self.term_since = local;
        }

        if step.is_elected() {
            let most = stall_timeout(step.config).saturating_mul(16);
            self.stall_allowance = most.min(4 * local.since(self.term_since));
        } else if let (StepEvent::Persisted(_), Some((_, since))) =
            (step.moment.took, self.writes.front())
        {
            self.stall_allowance = self.stall_allowance.min(16 * local.since(*since));
        }
    }

    fn note_writes(&mut self, step: &Step<'_>) {
        if let StepEvent::Persisted(through) = step.moment.took {
            self.writes.retain(|(sequence, _)| *sequence > through);
            self.persisted_at = step.moment.local;
        }
        for effect in step.effects {
            if let Effect::Persist(write) = effect {
                self.writes.push_back((write.sequence, step.moment.local));
                let payloads = write.append.iter().map(Entry::payload);
                let proposed =
                    payloads.filter(|payload| !matches!(payload, Payload::Membership { .. }));
                let sizes = proposed.map(|payload| payload.bytes().len());
                self.proposal_bytes_max = sizes.fold(self.proposal_bytes_max, usize::max);
            }
        }
    }

    /// Call this before the node's settings change. Waits that were measured against the old
    /// timeouts restart.
    pub(crate) fn settings_change(&mut self, id: NodeId, raft: &Raft, local: Timestamp) {
        // A leader sends to removed nodes, too, until they know that they are removed.
        let peers = raft.status().peers.into_iter();
        let messages = peers.map(|peer| (peer.id, peer.in_flight_messages));
        self.in_use = InUse {
            messages: messages.collect(),
            proposal_bytes: raft.unapplied_bytes(),
        };
        self.excuse_silence(&raft.membership(), id, local);
        for wait in self.voteless.iter_mut().chain(&mut self.transferring) {
            wait.excuse(local);
        }
    }
}

impl InUse {
    /// Records what is still in use after this step.
    pub(crate) fn note(&mut self, step: &Step<'_>) {
        self.proposal_bytes = self.proposal_bytes.min(step.raft.unapplied_bytes());
        for (id, count) in &mut self.messages {
            *count = (*count).min(on_their_way(step.raft, *id));
        }
        self.messages.retain(|_, count| *count > 0);
    }
}

/// Whether this step proves that the node is not paused. A request does not, because the simulator
/// may give one to a paused node.
fn proves_running(step: &Step<'_>) -> bool {
    !matches!(step.moment.took, StepEvent::Other | StepEvent::OwnSnapshot)
}

/// The number of append messages on their way to this node.
fn on_their_way(raft: &Raft, to: NodeId) -> usize {
    raft.belief(to).map_or(0, |belief| belief.in_flight.0)
}
