//! Runs a program's futures without an executor, whose scheduling would not be deterministic.

use std::pin::{Pin, pin};
use std::task::{Context, Poll, Waker};

pub(super) type Task<T> = Pin<Box<dyn Future<Output = T>>>;

/// Polls a future once. Its owner polls it again after a simulated pause, so nothing has to wake it.
pub(crate) fn poll<T>(future: impl Future<Output = T>) -> Option<T> {
    // If the simulator runs within a Tokio task, that task's cooperative budget must not change the
    // run.
    let future = pin!(tokio::task::coop::unconstrained(future));
    match future.poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(output) => Some(output),
        Poll::Pending => None,
    }
}
