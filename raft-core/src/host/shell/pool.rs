//! A thread pool that runs only as many threads as its tasks need.
//!
//! Most tasks take microseconds, so one thread does them faster than several could be woken.
//! Further threads are for tasks that block. While tasks wait, one thread stands by. If a task has
//! waited for [`DELAY`], that thread takes it, the threads that are already running count as
//! blocked, and the next thread stands by. So a task that hangs delays the others once.
//!
//! More than the [usual](PoolSize::usual) number of threads would only compete for the disk. So
//! beyond it, a thread is added only when no task has started for [`STUCK`], and that thread ends
//! when it is idle.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::threads::Threads;

/// Work for a pool.
pub(super) trait Task: Send + Sync {
    /// Runs the task. Returns whether it has more to do; it then goes to the back of the queue.
    fn run(&self) -> bool;
}

/// The event loop's handle to a pool. Once it is dropped, the threads empty the queue and end.
pub(super) struct Pool {
    shared: Arc<TaskQueue>,
    /// The tasks pushed in the current iteration of the event loop, which are not queued yet.
    collected: Vec<Arc<dyn Task>>,
}

/// Limits on the number of tasks that run at once.
#[derive(Clone, Copy)]
pub(super) struct PoolSize {
    /// The limit while the queue keeps moving.
    usual: usize,
    /// The limit when tasks are slow or hang.
    max: usize,
}

struct TaskQueue {
    name: &'static str,
    size: PoolSize,
    threads: Threads,
    state: Mutex<QueueState>,
    changed: Condvar,
}

#[derive(Default)]
struct QueueState {
    queue: VecDeque<Arc<dyn Task>>,
    /// The number of tasks that were taken from the queue.
    taken: u64,
    threads: usize,
    /// The number of threads that wait for a task, or are still starting.
    idle: usize,
    /// Whether a thread stands by, to step in if the queued tasks wait too long.
    has_standby: bool,
    /// Incremented whenever the standby thread times out, and so declares all running threads
    /// blocked.
    epoch: u64,
    /// The number of threads that run a task and do not count as blocked, because they took it in
    /// the current epoch.
    active: usize,
    /// The number of threads that run a task, blocked or not.
    running: usize,
    is_closed: bool,
}

/// How long a task may wait before a further thread takes it.
const DELAY: Duration = Duration::from_millis(2);
/// Replaces `DELAY` once the usual number of threads is running.
const STUCK: Duration = Duration::from_millis(10);
/// A thread beyond the usual number ends after this time without a task.
const IDLE_MAX: Duration = Duration::from_secs(1);
const THREADS_MAX: usize = 512;

impl PoolSize {
    pub(super) const fn fixed(max: usize) -> Self {
        Self { usual: max, max }
    }

    /// For tasks that call state machines, so that slow ones do not hold up other groups.
    pub(super) const fn elastic(usual: usize) -> Self {
        Self {
            usual,
            max: THREADS_MAX,
        }
    }
}

impl Pool {
    /// Starts the first thread.
    pub(super) fn start(name: &'static str, size: PoolSize, threads: &Threads) -> io::Result<Self> {
        let shared = Arc::new(TaskQueue {
            name,
            size,
            threads: threads.clone(),
            state: Mutex::default(),
            changed: Condvar::new(),
        });
        if !threads.are_simulated {
            shared.start_thread(&mut shared.state.lock())?;
        }
        let collected = Vec::new();
        Ok(Self { shared, collected })
    }

    /// Adds a task, which begins after [`Pool::hand_off`].
    pub(super) fn push(&mut self, task: Arc<dyn Task>) {
        self.collected.push(task);
    }

    /// Queues the collected tasks for the threads, with one wake-up.
    pub(super) fn hand_off(&mut self) {
        if self.collected.is_empty() {
            return;
        }
        if self.shared.threads.are_simulated {
            for task in self.collected.drain(..) {
                while task.run() {}
            }
        } else {
            let mut state = self.shared.state.lock();
            state.queue.extend(self.collected.drain(..));
            self.shared.summon(state);
        }
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        self.hand_off();
        self.shared.state.lock().is_closed = true;
        self.shared.changed.notify_all();
    }
}

impl TaskQueue {
    fn start_thread(self: &Arc<Self>, state: &mut QueueState) -> io::Result<()> {
        let shared = Arc::clone(self);
        self.threads.start(self.name, move |_| shared.work())?;
        state.threads += 1;
        state.idle += 1;
        Ok(())
    }

    /// Makes sure that a thread takes the waiting tasks, or stands by.
    fn summon(self: &Arc<Self>, mut state: MutexGuard<'_, QueueState>) {
        if state.queue.is_empty() || (state.active > 0 && state.has_standby) {
            return;
        }
        if state.idle > 0 || state.has_standby {
            drop(state);
            self.changed.notify_one();
        } else if state.threads < self.size.max
            && let Err(error) = self.start_thread(&mut state)
        {
            tracing::debug!(%error, pool = self.name, "failed to start a further thread");
        }
    }

    fn work(self: &Arc<Self>) {
        let mut state = self.state.lock();
        state.idle -= 1;
        // A thread that has just finished a task goes on, however many others run.
        let mut is_working = false;
        loop {
            let may_take = is_working || state.active == 0;
            if let Some(task) = may_take.then(|| state.queue.pop_front()).flatten() {
                state = self.run(state, task);
                is_working = true;
            } else if !state.queue.is_empty() && !state.has_standby {
                state = self.stand_by(state);
            } else if state.is_closed {
                return;
            } else {
                is_working = false;
                let Some(woken) = self.await_task(state) else {
                    return;
                };
                state = woken;
            }
        }
    }

    /// Sleeps until woken. Returns `None` if this thread is surplus and has been idle for
    /// `IDLE_MAX`, so that it should end.
    fn await_task<'a>(
        &self,
        mut state: MutexGuard<'a, QueueState>,
    ) -> Option<MutexGuard<'a, QueueState>> {
        let mut has_timed_out = false;
        state.idle += 1;
        if state.threads > self.size.usual {
            has_timed_out = self.changed.wait_for(&mut state, IDLE_MAX).timed_out();
        } else {
            self.changed.wait(&mut state);
        }
        state.idle -= 1;
        if has_timed_out && state.queue.is_empty() && state.threads > self.size.usual {
            state.threads -= 1;
            return None;
        }
        Some(state)
    }

    fn run<'a>(
        self: &'a Arc<Self>,
        mut state: MutexGuard<'a, QueueState>,
        task: Arc<dyn Task>,
    ) -> MutexGuard<'a, QueueState> {
        state.taken += 1;
        state.active += 1;
        state.running += 1;
        let epoch = state.epoch;
        self.summon(state);
        let again = task.run().then_some(task);
        let mut state = self.state.lock();
        state.active -= usize::from(state.epoch == epoch);
        state.running -= 1;
        state.queue.extend(again);
        state
    }

    /// Waits for one delay. If the queue has not advanced enough meanwhile, declares the running
    /// threads blocked, so that this thread may take a task.
    fn stand_by<'a>(&self, mut state: MutexGuard<'a, QueueState>) -> MutexGuard<'a, QueueState> {
        let is_busy = state.running >= self.size.usual;
        let expected = if is_busy { 1 } else { state.queue.len() as u64 };
        let due = state.taken + expected;
        let delay = if is_busy { STUCK } else { DELAY };
        state.has_standby = true;
        let waited = self.changed.wait_for(&mut state, delay);
        state.has_standby = false;
        if waited.timed_out() && state.taken < due {
            state.epoch += 1;
            state.active = 0;
        }
        state
    }
}

#[cfg(test)]
mod tests {
    use std::cell::OnceCell;
    use std::sync::{Barrier, mpsc};

    use super::*;
    use crate::id::NodeId;

    impl<F: Fn() + Send + Sync> Task for F {
        fn run(&self) -> bool {
            self();
            false
        }
    }

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    fn threads() -> Threads {
        Threads::new(NodeId::new(1), tracing::Span::none()).0
    }

    #[test]
    fn tasks_that_block_each_get_a_thread_up_to_the_limit() {
        let (threads, (done, ended)) = (threads(), mpsc::channel());
        let mut pool = Pool::start("test", PoolSize::fixed(8), &threads).unwrap();
        let together = Arc::new(Barrier::new(8));
        for _ in 0..16 {
            let (together, done) = (Arc::clone(&together), done.clone());
            pool.push(Arc::new(move || done.send(together.wait()).unwrap()));
        }
        pool.hand_off();
        for _ in 0..16 {
            ended.recv_timeout(TEST_TIMEOUT).unwrap();
        }
        assert_eq!(pool.shared.state.lock().threads, 8);
        drop(pool);
        threads.join();
    }

    #[test]
    fn a_task_that_hangs_does_not_keep_later_ones_waiting() {
        let (threads, (done, ended)) = (threads(), mpsc::channel());
        let mut pool = Pool::start("test", PoolSize::fixed(2), &threads).unwrap();
        let hangs = Arc::new(Barrier::new(2));
        let hung = Arc::clone(&hangs);
        pool.push(Arc::new(move || _ = hung.wait()));
        for _ in 0..100 {
            let done = done.clone();
            pool.push(Arc::new(move || done.send(()).unwrap()));
            pool.hand_off();
            ended.recv_timeout(TEST_TIMEOUT).unwrap();
        }
        hangs.wait();
        drop(pool);
        threads.join();
    }

    #[test]
    fn threads_beyond_the_usual_number_end_when_they_are_idle() {
        thread_local! {
            static ALIVE: OnceCell<Alive> = const { OnceCell::new() };
        }
        struct Alive(mpsc::Sender<()>);
        impl Drop for Alive {
            fn drop(&mut self) {
                let _ = self.0.send(());
            }
        }
        let threads = threads();
        let (ends, ended) = mpsc::channel();
        let mut pool = Pool::start("test", PoolSize { usual: 2, max: 8 }, &threads).unwrap();
        let together = Barrier::new(8);
        let task = Arc::new(move || {
            ALIVE.with(|alive| _ = alive.get_or_init(|| Alive(ends.clone())));
            together.wait();
        });
        for _ in 0..8 {
            pool.push(task.clone());
        }
        pool.hand_off();
        for _ in 0..6 {
            ended.recv_timeout(TEST_TIMEOUT).unwrap();
        }
        assert_eq!(pool.shared.state.lock().threads, 2);
        drop(pool);
        threads.join();
    }

    #[test]
    fn the_tasks_of_a_dropped_pool_are_still_done() {
        let (threads, (done, ended)) = (threads(), mpsc::channel());
        let mut pool = Pool::start("test", PoolSize::fixed(4), &threads).unwrap();
        for _ in 0..1_000 {
            let done = done.clone();
            pool.push(Arc::new(move || done.send(()).unwrap()));
        }
        drop(pool);
        threads.join();
        assert_eq!(ended.try_iter().count(), 1_000);
    }
}
