//! Keeps a replica's blocking jobs in order although they run on a shared thread pool. A replica
//! has one [`Mailbox`] for each kind of worker, and the pool runs a mailbox on one thread at a
//! time.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::pool::{Pool, Task};
use super::threads::Reports;
use crate::host::snapshot_gate::GateGuard;
use crate::host::work::Report;
use crate::node::StopReason;
use crate::node::handle::ReplicaShared;
use crate::replica::api::error::panic_message;
use crate::replica::workers::applier::Applier;
use crate::replica::workers::completion::Completion;
use crate::replica::workers::jobs::Job;
use crate::replica::workers::log_reader::{self, ReadJob};
use crate::store::LogReader;
use crate::transport::Inbox;

/// A part of a replica whose calls may block.
pub(super) trait Worker: Send + 'static {
    type Job: Send;
    /// The worker's name in the error that reports its panic.
    const PLACE: &'static str;

    /// Does the jobs, and reports them. After an error the worker is dropped, and the replica
    /// stops.
    fn perform(&mut self, jobs: Vec<Self::Job>, context: &Context) -> Result<(), StopReason>;
}

/// The data that all workers of a replica share. It is dropped with the last worker, which releases
/// the replica's snapshot store.
pub(super) struct Context {
    pub(super) shared: Arc<ReplicaShared>,
    pub(super) reports: Reports,
    /// The replica's own inbox. `None` for a lone node.
    pub(super) hosted_inbox: Option<Inbox>,
    /// Closes the transport's access to the snapshot store when dropped (see `snapshot_gate`).
    pub(super) gate: Option<GateGuard>,
}

pub(super) struct Mailbox<W: Worker> {
    queue: Mutex<Queue<W::Job>>,
    /// `None` after a job has failed, or the mailbox was closed. The order in the tuple drops the
    /// worker before its context.
    worker: Mutex<Option<(W, Arc<Context>)>>,
}

struct Queue<Job> {
    jobs: Vec<Job>,
    /// Whether this mailbox is queued or running in a pool.
    is_scheduled: bool,
    is_closed: bool,
}

impl<W: Worker> Mailbox<W> {
    pub(super) fn new(worker: W, context: &Arc<Context>) -> Arc<Self> {
        Arc::new(Self {
            queue: Mutex::new(Queue {
                jobs: Vec::new(),
                is_scheduled: false,
                is_closed: false,
            }),
            worker: Mutex::new(Some((worker, Arc::clone(context)))),
        })
    }

    /// Adds jobs after the earlier ones.
    pub(super) fn post(self: &Arc<Self>, jobs: Vec<W::Job>, pool: &mut Pool) {
        self.change(pool, |queue| match queue.jobs.is_empty() {
            true => queue.jobs = jobs,
            false => queue.jobs.extend(jobs),
        });
    }

    /// Drops the worker on a thread of the pool, after its last job.
    pub(super) fn close(self: Arc<Self>, pool: &mut Pool) {
        self.change(pool, |queue| queue.is_closed = true);
    }

    /// Runs `work` on the calling thread. Use it only for a worker that never blocks, and has no
    /// jobs in a pool. `None` if the worker was dropped.
    pub(super) fn in_place<T>(&self, work: impl FnOnce(&mut W) -> T) -> Option<T> {
        self.worker.lock().as_mut().map(|(worker, _)| work(worker))
    }

    fn change(self: &Arc<Self>, pool: &mut Pool, change: impl FnOnce(&mut Queue<W::Job>)) {
        let mut queue = self.queue.lock();
        change(&mut queue);
        if !std::mem::replace(&mut queue.is_scheduled, true) {
            pool.push(Arc::clone(self) as _);
        }
    }
}

impl<W: Worker> Task for Mailbox<W> {
    fn run(&self) -> bool {
        let mut queue = self.queue.lock();
        let (jobs, is_closed) = (std::mem::take(&mut queue.jobs), queue.is_closed);
        drop(queue);

        let mut place = self.worker.lock();
        let mut has_failed = false;
        if let Some((worker, context)) = place.as_mut().filter(|_| !jobs.is_empty()) {
            // `AssertUnwindSafe` holds, because a worker that has panicked is only dropped.
            let done = catch_unwind(AssertUnwindSafe(|| worker.perform(jobs, context)));
            let panicked = |panic: Box<_>| StopReason::Panicked {
                place: W::PLACE,
                message: panic_message(&*panic),
            };
            if let Err(reason) = done.map_err(panicked).flatten() {
                context.complete(Completion::Failed(reason));
                has_failed = true;
            }
        } else {
            drop_guarded(|| drop(jobs));
        }

        let ended = place.take_if(|_| has_failed || is_closed);
        drop(place);
        drop_guarded(|| drop(ended));

        let mut queue = self.queue.lock();
        queue.is_scheduled = !queue.jobs.is_empty() || queue.is_closed != is_closed;
        queue.is_scheduled
    }
}

impl Context {
    pub(super) fn complete(&self, completion: Completion) {
        // Fails if the event loop has ended.
        let _ = self
            .reports
            .send(Report::Completed(self.shared.key, completion));
    }
}

impl Drop for Context {
    fn drop(&mut self) {
        // The store must be closed before anybody hears that the replica is released.
        drop(self.gate.take());
        if self.hosted_inbox.is_none() {
            return self.shared.loan.measure_and_end();
        }
        drop_guarded(|| self.shared.loan.end());
        // Fails if the event loop has ended.
        let _ = self.reports.send(Report::Released(self.shared.key));
    }
}

impl Worker for Applier {
    type Job = Job;
    const PLACE: &'static str = "apply";

    fn perform(&mut self, jobs: Vec<Job>, context: &Context) -> Result<(), StopReason> {
        let progress = Self::perform(self, jobs)?;
        // Once the replica has stopped, the event loop would only drop `progress`. Drop it here
        // instead, because it may hold a snapshot view, whose drop may block.
        if !context.shared.is_closed.load(Ordering::Relaxed) {
            context.complete(Completion::Applied(progress));
        }
        Ok(())
    }
}

impl Worker for Box<dyn LogReader> {
    type Job = ReadJob;
    const PLACE: &'static str = "reader";

    /// Reports each read by itself, so that no caller waits for the reads of others.
    fn perform(&mut self, jobs: Vec<ReadJob>, context: &Context) -> Result<(), StopReason> {
        for job in jobs {
            match log_reader::perform(self.as_mut(), job) {
                Some(Completion::Failed(reason)) => return Err(reason),
                Some(completion) => context.complete(completion),
                None => {}
            }
        }
        Ok(())
    }
}

/// Drops parts of a state machine, and ignores a panic, because its replica has stopped already.
fn drop_guarded(drop_parts: impl FnOnce()) {
    let _ = catch_unwind(AssertUnwindSafe(drop_parts));
}
