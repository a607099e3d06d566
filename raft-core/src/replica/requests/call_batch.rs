//! Batches a service's calls before they reach the event loop, so that more of them share a round
//! of messages and an fsync.
//!
//! The event loop starts a round for whatever requests it finds. A server's handlers call it one by
//! one, as far apart as parsing a request takes, so few of them would share a round. Here their
//! calls gather without waking it:
//!
//! - The first caller of a batch yields to the other ready tasks of its runtime. When those add no
//!   further call, the batch is due. So a batch grows with the load, and nothing waits while the
//!   runtime is idle.
//! - That caller may not be scheduled again soon. So callers gather only while the event loop has
//!   promised to take their calls within [`GATHER_MAX`] anyway. It promises that after a batch
//!   during which other callers were waiting.
//!
//! Each call stays a separate request, in the order of arrival, and the event loop handles it like
//! any other.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::task::yield_now;

use super::request::{ReplicaKey, Request};
use crate::time::Timestamp;

/// The longest time that a call waits for further ones. A busy thread parses a few hundred requests
/// in this time, and the cost of one round is small beside that.
const GATHER_MAX: Duration = Duration::from_millis(5);

/// How a call reaches the event loop.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Handover {
    #[default]
    AtOnce,
    InBatch,
}

/// The calls to all replicas of a host that wait for its event loop.
#[derive(Default)]
pub(crate) struct CallBatch {
    state: Mutex<GatheredCalls>,
    /// The number of callers that still wait for an answer, including those of earlier batches.
    callers: AtomicUsize,
}

#[derive(Default)]
struct GatheredCalls {
    calls: Vec<(ReplicaKey, Request)>,
    /// The number of batches that the event loop has taken.
    serial: u64,
    /// Whether the batch is complete, so that the event loop should take it.
    is_due: bool,
    /// Whether the event loop will take the calls in time even if nobody wakes it.
    is_watched: bool,
    is_closed: bool,
    event_loop: Option<Waker>,
    /// Wakes the first caller of the batch, while that caller yields to let further calls arrive.
    gatherer: Option<Waker>,
}

/// A caller that waits for its answer.
pub(crate) struct Caller<'a> {
    batch: &'a CallBatch,
    /// The serial number of the batch, until this caller has gathered it. `None` for all but the first caller.
    gathers: Option<u64>,
}

/// The event loop's end of a batch. Dropping it drops the calls.
pub(crate) struct BatchReceiver {
    batch: Arc<CallBatch>,
    is_due: bool,
    /// The time by which the event loop has promised to take the calls.
    deadline: Option<Timestamp>,
}

impl CallBatch {
    /// Adds a call. `None` if the event loop has ended.
    pub(crate) fn add(&self, key: ReplicaKey, request: Request) -> Option<Caller<'_>> {
        let mut state = self.lock();
        if state.is_closed {
            return None;
        }

        self.callers.fetch_add(1, Ordering::Relaxed);
        state.calls.push((key, request));
        let is_first = state.calls.len() == 1;
        let gathers = (is_first && state.is_watched).then_some(state.serial);
        if is_first && !state.is_watched {
            Self::hand_over(state);
        }

        Some(Caller {
            batch: self,
            gathers,
        })
    }

    fn hand_over(mut state: MutexGuard<'_, GatheredCalls>) {
        state.is_due = true;
        state.gatherer = None;
        let event_loop = state.event_loop.take();

        // The woken thread needs the lock at once.
        drop(state);
        event_loop.into_iter().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, GatheredCalls> {
        self.state.lock()
    }
}

impl Caller<'_> {
    /// Returns when the batch no longer depends on this caller. Await this before the answer.
    pub(crate) async fn gather(&mut self) {
        let mut seen = 0;
        while let Some(serial) = self.gathers {
            let count = self.batch.lock().calls.len();
            if count > seen && self.let_others_run(serial).await {
                seen = count;
            } else {
                self.end_gathering();
            }
        }
    }

    /// Yields until the runtime has run its other tasks and polled its sockets. Returns false if
    /// the event loop has taken the batch.
    async fn let_others_run(&self, serial: u64) -> bool {
        let mut yielded = pin!(yield_now());
        let turn = poll_fn(|context| {
            let mut state = self.batch.lock();
            if state.serial != serial {
                return Poll::Ready(false);
            }

            // A yield never ends if a different executor blocks the runtime's thread, so let the
            // event loop wake this caller too.
            state.gatherer = Some(context.waker().clone());
            drop(state);
            yielded.as_mut().poll(context).map(|()| true)
        });
        turn.await
    }

    fn end_gathering(&mut self) {
        if let Some(serial) = self.gathers.take() {
            let state = self.batch.lock();
            if state.serial == serial {
                CallBatch::hand_over(state);
            }
        }
    }
}

impl Drop for Caller<'_> {
    fn drop(&mut self) {
        self.end_gathering();
        self.batch.callers.fetch_sub(1, Ordering::Relaxed);
    }
}

impl BatchReceiver {
    pub(crate) fn new(batch: Arc<CallBatch>) -> Self {
        Self {
            batch,
            is_due: false,
            deadline: None,
        }
    }

    /// Ready when the batch is complete.
    pub(crate) fn poll_due(&mut self, context: &Context<'_>) -> Poll<()> {
        let mut state = self.batch.lock();
        self.is_due = state.is_due;
        if self.is_due {
            return Poll::Ready(());
        }

        state.event_loop = Some(context.waker().clone());
        Poll::Pending
    }

    /// Whether [`Self::poll_due`] would be ready.
    pub(crate) fn is_due(&self) -> bool {
        self.batch.callers.load(Ordering::Relaxed) > 0 && self.batch.lock().is_due
    }

    /// The time at which [`Self::take`] must be called again.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.deadline
    }

    /// Moves up to `count_max` calls to `requests`, if they have gathered or their time is over.
    #[inline]
    pub(crate) fn take(
        &mut self,
        now: Timestamp,
        count_max: usize,
        requests: &mut Vec<(ReplicaKey, Request)>,
    ) {
        let is_over = self.deadline.is_some_and(|deadline| deadline <= now);
        if !std::mem::take(&mut self.is_due) && !is_over {
            return;
        }

        let mut state = self.batch.lock();
        let count = state.calls.len().min(count_max);
        requests.extend(state.calls.drain(..count));
        state.serial += 1;
        state.is_watched = count > 0 && self.batch.callers.load(Ordering::Relaxed) > 1;
        self.deadline = state.is_watched.then(|| now + GATHER_MAX);

        let gatherer = state.gatherer.take();
        if state.calls.is_empty() {
            state.is_due = false;
            drop(state);
        } else {
            CallBatch::hand_over(state);
        }
        gatherer.into_iter().for_each(Waker::wake);
    }

    /// Rejects further calls, and returns those that wait.
    pub(crate) fn close(&mut self) -> Vec<(ReplicaKey, Request)> {
        let mut state = self.batch.lock();
        state.is_closed = true;
        state.serial += 1;
        state.event_loop = None;
        let calls = std::mem::take(&mut state.calls);
        let gatherer = state.gatherer.take();

        drop(state);
        gatherer.into_iter().for_each(Waker::wake);
        calls
    }
}

impl Drop for BatchReceiver {
    fn drop(&mut self) {
        self.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp::ZERO;

    fn call(batch: &CallBatch) -> Caller<'_> {
        batch.add(ReplicaKey::first_at(0), Request::Turn).unwrap()
    }

    /// The number of calls that a turn of the event loop takes.
    fn turn(receiver: &mut BatchReceiver, now: Timestamp) -> usize {
        let _ = receiver.poll_due(&Context::from_waker(Waker::noop()));
        let mut requests = Vec::new();
        receiver.take(now, 100, &mut requests);
        requests.len()
    }

    /// A batch whose event loop has just taken two calls.
    fn watched() -> (Arc<CallBatch>, BatchReceiver) {
        let batch = Arc::new(CallBatch::default());
        let mut receiver = BatchReceiver::new(Arc::clone(&batch));

        let callers = [call(&batch), call(&batch)];
        assert_eq!(turn(&mut receiver, NOW), 2);
        drop(callers);
        (batch, receiver)
    }

    #[test]
    fn a_single_caller_waits_for_nothing() {
        let batch = Arc::new(CallBatch::default());
        let mut receiver = BatchReceiver::new(Arc::clone(&batch));

        for _ in 0..3 {
            let _caller = call(&batch);
            assert_eq!(turn(&mut receiver, NOW), 1);
            assert_eq!(receiver.deadline(), None);
        }
    }

    #[tokio::test]
    async fn a_batch_is_due_when_the_runtime_adds_no_further_call() {
        let (batch, mut receiver) = watched();
        tokio::spawn(async move {
            for _ in 0..20 {
                // Each look at the sockets finds two requests.
                for batch in [Arc::clone(&batch), Arc::clone(&batch)] {
                    tokio::spawn(async move { call(&batch).gather().await });
                }
                yield_now().await;
            }
        });

        poll_fn(|context| receiver.poll_due(context)).await;
        assert_eq!(turn(&mut receiver, NOW), 40);
    }

    #[test]
    fn calls_are_taken_in_time_although_their_first_caller_gets_no_turn() {
        let (batch, mut receiver) = watched();
        let callers = [call(&batch), call(&batch)];
        assert_eq!(turn(&mut receiver, NOW), 0);
        assert_eq!(receiver.deadline(), Some(NOW + GATHER_MAX));
        assert_eq!(turn(&mut receiver, NOW + GATHER_MAX), 2);
        drop(callers);

        // An idle event loop sets no timer, so the next call must wake it.
        assert_eq!(turn(&mut receiver, NOW + 2 * GATHER_MAX), 0);
        assert_eq!(receiver.deadline(), None);
        let _caller = call(&batch);
        assert!(receiver.is_due());
    }

    #[test]
    fn a_first_caller_that_gives_up_holds_back_no_other() {
        let (batch, receiver) = watched();
        let first = call(&batch);
        let _second = call(&batch);
        assert!(!receiver.is_due());

        drop(first);
        assert!(receiver.is_due());
    }

    #[test]
    fn a_large_batch_takes_several_turns_without_a_pause() {
        let (batch, mut receiver) = watched();
        drop(Vec::from_iter((0..250).map(|_| call(&batch))));

        let taken = [(); 4].map(|()| turn(&mut receiver, NOW));
        assert_eq!(taken, [100, 100, 50, 0]);
    }

    #[test]
    fn the_end_of_the_event_loop_leaves_no_call_behind() {
        let (batch, receiver) = watched();
        let (reply, mut answer) = tokio::sync::oneshot::channel();
        let key = ReplicaKey::first_at(0);
        let _caller = batch.add(key, Request::DismissHealings(reply));

        drop(receiver);
        assert!(answer.try_recv().is_err() && answer.is_terminated());
        assert!(batch.add(key, Request::Turn).is_none());
    }
}
