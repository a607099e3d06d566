//! Lowers the latency of a single writer, by letting the log thread run the event loop between its
//! writes ([`Config::blocking_sync_timeout`](crate::config::Config::blocking_sync_timeout)).
//!
//! A single-threaded Tokio runtime runs on any thread that blocks on it. While the disk is fast,
//! the node's thread *lends* the runtime to the log thread, which then receives an entry, stores it
//! and answers without waking a different thread. The node's thread stands by meanwhile, and takes
//! the runtime back if a write exceeds the timeout.
//!
//! ```text
//! log thread     | loop | write | loop | a slow write ............. | wait | write | loop | write |
//! node's thread  | stands by ............ timeout | loop ........................ | stands by ...
//! ```
//!
//! The node's thread also takes the runtime back when the log thread ends, in whatever way.
//!
//! Nothing else happens on the node during a write, which costs throughput as soon as there is
//! something else to do. So without the setting, the runtime is lent only while the recent commits
//! (batches of writes that the store makes durable together) were [solitary](Commit::is_solitary):
//! fast, with a single entry, and with no reads in between.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::{Condvar, Mutex, RwLock};
use tokio::runtime::Runtime;
use tokio::sync::Notify;

use crate::config::Config;
use crate::replica::clock::Clock;
use crate::time::Timestamp;

/// The node's own runtime, which the node's thread and the log thread run in turns.
pub(super) struct SharedRuntime {
    /// `None` after the shutdown.
    runtime: RwLock<Option<Runtime>>,
    clock: Clock,
    state: Mutex<LoanState>,
    /// Tells the node's thread to stand by.
    lent: Notify,
    /// Wakes the node's thread while it stands by.
    changed: Condvar,
}

#[derive(Default)]
struct LoanState {
    /// Whether it is the log thread's turn to run the runtime.
    is_lent: bool,
    is_writing: bool,
    /// The time from which the latest write counts as slow, so that the node's thread takes the
    /// runtime back.
    due: Timestamp,
    /// Whether the node's thread waits without a timeout, because nothing was written for a while.
    is_asleep: bool,
}

/// The log thread's access to the runtime. Dropping it gives the runtime back.
pub(super) struct RuntimeLoan {
    shared: Arc<SharedRuntime>,
    timeout: Duration,
    /// A bit for each of the last 16 commits, set if that commit was solitary. `None` if
    /// `blocking_sync_timeout` is set, because the runtime is then lent whatever the workload.
    solitary: Option<u16>,
}

/// Measurements of one batch of log writes, which decide whether lending the runtime pays off.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Commit {
    /// The number of entries appended.
    pub(super) entries: usize,
    /// Whether the event loop has served reads since the previous commit.
    pub(super) follows_reads: bool,
    pub(super) took: Duration,
}

/// The default of `blocking_sync_timeout`, capped at a fifth of the heartbeat interval. While it
/// stands by, the node's thread wakes up once per timeout.
const DEFAULT_TIMEOUT: Duration = Duration::from_millis(5);
/// A solitary commit is faster than this. In a longer one, the two thread switches that lending
/// saves are not noticeable.
const FAST_COMMIT: Duration = Duration::from_millis(1);
/// The runtime is lent if this many of the last 16 commits were solitary. The rest allow for
/// regular heartbeats, and for an occasional slow fsync.
const SOLITARY_COMMITS_MIN: u32 = 14;

impl Commit {
    /// Whether this commit is typical of a single writer on a fast disk.
    fn is_solitary(self) -> bool {
        self.entries == 1 && !self.follows_reads && self.took < FAST_COMMIT
    }
}

impl SharedRuntime {
    pub(super) fn new(runtime: Runtime) -> Arc<Self> {
        Arc::new(Self {
            runtime: RwLock::new(Some(runtime)),
            clock: Clock::start(),
            state: Mutex::default(),
            lent: Notify::new(),
            changed: Condvar::new(),
        })
    }

    /// Creates the log thread's handle for borrowing the runtime. `None` if `blocking_sync_timeout`
    /// is zero, so that writes must never block the runtime.
    pub(super) fn loan_for(self: &Arc<Self>, config: &Config) -> Option<RuntimeLoan> {
        match config.blocking_sync_timeout {
            Some(Duration::ZERO) => None,
            Some(timeout) => Some(self.loan(timeout)),
            None => {
                let mut loan = self.loan(DEFAULT_TIMEOUT.min(config.heartbeat_interval / 5));
                loan.solitary = Some(0);
                Some(loan)
            }
        }
    }

    /// Creates a handle with which each write of the log thread may block the runtime for
    /// `timeout`.
    fn loan(self: &Arc<Self>, timeout: Duration) -> RuntimeLoan {
        RuntimeLoan {
            shared: Arc::clone(self),
            timeout,
            solitary: None,
        }
    }

    /// Runs `node` to its end, and then shuts the runtime down within `shutdown_max`. Called once,
    /// on the node's thread. While the runtime is lent only its tasks run, and `node` does not.
    pub(super) fn run<T>(&self, node: impl Future<Output = T>, shutdown_max: Duration) -> T {
        let mut node = pin!(node);
        let ended = loop {
            let until_lent = async {
                tokio::select! {
                    biased;
                    ended = &mut node => Some(ended),
                    () = self.lent.notified() => None,
                }
            };
            let turn = self.block_on(until_lent);
            match turn.expect("only this function shuts the runtime down") {
                Some(ended) => break ended,
                None => self.stand_by(),
            }
        };
        let runtime = self.runtime.write().take();
        if let Some(runtime) = runtime {
            runtime.shutdown_timeout(shutdown_max);
        }
        ended
    }

    /// Waits until a write is slow, or the log thread has ended. Frequent writes wake this thread
    /// once for each timeout, and not once for each write.
    fn stand_by(&self) {
        let mut state = self.state.lock();
        while state.is_lent {
            let now = self.clock.now();
            if now < state.due {
                let left = state.due.since(now);
                self.changed.wait_for(&mut state, left);
            } else if state.is_writing {
                state.is_lent = false;
            } else {
                state.is_asleep = true;
                self.changed.wait(&mut state);
            }
        }
    }

    /// Waits for `future`, and runs the tasks meanwhile unless the other thread does. `None` after
    /// the shutdown.
    fn block_on<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let runtime = self.runtime.read();
        Some(runtime.as_ref()?.block_on(future))
    }
}

impl RuntimeLoan {
    /// Records the latest commit, and gives the runtime back if borrowing it no longer pays off.
    pub(super) fn note(&mut self, commit: Commit) {
        let has_paid = self.pays();
        if let Some(solitary) = &mut self.solitary {
            *solitary = *solitary << 1 | u16::from(commit.is_solitary());
        }

        if has_paid && !self.pays() {
            self.give_back();
        }
    }

    /// Whether borrowing the runtime pays off, so that the log thread should wait in
    /// [`Self::between_writes`].
    pub(super) fn pays(&self) -> bool {
        self.solitary
            .is_none_or(|solitary| solitary.count_ones() >= SOLITARY_COMMITS_MIN)
    }

    /// Waits for `next`, from the end of one write to the beginning of the next one. If the write
    /// was fast, this thread runs the runtime meanwhile. `None` if the runtime was shut down;
    /// `next` has not run then.
    ///
    /// `next` must end when the node has ended, because the shutdown waits for it.
    pub(super) fn between_writes<T>(&self, next: impl Future<Output = T>) -> Option<T> {
        self.end_write();
        let next = self.shared.block_on(next);
        self.begin_write();
        next
    }

    fn end_write(&self) {
        let mut state = self.shared.state.lock();
        state.is_writing = false;
        if !state.is_lent && self.shared.clock.now() < state.due {
            state.is_lent = true;
            self.shared.lent.notify_one();
        }
    }

    fn begin_write(&self) {
        let mut state = self.shared.state.lock();
        state.is_writing = true;
        state.due = self.shared.clock.now() + self.timeout;
        let was_asleep = std::mem::take(&mut state.is_asleep);
        drop(state);
        if was_asleep {
            self.shared.changed.notify_one();
        }
    }

    fn give_back(&self) {
        self.shared.state.lock().is_lent = false;
        self.shared.changed.notify_one();
    }
}

impl Drop for RuntimeLoan {
    fn drop(&mut self) {
        self.give_back();
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;
    use std::thread;

    use tokio::runtime::{Builder, Handle};
    use tokio::sync::oneshot;

    use super::*;

    const TEST_TIMEOUT: Duration = Duration::from_secs(60);

    /// Runs a node's thread, and calls `log_thread` on this one.
    fn beside_a_node(timeout: Duration, log_thread: impl FnOnce(RuntimeLoan, &Handle)) {
        let runtime = Builder::new_current_thread().enable_time().build().unwrap();
        let handle = runtime.handle().clone();
        let shared = SharedRuntime::new(runtime);
        let (running, ended) = oneshot::channel::<()>();
        thread::scope(|scope| {
            scope.spawn(|| shared.run(ended, TEST_TIMEOUT));
            assert_tasks_run(&handle);
            log_thread(shared.loan(timeout), &handle);
            drop(running);
        });
        assert_eq!(shared.loan(timeout).between_writes(async {}), None);
    }

    /// Makes fast writes until this thread runs the tasks between them. Returns during a write.
    fn write_until_lent(loan: &RuntimeLoan) {
        let runner = || async {
            tokio::spawn(async { thread::current().id() })
                .await
                .unwrap()
        };
        let this = Some(thread::current().id());
        assert!((0..1_000_000).any(|_| loan.between_writes(runner()) == this));
    }

    /// Blocks this thread until another one has run a task.
    fn assert_tasks_run(runtime: &Handle) {
        let (sender, has_run) = mpsc::channel();
        runtime.spawn(async move { sender.send(()) });
        assert_eq!(has_run.recv_timeout(TEST_TIMEOUT), Ok(()));
    }

    const SOLITARY: Commit = Commit {
        entries: 1,
        follows_reads: false,
        took: Duration::from_micros(200),
    };

    fn loan_with(blocking_sync_timeout: Option<Duration>) -> Option<RuntimeLoan> {
        let config = Config {
            blocking_sync_timeout,
            ..Config::default()
        };
        let runtime = Builder::new_current_thread().build().unwrap();
        SharedRuntime::new(runtime).loan_for(&config)
    }

    #[test]
    fn without_a_setting_the_runtime_is_lent_only_for_a_single_writer_on_a_fast_disk() {
        let of_many_writers = Commit {
            entries: 2,
            ..SOLITARY
        };
        let beside_readers = Commit {
            follows_reads: true,
            ..SOLITARY
        };
        let on_a_slow_disk = Commit {
            took: FAST_COMMIT,
            ..SOLITARY
        };

        for other in [of_many_writers, beside_readers, on_a_slow_disk] {
            let mut loan = loan_with(None).unwrap();
            assert!(!loan.pays());
            (0..16).for_each(|_| loan.note(SOLITARY));
            loan.note(other);
            assert!(loan.pays(), "after one {other:?}");

            loan.shared.state.lock().is_lent = true;
            (0..2).for_each(|_| loan.note(other));
            assert!(!loan.pays(), "after three {other:?}");
            assert!(!loan.shared.state.lock().is_lent);
        }
    }

    #[test]
    fn a_setting_decides_whatever_the_commits_are() {
        assert!(loan_with(Some(Duration::ZERO)).is_none());

        let mut loan = loan_with(Some(DEFAULT_TIMEOUT)).unwrap();
        (0..16).for_each(|_| loan.note(Commit::default()));
        assert!(loan.pays());
    }

    #[test]
    fn tasks_run_during_each_write_that_hangs() {
        beside_a_node(Duration::from_millis(1), |loan, runtime| {
            for _ in 0..100 {
                write_until_lent(&loan);
                assert_tasks_run(runtime);
            }
        });
    }

    #[test]
    fn tasks_run_when_the_first_write_after_a_rest_hangs() {
        beside_a_node(Duration::from_millis(1), |loan, runtime| {
            let rest = || async {
                while matches!(
                    *loan.shared.state.lock(),
                    LoanState {
                        is_lent: true,
                        is_asleep: false,
                        ..
                    }
                ) {
                    thread::yield_now();
                }
                loan.shared.state.lock().is_asleep
            };
            while loan.between_writes(rest()) == Some(false) {}
            assert_tasks_run(runtime);
        });
    }

    /// Timers and sockets are looked at in the same step of the runtime.
    #[test]
    fn timers_fire_between_writes_that_follow_each_other_at_once() {
        beside_a_node(2 * TEST_TIMEOUT, |loan, runtime| {
            write_until_lent(&loan);
            let never = std::future::pending::<()>();
            let timer = async { tokio::time::timeout(Duration::from_millis(1), never).await };
            let timer = runtime.spawn(timer);
            let mut writes = (0..1_000_000).map(|_| write_until_lent(&loan));
            assert!(writes.any(|()| timer.is_finished()));
        });
    }

    #[test]
    fn tasks_run_as_soon_as_the_log_thread_has_ended() {
        beside_a_node(2 * TEST_TIMEOUT, |loan, runtime| {
            write_until_lent(&loan);
            drop(loan);
            assert_tasks_run(runtime);
        });
    }
}
