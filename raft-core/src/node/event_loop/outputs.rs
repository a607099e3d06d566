//! Gives the outputs of the replica to the transport and the workers, and does the work that needs no thread.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::EventLoop;
use crate::node::error::StopReason;
use crate::node::replica::output::Output;
use crate::node::status::{SessionMeter, Status};
use crate::node::workers::completion::Completion;
use crate::node::workers::disk_space::DiskSpace;
use crate::node::workers::jobs::Job;
use crate::node::workers::log_reader::{self, ReadJob};
use crate::node::workers::snapshot_worker::SnapshotJob;
use crate::queue::pop_front_if;

impl EventLoop {
    /// Performs one output, or queues it for the end of the turn.
    pub(super) fn perform(&mut self, output: Output) {
        let (replica, transport) = (&self.replica, &self.transport);
        match output {
            Output::Send(message) => {
                replica.with_peer(message.to, |peer| transport.send(peer, message));
            }
            Output::Connect(to) => replica.with_peer(to, |peer| transport.connect(peer)),
            Output::Members(members) => transport.set_members(&members),
            Output::Write(write) => self.workers.log.push(write),
            Output::Fetch(fetch) => self.workers.reader.push(ReadJob::Core(fetch)),
            Output::ReadLog(read, through) => {
                self.workers.reader.push(ReadJob::Subscriber(read, through));
            }
            Output::Apply(job) => self.workers.applier.push(job),
            Output::WriteSnapshot(frozen) => self.give_snapshot_job(SnapshotJob::Write(*frozen)),
            Output::SendSnapshot(delivery) => self.give_snapshot_job(SnapshotJob::Send(delivery)),
            Output::RetainSnapshots { count, through } => {
                self.give_snapshot_job(SnapshotJob::Retain { count, through });
            }
            Output::ClaimSpace(bytes) => {
                if let Some(disk) = &self.workers.disk {
                    disk.claim(bytes);
                }
            }
            // Fails if there is no listener.
            Output::Event(event) => drop(self.shared.events.send(*event)),
            Output::Status(mut status, reply) => {
                self.complete_status(&mut status);
                // Fails if the caller has gone.
                let _ = reply.send(status);
            }
        }
    }

    fn complete_status(&self, status: &mut Status) {
        let shared = &self.shared;
        status.counters.proposals_failed = shared.proposals_failed.load(Ordering::Relaxed);
        status.peer_connections = self.transport.connections();
        status.sessions = shared.session_meter.as_ref().map(SessionMeter::usage);
        status.disk_free = self.workers.disk.as_ref().and_then(DiskSpace::free_bytes);
    }

    pub(super) fn give_snapshot_job(&mut self, job: SnapshotJob) {
        // A thread that has failed reports it as a completion.
        let _ = self.workers.snapshots.send(job);
    }

    /// Writes the log in place. Returns whether there was anything to do.
    pub(super) fn write_log(&mut self) -> bool {
        let Some((writer, queue)) = self.workers.log.work() else {
            return false;
        };
        let began = self.now;
        let done = writer.perform(queue.make_contiguous());
        queue.clear();
        self.read_clock();
        self.complete(match done {
            Ok(persisted) => Completion::Persisted(persisted, self.now.since(began)),
            Err(error) => Completion::Failed(StopReason::Store(Arc::new(error))),
        });
        true
    }

    /// Reads the log in place. Returns whether there was anything to do.
    pub(super) fn read_log(&mut self) -> bool {
        let Some((reader, queue)) = self.workers.reader.work() else {
            return false;
        };
        let wanted = queue.pop_front();
        let done = wanted.and_then(|job| log_reader::perform(reader.as_mut(), job));
        self.read_clock();
        if let Some(completion) = done {
            self.complete(completion);
        }
        true
    }

    /// Applies entries in place. Returns whether there was anything to do.
    pub(super) fn apply(&mut self) -> bool {
        let Some((applier, queue)) = self.workers.applier.work() else {
            return false;
        };
        let jobs = until_blocking(queue);
        let done = applier.perform(jobs);
        self.read_clock();
        self.complete(done.map_or_else(Completion::Failed, Completion::Applied));
        self.lend_if_blocking();
        true
    }

    /// If the next job needs the stores, which may block, sends the machine from the event loop to the
    /// snapshot thread. Later jobs wait.
    fn lend_if_blocking(&mut self) {
        let Some((_, queue)) = self.workers.applier.work() else {
            return;
        };
        if let Some(job) = pop_front_if(queue, Job::may_block)
            && let Some(applier) = self.workers.applier.lend()
        {
            self.give_snapshot_job(SnapshotJob::Perform(applier, job));
        }
    }
}

/// The jobs before the next one that may block.
fn until_blocking(queue: &mut VecDeque<Job>) -> VecDeque<Job> {
    let blocking = queue.iter().position(Job::may_block);
    let rest = queue.split_off(blocking.unwrap_or(queue.len()));
    std::mem::replace(queue, rest)
}
