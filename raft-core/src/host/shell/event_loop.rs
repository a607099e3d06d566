//! The event loop: waits for input, and gives it to the [`Groups`]. One iteration of the loop is
//! called a *turn*.
//!
//! One task owns all replicas and everything that does not block. All other work is given to
//! threads, at most once in each turn, and comes back as reports.

use std::sync::Arc;

use tokio::sync::mpsc;

use super::requests::pass_on;
use super::sources::Sources;
use super::workers::Shell;
use crate::host::groups::Groups;
use crate::node::StopReason;
use crate::time::Timestamp;

/// A call from a `Host` handle, to be run on the event loop.
pub(super) type Call = Box<dyn FnOnce(&mut Groups<Shell>) + Send>;
pub(in crate::host) type Calls = mpsc::UnboundedSender<Call>;

pub(super) struct EventLoop {
    groups: Groups<Shell>,
    sources: Sources<Call>,
    /// The time of the current turn.
    now: Timestamp,
}

impl EventLoop {
    pub(super) fn new(groups: Groups<Shell>, sources: Sources<Call>) -> Self {
        let now = groups.driver.clock.now();
        Self {
            groups,
            sources,
            now,
        }
    }

    /// Runs until the host must stop.
    pub(super) async fn run(mut self) -> StopReason {
        let surroundings = Arc::clone(&self.groups.driver.common.surroundings);
        loop {
            let sent = self.groups.messages_sent();
            let answered = surroundings.replies.in_turn(|| self.turn());
            if let Some(reason) = self.groups.stop_reason().cloned() {
                self.finish(&reason);
                return reason;
            }

            // Spin for the callers' next requests only if this turn has sent no message: the
            // transport's tasks share this thread, so spinning would delay the messages.
            if answered > 0 && self.groups.messages_sent() == sent {
                self.await_callers(answered);
            }

            let shell = &self.groups.driver;
            let due = [
                self.groups.deadline(),
                shell.callers.deadline(),
                self.sources.gathered.deadline(),
            ];
            let due = due.into_iter().flatten().min();
            // The end of a turn may leave log jobs behind: the last ones of a replica that has
            // stopped.
            let is_due = due.is_some_and(|due| due <= self.now) || shell.log.has_work_in_place();
            if !is_due {
                self.sources.wake_at(&shell.clock, self.now, due);
            }

            if is_due || self.sources.have_more() {
                // Yield, because the transport's tasks share this thread and must not starve.
                tokio::task::yield_now().await;
            }
            self.sources.wait(is_due).await;
        }
    }

    /// Spins until the callers that were answered have called again, unless there is other work.
    fn await_callers(&mut self, answered: usize) {
        if self.groups.has_no_callers() && !self.sources.have_more() {
            (self.groups.driver.spin).wait(answered, || self.sources.requests_waiting());
        }
    }

    /// Runs one turn, which handles all waiting input. Control messages come first, so that
    /// heartbeats and votes do not wait behind large appends (rule 7).
    fn turn(&mut self) {
        self.set_time(self.groups.driver.clock.now());
        self.sources.take_gathered(self.now);

        let groups = &mut self.groups;
        let batch = &mut self.sources.batch;
        if batch.has_reads() {
            groups.driver.log.note_reads();
        }
        if groups.driver.log.has_fsynced() {
            groups.on_fsync();
        }

        for inbound in batch.control.drain(..) {
            groups.receive(inbound);
            groups.finish_some();
        }
        for report in batch.reports.drain(..) {
            groups.report(report);
            groups.finish_some();
        }
        for inbound in batch.bulk.drain(..) {
            groups.receive(inbound);
            groups.finish_some();
        }
        pass_on(groups, &mut batch.requests);
        for call in batch.calls.drain(..) {
            call(groups);
        }
        if batch.deserted {
            groups.shut_down();
        }

        groups.wake();
        // Unlike the inputs above, the requests have no `finish_some` between them, so that all
        // proposals of a group in this turn become one write.
        groups.finish_some();
        self.work_in_place();

        // Start the log writes now, so that they do not wait for the rest of the turn.
        self.groups.driver.log.hand_off();
        self.groups.end_turn();
        self.groups.driver.hand_off();
        self.answer_callers();
    }

    /// Does the work that needs no worker thread, until none is left.
    fn work_in_place(&mut self) {
        loop {
            self.groups.settle();
            let shell = &mut self.groups.driver;
            shell.log.commit_in_place(&shell.clock, &mut shell.done);
            if shell.done.is_empty() && !shell.log.has_work_in_place() {
                return;
            }
            // `batch.reports` is empty here, so the swap reuses its allocation.
            std::mem::swap(&mut shell.done, &mut self.sources.batch.reports);
            self.set_time(self.groups.driver.clock.now_in_turn());
            (self.sources.batch.reports.drain(..)).for_each(|report| self.groups.report(report));
        }
    }

    fn answer_callers(&mut self) {
        self.groups.driver.callers.expire(self.now);
        if !self.groups.driver.conditions.is_empty() && self.groups.stop_reason().is_none() {
            let mut conditions = std::mem::take(&mut self.groups.driver.conditions);
            conditions.retain_mut(|is_over| !is_over(&self.groups));
            self.groups.driver.conditions = conditions;
        }
    }

    fn set_time(&mut self, now: Timestamp) {
        self.now = now;
        self.groups.set_time(now);
    }

    /// Performs the last writes, and answers the requests that are left.
    fn finish(&mut self, reason: &StopReason) {
        self.work_in_place();
        self.groups.driver.hand_off();
        // Closed first, so that no further request is accepted.
        self.sources.requests.close();
        while let Ok((_, request)) = self.sources.requests.try_recv() {
            request.fail(reason);
        }
        for (_, request) in self.sources.gathered.close() {
            request.fail(reason);
        }
    }
}
