//! Tells an overload from a crowd of patient clients.
//!
//! Both fill every queue before the handlers. Patient clients are best served by waiting, but a queue that never shrinks spends the
//! deadline of each request in it. So the server stops queueing only after it has seen that the wait fails clients.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// The time for which an overload lasts after its latest sign. Rejections are no sign, or retries would sustain it.
const LASTS: Duration = Duration::from_secs(1);
/// Long enough for the queues to fill again, if the load has not changed.
const RENEWABLE_FOR: Duration = Duration::from_secs(3);
/// The clients that must give up within [`LASTS`]. A single one must not cause the rejection of others.
pub(crate) const DEPARTURES_MIN: usize = 32;

#[derive(Default)]
pub(crate) struct Overload(Mutex<Signs>);

#[derive(Default)]
struct Signs {
    latest: Option<Instant>,
    departures: Departures,
}

/// Counts the clients that have left without their response.
#[derive(Default)]
pub(crate) struct Departures {
    count: usize,
    first: Option<Instant>,
}

impl Overload {
    pub(crate) fn is_current(&self) -> bool {
        is_recent(self.signs().latest)
    }

    /// Notes that a request has waited in vain. That only renews an overload, because patient clients are evicted too.
    pub(crate) fn note_eviction(&self) {
        let mut signs = self.signs();
        if signs
            .latest
            .is_some_and(|latest| latest.elapsed() < RENEWABLE_FOR)
        {
            signs.latest = Some(Instant::now());
        }
    }

    /// Notes that a client of a full server has left without its response.
    pub(crate) fn note_departure(&self) {
        let mut signs = self.signs();
        if signs.departures.add() {
            signs.latest = Some(Instant::now());
        }
    }

    fn signs(&self) -> MutexGuard<'_, Signs> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Departures {
    /// Counts one. Returns whether there have just been many.
    pub(crate) fn add(&mut self) -> bool {
        if !is_recent(self.first) {
            self.first = Some(Instant::now());
            self.count = 0;
        }

        self.count += 1;
        self.count >= DEPARTURES_MIN
    }
}

fn is_recent(time: Option<Instant>) -> bool {
    time.is_some_and(|time| time.elapsed() < LASTS)
}
