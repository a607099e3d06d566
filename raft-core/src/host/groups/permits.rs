//! A bounded number of permits, each of which expires. So work that hangs delays other work only for a while.

use std::collections::BTreeSet;

use crate::node::requests::request::ReplicaKey;
use crate::time::Timestamp;

/// The holder keeps the time at which its permit expires.
#[derive(Debug)]
pub(super) struct Permits {
    held: BTreeSet<(Timestamp, usize)>,
    max: usize,
}

impl Permits {
    pub(super) fn new(max: usize) -> Self {
        let held = BTreeSet::new();
        Self { held, max }
    }

    pub(super) fn len(&self) -> usize {
        self.held.len()
    }

    pub(super) fn has_room(&self) -> bool {
        self.held.len() < self.max
    }

    /// The time at which there is room at the latest.
    pub(super) fn room_at(&self) -> Timestamp {
        let first = self.held.first().filter(|_| !self.has_room());
        first.map_or(Timestamp::ZERO, |(expires, _)| *expires)
    }

    /// Replaces the holder's permit by one that expires at this time.
    pub(super) fn take(&mut self, key: ReplicaKey, permit: &mut Option<Timestamp>, at: Timestamp) {
        self.give_back(key, permit);
        self.held.insert((*permit.insert(at), key.index()));
    }

    pub(super) fn give_back(&mut self, key: ReplicaKey, permit: &mut Option<Timestamp>) {
        if let Some(expires) = permit.take() {
            self.held.remove(&(expires, key.index()));
        }
    }

    pub(super) fn expire(&mut self, now: Timestamp) {
        while self
            .held
            .first()
            .is_some_and(|(expires, _)| *expires <= now)
        {
            self.held.pop_first();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_holder_has_one_permit_until_it_is_given_back_or_expires() {
        let (mut permits, at) = (Permits::new(2), Timestamp::from_millis);
        let [one, other] = [0, 1].map(ReplicaKey::first_at);
        let (mut of_one, mut of_other) = (None, None);
        permits.take(one, &mut of_one, at(10));
        permits.take(one, &mut of_one, at(20));
        assert_eq!((permits.len(), permits.room_at()), (1, Timestamp::ZERO));
        permits.take(other, &mut of_other, at(30));
        permits.expire(at(19));
        assert_eq!((permits.has_room(), permits.room_at()), (false, at(20)));
        permits.expire(at(20));
        // A permit that has expired frees nothing a second time.
        permits.give_back(one, &mut of_one);
        assert_eq!((permits.len(), of_one), (1, None));
        permits.give_back(other, &mut of_other);
        assert_eq!(permits.len(), 0);
    }
}
