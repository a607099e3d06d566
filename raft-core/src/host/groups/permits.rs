//! An adaptive limit on concurrent work, such as elections. Each piece of work holds a permit.
//! Permits expire, so work that hangs delays other work only for a while.
//!
//! The number of permits follows the speed of the hosts. With a fixed number, a slow host would
//! begin further work for each permit that expires, and so become slower still, and a fast one
//! would wait for its disk and the network in vain.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::replica::requests::request::ReplicaKey;
use crate::time::Timestamp;

/// A pool of permits. Each holder stores the time at which its permit expires.
#[derive(Debug)]
pub(super) struct Permits {
    /// The expiry time of each permit that is held, with the slot index of its holder.
    held: BTreeSet<(Timestamp, usize)>,
    lifetime: Duration,
    /// The current number of permits. One that is returned promptly raises it by one, and any other
    /// lowers it by one.
    count: usize,
    /// Slow work does not take the count below this, because a slow disk or network needs many
    /// permits. Overload lowers it.
    min: usize,
    max: usize,
}

/// There are at least this many permits, unless the limit is lower.
const COUNT_MIN: usize = 128;
/// Under overload, the minimum falls as far as this.
const OVERLOADED_COUNT_MIN: usize = 4;
/// A permit counts as returned promptly within its lifetime divided by this.
const PROMPT_PART: u32 = 4;

impl Permits {
    pub(super) fn new(max: usize, lifetime: Duration) -> Self {
        Self {
            held: BTreeSet::new(),
            lifetime,
            count: max.min(COUNT_MIN),
            min: max.min(COUNT_MIN),
            max,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.held.len() < self.count
    }

    /// The time at which a permit may be free: that of the next expiry, or zero if one is free now.
    pub(super) fn room_at(&self) -> Timestamp {
        let first = self.held.first().filter(|_| !self.has_room());
        first.map_or(Timestamp::ZERO, |(expires, _)| *expires)
    }

    /// Replaces the holder's permit by a new one.
    pub(super) fn take(&mut self, key: ReplicaKey, permit: &mut Option<Timestamp>, now: Timestamp) {
        self.give_back(key, permit, now);
        let expires = *permit.insert(now + self.lifetime);
        self.held.insert((expires, key.index()));
    }

    pub(super) fn give_back(
        &mut self,
        key: ReplicaKey,
        permit: &mut Option<Timestamp>,
        now: Timestamp,
    ) {
        if let Some(expires) = permit.take()
            && self.held.remove(&(expires, key.index()))
        {
            let took = now.since(expires.before(self.lifetime));
            self.adapt(took <= self.lifetime / PROMPT_PART);
        }
    }

    pub(super) fn expire(&mut self, now: Timestamp) {
        while (self.held.first()).is_some_and(|(expires, _)| *expires <= now) {
            self.held.pop_first();
            self.adapt(false);
        }
    }

    /// To be called with each regular heartbeat between hosts. Overload halves the number of
    /// permits. Without overload, the minimum rises again by one per call.
    pub(super) fn note_load(&mut self, is_overloaded: bool) {
        if is_overloaded {
            self.min = self.max.min(OVERLOADED_COUNT_MIN).max(self.min / 2);
            self.count = self.min.max(self.count / 2);
        } else if self.is_throttled() {
            self.min += 1;
            self.count = self.count.max(self.min);
        }
    }

    /// Drops to the smallest number of permits at once.
    pub(super) fn throttle(&mut self) {
        self.min = self.max.min(OVERLOADED_COUNT_MIN);
        self.count = self.min;
    }

    /// Whether there has been overload lately.
    pub(super) fn is_throttled(&self) -> bool {
        self.min < self.max.min(COUNT_MIN)
    }

    fn adapt(&mut self, was_prompt: bool) {
        self.count = match was_prompt {
            true => self.max.min(self.count.saturating_add(1)),
            false => self.min.max(self.count - 1),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIFETIME: Duration = Duration::from_millis(100);

    #[test]
    fn a_holder_has_one_permit_until_it_is_given_back_or_expires() {
        let (mut permits, at) = (Permits::new(2, LIFETIME), Timestamp::from_millis);
        let [one, other] = [0, 1].map(ReplicaKey::first_at);
        let (mut of_one, mut of_other) = (None, None);
        permits.take(one, &mut of_one, at(0));
        permits.take(one, &mut of_one, at(50));
        assert_eq!((permits.len(), permits.room_at()), (1, Timestamp::ZERO));
        permits.take(other, &mut of_other, at(60));
        permits.expire(at(149));
        assert_eq!((permits.has_room(), permits.room_at()), (false, at(150)));
        permits.expire(at(150));
        // A permit that has expired frees nothing a second time.
        permits.give_back(one, &mut of_one, at(150));
        assert_eq!((permits.len(), of_one), (1, None));
        permits.give_back(other, &mut of_other, at(150));
        assert_eq!(permits.len(), 0);
    }

    #[test]
    fn overload_halves_the_permits_and_they_come_back_one_at_a_time() {
        let mut permits = Permits::new(1_024, LIFETIME);
        let counts = [true, true, true, true, true, true, false, false].map(|is_overloaded| {
            permits.note_load(is_overloaded);
            permits.count
        });
        assert_eq!(counts, [64, 32, 16, 8, 4, 4, 5, 6]);
        for _ in 0..200 {
            permits.note_load(false);
        }
        assert!(permits.count == COUNT_MIN && !permits.is_throttled());
    }

    #[test]
    fn prompt_work_gets_more_permits_and_slow_work_fewer() {
        let (mut permits, mut now) = (Permits::new(1_024, LIFETIME), Timestamp::ZERO);
        let mut round = |millis| {
            let mut holders = Vec::new();
            while permits.has_room() {
                let (key, mut permit) = (ReplicaKey::first_at(holders.len()), None);
                permits.take(key, &mut permit, now);
                holders.push((key, permit));
            }
            now = now + Duration::from_millis(millis);
            permits.expire(now);
            for (key, permit) in &mut holders {
                permits.give_back(*key, permit, now);
            }
            holders.len()
        };
        let counts = [25, 25, 25, 25, 26, 1, 100, 100, 1].map(&mut round);
        assert_eq!(counts, [128, 256, 512, 1_024, 1_024, 128, 256, 128, 128]);
    }
}
