//! The event loop: wait, step, execute.
//!
//! One task owns the core and everything that does not block. All other work is given to threads, at most
//! once in each turn, and comes back as a [`Completion`](super::completion::Completion).

mod addresses;
mod bootstrap;
mod execute;
mod inputs;
pub(crate) mod peers;
mod requests;
mod silence;
mod sources;
mod spin;
pub(crate) mod stated_addresses;
mod subscribers;
mod timer;

pub(super) use sources::Sources;
pub(super) use timer::Timer;

use std::sync::Arc;

use tokio::sync::{oneshot, watch};

use self::peers::Peers;
use self::silence::Silence;
use self::spin::Spin;
use self::stated_addresses::StatedAddresses;
use super::error::{FoundError, StopReason};
use super::events::NodeEvent;
use super::handle::Shared;
use super::latency::LatencyMeter;
use super::published::ReadView;
use super::requests::PendingRequests;
use super::requests::pending_snapshots::Snapshotting;
use super::requests::retention::Retention;
use super::restore::WaitingParts;
use super::results::ReadPoint;
use super::status::{Counters, Status};
use super::workers::Workers;
use super::workers::log_reader::LogRead;
use crate::consensus::{
    Effects, Event, Fault, Leadership, LeadershipReason, Raft, RoleName, Sequence, Write,
};
use crate::id::LogIndex;
use crate::time::Timestamp;
use crate::transport::Transport;

/// The task that owns the core.
pub(super) struct EventLoop {
    shared: Arc<Shared>,
    raft: Raft,
    effects: Effects,
    /// The time of the present turn.
    now: Timestamp,
    sources: Sources,
    spin: Spin,
    pending: PendingRequests,
    restoring: WaitingParts,
    /// The last end of a restore that the machine was given, or zero.
    restore_end: LogIndex,
    workers: Workers,
    /// The number of times that entries were to be removed from the log.
    removals: u64,
    snapshotting: Snapshotting,
    /// The number of snapshots that the machine still has to restore.
    restores: usize,
    applied: LogIndex,
    /// The view that readers have. `None` before the first.
    published: Option<ReadView>,
    /// The last write of the core.
    last_write: Sequence,
    /// The last index of the last snapshot that has replaced the log since the start, or zero.
    installed: LogIndex,
    retention: Retention,
    /// The reads of subscriptions that wait for an entry to be applied.
    log_reads: Vec<LogRead>,
    /// The callers that want the status after more than a number of steps.
    status_waiters: Vec<(u64, oneshot::Sender<Box<Status>>)>,
    /// The caller that waits until the initial membership is durable.
    bootstrapping: Option<oneshot::Sender<Result<(), FoundError>>>,
    peers: Peers,
    silence: Silence,
    stated_addresses: StatedAddresses,
    transport: Arc<dyn Transport>,
    pub(super) leadership: watch::Sender<Leadership>,
    counters: Counters,
    latency: LatencyMeter,
    /// Whether the node is transferring its leadership before it shuts down.
    leaving: bool,
    /// The reason why the node must stop, if it must. The first reason counts.
    stop: Option<StopReason>,
}

impl EventLoop {
    pub(super) fn new(
        shared: Arc<Shared>,
        raft: Raft,
        sources: Sources,
        workers: Workers,
        pending: PendingRequests,
        snapshotting: Snapshotting,
        transport: Arc<dyn Transport>,
    ) -> Self {
        let status = raft.status();
        let mut peers = Peers::default();
        peers.learn(&status.membership);
        let config = shared.config.borrow().clone();
        let mut stated_addresses =
            StatedAddresses::new(&status.membership, config.election_timeout)
                .of_form(transport.address_form());
        if let Some(address) = transport.stated_address() {
            stated_addresses.state(shared.identity.node, address);
        }
        let mut event_loop = Self {
            raft,
            effects: Effects::new(),
            now: shared.clock.now(),
            sources,
            spin: Spin::new(config.spin_timeout),
            pending,
            restoring: WaitingParts::new(&config),
            restore_end: LogIndex::ZERO,
            workers,
            removals: 0,
            snapshotting,
            restores: 0,
            applied: status.applied,
            published: None,
            last_write: Sequence::default(),
            installed: LogIndex::ZERO,
            retention: Retention::new(status.snapshot.map_or(LogIndex::ZERO, |last| last.index)),
            log_reads: Vec::new(),
            status_waiters: Vec::new(),
            bootstrapping: None,
            peers,
            silence: Silence::new(&status.membership, config.election_timeout),
            stated_addresses,
            transport,
            leadership: watch::Sender::new(status.leadership),
            counters: Counters::default(),
            latency: LatencyMeter::default(),
            leaving: false,
            stop: None,
            shared,
        };
        event_loop.publish_reads();
        event_loop
    }

    /// Runs until the node must stop.
    pub(super) async fn run(mut self) -> StopReason {
        self.begin();
        loop {
            if let Some(reason) = self.stop.take() {
                return self.finish(reason);
            }
            self.sources
                .timer
                .arm(&self.shared.clock, self.now, self.next_deadline());
            if self.sources.have_more() {
                // The transport's sockets share this thread and need their turn.
                tokio::task::yield_now().await;
            }
            self.sources.wait().await;
            self.counters.wake_ups += 1;
            let shared = Arc::clone(&self.shared);
            let sent = self.counters.messages_sent;
            let answered = shared.replies.in_turn(|| self.turn());
            // The transport's tasks share this thread, so their messages would wait.
            if answered > 0 && self.counters.messages_sent == sent {
                self.await_callers(answered);
            }
        }
    }

    /// Spins until the callers that were answered have called again, unless there is other work.
    fn await_callers(&mut self, answered: usize) {
        if self.pending.is_empty() && !self.sources.have_more() {
            self.spin.wait(answered, || self.sources.requests.len());
        }
    }

    /// The first turn. The core may have something to do already.
    fn begin(&mut self) {
        self.now = self.shared.clock.now();
        self.step(Event::TimePassed);
        self.settle();
        self.workers.hand_off();
        self.tell_inbox();
    }

    /// Tells the transport which snapshots are still useful.
    fn tell_inbox(&self) {
        let (term, committed) = self.raft.term_and_commit();
        self.sources.own_inbox.set_term_and_commit(term, committed);
    }

    /// Steps all waiting input, then executes the requested work.
    fn turn(&mut self) {
        self.now = self.shared.clock.now();
        let mut batch = std::mem::take(&mut self.sources.batch);
        for inbound in batch.control.drain(..) {
            self.on_inbound(inbound);
        }
        for completion in batch.completions.drain(..) {
            self.on_completion(completion);
        }
        for inbound in batch.bulk.drain(..) {
            self.on_inbound(inbound);
        }
        self.on_requests(&mut batch.requests);
        if batch.deserted {
            self.shut_down();
        }
        self.sources.batch = batch;
        if self.raft.deadline().is_some_and(|due| due <= self.now) {
            self.step(Event::TimePassed);
        }
        self.record_address_changes();
        self.settle();
        self.peers.tell(self.transport.as_ref());
        self.workers.hand_off();
        self.tell_inbox();
        self.latency
            .committed(self.raft.term_and_commit().1, self.now);
        self.pending.expire(self.now);
        self.restoring.expire(self.now);
        self.answer_status_waiters();
    }

    /// Gives the core an event, and executes its effects one by one.
    pub(super) fn step(&mut self, event: Event) {
        if self.stop.is_some() {
            return;
        }
        self.counters.steps += 1;
        let mut effects = std::mem::take(&mut self.effects);
        self.raft.step(self.now, event, &mut effects);
        // Before the effects, because one of them may give up the lease, or tell a commit.
        self.publish_reads();
        for effect in effects.drain() {
            self.execute(effect);
        }
        self.effects = effects;
    }

    /// Tells the handles which reads they may answer themselves.
    fn publish_reads(&mut self) {
        let (index, time) = (self.applied, self.pending.time);
        let view = ReadView::of(&self.raft, ReadPoint { index, time });
        // A write would take the cache line from the readers.
        if self.published.replace(view) != Some(view) {
            self.shared.published.set(&view);
        }
    }

    /// Does the work that needs no thread, and steps its outcome, until nothing is left. The writes and
    /// entries of a turn go to the store and to the machine together.
    fn settle(&mut self) {
        while self.stop.is_none()
            && (self.propose_part()
                || self.write_log()
                || self.read_log()
                || self.apply()
                || self.serve_subscribers())
        {}
    }

    /// Stops the node at the end of this turn.
    pub(super) fn stop_for(&mut self, reason: StopReason) {
        self.shared.published.close();
        self.stop.get_or_insert(reason);
    }

    /// Sends an event to all listeners.
    pub(super) fn publish(&self, event: NodeEvent) {
        // Fails if there is no listener.
        let _ = self.shared.events.send(event);
    }

    fn next_deadline(&self) -> Option<Timestamp> {
        let pending = [
            self.pending.deadline(),
            self.restoring.deadline(),
            self.addresses_deadline(),
        ];
        let core = self.raft.deadline().into_iter();
        core.chain(pending.into_iter().flatten()).min()
    }

    /// Answers every waiting caller, and drops everything.
    fn finish(mut self, reason: StopReason) -> StopReason {
        match &reason {
            StopReason::Shutdown => tracing::info!("node is shutting down"),
            reason => tracing::error!(%reason, "node stops"),
        }
        self.resign();
        if let StopReason::Fault(fault) = &reason {
            self.write_down(fault);
        }
        self.pending.fail_all(&reason);
        self.restoring.fail_all(&reason);
        self.snapshotting.fail_all(&reason);
        // Closed first, so that no further request is accepted.
        self.sources.requests.close();
        while let Ok(request) = self.sources.requests.try_recv() {
            request.fail(&reason);
        }
        reason
    }

    /// Publishes that this node neither leads nor knows a leader, because it no longer hears the group.
    fn resign(&self) {
        self.shared.published.close();
        let before = *self.leadership.borrow();
        let last = Leadership {
            role: RoleName::Follower,
            leader: None,
            reason: LeadershipReason::Stopped,
            ..before
        };
        if last != before {
            self.leadership.send_replace(last);
        }
    }

    /// Records the reason of a protective stop, so that a supervisor cannot start the node again. If the
    /// store has failed and the record cannot be written, the next start finds the fault again.
    fn write_down(&mut self, fault: &Fault) {
        self.workers.log.push(Write {
            protective_stop: Some(fault.to_string()),
            ..Write::default()
        });
        self.write_log();
        self.workers.log.hand_off();
    }
}

impl Drop for EventLoop {
    /// A panic and the end of the runtime skip [`EventLoop::finish`].
    fn drop(&mut self) {
        self.resign();
    }
}
