//! Runs the host's log writer (`HostLog`): on a dedicated *log thread*, or on the event loop if the
//! store never blocks.
//!
//! The event loop collects the log jobs of one iteration (a *turn*), and sends them to the thread
//! together. The thread makes the waiting writes durable in batches. A *commit* here is one such
//! batch, and has nothing to do with Raft's commit index.

use std::io;

use tokio::sync::mpsc;

use super::blocking_sync::{Commit, RuntimeLoan};
use super::disk_space::WrittenBytes;
use super::threads::{Reports, Threads};
use crate::host::log::HostLog;
use crate::host::work::{LogJob, Report};
use crate::replica::clock::Clock;
use crate::store::support::fsync_count::FsyncCount;

/// The event loop's handle to the log writer.
pub(super) enum Log {
    /// The store never blocks, so the event loop does the writes itself.
    InPlace(HostLog),
    /// The log thread does the writes. The fields are the jobs collected in the current turn, the
    /// channel to the thread, and the count of its fsyncs. When this is dropped, the thread
    /// finishes its jobs and ends.
    Thread(Jobs, mpsc::UnboundedSender<Jobs>, FsyncCount),
}

/// The jobs of one turn of the event loop.
#[derive(Default)]
pub(super) struct Jobs {
    list: Vec<LogJob>,
    /// Whether the event loop has served client reads since it last sent jobs to the thread.
    follow_reads: bool,
}

impl Log {
    /// Starts the log thread. With a `loan`, this thread may run the Tokio runtime between writes,
    /// which saves a single writer two thread switches (see `blocking_sync`). `written` counts the
    /// written bytes, to trigger measurements of the free disk space.
    pub(super) fn on_thread(
        log: HostLog,
        clock: Clock,
        written: Option<WrittenBytes>,
        loan: Option<RuntimeLoan>,
        threads: &Threads,
    ) -> io::Result<Self> {
        let (jobs, queue) = mpsc::unbounded_channel();
        let fsyncs = FsyncCount::default();
        let of_thread = fsyncs.clone();
        threads.start("log", move |reports| {
            of_thread.attach();
            run(log, queue, &clock, written, loan, reports);
        })?;
        Ok(Self::Thread(Jobs::default(), jobs, fsyncs))
    }

    pub(super) fn push(&mut self, job: LogJob) {
        match self {
            Self::InPlace(log) => log.push(job),
            Self::Thread(jobs, ..) => jobs.list.push(job),
        }
    }

    /// Records that the event loop has served client reads. They would have had to wait for a write
    /// if the log thread were running the runtime, so they count against lending it.
    pub(super) fn note_reads(&mut self) {
        if let Self::Thread(jobs, ..) = self {
            jobs.follow_reads = true;
        }
    }

    /// Whether the log thread has finished an fsync since the last call, which shows that the disk
    /// has not stalled. An fsync need not wake the event loop: stalls are detected only in a turn,
    /// and each turn calls this first.
    pub(super) fn has_fsynced(&self) -> bool {
        matches!(self, Self::Thread(.., fsyncs) if fsyncs.take() > 0)
    }

    /// If there is no log thread, commits one batch of the waiting jobs on the event loop.
    pub(super) fn commit_in_place(&mut self, clock: &Clock, reports: &mut Vec<Report>) {
        if let Self::InPlace(log) = self
            && log.has_work()
        {
            log.commit(|| clock.awake(), reports);
        }
    }

    /// Whether jobs are waiting that the event loop must perform itself.
    pub(super) fn has_work_in_place(&self) -> bool {
        matches!(self, Self::InPlace(log) if log.has_work())
    }

    /// Gives the jobs of a turn to the thread, with one wake-up.
    pub(super) fn hand_off(&mut self) {
        if let Self::Thread(jobs, thread, _) = self
            && !jobs.list.is_empty()
        {
            // Sending fails only if the thread has panicked, which is reported separately.
            let _ = thread.send(std::mem::take(jobs));
        }
    }
}

/// The body of the log thread: takes all queued jobs, commits a batch, and reports the results,
/// until the event loop closes the queue.
fn run(
    mut log: HostLog,
    mut queue: mpsc::UnboundedReceiver<Jobs>,
    clock: &Clock,
    mut written: Option<WrittenBytes>,
    mut loan: Option<RuntimeLoan>,
    reports: &Reports,
) {
    // A failed send can be ignored: the event loop has ended, so `queue` is closed too.
    let report =
        |done: &mut Vec<Report>| done.drain(..).for_each(|report| drop(reports.send(report)));
    let (mut done, mut next) = (Vec::new(), queue.blocking_recv());

    while let Some(jobs) = next {
        let mut commit = Commit::default();
        let more = std::iter::from_fn(|| queue.try_recv().ok());
        for jobs in std::iter::once(jobs).chain(more) {
            commit.follows_reads |= jobs.follow_reads;
            for job in jobs.list {
                if let LogJob::Write(_, write) = &job {
                    commit.entries += write.append.len();
                }
                log.push(job);
            }
        }

        if log.has_work() {
            let began = clock.now();
            let bytes = log.commit(|| clock.awake(), &mut done);
            commit.took = clock.now().since(began);
            written.iter_mut().for_each(|written| written.add(bytes));
        }
        loan.iter_mut().for_each(|loan| loan.note(commit));

        next = match loan.as_ref().filter(|loan| loan.pays()) {
            _ if log.has_work() => {
                if queue.is_closed() {
                    log.stop_reclaiming();
                }
                report(&mut done);
                Some(Jobs::default())
            }
            Some(loan) => {
                // Send the reports from inside the runtime, where waking the event loop needs no
                // system call.
                let received = loan.between_writes(async {
                    report(&mut done);
                    queue.recv().await
                });
                // `None` means that the runtime has shut down. The event loop's last writes must
                // still be performed, so wait for them without the runtime.
                received.unwrap_or_else(|| queue.blocking_recv())
            }
            None => {
                report(&mut done);
                queue.blocking_recv()
            }
        };
    }
}
