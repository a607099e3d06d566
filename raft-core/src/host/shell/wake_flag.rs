//! Tells a task which of its sources have woken it, so that it need not poll all of them on each
//! wake-up.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};

/// The waker of one source. A source is polled until it is pending, and again after it has woken
/// the task.
pub(super) struct WakeFlag {
    shared: Arc<FlagWaker>,
    waker: Waker,
}

struct FlagWaker {
    is_raised: AtomicBool,
    task: Waker,
}

impl WakeFlag {
    /// A raised flag that wakes `task`.
    pub(super) fn new(task: &Waker) -> Self {
        let shared = Arc::new(FlagWaker {
            is_raised: AtomicBool::new(true),
            task: task.clone(),
        });
        let waker = Waker::from(Arc::clone(&shared));
        Self { shared, waker }
    }

    pub(super) fn will_wake(&self, task: &Waker) -> bool {
        self.shared.task.will_wake(task)
    }

    /// Has the source polled next time, without waking the task.
    pub(super) fn raise(&self) {
        self.shared.is_raised.store(true, Ordering::Release);
    }

    /// Polls the source, unless it is known to be pending.
    #[inline]
    pub(super) fn poll<T>(&self, source: impl FnOnce(&mut Context<'_>) -> Poll<T>) -> Option<T> {
        let is_raised = &self.shared.is_raised;
        // Lowered before the poll, so that a wake-up during it is kept.
        if !(is_raised.load(Ordering::Acquire) && is_raised.swap(false, Ordering::AcqRel)) {
            return None;
        }
        let Poll::Ready(value) = source(&mut Context::from_waker(&self.waker)) else {
            return None;
        };
        self.raise();
        Some(value)
    }
}

impl Wake for FlagWaker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        self.is_raised.store(true, Ordering::Release);
        self.task.wake_by_ref();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_polled(flag: &WakeFlag) -> bool {
        flag.poll(|_| Poll::Ready(())).is_some()
    }

    /// Polls a source that is pending, and returns the waker that it was given.
    fn pend(flag: &WakeFlag) -> Waker {
        let mut waker = None;
        flag.poll(|context| {
            waker = Some(context.waker().clone());
            Poll::<()>::Pending
        });
        waker.unwrap()
    }

    #[test]
    fn a_pending_source_is_not_polled_until_it_wakes_the_task() {
        let task = WakeFlag::new(Waker::noop());
        let flag = WakeFlag::new(&pend(&task));
        assert!(is_polled(&flag) && is_polled(&flag));
        let waker = pend(&flag);
        assert!(!is_polled(&flag) && !is_polled(&task));
        waker.wake();
        assert!(is_polled(&flag) && is_polled(&task));
    }

    #[test]
    fn a_wake_up_during_a_poll_is_kept() {
        let flag = WakeFlag::new(Waker::noop());
        flag.poll(|context| {
            context.waker().wake_by_ref();
            Poll::<()>::Pending
        });
        assert!(is_polled(&flag));
    }
}
