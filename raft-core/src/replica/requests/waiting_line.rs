//! A queue of callers that still serves some of them in time under overload.
//!
//! Normally it is first in, first out. But once the wait is longer than the callers' timeout, each
//! would be served just as it gives up, and none would succeed. The queue then prefers *fresh*
//! callers, which have waited for less than a sixth of that timeout. The others are served when no
//! fresh one waits.
//!
//! The queue is not told the timeout. It takes the longest wait after which a caller has recently
//! given up. Two exceptions protect callers with longer timeouts, such as a bulk load:
//! - A caller that has waited longer than that timeout is served first.
//! - The calls of one task keep their order, whoever gives up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::runtime::Handle;
use tokio::task;

use crate::time::Timestamp;

/// Callers that wait for their turn, each with a `T`.
#[derive(Debug)]
pub(crate) struct WaitingLine<T> {
    callers: BTreeMap<QueueTicket, (Origin, T)>,
    /// The callers by origin, so that none overtakes an earlier one from the same task.
    ordered: BTreeSet<(Origin, QueueTicket)>,
    next_serial: u64,
    /// The number of callers that the queue has served.
    served: u64,
    /// `None` until a caller has given up.
    timeout: Option<Timeout>,
}

/// Identifies a caller in the queue. Sorted by arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct QueueTicket {
    pub(crate) since: Timestamp,
    serial: u64,
    /// The number of callers that the queue had served when this one joined.
    served: u64,
}

/// The task or thread that a call comes from. The calls of one origin keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Origin {
    /// A Tokio task.
    Task(task::Id),
    /// A thread that blocks on a Tokio runtime, with a number of its own.
    Thread(u64),
    /// All calls from threads without a runtime, because a different executor may move its task between them.
    NoRuntime,
    /// A call that has no order with any other.
    Unordered,
}

/// The callers' timeout, as estimated from the longest wait after which one has recently given up.
#[derive(Clone, Copy, Debug)]
struct Timeout {
    waited: Duration,
    last_seen: Timestamp,
    /// When such a caller last gave up because the queue was too long.
    last_overlong: Timestamp,
}

/// A caller is fresh for the timeout divided by this. A caller that is skipped at the end of a peak
/// must wait for all fresh ones, and then for those that arrive meanwhile. With a divisor of 3 and
/// a load of half the capacity, that would take about its whole timeout.
const FRESH_PARTS: u32 = 6;

/// Skipped callers may give up although first in, first out would have served everybody in time. So
/// a queue that has not been too long for this many timeouts returns to that order. Under slight
/// overload, each such attempt wastes the work of about one timeout.
const SKIPPING_TIMEOUTS_MAX: u32 = 4;

/// The longest time that the queue's owner takes to notice that a caller has left.
pub(crate) const NOTICED_WITHIN: Duration = Duration::from_millis(50);

impl Origin {
    /// The origin of the calling code.
    #[inline]
    pub fn current() -> Self {
        task::try_id().map_or_else(Self::outside_of_task, Self::Task)
    }

    fn outside_of_task() -> Self {
        static NEXT_THREAD: AtomicU64 = AtomicU64::new(0);
        thread_local! {
            static THREAD: u64 = NEXT_THREAD.fetch_add(1, Ordering::Relaxed);
        }

        match Handle::try_current() {
            Ok(_) => Self::Thread(THREAD.with(|number| *number)),
            Err(_) => Self::NoRuntime,
        }
    }
}

impl QueueTicket {
    /// Sorts before all others.
    pub(crate) const FIRST: Self = Self::first_since(Timestamp::ZERO);

    const fn first_since(since: Timestamp) -> Self {
        Self {
            since,
            serial: 0,
            served: 0,
        }
    }
}

impl<T> WaitingLine<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.callers.is_empty()
    }

    /// The place of the caller that has waited longest.
    pub(crate) fn oldest(&self) -> Option<QueueTicket> {
        self.callers.keys().next().copied()
    }

    /// The callers from `place` on, in the order of their arrival.
    pub(crate) fn iter_from(&self, place: QueueTicket) -> impl Iterator<Item = (QueueTicket, &T)> {
        self.callers
            .range(place..)
            .map(|(place, (_, caller))| (*place, caller))
    }

    pub(crate) fn join(&mut self, origin: Origin, caller: T, now: Timestamp) -> QueueTicket {
        let place = QueueTicket {
            since: now,
            serial: self.next_serial,
            served: self.served,
        };
        self.next_serial += 1;

        self.callers.insert(place, (origin, caller));
        if origin != Origin::Unordered {
            self.ordered.insert((origin, place));
        }
        place
    }

    /// The caller whose turn it is. It stays in the line.
    pub(crate) fn next(&self, now: Timestamp) -> Option<(QueueTicket, &T)> {
        let (place, (origin, _)) = self.preferred(now)?;
        let earlier = self.first_ordered(*origin).unwrap_or(*place);
        self.iter_from(earlier.min(*place)).next()
    }

    /// Removes a caller to serve it. `None` if it is not in the queue.
    pub(crate) fn serve(&mut self, place: QueueTicket) -> Option<T> {
        let caller = self.remove(place)?;
        self.served += 1;
        Some(caller)
    }

    /// Removes a caller that has left, or whose deadline has passed. `None` if it is not in the
    /// queue.
    pub(crate) fn give_up(&mut self, place: QueueTicket, now: Timestamp) -> Option<T> {
        let is_overlong = self.callers.len() as u64 > self.served - place.served;
        let caller = self.remove(place)?;
        self.learn(now.since(place.since), is_overlong, now);
        Some(caller)
    }

    /// Updates the estimated timeout for a caller that was served so late that it gave up
    /// afterwards.
    pub(crate) fn note_late_turn(&mut self, place: QueueTicket, now: Timestamp) {
        self.learn(now.since(place.since), true, now);
    }

    fn remove(&mut self, place: QueueTicket) -> Option<T> {
        let (origin, caller) = self.callers.remove(&place)?;
        self.ordered.remove(&(origin, place));
        Some(caller)
    }

    /// Updates the estimated timeout, because a caller has given up. `is_overlong` says that more
    /// callers are waiting than were served during that caller's wait.
    fn learn(&mut self, waited: Duration, is_overlong: bool, now: Timestamp) {
        let known = self.recent_timeout(now);
        if known.is_some_and(|known| known.waited > limit(waited)) {
            return; // An impatient caller says nothing about the others.
        }

        let last_overlong = is_overlong
            .then_some(now)
            .or(known.map(|known| known.last_overlong));
        self.timeout = last_overlong.map(|last_overlong| Timeout {
            waited: known.map_or(waited, |known| known.waited.max(waited)),
            last_seen: now,
            last_overlong,
        });
    }

    fn preferred(&self, now: Timestamp) -> Option<(&QueueTicket, &(Origin, T))> {
        let oldest = self.callers.first_key_value()?;
        let waited = now.since(oldest.0.since);
        let timeout = self.recent_timeout(now).map(|timeout| timeout.waited);
        let Some(timeout) = timeout.filter(|timeout| waited <= limit(*timeout)) else {
            return Some(oldest);
        };

        let fresh = QueueTicket::first_since(now.before(timeout / FRESH_PARTS));
        let oldest_fresh = self.callers.range(fresh..).next();
        oldest_fresh.or_else(|| self.callers.last_key_value())
    }

    fn first_ordered(&self, origin: Origin) -> Option<QueueTicket> {
        let (other, place) = self.ordered.range((origin, QueueTicket::FIRST)..).next()?;
        (*other == origin).then_some(*place)
    }

    /// The estimated timeout, unless it is outdated. While the queue is too long, some caller gives
    /// up at least once in each timeout.
    fn recent_timeout(&self, now: Timestamp) -> Option<Timeout> {
        self.timeout.filter(|timeout| {
            let span = limit(timeout.waited);
            now.since(timeout.last_seen) <= span
                && now.since(timeout.last_overlong) <= SKIPPING_TIMEOUTS_MAX * span
        })
    }
}

/// A caller that has waited longer than this must have a longer timeout than one that gave up after
/// `waited`.
fn limit(waited: Duration) -> Duration {
    waited + waited / 4 + 2 * NOTICED_WITHIN
}

impl<T> Default for WaitingLine<T> {
    fn default() -> Self {
        Self {
            callers: BTreeMap::new(),
            ordered: BTreeSet::new(),
            next_serial: 0,
            served: 0,
            timeout: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Timestamp {
        Timestamp::from_millis(millis)
    }

    fn new_task() -> Origin {
        Origin::Task(tokio::spawn(async {}).id())
    }

    /// Each caller is named by the time of its arrival, and has a task of its own.
    fn line_of(arrivals: &[u64]) -> WaitingLine<u64> {
        let mut line = WaitingLine::default();
        for arrival in arrivals {
            line.join(new_task(), *arrival, at(*arrival));
        }
        line
    }

    fn give_up(line: &mut WaitingLine<u64>, arrival: u64, now: u64) {
        let first = QueueTicket::first_since(at(arrival));
        let (place, _) = line.iter_from(first).next().unwrap();
        assert_eq!(line.give_up(place, at(now)), Some(arrival));
    }

    fn served(mut line: WaitingLine<u64>, now: u64) -> Vec<u64> {
        let mut order = Vec::new();
        while let Some((place, _)) = line.next(at(now)) {
            order.extend(line.serve(place));
        }
        assert!(line.ordered.is_empty());
        order
    }

    #[tokio::test]
    async fn callers_keep_their_order_however_long_they_wait() {
        assert_eq!(served(line_of(&[0, 1, 9_000]), 60_000), [0, 1, 9_000]);
    }

    #[tokio::test]
    async fn after_a_caller_has_given_up_those_with_time_left_go_first() {
        let mut line = line_of(&[0, 100, 1_000, 2_550, 2_900]);
        give_up(&mut line, 0, 3_000);
        assert_eq!(served(line, 3_000), [2_550, 2_900, 1_000, 100]);
    }

    #[tokio::test]
    async fn a_caller_that_has_outlasted_all_that_gave_up_goes_first() {
        let mut line = line_of(&[0, 2_000, 2_500, 3_900]);
        give_up(&mut line, 2_000, 4_000);
        assert_eq!(served(line, 4_000), [0, 3_900, 2_500]);
    }

    #[tokio::test]
    async fn the_order_of_arrival_returns_when_nobody_gives_up() {
        let mut line = line_of(&[0, 4_000, 4_900]);
        give_up(&mut line, 0, 2_000);
        assert_eq!(served(line, 5_000), [4_000, 4_900]);
    }

    #[tokio::test]
    async fn an_impatient_caller_changes_nothing_for_those_that_wait_longer() {
        let mut line = line_of(&[0, 100, 2_550, 2_600, 2_950]);
        give_up(&mut line, 0, 3_000);
        give_up(&mut line, 2_950, 3_000);
        assert_eq!(served(line, 3_000), [2_550, 2_600, 100]);
    }

    #[tokio::test]
    async fn a_caller_that_leaves_a_short_line_changes_nothing() {
        let mut line = line_of(&[0, 1, 2, 3, 100, 2_900]);
        for arrival in 1..=3 {
            let (place, _) = line
                .iter_from(QueueTicket::first_since(at(arrival)))
                .next()
                .unwrap();
            line.serve(place);
        }

        give_up(&mut line, 0, 3_000);
        assert_eq!(served(line, 3_000), [100, 2_900]);
    }

    #[tokio::test]
    async fn each_thread_that_blocks_on_a_runtime_is_an_origin_of_its_own() {
        let runtime = Handle::current();
        let of_thread = move || {
            (
                Origin::current(),
                runtime.block_on(async { Origin::current() }),
            )
        };
        let (outside, inside) = std::thread::scope(|scope| scope.spawn(of_thread).join().unwrap());

        assert_eq!(outside, Origin::NoRuntime);
        assert!(inside != outside && inside != Origin::current());
    }

    #[tokio::test]
    async fn the_calls_of_a_task_keep_their_order_whoever_gives_up() {
        for origin in [new_task(), Origin::current(), Origin::NoRuntime] {
            for (quitter, expected) in [(0, [1, 500, 1_900]), (1, [500, 1_900, 0])] {
                let mut line = line_of(&[0]);
                for arrival in [1, 500, 1_900] {
                    line.join(origin, arrival, at(arrival));
                }

                give_up(&mut line, quitter, 2_000);
                assert_eq!(served(line, 2_000), expected);
            }
        }
    }
}
