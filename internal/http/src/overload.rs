//! Detects overload, so that the server sheds load only when waiting no longer helps.
//!
//! Queue length cannot tell an overload from many clients with long timeouts, because both fill
//! every queue. Such clients are best served by waiting. But a queue that never shrinks uses up the
//! deadline of each request in it, so that none succeeds.
//!
//! The only reliable sign is a *lost* request: its client has left before its turn came. A client
//! that abandons a request which never waited, such as a long poll, is not a sign. After many lost
//! requests the server stops queueing for a while: it rejects requests that find no slot, or find
//! the application's runtime lagging.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use raft_base::erased::boxed;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

/// The number of requests that must be lost within [`LOST_WITHIN`]. A single one must not cause the
/// rejection of others.
pub(crate) const LOST_MIN: usize = 32;
const LOST_WITHIN: Duration = Duration::from_secs(1);
/// How long after the latest sign of overload requests without a slot are rejected at once.
/// Rejections are not a sign, or retries would sustain the overload.
pub(crate) const LASTS: Duration = Duration::from_secs(1);
/// How long after the latest sign the runtime's lag is measured. It is longer than [`LASTS`],
/// because shedding stops the losses, and detecting the overload again costs a whole deadline.
const WATCHED_FOR: Duration = Duration::from_secs(10);
/// The lag above which requests are shed. A request passes the runtime's queue several times, and
/// the sum must leave most of a deadline of a few seconds.
const LAG_MAX: Duration = Duration::from_millis(100);
const WAKE_EVERY: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(crate) struct Overload(Arc<Mutex<Losses>>);

#[derive(Default)]
struct Losses {
    lost: usize,
    counted_since: Option<Instant>,
    /// Set while a task wakes regularly, and so measures the wait for the runtime.
    watch: Option<Watch>,
}

struct Watch {
    woken: Instant,
    latest_sign: Instant,
}

impl Overload {
    pub(crate) fn is_current(&self) -> bool {
        self.lag(LASTS).is_some()
    }

    /// Whether the server is overloaded, and a new request would wait too long for the runtime.
    pub(crate) fn is_runtime_behind(&self) -> bool {
        self.lag(WATCHED_FOR).is_some_and(|lag| lag > LAG_MAX)
    }

    /// Counts a lost request. Call it on the application's runtime.
    pub(crate) fn note_lost_request(&self) {
        let now = Instant::now();
        let mut state = self.0.lock();
        if state
            .counted_since
            .is_none_or(|since| now - since >= LOST_WITHIN)
        {
            state.counted_since = Some(now);
            state.lost = 0;
        }

        state.lost += 1;
        if state.lost < LOST_MIN {
            return;
        }

        if let Some(watch) = &mut state.watch {
            watch.latest_sign = now;
        } else if let Ok(runtime) = Handle::try_current() {
            state.watch = Some(Watch {
                woken: now,
                latest_sign: now,
            });
            drop(state);
            runtime.spawn(boxed(wake_regularly(Arc::clone(&self.0))));
        }
    }

    /// The time since the runtime last ran the measuring task. `None` unless the latest sign of
    /// overload was `within` this time.
    fn lag(&self, within: Duration) -> Option<Duration> {
        let state = self.0.lock();
        let watch = state.watch.as_ref()?;
        let now = Instant::now();
        (now < watch.latest_sign + within).then(|| now - watch.woken)
    }
}

async fn wake_regularly(state: Arc<Mutex<Losses>>) {
    loop {
        sleep(WAKE_EVERY).await;

        let now = Instant::now();
        let mut state = state.lock();
        state
            .watch
            .take_if(|watch| watch.latest_sign + WATCHED_FOR <= now);
        let Some(watch) = &mut state.watch else {
            return;
        };
        watch.woken = now;
    }
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;
    use tokio::time::advance;

    use super::*;

    fn after_losses(requests: usize) -> Overload {
        let overload = Overload::default();
        for _ in 0..requests {
            overload.note_lost_request();
        }
        overload
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_runtime_rejects_requests_only_for_a_while_after_many_were_lost() {
        // Nothing drives it, as if its threads were in handlers.
        let busy = Builder::new_current_thread().build().unwrap();
        let entered = busy.enter();
        let few = after_losses(LOST_MIN - 1);
        let many = after_losses(LOST_MIN);
        drop(entered);
        assert!(!many.is_runtime_behind());

        advance(WATCHED_FOR / 2).await;
        assert!(many.is_runtime_behind() && !few.is_runtime_behind());
        assert!(!many.is_current(), "clients may wait for a place again");

        advance(WATCHED_FOR).await;
        assert!(!many.is_runtime_behind());
        busy.shutdown_background();
    }

    #[tokio::test(start_paused = true)]
    async fn a_runtime_that_keeps_up_rejects_nothing_and_is_left_alone_afterwards() {
        let overload = after_losses(LOST_MIN);
        sleep(10 * LAG_MAX).await;
        assert!(!overload.is_runtime_behind());

        sleep(WATCHED_FOR).await;
        assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
    }
}
