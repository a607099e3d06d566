//! The work that may block: log writes and reads, the state machine, snapshots and the disk check. This file
//! passes each job to its thread, or runs it on the event loop.

pub(crate) mod applier;
pub(super) mod blocking_sync;
pub(crate) mod completion;
pub(super) mod disk_space;
pub(crate) mod jobs;
pub(crate) mod log_reader;
pub(crate) mod log_writer;
mod replacing;
pub(super) mod replay_start;
pub(crate) mod snapshot_worker;
mod spooling;
pub(super) mod threads;

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use tokio::sync::mpsc;

use self::applier::Applier;
use self::blocking_sync::RuntimeLoan;
use self::completion::Completion;
use self::disk_space::DiskSpace;
use self::jobs::Job;
use self::log_reader::ReadJob;
use self::log_writer::LogWriter;
use self::snapshot_worker::{SnapshotJob, SnapshotWorker};
use self::threads::Threads;
use super::clock::Clock;
use super::error::StopReason;
use crate::consensus::Write;
use crate::store::LogReader;

/// All work that may block. Each kind has a thread of its own, or is done on the event loop if it does not
/// block.
pub(super) struct Workers {
    pub(super) log: Worker<LogWriter, Write>,
    pub(super) reader: Worker<Box<dyn LogReader>, ReadJob>,
    pub(super) applier: Worker<Box<Applier>, Job>,
    /// This is always a thread.
    pub(super) snapshots: mpsc::UnboundedSender<SnapshotJob>,
    /// `None` if the free space of the disk is not watched.
    pub(super) disk: Option<DiskSpace>,
}

impl Workers {
    /// Starts the threads that are needed.
    pub(super) fn start(
        mut log: LogWriter,
        reader: Box<dyn LogReader>,
        mut applier: Applier,
        snapshots: SnapshotWorker,
        disk_reserve: u64,
        clock: Clock,
        threads: &mut Threads,
    ) -> io::Result<Self> {
        let store = Arc::clone(&snapshots.snapshots) as _;
        let disk = DiskSpace::watch(store, disk_reserve, threads)?;
        let (snapshot_jobs, queue) = mpsc::unbounded_channel();
        threads.start("snapshots", move |done| {
            snapshot_worker::run(&snapshots, queue, done);
        })?;
        let (log, reader) = if log.may_block() {
            let (writes, queue) = mpsc::unbounded_channel();
            let mut written = disk.as_ref().map(DiskSpace::written_bytes);
            let write = move |writes: Vec<Write>| {
                let began = clock.now();
                match log.perform(&writes) {
                    Ok(persisted) => {
                        let took = clock.now().since(began);
                        if let Some(written) = &mut written {
                            written.add(&writes);
                        }
                        Ok(Completion::Persisted(persisted, took))
                    }
                    Err(error) => Err(StopReason::Store(Arc::new(error))),
                }
            };
            let loan = threads.take_loan();
            threads.start("log", move |done| run(queue, done, loan.as_ref(), write))?;
            let (fetches, queue) = mpsc::unbounded_channel();
            threads.start("reader", move |done| log_reader::run(reader, queue, done))?;
            (Worker::to_thread(writes), Worker::to_thread(fetches))
        } else {
            (Worker::in_place(log), Worker::in_place(reader))
        };
        let applier = if applier.may_block() {
            let (jobs, queue) = mpsc::unbounded_channel();
            let apply = move |jobs| applier.perform(jobs).map(Completion::Applied);
            threads.start("apply", move |done| run(queue, done, None, apply))?;
            Worker::to_thread(jobs)
        } else {
            Worker::in_place(Box::new(applier))
        };
        Ok(Self {
            log,
            reader,
            applier,
            snapshots: snapshot_jobs,
            disk,
        })
    }

    /// Gives the work of a turn to the threads.
    pub(super) fn hand_off(&mut self) {
        self.log.hand_off();
        self.reader.hand_off();
        self.applier.hand_off();
    }
}

/// The log thread and the apply thread: takes all queued jobs, and reports once. A failure is the last
/// report. With a `loan`, the thread runs the event loop while it waits for jobs.
fn run<Job>(
    mut queue: mpsc::UnboundedReceiver<Vec<Job>>,
    completions: &mpsc::UnboundedSender<Completion>,
    loan: Option<&RuntimeLoan>,
    mut perform: impl FnMut(Vec<Job>) -> Result<Completion, StopReason>,
) {
    // If the event loop has ended, the queue ends as well.
    let report = |completion| drop(completions.send(completion));
    let mut next = queue.blocking_recv();
    while let Some(mut jobs) = next {
        while let Ok(more) = queue.try_recv() {
            jobs.extend(more);
        }
        next = match (perform(jobs), loan) {
            (Err(reason), _) => return report(Completion::Failed(reason)),
            (Ok(done), None) => {
                report(done);
                queue.blocking_recv()
            }
            (Ok(done), Some(loan)) => {
                // From inside the runtime, the report needs no call to the system.
                let received = loan.between_writes(async {
                    report(done);
                    queue.recv().await
                });
                // The last writes of an event loop that has ended are still performed.
                received.unwrap_or_else(|| queue.blocking_recv())
            }
        };
    }
}

/// Collects jobs during one turn of the event loop.
///
/// A thread gets the jobs of a turn together, with one wake-up. In place, they wait until the end of the
/// turn.
pub(super) struct Worker<State, Job> {
    queue: VecDeque<Job>,
    place: Place<State, Job>,
}

enum Place<State, Job> {
    /// `None` while the worker is lent.
    Here(Option<State>),
    Thread(mpsc::UnboundedSender<Vec<Job>>),
}

impl<State, Job> Worker<State, Job> {
    /// The event loop does the work itself.
    pub(super) fn in_place(worker: State) -> Self {
        Self {
            queue: VecDeque::new(),
            place: Place::Here(Some(worker)),
        }
    }

    /// A thread does the work.
    pub(super) fn to_thread(sender: mpsc::UnboundedSender<Vec<Job>>) -> Self {
        Self {
            queue: VecDeque::new(),
            place: Place::Thread(sender),
        }
    }

    /// Adds a job.
    pub(super) fn push(&mut self, job: Job) {
        self.queue.push_back(job);
    }

    /// The worker and its jobs, if the event loop does the work, the worker is not lent, and there are
    /// jobs.
    pub(super) fn work(&mut self) -> Option<(&mut State, &mut VecDeque<Job>)> {
        match &mut self.place {
            Place::Here(Some(worker)) if !self.queue.is_empty() => Some((worker, &mut self.queue)),
            Place::Here(_) | Place::Thread(_) => None,
        }
    }

    /// Lends the worker. Its jobs wait.
    pub(super) fn lend(&mut self) -> Option<State> {
        match &mut self.place {
            Place::Here(worker) => worker.take(),
            Place::Thread(_) => None,
        }
    }

    /// Returns a lent worker.
    pub(super) fn give_back(&mut self, worker: State) {
        if let Place::Here(place) = &mut self.place {
            *place = Some(worker);
        }
    }

    /// Gives all jobs to the thread, if there is one.
    pub(super) fn hand_off(&mut self) {
        if let Place::Thread(sender) = &self.place
            && !self.queue.is_empty()
        {
            // A thread that has failed reports it as a completion.
            let _ = sender.send(std::mem::take(&mut self.queue).into());
        }
    }
}
