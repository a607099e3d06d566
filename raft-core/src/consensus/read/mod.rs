//! Linearizable reads by read index (thesis §6.4), on the leader and on every other member.
//!
//! A read goes through two stages:
//!
//! 1. The leader tells the index through which everything was committed when the read was
//!    requested. For this it must still be the leader, and a round of heartbeats confirms that. A
//!    member that does not lead asks the leader. If the two are a quorum, the request itself
//!    confirms it (`asking_voter`).
//! 2. The node on which the read was requested waits until its state machine has applied that
//!    index.
//!
//! A read of bounded staleness needs only what was committed a given time ago. After each read that
//! a round has confirmed, the node knows that it has everything that was committed when that read
//! was requested. If this was recently enough, it serves the bounded read at once, without the
//! leader. Only its own clock matters for this.

mod asking_voter;
mod group_time;
mod lease;
mod read_quorum;

use std::time::Duration;

use super::effect::{Effect, Effects, Refusal};
use super::replication::heartbeat;
use super::state::role::{Leader, ReadOrigin, UnconfirmedRead, UnconfirmedReads};
use super::state::timer::Timer;
use super::state::{Freshness, NodeState, ReadBatch, Reads, Replica};
use crate::collections::queue::pop_front_if;
use crate::id::{LogIndex, NodeId};
use crate::message::{Body, ReadId, Round};

/// The longest time that a read waits for the state machine, in multiples of the time that it waits
/// for the leader's answer.
const APPLY_WAIT_FACTOR: u32 = 10;

impl Reads {
    /// `first_request` must differ from the numbers that this node has used before its last start.
    /// Otherwise a late reply to an old request could confirm a new read, which would then miss
    /// later entries.
    pub(super) fn new(first_request: u64) -> Self {
        Self {
            next_request: ReadId(first_request),
            ..Self::default()
        }
    }
}

impl Freshness {
    /// For timed reads: the largest permitted age of the last entry, whose time they return. `None`
    /// for other reads.
    pub(super) fn time_within(self) -> Option<Duration> {
        match self {
            Self::Timed(within) => Some(within),
            Self::Linearizable | Self::Lease | Self::Bounded(_) | Self::Known => None,
        }
    }

    /// The request to the leader for the index of these reads.
    pub(super) fn question(self, read: ReadId) -> Body {
        Body::ReadIndex {
            read,
            lease: self == Self::Lease,
            time_within: self.time_within(),
        }
    }
}

impl UnconfirmedReads {
    /// Adds reads that wait for `round`, and later for the state machine to apply `index`.
    pub(super) fn push(
        &mut self,
        origin: ReadOrigin,
        index: LogIndex,
        round: Round,
        timed_by: LogIndex,
    ) {
        self.queue.push_back(UnconfirmedRead {
            origin,
            index: index.max(timed_by),
            round,
            timed_by,
        });
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }

    pub(super) fn count(&self) -> usize {
        self.queue.len() + self.uncommitted.len()
    }

    /// The latest round that a read waits for.
    pub(super) fn newest_round(&self) -> Option<Round> {
        self.queue.back().map(|newest| newest.round)
    }

    /// Whether a read waits for `round` or an earlier one.
    pub(super) fn waits_for(&self, round: Round) -> bool {
        self.queue
            .front()
            .is_some_and(|oldest| oldest.round <= round)
    }

    /// Whether a read that was requested on `peer` waits for `round` or a later one.
    pub(super) fn has_read_of(&self, peer: NodeId, round: Round) -> bool {
        let newest_first = self.queue.iter().rev();
        newest_first
            .take_while(|read| read.round >= round)
            .any(|read| matches!(read.origin, ReadOrigin::Remote(node, _) if node == peer))
    }

    /// A majority has answered `round`, so this node was still the leader when the round began.
    /// That confirms the reads that were queued before it.
    pub(super) fn confirm(&mut self, round: Round, state: &mut NodeState, out: &mut Effects) {
        while let Some(read) = pop_front_if(&mut self.queue, |read| read.round <= round) {
            self.uncommitted.push(read);
        }
        self.answer_committed(state, out);
    }

    /// Answers the confirmed reads, except those that wait for the commit of the entry whose time
    /// they return.
    pub(super) fn answer_committed(&mut self, state: &mut NodeState, out: &mut Effects) {
        let committed = state.committed;
        let is_due = |read: &mut UnconfirmedRead| read.timed_by <= committed;
        for read in self.uncommitted.extract_if(.., is_due) {
            match read.origin {
                ReadOrigin::Local(reads) => state.await_applied(reads, read.index),
                ReadOrigin::Remote(node, id) => state.answer_read(node, id, Some(read.index), out),
            }
        }
        state.release_reads(out);
    }

    /// Ends all reads, because this node no longer leads and cannot confirm them.
    pub(super) fn fail(self, state: &mut NodeState, out: &mut Effects) {
        for read in self.uncommitted.into_iter().chain(self.queue) {
            match read.origin {
                ReadOrigin::Local(reads) => state.keep_or_fail_reads(reads, out),
                ReadOrigin::Remote(node, id) => state.answer_read(node, id, None, out),
            }
        }
    }
}

impl NodeState {
    /// Admits new reads, and returns them if they have to wait. Otherwise they have been answered:
    /// bounded reads are served at once if this node is recent enough, and any reads are rejected
    /// as overload if too many are waiting.
    pub(super) fn admit_reads(
        &mut self,
        reads: Vec<ReadId>,
        freshness: Freshness,
        out: &mut Effects,
    ) -> Option<ReadBatch> {
        if let Freshness::Bounded(lag) = freshness
            && self.is_complete_within(lag)
        {
            let index = self.apply.applied;
            out.push(Effect::ReadReady { reads, index });
            return None;
        }

        if self.reads.count + reads.len() > self.config.reads_max {
            out.push(Effect::ReadFailed {
                reads,
                reason: Refusal::Overloaded,
            });
            return None;
        }

        self.reads.count += reads.len();
        Some(ReadBatch {
            reads,
            freshness,
            requested_at: self.now,
            stage_since: self.now,
        })
    }

    /// Whether this node has everything that was committed `lag` ago.
    fn is_complete_within(&self, lag: Duration) -> bool {
        let complete = self.reads.complete_as_of;
        complete.is_some_and(|as_of| self.now.since(as_of) <= lag)
    }

    /// Asks the leader for the read index of these reads, with one request for all of them. They
    /// never join an earlier request, because its index may predate them.
    pub(super) fn forward_reads(
        &mut self,
        reads: ReadBatch,
        leader: Option<NodeId>,
        out: &mut Effects,
    ) {
        let Some(leader) = leader else {
            return self.keep_or_fail_reads(reads, out);
        };
        let freshness = reads.freshness;
        let read = self.keep_forwarded(reads);
        self.send(leader, freshness.question(read), out);
    }

    /// There is no leader that can confirm these reads. Bounded reads wait for another one. The
    /// others fail at once, so that their callers can try another node.
    pub(super) fn keep_or_fail_reads(&mut self, reads: ReadBatch, out: &mut Effects) {
        if matches!(reads.freshness, Freshness::Bounded(_)) {
            self.keep_forwarded(reads);
        } else {
            self.fail_reads(reads.reads, Refusal::NotLeader(None), out);
        }
    }

    /// Keeps reads until the leader has answered, and returns the number of their request.
    fn keep_forwarded(&mut self, reads: ReadBatch) -> ReadId {
        let request = self.reads.next_request;
        self.reads.next_request = ReadId(request.0.wrapping_add(1));
        self.reads.forwarded.insert(request, reads);
        if self.timers.deadline(Timer::Reads).is_none() {
            self.restart_reads_timer();
        }
        request
    }

    /// The answer to a forwarded read. `index` is `None` if the node that was asked does not lead.
    pub(super) fn on_read_index_reply(
        &mut self,
        read: ReadId,
        index: Option<LogIndex>,
        out: &mut Effects,
    ) {
        let Some(forwarded) = self.reads.forwarded.remove(&read) else {
            return; // The answer is repeated, or the read was given up.
        };
        match index {
            Some(index) => self.await_applied(forwarded, index),
            None => self.keep_or_fail_reads(forwarded, out),
        }
        self.release_reads(out);
    }

    /// Sends the requests for forwarded reads again, because the request or its answer may be lost,
    /// or the leader may have changed. Fails reads that have waited for too long, so that every
    /// read ends.
    pub(super) fn retry_reads(&mut self, leader: Option<NodeId>, out: &mut Effects) {
        let timeout = 2 * self.config.election_timeout;
        let now = self.now;

        let mut expired = Vec::new();
        self.reads.forwarded.retain(|_, batch| {
            let waits = now.since(batch.stage_since) < timeout;
            if !waits {
                expired.push((batch.freshness, std::mem::take(&mut batch.reads)));
            }
            waits
        });

        // Confirmed reads wait only for this node's state machine, which may take longer.
        for queue in self.reads.confirmed.values_mut() {
            queue.retain_mut(|batch| {
                let waits = now.since(batch.stage_since) < APPLY_WAIT_FACTOR * timeout;
                if !waits {
                    expired.push((batch.freshness, std::mem::take(&mut batch.reads)));
                }
                waits
            });
        }
        self.reads.confirmed.retain(|_, queue| !queue.is_empty());

        for (freshness, reads) in expired {
            self.fail_reads(reads, self.too_late(freshness), out);
        }

        self.ask_for_forwarded_reads(leader, out);
        if !self.reads.forwarded.is_empty() || !self.reads.confirmed.is_empty() {
            self.restart_reads_timer();
        }
    }

    /// Asks the leader, if a different node leads, for the index of every forwarded read.
    pub(super) fn ask_for_forwarded_reads(&self, leader: Option<NodeId>, out: &mut Effects) {
        if let Some(leader) = leader.filter(|leader| *leader != self.id) {
            for (read, batch) in &self.reads.forwarded {
                self.send(leader, batch.freshness.question(*read), out);
            }
        }
    }

    /// The rejection for a read that has waited for too long.
    fn too_late(&self, freshness: Freshness) -> Refusal {
        let Freshness::Bounded(lag) = freshness else {
            return Refusal::TimedOut;
        };
        let behind = self.reads.complete_as_of.map(|as_of| self.now.since(as_of));
        Refusal::TooStale { lag, behind }
    }

    /// Takes the forwarded reads, because this node leads now and confirms them itself.
    pub(super) fn take_forwarded_reads(&mut self) -> impl Iterator<Item = ReadBatch> {
        std::mem::take(&mut self.reads.forwarded).into_values()
    }

    /// Serves the confirmed reads whose index has been applied.
    pub(super) fn release_reads(&mut self, out: &mut Effects) {
        let applied = self.apply.applied;
        let mut ready = Vec::new();
        while let Some(first) = self.reads.confirmed.first_entry() {
            if *first.key() > applied {
                break;
            }
            for batch in first.remove() {
                // These two kinds do not advance `complete_as_of`. A lease relies on the clocks of
                // several nodes, but bounded reads must rely only on this node's. A read at a known
                // index has asked no leader.
                if !matches!(batch.freshness, Freshness::Lease | Freshness::Known) {
                    let complete = self.reads.complete_as_of.max(Some(batch.requested_at));
                    self.reads.complete_as_of = complete;
                }
                ready.extend(batch.reads);
            }
        }

        if !ready.is_empty() {
            self.reads.count -= ready.len();
            out.push(Effect::ReadReady {
                reads: ready,
                index: applied,
            });
        }
    }

    /// Keeps confirmed reads until the state machine has applied `index`. Call
    /// [`release_reads`](Self::release_reads) next.
    pub(super) fn await_applied(&mut self, mut batch: ReadBatch, index: LogIndex) {
        batch.stage_since = self.now;
        self.reads.confirmed.entry(index).or_default().push(batch);
        if index > self.apply.applied && self.timers.deadline(Timer::Reads).is_none() {
            self.restart_reads_timer();
        }
    }

    fn fail_reads(&mut self, reads: Vec<ReadId>, reason: Refusal, out: &mut Effects) {
        self.reads.count -= reads.len();
        out.push(Effect::ReadFailed { reads, reason });
    }

    fn restart_reads_timer(&mut self) {
        let again = self.now + 2 * self.config.heartbeat_interval;
        self.timers.set(Timer::Reads, again);
    }

    /// Answers another member's question for a read index. `None` says that this node does not
    /// lead.
    pub(super) fn answer_read(
        &self,
        to: NodeId,
        read: ReadId,
        index: Option<LogIndex>,
        out: &mut Effects,
    ) {
        self.send(to, Body::ReadIndexReply { read, index }, out);
    }
}

impl Leader {
    /// Handles reads that were requested on this node. A lease confirms them at once, if they may
    /// use it and there is one. Otherwise they wait for a round of heartbeats.
    pub(super) fn on_reads(&mut self, state: &mut NodeState, reads: ReadBatch, out: &mut Effects) {
        if reads.freshness == Freshness::Lease && self.has_lease(state) {
            state.await_applied(reads, state.committed);
            state.release_reads(out);
            return;
        }
        match self.ensure_recent_time(state, reads.freshness.time_within(), out) {
            Some(index) => self.await_round(state, ReadOrigin::Local(reads), index, out),
            None => state.keep_or_fail_reads(reads, out),
        }
    }

    /// Handles a request of this term from another member, as [`on_reads`](Self::on_reads). It
    /// needs no round either if that member and this node are a quorum.
    pub(super) fn on_read_index(
        &mut self,
        state: &mut NodeState,
        reader @ (from, _): Replica,
        read: ReadId,
        lease: bool,
        time_within: Option<Duration>,
        out: &mut Effects,
    ) {
        let is_confirmed = state.is_quorum_with(reader) || (lease && self.has_lease(state));
        let may_wait = !is_confirmed || time_within.is_some();
        if may_wait && self.unconfirmed_reads.count() >= state.config.reads_max {
            return; // Overload. The follower asks again.
        }
        let Some(timed_by) = self.ensure_recent_time(state, time_within, out) else {
            return;
        };

        let origin = ReadOrigin::Remote(from, read);
        if !is_confirmed {
            return self.await_round(state, origin, timed_by, out);
        }

        let index = self.read_index(state).max(timed_by);
        self.tell_commit(state, from, out);
        self.notice_after_heartbeat(state, from, index);
        self.unconfirmed_reads.uncommitted.push(UnconfirmedRead {
            origin,
            index,
            round: self.round,
            timed_by,
        });
        self.unconfirmed_reads.answer_committed(state, out);
    }

    /// An index through which everything is committed, as long as no later leader is elected.
    ///
    /// A new leader does not know yet what earlier leaders have committed. It knows when it has
    /// committed `first`, its own first entry (thesis §6.4). So reads wait at least until `first`
    /// is applied.
    fn read_index(&self, state: &NodeState) -> LogIndex {
        state.committed.max(self.first)
    }

    /// Sends a heartbeat to a reader that may not know the commit index. Its read needs no round of
    /// heartbeats, so nothing else would tell it promptly, and until then it cannot apply the
    /// entries. The heartbeat does not wait for the reader to acknowledge the entries, which would
    /// cost a second round trip.
    fn tell_commit(&mut self, state: &NodeState, reader: NodeId, out: &mut Effects) {
        if let Some(progress) = self.peers.get_mut(&reader)
            && progress.noticed < state.committed
        {
            progress.noticed = state.committed.min(progress.matched);
            let heartbeat = heartbeat(state, self.round, progress, state.committed);
            state.send(reader, heartbeat, out);
        }
    }

    /// Queues reads for the next round of heartbeats, and begins it at once if no other reads are
    /// queued. One round confirms all reads that were queued before it began, so reads that come
    /// during a round share the next one (thesis §6.4). `timed_by` is the entry whose time the
    /// reads return, or zero.
    fn await_round(
        &mut self,
        state: &mut NodeState,
        origin: ReadOrigin,
        timed_by: LogIndex,
        out: &mut Effects,
    ) {
        let index = self.read_index(state);
        if let ReadOrigin::Remote(reader, _) = origin {
            self.notice_after_heartbeat(state, reader, index.max(timed_by));
        }
        let is_idle = self.unconfirmed_reads.is_empty();
        let round = Round(self.round.0 + 1);
        self.unconfirmed_reads.push(origin, index, round, timed_by);
        if is_idle {
            self.start_read_round(state, out);
            self.confirm_reads(state, out); // A single voter needs no reply.
        }
    }

    /// A read on another node waits for the entry at `index`. A heartbeat is certain to tell the
    /// reader of the commit only if the entry is committed and stored there by now. Otherwise the
    /// reader needs an extra heartbeat once it is (a *commit notice*).
    fn notice_after_heartbeat(&mut self, state: &NodeState, reader: NodeId, index: LogIndex) {
        let stored = self.peers.get(&reader).map(|progress| progress.matched);
        if stored.min(Some(state.committed)) < Some(index) {
            self.add_commit_notice(reader, index);
        }
    }

    /// Confirms the reads whose round a majority has answered, and begins the next round if others
    /// wait for it.
    pub(super) fn confirm_reads(&mut self, state: &mut NodeState, out: &mut Effects) {
        let Some(confirmed) = self.answered_round(state) else {
            return;
        };
        self.choose_read_quorum(state, confirmed);
        self.unconfirmed_reads.confirm(confirmed, state, out);
        if self
            .unconfirmed_reads
            .newest_round()
            .is_some_and(|round| round > self.round)
        {
            self.start_read_round(state, out);
        }
    }
}
