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
