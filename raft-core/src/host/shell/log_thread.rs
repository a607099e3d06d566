//! Runs the host's log: on a thread of its own, or on the event loop if the store never blocks.

use std::io;

use tokio::sync::mpsc;

use super::blocking_sync::{Commit, RuntimeLoan};
use super::disk_space::WrittenBytes;
use super::threads::{Reports, Threads};
use crate::host::log::HostLog;
use crate::host::work::{LogJob, Report};
use crate::replica::clock::Clock;
use crate::store::support::fsync_count::FsyncCount;

pub(super) enum Log {
    InPlace(HostLog),
    /// With the jobs of the current turn. The thread ends when this is dropped, after its last job.
    Thread(Jobs, mpsc::UnboundedSender<Jobs>, FsyncCount),
}

/// The jobs of one turn of the event loop.
#[derive(Default)]
pub(super) struct Jobs {
    list: Vec<LogJob>,
    /// Whether the event loop has served reads since it last had jobs.
    follow_reads: bool,
}

impl Log {
    /// Starts the thread. With a `loan`, it runs the event loop while it waits for jobs.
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

    /// The event loop has served reads, which would have waited if it ran on the thread of the log.
    pub(super) fn note_reads(&mut self) {
        if let Self::Thread(jobs, ..) = self {
            jobs.follow_reads = true;
        }
    }

    /// Whether the thread has finished an fsync since the last call. It does not wake the event
    /// loop for that, because only a turn can find the disk stalled, and each turn asks first.
    pub(super) fn has_fsynced(&self) -> bool {
        matches!(self, Self::Thread(.., fsyncs) if fsyncs.take() > 0)
    }

    /// Makes one commit if the event loop does that, and there is work.
    pub(super) fn commit_in_place(&mut self, clock: &Clock, reports: &mut Vec<Report>) {
        if let Self::InPlace(log) = self
            && log.has_work()
        {
            log.commit(|| clock.awake(), reports);
        }
    }

    pub(super) fn has_work_in_place(&self) -> bool {
        matches!(self, Self::InPlace(log) if log.has_work())
    }

    /// Gives the jobs of a turn to the thread, with one wake-up.
    pub(super) fn hand_off(&mut self) {
        if let Self::Thread(jobs, thread, _) = self
            && !jobs.list.is_empty()
        {
            // A thread that has failed reports it.
            let _ = thread.send(std::mem::take(jobs));
        }
    }
}

fn run(
    mut log: HostLog,
    mut queue: mpsc::UnboundedReceiver<Jobs>,
    clock: &Clock,
    mut written: Option<WrittenBytes>,
    mut loan: Option<RuntimeLoan>,
    reports: &Reports,
) {
    // If the event loop has ended, the queue ends as well.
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
                // From inside the runtime, the reports need no call to the system.
                let received = loan.between_writes(async {
                    report(&mut done);
                    queue.recv().await
                });
                // The last writes of an event loop that has ended are still performed.
                received.unwrap_or_else(|| queue.blocking_recv())
            }
            None => {
                report(&mut done);
                queue.blocking_recv()
            }
        };
    }
}
