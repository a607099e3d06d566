//! Polls a machine's futures on the calling thread, and notices the end of their runtime (rule 394).
//!
//! Tokio does not announce a shutdown. It first stops accepting tasks, then drops those that it has, and then lets its timers
//! panic and its sockets fail. So the drop of a task is the sign.

use std::future::{pending, poll_fn};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};
use std::pin::pin;
use std::sync::Arc;
use std::task::Poll;

use tokio::runtime::Handle;
use tokio::sync::SetOnce;
use tokio::task::AbortHandle;
use tokio::task::coop::unconstrained;

use crate::state_machine::StateMachineError;

/// Runs `future` on this thread within `runtime`, and blocks until it is complete.
///
/// Use it where the library calls a plain function on one of its own threads: in a [`SnapshotView`](crate::SnapshotView), a
/// [`DigestView`](crate::state_machine::DigestView), a [`RestoreCheck`](crate::state_machine::RestoreCheck), and
/// [`StateMachines::open`](crate::host::StateMachines::open). Unlike `Handle::block_on`, it returns when the runtime is shut down.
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
    /// Set when the runtime has ended.
    end: Arc<SetOnce<()>>,
    /// A task that only the end of the runtime, or of this driver, ends.
    sentinel: AbortHandle,
}

/// Sets the end when its task is dropped, unless it was dismissed.
struct Witness(Option<Arc<SetOnce<()>>>);

/// Bounds the tasks in the queue of a single-threaded runtime that nobody drives.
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
            end,
            sentinel: sentinel.abort_handle(),
        }
    }

    /// A result or a panic that the end of the runtime may have caused is replaced by an error, because no other replica has it.
    pub(super) fn block_on<T>(
        &self,
        future: impl Future<Output = T>,
    ) -> Result<T, StateMachineError> {
        // No other task shares this thread, so the future need not yield.
        let work = unconstrained(self.until_end(future));

        match catch_unwind(AssertUnwindSafe(|| self.runtime.block_on(work))) {
            Ok(Some(output)) => Ok(output),
            Err(panic) if !self.is_ending() => resume_unwind(panic),
            Ok(None) | Err(_) => Err(StateMachineError::new(
                "the runtime of the async state machine was shut down: stop the node before its runtime",
            )),
        }
    }

    async fn until_end<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut future = pin!(future);
        let mut end = pin!(self.end.wait());
        let mut has_waited = false;

        poll_fn(|context| {
            // Asking the runtime wakes one of its threads, which a machine that never waits should not pay for.
            let has_ended = || self.end.initialized() || (has_waited && self.is_ending());
            if has_ended() {
                return Poll::Ready(None);
            }
            if let Poll::Ready(output) = future.as_mut().poll(context) {
                return Poll::Ready((!has_ended()).then_some(output));
            }

            has_waited = true;
            end.as_mut().poll(context).map(|_| None)
        })
        .await
    }

    /// The runtime may drop a task that the machine awaits before it drops the sentinel. By then it drops each new task at once.
    fn is_ending(&self) -> bool {
        if Arc::strong_count(&self.end) < PROBES_MAX {
            let witness = Witness(Some(Arc::clone(&self.end)));
            self.runtime.spawn(async move { witness.dismiss() });
        }
        self.end.initialized()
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
