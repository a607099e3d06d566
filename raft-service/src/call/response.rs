//! The future of a call.
//!
//! Spawning a task for every write would be slow. So the first caller of a lane polls the lane's retry loop inside its
//! own future, and a single call needs no task and no timer. But that future may be left unpolled, so the loop moves to
//! a task if further calls depend on it, or if the first caller leaves.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use axum::http::StatusCode;
use parking_lot::Mutex;
use raft_admin::server::Problem;
use raft_core::internal::calls::Origin;
use raft_core::node::Applied;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::oneshot;
use tokio::sync::oneshot::error::TryRecvError;
use tokio::time::{Sleep, sleep};

use super::error::CallError;
use super::pending::{Answer, PendingCall};
use super::route::Call;
use crate::boxed::Boxed;

/// The time after which a lane with several calls no longer relies on its first caller.
const HANDED_OVER_AFTER: Duration = Duration::from_millis(1);

/// The future of a call.
pub(crate) struct CallFuture {
    answer: oneshot::Receiver<Answer>,
    driver: Option<Arc<Driver>>,
    timer: Option<Timer>,
}

/// Enforces the deadline of a call that waits behind others in its lane.
pub(super) struct Timer {
    pub(super) deadline: Pin<Box<Sleep>>,
    pub(super) expire: Box<dyn FnOnce() + Send + Sync>,
}

/// The error of a call.
pub(crate) struct CallFailure {
    pub(crate) error: CallError,
    /// Set if an older command may succeed, and is safe to submit.
    pub(crate) place: Option<FallbackSlot>,
}

/// Holds a failed call's position in its lane, so that the command's fallback keeps the order.
pub(crate) struct FallbackSlot(oneshot::Sender<Box<PendingCall>>, CallError);

/// Holds a lane's retry loop while the first caller polls it, with that caller's waker.
pub(super) struct Driver {
    work: Mutex<Option<(Boxed<'static, ()>, Waker)>>,
    runtime: Option<Handle>,
    /// Whether the caller's own runtime may stop being driven while the loop has work left.
    may_fall_idle: bool,
}

impl Driver {
    /// A current-thread runtime runs only while its thread blocks on it. So for a caller on such a runtime, the loop
    /// uses the service's runtime.
    pub(super) fn new(call: &Call, own: Option<Handle>, origin: Origin) -> Self {
        let keeps_running = |own: &Handle| own.runtime_flavor() != RuntimeFlavor::CurrentThread;
        let keeps_running = own.as_ref().is_some_and(keeps_running);
        let lent = (!keeps_running).then(|| call.finder.runtime()).flatten();

        Self {
            work: Mutex::default(),
            may_fall_idle: !keeps_running && !matches!(origin, Origin::Task(_)),
            runtime: lent.or(own),
        }
    }

    pub(super) fn set(&self, work: Boxed<'static, ()>) {
        *self.work.lock() = Some((work, Waker::noop().clone()));
    }

    /// Moves the loop to a task unless it ends soon.
    pub(super) fn watch(self: Arc<Self>) {
        if let Some(runtime) = self.runtime.clone() {
            runtime.spawn(self.take_over());
        }
    }

    /// Returns false if the loop has a task of its own, or had ended before.
    fn poll(&self, context: &mut Context<'_>) -> bool {
        let mut slot = self.work.lock();
        let Some((work, caller)) = &mut *slot else {
            return false;
        };

        let runtime = self.runtime.as_ref().filter(|_| self.may_fall_idle);
        let _timers = runtime.map(Handle::enter);
        match work.as_mut().poll(context) {
            Poll::Ready(()) => *slot = None,
            Poll::Pending => caller.clone_from(context.waker()),
        }
        true
    }

    async fn take_over(self: Arc<Self>) {
        sleep(HANDED_OVER_AFTER).await;
        let taken = self.work.lock().take();
        if let Some((work, caller)) = taken {
            // The first caller no longer polls the loop, so it must register for its answer like the others.
            caller.wake();
            work.await;
        }
    }
}

impl CallFuture {
    pub(super) fn new(
        answer: oneshot::Receiver<Answer>,
        driver: Option<Arc<Driver>>,
        timer: Option<Timer>,
    ) -> Self {
        Self {
            answer,
            driver,
            timer,
        }
    }

    fn poll_answer(&mut self, context: &mut Context<'_>) -> Poll<Option<Answer>> {
        let is_driving = self
            .driver
            .as_ref()
            .is_some_and(|driver| driver.poll(context));
        match self.answer.try_recv() {
            Ok(answer) => return Poll::Ready(Some(answer)),
            Err(TryRecvError::Closed) => return Poll::Ready(None),
            // The answer will be sent within a poll of this future, so it need not wake it.
            Err(TryRecvError::Empty) if is_driving => return Poll::Pending,
            Err(TryRecvError::Empty) => {}
        }

        let is_due = |timer: &mut Timer| timer.deadline.as_mut().poll(context).is_ready();
        if let Some(timer) = self.timer.take_if(is_due) {
            (timer.expire)();
        }
        Pin::new(&mut self.answer).poll(context).map(Result::ok)
    }
}

impl Future for CallFuture {
    type Output = Result<Applied, CallFailure>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let (error, place) = match std::task::ready!(self.poll_answer(context)) {
            Some(Answer::Ended(Ok(applied))) => return Poll::Ready(Ok(applied)),
            Some(Answer::Ended(Err(error))) => (error, None),
            Some(Answer::NeedsFallback(error, place)) => {
                (error.clone(), Some(FallbackSlot(place, error)))
            }
            None => {
                let text = "the runtime of the call has ended: the command may have been applied";
                let problem = Problem::new(StatusCode::SERVICE_UNAVAILABLE, "unknown", &text);
                (problem.into(), None)
            }
        };
        Poll::Ready(Err(CallFailure { error, place }))
    }
}

impl Drop for CallFuture {
    fn drop(&mut self) {
        let Some(driver) = &self.driver else { return };
        self.answer.close();

        // Poll once more, because a spawned task might never run, and the command's sequence number would block the
        // session.
        if driver.may_fall_idle && Handle::try_current().is_ok() && !std::thread::panicking() {
            driver.poll(&mut Context::from_waker(Waker::noop()));
        }

        let work = driver.work.lock().take();
        if let Some(((work, _), runtime)) = work.zip(driver.runtime.as_ref()) {
            runtime.spawn(work);
        }
    }
}

impl FallbackSlot {
    /// Submits the fallback at the position of the command that it replaces.
    ///
    /// # Errors
    /// The error of the replaced command, if the lane has stopped waiting for the fallback.
    pub(crate) fn submit(self, call: Call) -> Result<CallFuture, CallFailure> {
        let Self(lane, error) = self;
        let (mut pending, answer) = PendingCall::new(call);
        pending.outcome = error.outcome();

        lane.send(Box::new(pending))
            .map_err(|_| CallFailure { error, place: None })?;
        Ok(CallFuture::new(answer, None, None))
    }
}
