//! Runs the reads of async tasks on a bounded number of blocking threads.
//!
//! Waking a thread costs more than a point read, and so does a transaction. So one worker takes all
//! waiting reads, and those that were queued together share a transaction. A further thread stands
//! by, and becomes a worker if a read has waited too long.

use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, MutexGuard};
use raft_core::internal::tasks::go_to_end_of_queue;
use tokio::runtime::{self, Handle};
use tokio::sync::{Semaphore, oneshot};

/// Further callers wait outside of the queue, so those that give up leave nothing behind.
const QUEUED_MAX: usize = 1_024;
/// The time for which a read waits behind others before it gets a thread of its own.
const WAIT_MAX: Duration = Duration::from_millis(2);
/// Beside reads that take this long, waking a thread costs little. So they do not wait for each
/// other.
const LONG_READ: Duration = Duration::from_micros(200);

/// `T` is the transaction that reads may share.
pub(crate) struct ReadQueue<T> {
    workers_max: usize,
    wait_max: Duration,
    room: Arc<Semaphore>,
    /// Each caller holds a clone until it has its result.
    callers: Arc<()>,
    state: Mutex<QueueState<T>>,
}

struct QueueState<T> {
    jobs: VecDeque<Job<T>>,
    /// The number of jobs that have left the queue, and so the position of its first one.
    taken: u64,
    /// Includes those that wait for a thread.
    workers: usize,
    has_standby: bool,
    /// The times at which the workers have taken their current jobs.
    running_since: Vec<Instant>,
    /// Whether the latest job has taken [`LONG_READ`] or more.
    are_reads_long: bool,
}

struct Job<T> {
    queued_at: Instant,
    /// That of its caller.
    runtime: Handle,
    run: Run<T>,
}

type Run<T> = Box<dyn FnOnce(&mut WorkerState<T>, &ReadQueue<T>) + Send>;

/// The state that a worker keeps from one read to the next.
struct WorkerState<T> {
    transaction: Option<T>,
    /// The jobs before this position were queued before the transaction began. A later one could
    /// miss a commit in it.
    until: u64,
    /// The time at which the worker has taken its current job.
    running_since: Option<Instant>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Worker,
    /// A thread and no timer, because a caller's runtime may have none.
    Standby,
}

/// A worker or standby that was requested, and whose thread has not started yet.
struct Vacancy<T: 'static> {
    /// `None` once the thread has begun.
    queue: Option<Arc<ReadQueue<T>>>,
    role: Role,
    runtime: runtime::Id,
}

/// Finds a thread for the queued jobs when it is dropped, and so also if a caller gives up.
struct Unattended<'a, T: 'static> {
    queue: &'a Arc<ReadQueue<T>>,
    runtime: Handle,
}

impl<T: 'static> ReadQueue<T> {
    pub(crate) fn new(workers_max: usize) -> Arc<Self> {
        Self::with_wait_max(workers_max, WAIT_MAX)
    }

    fn with_wait_max(workers_max: usize, wait_max: Duration) -> Arc<Self> {
        let state = QueueState {
            jobs: VecDeque::new(),
            taken: 0,
            workers: 0,
            has_standby: false,
            running_since: Vec::new(),
            are_reads_long: false,
        };

        Arc::new(Self {
            workers_max,
            wait_max,
            room: Arc::new(Semaphore::new(QUEUED_MAX)),
            callers: Arc::default(),
            state: Mutex::new(state),
        })
    }

    /// Returns the result of `read`, or resumes its panic. `None` if the runtime shuts down first.
    ///
    /// `read` gets the transaction that an earlier read has left, if that began after this one was
    /// queued.
    pub(crate) async fn run<R: Send + 'static>(
        self: &Arc<Self>,
        read: impl FnOnce(&mut Option<T>) -> R + Send + 'static,
    ) -> Option<R> {
        let place = Arc::clone(&self.room).acquire_owned().await;
        let (reply, result) = oneshot::channel();
        let run: Run<T> = Box::new(move |shared, queue| {
            drop(place);
            if reply.is_closed() {
                return;
            }

            let result = panic::catch_unwind(AssertUnwindSafe(|| read(&mut shared.transaction)));

            // Before the answer, so that a lone read has left nothing open when it returns.
            let is_wanted = queue.lock().taken < shared.until;
            if !is_wanted {
                shared.transaction = None;
            }
            // Fails if the caller has given up meanwhile.
            let _ = reply.send(result);
        });

        let unattended = Unattended {
            queue: self,
            runtime: Handle::current(),
        };
        let caller = Arc::clone(&self.callers);
        let is_alone = Arc::strong_count(&caller) <= 2;
        if self.push(run) == 0 && !is_alone {
            // A barrier releases its reads together. A worker that began now would sleep between
            // any two of them.
            go_to_end_of_queue().await;
        }
        drop(unattended);

        let result = result.await.ok()?;
        Some(result.unwrap_or_else(|payload| panic::resume_unwind(payload)))
    }

    /// Returns the number of workers.
    fn push(&self, run: Run<T>) -> usize {
        let job = Job {
            queued_at: now(),
            runtime: Handle::current(),
            run,
        };

        let mut state = self.lock();
        state.jobs.push_back(job);
        state.workers
    }

    /// Starts a worker unless one may be free soon, and a standby if one of them may have to wait.
    fn attend(self: &Arc<Self>, runtime: &Handle) {
        while let Some(role) = self.next_vacancy() {
            let vacancy = Vacancy {
                queue: Some(Arc::clone(self)),
                role,
                runtime: runtime.id(),
            };
            runtime.spawn_blocking(move || vacancy.fill());

            if role == Role::Standby || self.lock().jobs.len() <= 1 {
                return;
            }
        }
    }

    fn next_vacancy(&self) -> Option<Role> {
        let mut state = self.lock();
        let newest = state
            .jobs
            .back()
            .filter(|_| state.workers < self.workers_max)?;
        let is_slow = |since: &&Instant| newest.queued_at.duration_since(**since) >= self.wait_max;
        let are_all_slow = state.workers == state.running_since.iter().filter(is_slow).count();
        let starting = state.workers - state.running_since.len();

        if are_all_slow || (state.are_reads_long && starting < state.jobs.len()) {
            state.workers += 1;
            Some(Role::Worker)
        } else if !state.has_standby {
            state.has_standby = true;
            Some(Role::Standby)
        } else {
            None
        }
    }

    /// Returns true if the calling thread has become a worker, and false if no job is left.
    fn stand_by(&self) -> bool {
        // It pauses even if no job is left, so that frequent reads start this thread only once in
        // that time.
        let waited = self.lock().waited().unwrap_or_default();
        let mut pause = self.wait_max.saturating_sub(waited);

        loop {
            thread::park_timeout(pause);

            let mut state = self.lock();
            let waited = state.waited().filter(|_| state.workers < self.workers_max);
            match waited {
                Some(waited) if waited < self.wait_max => pause = self.wait_max - waited,
                _ => {
                    state.has_standby = false;
                    state.workers += usize::from(waited.is_some());
                    return waited.is_some();
                }
            }
        }
    }

    fn work(self: &Arc<Self>, mut was_standby: bool) {
        let mut shared = WorkerState {
            transaction: None,
            until: 0,
            running_since: None,
        };

        while let Some(run) = self.next_job(&mut shared) {
            // This job may be slow too.
            if std::mem::take(&mut was_standby) {
                self.attend(&Handle::current());
            }
            // Dropping a result that nobody awaits may panic too.
            let _ = panic::catch_unwind(AssertUnwindSafe(|| run(&mut shared, self)));
        }
    }

    /// Ends the calling worker if there is no job. Both happen under one lock, so that no job is
    /// left without a worker.
    fn next_job(&self, shared: &mut WorkerState<T>) -> Option<Run<T>> {
        let now = now();
        let mut state = self.lock();
        let may_share = state.taken < shared.until;
        let ended = shared.transaction.take_if(|_| !may_share);
        if shared.transaction.is_none() {
            shared.until = state.taken + state.jobs.len() as u64;
        }

        let is_own = |since: &Instant| shared.running_since == Some(*since);
        if let Some(own) = state.running_since.iter().position(is_own) {
            let since = state.running_since.swap_remove(own);
            state.are_reads_long = now.duration_since(since) >= LONG_READ;
        }

        let job = state.jobs.pop_front();
        if job.is_some() {
            shared.running_since = Some(now);
            state.running_since.push(now);
            state.taken += 1;
        } else {
            state.workers -= 1;
        }

        drop(state);
        drop(ended);
        job.map(|job| job.run)
    }

    fn lock(&self) -> MutexGuard<'_, QueueState<T>> {
        self.state.lock()
    }
}

impl<T> QueueState<T> {
    /// The time for which the first job has waited.
    fn waited(&self) -> Option<Duration> {
        self.jobs.front().map(|job| job.queued_at.elapsed())
    }
}

impl<T: 'static> Vacancy<T> {
    fn fill(mut self) {
        let Some(queue) = self.queue.take() else {
            return;
        };

        let is_standby = self.role == Role::Standby;
        if !is_standby || queue.stand_by() {
            queue.work(is_standby);
        }
    }
}

impl<T: 'static> Drop for Vacancy<T> {
    /// A runtime that shuts down drops the work that has not begun.
    fn drop(&mut self) {
        let Some(queue) = self.queue.take() else {
            return;
        };

        let mut state = queue.lock();
        match self.role {
            Role::Worker => state.workers -= 1,
            Role::Standby => state.has_standby = false,
        }

        let jobs = std::mem::take(&mut state.jobs).into_iter();
        let (abandoned, others): (VecDeque<_>, _) =
            jobs.partition(|job| job.runtime.id() == self.runtime);
        state.jobs = others;
        // No position falls, so no job gets a transaction that began before it was queued.
        state.taken += abandoned.len() as u64;

        // The callers on other runtimes have relied on this thread.
        let successor = state.jobs.front().map(|job| job.runtime.clone());
        drop(state);
        drop(abandoned);
        if let Some(runtime) = successor {
            queue.attend(&runtime);
        }
    }
}

impl<T: 'static> Drop for Unattended<'_, T> {
    fn drop(&mut self) {
        self.queue.attend(&self.runtime);
    }
}

#[expect(
    clippy::disallowed_methods,
    reason = "threads wait in real time, also if a test has paused the runtime's clock"
)]
fn now() -> Instant {
    Instant::now()
}

#[cfg(test)]
mod tests;
