//! The event loop: waits for input, drives the [`Replica`], and performs its outputs.
//!
//! One task owns the replica and everything that does not block. All other work is given to threads, at most
//! once in each turn, and comes back as a [`Completion`].

mod outputs;
mod requests;
mod sources;
mod spin;
mod timer;

pub(super) use sources::Sources;
pub(super) use timer::Timer;

use std::sync::Arc;

use self::spin::Spin;
use super::error::StopReason;
use super::handle::Shared;
use super::replica::Replica;
use super::workers::Workers;
use super::workers::completion::Completion;
use crate::consensus::{Effects, Event};
use crate::time::Timestamp;
use crate::transport::Transport;

/// The task that owns the replica.
pub(super) struct EventLoop {
    shared: Arc<Shared>,
    replica: Replica,
    effects: Effects,
    /// The time of the present turn.
    now: Timestamp,
    sources: Sources,
    spin: Spin,
    workers: Workers,
    transport: Arc<dyn Transport>,
}

impl EventLoop {
    pub(super) fn new(
        shared: Arc<Shared>,
        replica: Replica,
        sources: Sources,
        workers: Workers,
        transport: Arc<dyn Transport>,
    ) -> Self {
        let spin = Spin::new(shared.config.borrow().spin_timeout);
        Self {
            replica,
            effects: Effects::new(),
            now: shared.clock.now(),
            sources,
            spin,
            workers,
            transport,
            shared,
        }
    }

    /// Runs until the node must stop.
    pub(super) async fn run(mut self) -> StopReason {
        self.begin();
        loop {
            if let Some(reason) = self.replica.stop_reason().cloned() {
                self.finish(&reason);
                return reason;
            }
            self.sources
                .timer
                .arm(&self.shared.clock, self.now, self.replica.deadline());
            if self.sources.have_more() {
                // The transport's sockets share this thread and need their turn.
                tokio::task::yield_now().await;
            }
            self.sources.wait().await;
            self.replica.counters.wake_ups += 1;
            let shared = Arc::clone(&self.shared);
            let sent = self.replica.counters.messages_sent;
            let answered = shared.replies.in_turn(|| self.turn());
            // The transport's tasks share this thread, so their messages would wait.
            if answered > 0 && self.replica.counters.messages_sent == sent {
                self.await_callers(answered);
            }
        }
    }

    /// Spins until the callers that were answered have called again, unless there is other work.
    fn await_callers(&mut self, answered: usize) {
        if self.replica.has_no_callers() && !self.sources.have_more() {
            self.spin.wait(answered, || self.sources.requests.len());
        }
    }

    /// The first turn. The core may have something to do already.
    fn begin(&mut self) {
        self.read_clock();
        self.input(|replica| replica.push_event(Event::TimePassed));
        self.end_turn();
    }

    /// Handles all waiting input.
    fn turn(&mut self) {
        self.read_clock();
        let mut batch = std::mem::take(&mut self.sources.batch);
        for inbound in batch.control.drain(..) {
            self.input(|replica| replica.receive(inbound));
        }
        for completion in batch.completions.drain(..) {
            self.complete(completion);
        }
        for inbound in batch.bulk.drain(..) {
            self.input(|replica| replica.receive(inbound));
        }
        self.on_requests(&mut batch.requests);
        if batch.deserted {
            self.input(Replica::shut_down);
        }
        self.sources.batch = batch;
        self.input(Replica::wake);
        self.end_turn();
    }

    /// Does the work that needs no thread until nothing is left, and gives the rest to the threads. So the writes and
    /// entries of a turn go to the store and to the machine together.
    fn end_turn(&mut self) {
        while self.replica.stop_reason().is_none()
            && (self.input(Replica::settle) || self.write_log() || self.read_log() || self.apply())
        {
        }
        self.workers.hand_off();
        // The transport rejects snapshots that are no longer useful.
        let (term, committed) = self.replica.raft().term_and_commit();
        self.sources.own_inbox.set_term_and_commit(term, committed);
        self.input(Replica::end_turn);
    }

    fn read_clock(&mut self) {
        self.now = self.shared.clock.now();
        self.replica.set_time(self.now);
    }

    /// Gives the replica one input, and carries out all that follows from it.
    fn input<T>(&mut self, input: impl FnOnce(&mut Replica) -> T) -> T {
        let result = input(&mut self.replica);
        self.advance();
        result
    }

    fn advance(&mut self) {
        loop {
            let event = self.replica.next_event();
            while let Some(output) = self.replica.next_output() {
                self.perform(output);
            }
            let Some(event) = event else { return };
            self.replica.step(event, &mut self.effects);
            for effect in self.effects.drain() {
                self.replica.execute(effect);
            }
        }
    }

    /// Handles the completion of work, by a thread or in place.
    fn complete(&mut self, completion: Completion) {
        let completion = match completion {
            Completion::Performed(applier, progress) => {
                self.workers.applier.give_back(applier);
                Completion::Applied(progress)
            }
            other => other,
        };
        self.input(|replica| replica.complete(completion));
    }

    /// Answers every waiting caller.
    fn finish(&mut self, reason: &StopReason) {
        self.input(|replica| replica.resign(reason));
        if matches!(reason, StopReason::Fault(_)) {
            self.write_log();
            self.workers.log.hand_off();
        }
        self.replica.finish(reason);
        // Closed first, so that no further request is accepted.
        self.sources.requests.close();
        while let Ok(request) = self.sources.requests.try_recv() {
            request.fail(reason);
        }
    }
}
