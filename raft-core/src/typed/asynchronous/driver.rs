//! Polls a machine's futures on the calling thread, and notices the end of their runtime (rule
//! 394).
//!
//! Tokio does not announce a shutdown. It first stops accepting tasks, then drops those that it
//! has, and then lets its timers panic and its sockets fail. A replica must not take such a failure
//! for the result of a command. So the driver spawns a task of its own, and takes its drop as the
//! sign of a shutdown.
//!
//! The runtime may drop a task that the machine awaits before it drops the driver's. So after each
//! wait, the driver first spawns a *probe*: an empty task, which a runtime that is shutting down
//! drops at once. The waker spawns it, because wakers usually run within the runtime, where a new
//! task wakes no thread.

use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::AbortHandle;
use tokio::task::coop::unconstrained;

use crate::state_machine::StateMachineError;

/// Runs `future` on this thread within `runtime`, and blocks until it is complete.
///
/// Use it where the library calls a plain function on one of its own threads: in a
/// [`SnapshotView`](crate::SnapshotView), a [`DigestView`](crate::state_machine::DigestView), a
/// [`RestoreCheck`](crate::state_machine::RestoreCheck), and
/// [`StateMachines::open`](crate::host::StateMachines::open). Unlike `Handle::block_on`, it returns
/// when the runtime is shut down.
///
/// # Errors
/// [`StateMachineError`] if the runtime is shut down. The future is then dropped.
///
/// # Panics
/// If it is called from async code, which can await the future instead.
pub fn block_on<T>(
    runtime: &Handle,
    future: impl Future<Output = T>,
) -> Result<T, StateMachineError> {
    Driver::new(runtime).block_on(future)
}

#[derive(Debug)]
pub(super) struct Driver {
    pub(super) runtime: Handle,
    watch: Arc<EndWatch>,
    /// A task that never completes. It is dropped only when the runtime shuts down, or when this
    /// driver aborts it.
    sentinel: AbortHandle,
}

/// Knows whether a runtime has ended.
#[derive(Debug)]
struct EndWatch {
    runtime: Handle,
    /// Set when the runtime has ended. Each probe that has not run yet has a reference.
    end: Arc<SetOnce<()>>,
}

/// The waker of a machine's future. It probes the runtime, and then wakes the thread.
struct ProbingWaker {
    watch: Arc<EndWatch>,
    is_woken: AtomicBool,
    thread: Waker,
}

/// Lives in a task, and reports the runtime's end if that task is dropped before it calls
/// `dismiss`.
struct Witness(Option<Arc<SetOnce<()>>>);

/// The limit on probes that have not run yet. Otherwise they would pile up in a single-threaded
/// runtime that no thread is driving.
const PROBES_MAX: usize = 1_024;

impl Driver {
    pub(super) fn new(runtime: &Handle) -> Self {
        let end = Arc::new(SetOnce::new());
        let witness = Witness(Some(Arc::clone(&end)));
        let sentinel = runtime.spawn(async move {
            pending::<()>().await;
            drop(witness);
        });

        Self {
            runtime: runtime.clone(),
            watch: Arc::new(EndWatch {
                runtime: runtime.clone(),
                end,
            }),
            sentinel: sentinel.abort_handle(),
        }
    }

    /// Runs `future` to completion. A result or a panic that the runtime's shutdown may have caused
    /// is replaced by an error, because other replicas would not get the same result.
    pub(super) fn block_on<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Result<T, StateMachineError> {
        // No other task shares this thread, so the future need not yield.
        let work = unconstrained(self.until_end(future));

        match catch_unwind(AssertUnwindSafe(|| self.runtime.block_on(work))) {
            Ok(Some(output)) => Ok(output),
            Err(panic) if !self.watch.probe() => resume_unwind(panic),
            Ok(None) | Err(_) => Err(StateMachineError::new(
                "the runtime of the async state machine was shut down: stop the node before its runtime",
            )),
        }
    }

    async fn until_end<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut end = pin!(self.watch.end.wait());
        let thread = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        let signal = Arc::new(ProbingWaker {
            watch: Arc::clone(&self.watch),
            is_woken: AtomicBool::new(true),
            thread,
        });
        let waker = Waker::from(Arc::clone(&signal));
        let mut has_waited = false;

        poll_fn(|context| {
            // Poll the future only after a real wake-up. After a spurious one, no probe was sent.
            let is_woken = signal.is_woken.swap(false, Ordering::AcqRel);
            if self.watch.has_ended() {
                return Poll::Ready(None);
            }
            if is_woken
                && let Poll::Ready(output) = future.as_mut().poll(&mut Context::from_waker(&waker))
            {
                // Probe only if the future has waited. A probe from here wakes one of the runtime's
                // threads, and a machine that never waits should not pay for that.
                let has_ended = self.watch.has_ended() || (has_waited && self.watch.probe());
                return Poll::Ready((!has_ended).then_some(output));
            }

            has_waited = true;
            end.as_mut().poll(context).map(|_| None)
        })
        .await
    }
}

impl EndWatch {
    fn has_ended(&self) -> bool {
        self.end.initialized()
    }

    /// Spawns a probe, and returns whether the runtime has begun to shut down. From then on the
    /// runtime drops each new task at once.
    fn probe(&self) -> bool {
        if Arc::strong_count(&self.end) < PROBES_MAX {
            let witness = Witness(Some(Arc::clone(&self.end)));
            self.runtime.spawn(async move { witness.dismiss() });
        }
        self.has_ended()
    }
}

impl Wake for ProbingWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.watch.probe();
        self.is_woken.store(true, Ordering::Release);
        self.thread.wake_by_ref();
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        self.sentinel.abort();
    }
}

impl Witness {
    fn dismiss(mut self) {
        self.0 = None;
    }
}

impl Drop for Witness {
    fn drop(&mut self) {
        if let Some(end) = &self.0 {
            // Fails if a different witness was first.
            let _ = end.set(());
        }
    }
}
