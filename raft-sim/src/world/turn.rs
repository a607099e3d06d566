//! Runs a server's event loop, one *turn* at a time.
//!
//! Input waits in a queue until the next turn. A turn feeds it to the product's `Groups` in the
//! same order as the real loop does, and then carries out the deferred work: messages, writes and
//! jobs.

use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::time::Duration;
use std::{iter, mem};

use raft_core::consensus::Event;
use raft_core::id::NodeId;
use raft_core::internal::sim::{Completion, Groups, Replica, ReplicaKey, Report};
use raft_core::time::Timestamp;
use raft_core::transport::Inbound;

use super::server::Input;
use super::{Cluster, Deferred, ProcessEvent, ServerDriver, Task};
use crate::check::{CheckResult, broken};

/// More turns in a row without input than any correct host needs. Beyond it, the loop spins.
const SPINS_MAX: u32 = 500;
/// The delay before the next turn, if a deadline is due already.
const TURN: Duration = Duration::from_micros(20);

impl Cluster {
    /// Runs a turn in which `call` gets the replica on `id`. Does nothing unless the replica runs.
    pub(crate) fn turn(&mut self, id: NodeId, call: impl FnOnce(&mut Replica)) -> CheckResult {
        #[cfg(test)]
        if self.scheduler.is_some() {
            return self.turn_bare(id, call);
        }
        let Some(key) = self.key_of(id) else {
            return Ok(());
        };
        self.take_turn(id, |groups| {
            groups.input(key, &mut iter::once(call), |_, _, replica, call| {
                call(replica);
            });
        })
    }

    /// Injects an event directly into a node's core, unless the node is paused.
    pub(crate) fn step(&mut self, id: NodeId, event: Event) -> CheckResult {
        if self.is_paused(id) {
            return Ok(());
        }
        self.turn(id, |replica| replica.push_event(event))
    }

    /// Gives one replica a notice from the transport.
    pub(crate) fn receive(&mut self, id: NodeId, notice: Inbound) -> CheckResult {
        let addressed = match self.key_of(id) {
            None => return self.turn(id, |replica| replica.receive(notice)),
            Some(_) if self.is_lone(id) => notice,
            Some(key) => Inbound::OfGroup {
                group: self.group.id,
                serial: key.serial(),
                notice: Box::new(notice),
            },
        };
        self.give(id, Input::Inbound(addressed))
    }

    /// Gives one replica the result of a thread's work.
    pub(crate) fn complete(&mut self, id: NodeId, completion: Completion) -> CheckResult {
        match self.key_of(id) {
            Some(key) => self.give(id, Input::Report(Report::Completed(key, completion))),
            None => self.turn(id, |replica| replica.complete(completion)),
        }
    }

    pub(crate) fn set_disk_full(&mut self, id: NodeId, is_full: bool) -> CheckResult {
        self.give(
            id,
            Input::Report(Report::DiskSpaceChanged { is_full, free: 0 }),
        )
    }

    /// `None` if the replica does not run, or if a scenario test drives it without an event loop
    /// (see `bare.rs`).
    fn key_of(&self, id: NodeId) -> Option<ReplicaKey> {
        self.group.nodes.get(&id)?.key
    }

    /// Gives a server input for its next turn. Does nothing if it is down.
    pub(crate) fn give(&mut self, id: NodeId, input: Input) -> CheckResult {
        self.give_all(id, [input])
    }

    pub(super) fn give_all(
        &mut self,
        id: NodeId,
        inputs: impl IntoIterator<Item = Input>,
    ) -> CheckResult {
        let Some(process) = self.process_mut(id) else {
            return Ok(());
        };
        process.inputs.extend(inputs);
        let busy_until = process.busy_until;
        if busy_until <= self.now && self.hosting.turn_delay.is_zero() && !self.is_paused(id) {
            return self.take_turn(id, |_| ());
        }
        let delay = self
            .chance
            .duration(Duration::ZERO, self.hosting.turn_delay);
        self.turn_at(id, self.now + delay);
        Ok(())
    }

    /// Makes sure that the server has a turn by this time, or at the end of its pause or its
    /// current turn.
    pub(crate) fn turn_at(&mut self, id: NodeId, at: Timestamp) {
        if let Some(process) = self.process_mut(id)
            && let at = at.max(process.busy_until)
            && process.next_turn.is_none_or(|planned| at < planned)
        {
            process.next_turn = Some(at);
            self.in_process(id, at.since(self.now), ProcessEvent::Turn);
        }
    }

    /// Makes the planned turn, unless an earlier one has replaced it.
    pub(super) fn take_planned_turn(&mut self, id: NodeId) -> CheckResult {
        let now = self.now;
        let process = self.process_mut(id);
        match process.and_then(|process| process.next_turn.take_if(|at| *at <= now)) {
            Some(_) => self.take_turn(id, |_| ()),
            None => Ok(()),
        }
    }

    /// Makes a turn now, with the waiting input and a call, and carries out all that follows from it. Does nothing if the
    /// server is down.
    pub(crate) fn take_turn(
        &mut self,
        id: NodeId,
        call: impl FnOnce(&mut Groups<ServerDriver>),
    ) -> CheckResult {
        // Pass the closure as `dyn`, so that `make_turn` is compiled only once.
        let mut call = Some(call);
        self.make_turn(id, &mut |groups| {
            if let Some(call) = call.take() {
                call(groups);
            }
        })?;
        self.carry_out()?;
        self.begin_commit(id)
    }

    fn make_turn(
        &mut self,
        id: NodeId,
        call: &mut dyn FnMut(&mut Groups<ServerDriver>),
    ) -> CheckResult {
        let Some(server) = self.servers.get_mut(&id) else {
            return Ok(());
        };
        let clock = server.clock;
        let step_time = server.hardware.step_time;
        let Some(process) = &mut server.process else {
            return Ok(());
        };

        let mut groups = process.groups.take().expect("turns are not nested");
        let mut inputs = match step_time.is_zero() {
            true => mem::take(&mut process.inputs),
            false => take_batch(&mut process.inputs, self.hosting.slice),
        };
        let taken = inputs.len() as u64;
        let steps_before = self.report.steps;
        let had_input = !inputs.is_empty();

        // When a clock jumps back, time stands still for the process.
        let local = clock.local(self.now).max(groups.driver.local);
        groups.driver.local = local;
        let held = self.lend_to(&mut groups, |groups| run_turn(groups, &mut inputs, call));
        let deadline = groups.deadline();
        if let Some(reason) = groups.stop_reason() {
            self.deferred.push_back(Deferred {
                id,
                start: groups.driver.start,
                group: self.group.id,
                task: Task::End(Box::new(reason.clone())),
            });
        }

        if !step_time.is_zero() {
            let work = taken + self.report.steps - steps_before;
            self.keep_busy(id, step_time * u32::try_from(work).unwrap_or(u32::MAX));
        }

        let process = self
            .process_mut(id)
            .expect("no fault strikes within a turn");
        let groups = process.groups.insert(groups);
        if process.inputs.is_empty() {
            process.inputs = inputs;
        }
        held?;

        let is_due = deadline.is_some_and(|due| due <= local);
        process.spins = match is_due {
            true => process.spins + u32::from(!had_input),
            false => 0,
        };
        if process.spins > SPINS_MAX {
            let detail = format!("node {id} is due at {deadline:?}: {:?}", groups.status());
            return broken("the deadline never stays in the past", detail);
        }

        match deadline {
            Some(_) if is_due => self.turn_at(id, self.now + TURN),
            Some(due) => self.turn_at(id, clock.world(due)),
            None => {}
        }
        Ok(())
    }

    /// Keeps the process busy for `took`, the duration of its turn. Remaining input waits until
    /// then.
    fn keep_busy(&mut self, id: NodeId, took: Duration) {
        let now = self.now;
        if let Some(process) = self.process_mut(id) {
            process.busy_until = process.busy_until.max(now) + took;
            process.next_turn = None;
            if !process.inputs.is_empty() {
                self.turn_at(id, now);
            }
        }
    }

    /// Moves the cluster into the driver while `work` runs. It is moved back after a panic too,
    /// because the report of the violation needs it.
    fn lend_to(
        &mut self,
        groups: &mut Groups<ServerDriver>,
        work: impl FnOnce(&mut Groups<ServerDriver>) -> CheckResult,
    ) -> CheckResult {
        let focus = self.group.id;
        mem::swap(self, &mut groups.driver.cluster);
        let done = catch_unwind(AssertUnwindSafe(|| work(groups)));
        mem::swap(self, &mut groups.driver.cluster);
        self.focus(focus);
        mem::replace(&mut groups.driver.held, Ok(()))?;
        done.unwrap_or_else(|panic| resume_unwind(panic))
    }

    /// Does the deferred work. A fault may cause a further turn meanwhile, which continues with the same queue.
    fn carry_out(&mut self) -> CheckResult {
        while let Some(deferred) = self.deferred.pop_front() {
            self.within(deferred.group, |cluster| cluster.do_task(deferred))?;
        }
        Ok(())
    }

    fn do_task(
        &mut self,
        Deferred {
            id, start, task, ..
        }: Deferred,
    ) -> CheckResult {
        match task {
            // The messages of a turn are sent even if a fault has crashed the process at one of
            // that turn's writes.
            Task::Send { message, is_found } => self.send(message, is_found),
            Task::Heartbeat { to, data, is_found } => {
                self.send_heartbeat(id, to, &data, is_found);
                Ok(())
            }
            Task::Report(effect) => self.on_report(id, &effect),
            Task::Log(job) => self.queue_log_job(id, start, job),
            _ if !self.is_in_process(id, start) => Ok(()),
            Task::Perform(output) => self.perform_output(id, output),
            Task::Run(job) => {
                self.queue_lifecycle_job(id, job);
                Ok(())
            }
            Task::Publish(event) => self.on_host_event(id, &event),
            Task::Begin => self.begin_replica(id),
            Task::HearAnswers => self.hear_answers(id),
            Task::Fail(reason) => self.work_failed(id, *reason),
            Task::Release => self.release(id),
            Task::End(reason) => self.on_process_stopped(id, &reason),
        }
    }
}

/// Takes the input for one turn. Like the real event loop, it takes up to `slice` control messages,
/// `slice` other messages, and four times as many reports.
fn take_batch(waiting: &mut Vec<Input>, slice: usize) -> Vec<Input> {
    let mut room = [slice, 4 * slice, slice];
    let fits = |input: &mut Input| {
        let left = room
            .get_mut(usize::from(input.rank()))
            .filter(|left| **left > 0);
        left.map(|left| *left -= 1).is_some()
    };
    waiting.extract_if(.., fits).collect()
}

fn run_turn(
    groups: &mut Groups<ServerDriver>,
    inputs: &mut Vec<Input>,
    call: &mut dyn FnMut(&mut Groups<ServerDriver>),
) -> CheckResult {
    groups.set_time(groups.driver.local);
    inputs.sort_by_key(Input::rank);
    for input in inputs.drain(..) {
        match input {
            Input::Inbound(inbound) => receive(groups, inbound)?,
            Input::Report(report) => groups.report(report),
        }
        groups.finish_some();
    }
    call(groups);
    groups.wake();
    groups.finish_some();
    groups.settle();
    groups.end_turn();
    Ok(())
}

/// Passes on inbound input, and checks that only a different host's message creates a replica.
fn receive(groups: &mut Groups<ServerDriver>, inbound: Inbound) -> CheckResult {
    let may_create = matches!(inbound, Inbound::HostMessage { .. });
    let before = groups.counts().total();
    groups.receive(inbound);
    if !may_create && groups.counts().total() > before {
        let detail = format!("host {} has a new one", groups.driver.id);
        return broken("no message of a group creates a replica", detail);
    }
    Ok(())
}
