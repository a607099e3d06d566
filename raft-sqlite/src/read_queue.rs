//! Runs the reads of tasks on a bounded number of blocking threads.
//!
//! Waking a thread costs more than a point read, so a thread takes all waiting reads before it sleeps again.

use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::{Semaphore, oneshot};

/// Further callers wait outside of the queue, so those that give up leave nothing behind.
const QUEUED_MAX: usize = 1_024;

type Job = Box<dyn FnOnce() + Send>;

pub(crate) struct ReadQueue {
    workers_max: usize,
    room: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    jobs: VecDeque<Job>,
    /// Includes those that wait for a thread.
    workers: usize,
}

/// A place among the workers. It has the queue until its thread begins.
struct Worker(Option<Arc<ReadQueue>>);

impl ReadQueue {
    pub(crate) fn new(workers_max: usize) -> Arc<Self> {
        Arc::new(Self {
            workers_max,
            room: Arc::new(Semaphore::new(QUEUED_MAX)),
            state: Mutex::default(),
        })
    }

    /// Returns the result of `read`, or resumes its panic. `None` if the runtime shuts down first.
    pub(crate) async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let place = Arc::clone(&self.room).acquire_owned().await;
        let (reply, result) = oneshot::channel();
        self.push(Box::new(move || {
            drop(place);
            if !reply.is_closed() {
                // Fails if the caller has given up meanwhile.
                let _ = reply.send(panic::catch_unwind(AssertUnwindSafe(read)));
            }
        }));
        let result = result.await.ok()?;
        Some(result.unwrap_or_else(|payload| panic::resume_unwind(payload)))
    }

    fn push(self: &Arc<Self>, job: Job) {
        let mut state = self.lock();
        state.jobs.push_back(job);
        if state.workers < self.workers_max {
            state.workers += 1;
            drop(state);
            let worker = Worker(Some(Arc::clone(self)));
            tokio::task::spawn_blocking(move || worker.run());
        }
    }

    /// Ends the calling worker if there is no job. Both happen under one lock, so that no job is left without a worker.
    fn next_job(&self) -> Option<Job> {
        let mut state = self.lock();
        let job = state.jobs.pop_front();
        if job.is_none() {
            state.workers -= 1;
        }
        job
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Worker {
    fn run(mut self) {
        let Some(queue) = self.0.take() else { return };
        while let Some(job) = queue.next_job() {
            // Dropping a result that nobody awaits may panic too.
            let _ = panic::catch_unwind(AssertUnwindSafe(job));
        }
    }
}

impl Drop for Worker {
    /// A runtime that shuts down drops the workers that have not begun.
    fn drop(&mut self) {
        let Some(queue) = self.0.take() else { return };
        let mut state = queue.lock();
        state.workers -= 1;
        if state.workers == 0 {
            let abandoned = std::mem::take(&mut state.jobs);
            drop(state);
            drop(abandoned);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::task::{Context, Poll, Waker};

    use super::*;

    fn poll_once<T>(future: impl Future<Output = T>) -> Poll<T> {
        pin!(future).poll(&mut Context::from_waker(Waker::noop()))
    }

    #[tokio::test]
    async fn a_worker_takes_the_waiting_reads_except_those_without_a_caller() {
        let queue = ReadQueue::new(1);
        let (release, released) = mpsc::channel();
        let (note, noted) = mpsc::channel();
        let mut first = pin!(queue.run(move || released.recv().map(|()| tokio::task::id())));
        let mut last = pin!(queue.run(tokio::task::id));
        assert!(poll_once(&mut first).is_pending());
        assert!(poll_once(queue.run(move || note.send(()))).is_pending());
        assert!(poll_once(&mut last).is_pending());
        release.send(()).unwrap();
        assert_eq!(first.await.unwrap().unwrap(), last.await.unwrap());
        assert!(noted.try_recv().is_err());
    }

    #[test]
    fn a_runtime_that_has_shut_down_fails_its_read_and_keeps_no_worker() {
        let runtime = || {
            tokio::runtime::Builder::new_current_thread()
                .build()
                .unwrap()
        };
        let queue = ReadQueue::new(1);
        let ended = runtime().handle().clone();
        assert_eq!(ended.block_on(queue.run(|| 1)), None);
        assert_eq!(runtime().block_on(queue.run(|| 2)), Some(2));
    }
}
