//! The work of a host's threads, and the transfer of snapshots. Each job takes a random time.

use std::io::{Read, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use raft_core::id::{GroupId, NodeId, Term};
use raft_core::internal::{
    self, Completion, Delivery, LifecycleJob, Output, Report, SnapshotKeeper,
};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::SnapshotStore;
use raft_core::transport::{Inbound, SnapshotReceiver};

use super::driver::{Destination, Worker};
use super::world::{Input, World};
use crate::check::{CheckResult, broken};

/// No snapshot is large enough to be interrupted.
static NEVER: AtomicBool = AtomicBool::new(false);

impl World {
    fn time_of_work(&mut self) -> Duration {
        if self.strikes(self.plan.slow_work) {
            self.run_state().count("slow jobs");
            return self.a_while(10);
        }
        (self.chance).duration(Duration::ZERO, Duration::from_millis(2))
    }

    /// Lets the log thread begin a commit, if it is free and has work.
    pub(super) fn begin_commit(&mut self, id: NodeId) {
        let process = self.process(id);
        if !process.is_some_and(|it| !it.is_committing && it.groups.driver.log.has_work()) {
            return;
        }
        let fails = self.strikes(self.plan.commit_failure);
        if fails {
            self.announce(Some(id), "failed syncs", "");
            self.run_state().store(id).fail_next_commit();
        }
        let (low, high) = self.plan.common.sync;
        let mut took = self.chance.duration(low, high);
        if self.strikes(self.plan.common.disk_stall) {
            took = self.chance.duration(high, Duration::from_secs(4));
            self.announce(Some(id), "disk stalls", format_args!("{took:?}"));
        }
        let mut reports = Vec::new();
        if let Some(process) = self.process(id) {
            process.is_committing = true;
            process.is_leaving |= fails;
            let local = process.groups.driver.local;
            process.groups.driver.log.commit(|| local, &mut reports);
        }
        if self.strikes(self.plan.common.aimed_crash) {
            let at = self.now + self.chance.duration(Duration::ZERO, 2 * took);
            self.in_process(id, at, move |world| {
                world.announce(Some(id), "aimed crashes", "");
                world.crash(id);
                Ok(())
            });
        }
        let end = (self.now + took).max(self.host(id).stalled_until);
        self.in_process(id, end, move |world| {
            if !fails {
                world.run_state().store(id).end_commit();
            }
            if let Some(process) = world.process(id) {
                process.is_committing = false;
            }
            (reports.into_iter()).for_each(|report| world.give(id, Input::Report(report)));
            world.begin_commit(id);
            Ok(())
        });
    }

    pub(super) fn run_lifecycle_job(&mut self, id: NodeId, job: LifecycleJob) {
        let at = self.now + self.time_of_work();
        self.in_process(id, at, move |world| {
            let fails = world.strikes(world.plan.machine_failure);
            if let Some(io) = world.process(id).map(|it| &it.groups.driver) {
                io.machines.fails.store(fails, Ordering::Relaxed);
                let report = job.perform(&io.machines, &io.config);
                for group in io.machines.take_deleted() {
                    world.run_state().machines.remove(&(id, group));
                }
                world.give(id, Input::Report(report));
            }
            Ok(())
        });
    }

    /// Queues a job. Those of one worker stay in order.
    pub(super) fn perform(&mut self, id: NodeId, worker: Worker, output: Output) {
        let took = self.time_of_work();
        let hung = self.run_state().hangs_until(worker.identity.group);
        let hung = hung.filter(|_| matches!(output, Output::Apply(_)));
        let end = {
            let [reader, applier, snapshots] = &mut *worker.busy_until.borrow_mut();
            let busy_until = match output {
                Output::Fetch(_) => reader,
                Output::Apply(_) => applier,
                _ => snapshots,
            };
            *busy_until = hung.unwrap_or(self.now).max(*busy_until) + took;
            *busy_until
        };
        self.in_process(id, end, move |world| {
            let snapshots = Arc::clone(&worker.parts.borrow().snapshots);
            let done = match output {
                Output::Fetch(fetch) => {
                    internal::fetch(worker.parts.borrow_mut().reader.as_mut(), fetch)
                }
                Output::Apply(job) => Some(worker.apply(vec![job], &mut world.run_state())),
                Output::WriteSnapshot(frozen) => {
                    world.run_state().count("snapshots taken");
                    let taken = SnapshotKeeper::new(&snapshots, &NEVER).take(*frozen, drop);
                    Some(Completion::of_snapshot(taken))
                }
                Output::SendSnapshot(delivery) => return world.send_snapshot(&worker, &delivery),
                Output::RetainSnapshots { count, through } => {
                    snapshots.retain(count, through).expect("the gate is open");
                    None
                }
                other => {
                    return broken("the simulator performs every output", format!("{other:?}"));
                }
            };
            if let Some(done) = done {
                world.give(id, Input::Report(Report::Completed(worker.key, done)));
            }
            Ok(())
        });
    }

    /// Reports that a stopped replica is released, after its last job.
    pub(super) fn release(&mut self, id: NodeId, worker: Worker) {
        let busy_until = *worker.busy_until.borrow();
        let end = busy_until.into_iter().fold(self.now, Ord::max) + self.time_of_work();
        self.in_process(id, end, move |world| {
            if let Some(gate) = &worker.parts.borrow().gate {
                gate.close();
            }
            world.give(id, Input::Report(Report::Released(worker.key)));
            Ok(())
        });
    }

    /// A transfer is an offer, the data, and the outcome for the sender, each after a delay.
    fn send_snapshot(&mut self, worker: &Worker, delivery: &Delivery) -> CheckResult {
        let (from, group) = (worker.identity.node, worker.identity.group);
        let snapshots = Arc::clone(&worker.parts.borrow().snapshots);
        let (meta, mut data) =
            match SnapshotKeeper::new(&snapshots, &NEVER).newest(delivery.reaches) {
                Ok(Some(opened)) => opened,
                other => {
                    let detail = format!("group {group} on host {from}: {:?}", other.err());
                    return broken("what was stored can be read", detail);
                }
            };
        let mut bytes = Vec::new();
        data.read_to_end(&mut bytes).expect("it is in memory");
        let (to, term, last) = (delivery.to.id, delivery.term, meta.id());
        let plan = &self.plan.common;
        let [offer, data, answer] = [(); 3].map(|()| self.network.delay(plan));
        let destination = Destination::of(&delivery.to, &self.run_state());
        let is_lost = !self.finds(from, destination)
            || self.network.is_cut(from, to)
            || self.strikes(self.plan.common.snapshot_failure);
        let (sender, outcome) = std::sync::mpsc::channel();
        if is_lost {
            self.run_state().count("snapshots lost");
        } else {
            self.after(offer, move |world| {
                let arrived = move || sender.send(()).unwrap_or_default();
                world.receive_snapshot((from, to, group), (term, meta, bytes), data, arrived);
                Ok(())
            });
        }
        let (serial, end) = (worker.key.serial(), self.now + offer + data + answer);
        self.in_process(from, end, move |world| {
            let outcome = outcome.try_recv().map_err(|error| error.to_string());
            let sent = Inbound::SnapshotSent {
                to,
                term,
                last,
                outcome,
            };
            world.tell_replica(from, (group, serial), sent);
            Ok(())
        });
        Ok(())
    }

    /// The replica may stop, and be created again, while the data are on their way.
    fn receive_snapshot(
        &mut self,
        (from, to, group): (NodeId, NodeId, GroupId),
        (term, meta, bytes): (Term, SnapshotMeta, Vec<u8>),
        takes: Duration,
        arrived: impl FnOnce() + 'static,
    ) {
        let offered = self.process(to).and_then(|process| {
            let (key, ..) = process.groups.replica(group)?;
            let (_, inbox) = process.groups.driver.inbox.of_group(group)?;
            Some((key.serial(), inbox.receive_snapshot(from, term, meta).ok()?))
        });
        match offered {
            None => {}
            Some((_, SnapshotReceiver::Unneeded)) => arrived(),
            Some((serial, SnapshotReceiver::Wanted(mut incoming))) => {
                self.in_process(to, self.now + takes, move |world| {
                    let written = incoming.write_all(&bytes);
                    if let Ok(meta) = written.and_then(|()| internal::complete(incoming)) {
                        let received = Inbound::SnapshotReceived { from, term, meta };
                        world.tell_replica(to, (group, serial), received);
                        arrived();
                    }
                    Ok(())
                });
            }
        }
    }
}
