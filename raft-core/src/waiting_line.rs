//! Decides which waiting caller is served next (rule 399).
//!
//! Callers are served in the order of their arrival, until one of them gives up. That shows that the line is longer than its
//! callers' timeout. In the order of arrival each would now be served just as it gives up, and so none would succeed. Therefore the
//! line skips those that have used more than a third of that timeout. They are served when nobody else waits.
//!
//! Two exceptions protect patient callers, such as a bulk load:
//! - A caller that has waited longer than all that gave up is served first.
//! - The calls of one task keep their order, unless one of them gives up.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tokio::task;

use crate::time::Timestamp;

/// Callers that wait for their turn, each with a `T`.
#[derive(Debug)]
pub(crate) struct WaitingLine<T> {
    callers: BTreeMap<Place, (Origin, T)>,
    /// The callers that a later one from the same task must not overtake.
    ordered: BTreeSet<(Origin, Place)>,
    next_serial: u64,
    /// `None` until a caller has given up.
    timeouts: Option<Timeouts>,
}

/// Names a caller. Places are sorted by their arrival.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) since: Timestamp,
    serial: u64,
}

/// The task that has made a call. All calls from outside of a task count as those of one.
pub(crate) type Origin = Option<task::Id>;

/// How long the callers have waited that gave up recently.
#[derive(Clone, Copy, Debug)]
struct Timeouts {
    shortest: Duration,
    longest: Duration,
    last_seen: Timestamp,
}

/// The owner of a line may notice this late that a caller has left.
pub(crate) const NOTICED_WITHIN: Duration = Duration::from_millis(50);

impl Place {
    /// It is before all others.
    pub(crate) const FIRST: Self = Self::first_since(Timestamp::ZERO);

    const fn first_since(since: Timestamp) -> Self {
        Self { since, serial: 0 }
    }
}

impl<T> WaitingLine<T> {
    pub(crate) fn is_empty(&self) -> bool {
        self.callers.is_empty()
    }

    /// The place of the caller that has waited longest.
    pub(crate) fn oldest(&self) -> Option<Place> {
        self.callers.keys().next().copied()
    }

    /// The callers from `place` on, in the order of their arrival.
    pub(crate) fn iter_from(&self, place: Place) -> impl Iterator<Item = (Place, &T)> {
        self.callers
            .range(place..)
            .map(|(place, (_, caller))| (*place, caller))
    }

    pub(crate) fn join(&mut self, origin: Origin, caller: T, now: Timestamp) -> Place {
        let place = Place {
            since: now,
            serial: self.next_serial,
        };
        self.next_serial += 1;

        self.callers.insert(place, (origin, caller));
        self.ordered.insert((origin, place));
        place
    }

    /// The caller whose turn it is. It stays in the line.
    pub(crate) fn next(&self, now: Timestamp) -> Option<(Place, &T)> {
        let (place, (origin, _)) = self.preferred(now)?;
        let earlier = self.first_ordered(*origin).unwrap_or(*place);
        self.iter_from(earlier.min(*place)).next()
    }

    /// Takes a caller that is served. `None` if it is not in the line.
    pub(crate) fn serve(&mut self, place: Place) -> Option<T> {
        let (origin, caller) = self.callers.remove(&place)?;
        self.ordered.remove(&(origin, place));
        Some(caller)
    }

    /// Takes a caller that has left, or whose deadline has passed. `None` if it is not in the line.
    pub(crate) fn give_up(&mut self, place: Place, now: Timestamp) -> Option<T> {
        let (origin, caller) = self.callers.remove(&place)?;
        self.note_departure(origin, place, now);
        Some(caller)
    }

    /// Learns from a caller that has given up, in the line or after its turn.
    pub(crate) fn note_departure(&mut self, origin: Origin, place: Place, now: Timestamp) {
        while let Some(other) = self.first_ordered(origin) {
            self.ordered.remove(&(origin, other));
        }

        let waited = now.since(place.since);
        let known = self.recent_timeouts(now);
        self.timeouts = Some(Timeouts {
            shortest: known.map_or(waited, |it| it.shortest.min(waited)),
            longest: known.map_or(waited, |it| it.longest.max(waited)),
            last_seen: now,
        });
    }

    fn preferred(&self, now: Timestamp) -> Option<(&Place, &(Origin, T))> {
        let oldest = self.callers.first_key_value()?;
        let waited = now.since(oldest.0.since);
        let Some(timeouts) = self.recent_timeouts(now).filter(|it| waited <= it.limit()) else {
            return Some(oldest);
        };

        let fresh = Place::first_since(now.before(timeouts.shortest / 3));
        let oldest_fresh = self.callers.range(fresh..).next();
        oldest_fresh.or_else(|| self.callers.last_key_value())
    }

    fn first_ordered(&self, origin: Origin) -> Option<Place> {
        let (other, place) = self.ordered.range((origin, Place::FIRST)..).next()?;
        (*other == origin).then_some(*place)
    }

    /// While the line is too long, some caller gives up within each span of the callers' timeout.
    fn recent_timeouts(&self, now: Timestamp) -> Option<Timeouts> {
        self.timeouts
            .filter(|it| now.since(it.last_seen) <= it.limit())
    }
}

impl Timeouts {
    /// A caller that has waited longer is more patient than those that gave up.
    fn limit(&self) -> Duration {
        self.longest + self.longest / 4 + 2 * NOTICED_WITHIN
    }
}

impl<T> Default for WaitingLine<T> {
    fn default() -> Self {
        Self {
            callers: BTreeMap::new(),
            ordered: BTreeSet::new(),
            next_serial: 0,
            timeouts: None,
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
        Some(tokio::spawn(async {}).id())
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
        let first = Place::first_since(at(arrival));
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
        let mut line = line_of(&[0, 100, 1_000, 2_100, 2_900]);
        give_up(&mut line, 0, 3_000);
        assert_eq!(served(line, 3_000), [2_100, 2_900, 1_000, 100]);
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
    async fn the_calls_of_a_task_keep_their_order_unless_one_of_them_gives_up() {
        for (quitter, expected) in [(0, [1, 500, 1_900]), (1, [1_900, 500, 0])] {
            let mut line = line_of(&[0]);
            let task = new_task();
            for arrival in [1, 500, 1_900] {
                line.join(task, arrival, at(arrival));
            }

            give_up(&mut line, quitter, 2_000);
            assert_eq!(served(line, 2_000), expected);
        }
    }
}
