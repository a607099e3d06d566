//! Keeps the queue of the application's runtime short while clients give up.
//!
//! Handlers that compute wait in that queue, long before the server is full. It serves the oldest first, so in an overload each
//! request would spend its whole deadline there. A task that wakes regularly shows how long the queue is. While that task is
//! overdue, new requests are rejected, which empties the queue quickly.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::overload::Departures;
use crate::boxed;

/// A request passes the queue several times, and all of them together must leave most of a deadline of seconds.
const LAG_MAX: Duration = Duration::from_millis(100);
const WAKE_EVERY: Duration = Duration::from_millis(20);
/// The time for which the runtime is watched after clients have given up. Then patient clients may fill the queue again.
const WATCHED_FOR: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct RuntimeLag(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    departures: Departures,
    /// `None` unless the task runs.
    watch: Option<Watch>,
}

struct Watch {
    woken: Instant,
    until: Instant,
}

impl RuntimeLag {
    /// Whether a new request of a client should be rejected.
    pub(crate) fn is_too_long(&self) -> bool {
        let state = lock(&self.0);
        state.watch.as_ref().is_some_and(|watch| {
            let now = Instant::now();
            now < watch.until && now - watch.woken > LAG_MAX
        })
    }

    /// Notes that a client has left without its response. Call it on the application's runtime.
    pub(crate) fn note_departure(&self) {
        let mut state = lock(&self.0);
        if !state.departures.add() {
            return;
        }

        let now = Instant::now();
        let until = now + WATCHED_FOR;
        if let Some(watch) = &mut state.watch {
            watch.until = until;
        } else if let Ok(runtime) = Handle::try_current() {
            state.watch = Some(Watch { woken: now, until });
            drop(state);
            runtime.spawn(boxed(wake_regularly(Arc::clone(&self.0))));
        }
    }
}

async fn wake_regularly(state: Arc<Mutex<State>>) {
    loop {
        sleep(WAKE_EVERY).await;

        let now = Instant::now();
        let mut state = lock(&state);
        state.watch.take_if(|watch| watch.until <= now);
        let Some(watch) = &mut state.watch else {
            return;
        };
        watch.woken = now;
    }
}

fn lock(state: &Mutex<State>) -> MutexGuard<'_, State> {
    state.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use tokio::runtime::Builder;
    use tokio::time::advance;

    use super::*;
    use crate::overload::DEPARTURES_MIN;

    fn after_departures(clients: usize) -> RuntimeLag {
        let lag = RuntimeLag::default();
        for _ in 0..clients {
            lag.note_departure();
        }
        lag
    }

    #[tokio::test(start_paused = true)]
    async fn a_busy_runtime_rejects_requests_only_for_a_while_after_many_clients_have_given_up() {
        // Nothing drives it, as if its threads were in handlers.
        let busy = Builder::new_current_thread().build().unwrap();
        let entered = busy.enter();
        let few = after_departures(DEPARTURES_MIN - 1);
        let many = after_departures(DEPARTURES_MIN);
        drop(entered);
        assert!(!many.is_too_long());

        advance(10 * LAG_MAX).await;
        assert!(many.is_too_long() && !few.is_too_long());

        advance(WATCHED_FOR).await;
        assert!(!many.is_too_long());
        busy.shutdown_background();
    }

    #[tokio::test(start_paused = true)]
    async fn a_runtime_that_keeps_up_rejects_nothing_and_is_left_alone_afterwards() {
        let lag = after_departures(DEPARTURES_MIN);
        sleep(10 * LAG_MAX).await;
        assert!(!lag.is_too_long());

        sleep(WATCHED_FOR).await;
        assert_eq!(Handle::current().metrics().num_alive_tasks(), 0);
    }
}
