//! Runs the host's log: on a thread of its own, or on the event loop if the store never blocks.

use std::io;

use tokio::sync::mpsc;

use super::blocking_sync::RuntimeLoan;
use super::disk_space::WrittenBytes;
use super::threads::{Reports, Threads};
use crate::host::log::HostLog;
use crate::host::work::{LogJob, Report};
use crate::node::clock::Clock;

pub(super) enum Log {
    InPlace(HostLog),
    /// With the jobs of the present turn. The thread ends when this is dropped, after its last job.
    Thread(Vec<LogJob>, mpsc::UnboundedSender<Vec<LogJob>>),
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
        threads.start("log", move |reports| {
            run(log, queue, &clock, written, loan.as_ref(), reports);
        })?;
        Ok(Self::Thread(Vec::new(), jobs))
    }

    pub(super) fn push(&mut self, job: LogJob) {
        match self {
            Self::InPlace(log) => log.push(job),
            Self::Thread(jobs, _) => jobs.push(job),
        }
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
        if let Self::Thread(jobs, thread) = self
            && !jobs.is_empty()
        {
            // A thread that has failed reports it.
            let _ = thread.send(std::mem::take(jobs));
        }
    }
}

fn run(
    mut log: HostLog,
    mut queue: mpsc::UnboundedReceiver<Vec<LogJob>>,
    clock: &Clock,
    mut written: Option<WrittenBytes>,
    loan: Option<&RuntimeLoan>,
    reports: &Reports,
) {
    // If the event loop has ended, the queue ends as well.
    let report = |done: &mut Vec<Report>| done.drain(..).for_each(|it| drop(reports.send(it)));
    let (mut done, mut next) = (Vec::new(), queue.blocking_recv());

    while let Some(jobs) = next {
        let more = std::iter::from_fn(|| queue.try_recv().ok()).flatten();
        jobs.into_iter().chain(more).for_each(|job| log.push(job));
        if log.has_work() {
            let bytes = log.commit(|| clock.awake(), &mut done);
            written.iter_mut().for_each(|written| written.add(bytes));
        }

        next = match loan {
            _ if log.has_work() => {
                if queue.is_closed() {
                    log.stop_reclaiming();
                }
                report(&mut done);
                Some(Vec::new())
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
