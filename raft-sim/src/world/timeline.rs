//! The simulator's event queue. Events are ordered by their time, and then by the order in which
//! they were scheduled, so that a run is deterministic.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use raft_core::time::Timestamp;

/// A priority queue of events. The heap holds only the index of each event's slot, because events
/// are large and costly to move.
pub(crate) struct Timeline<T> {
    order: BinaryHeap<Reverse<QueueKey>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    scheduled: u32,
}

/// The time of an event, its number and its slot, in one integer, which is compared without a branch.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct QueueKey(u128);

impl QueueKey {
    fn new(at: Timestamp, number: u32, slot: usize) -> Self {
        Self(u128::from(at.as_nanos()) << 64 | u128::from(number) << 32 | slot as u128)
    }

    fn at(self) -> Timestamp {
        Timestamp::from_nanos((self.0 >> 64) as u64)
    }

    fn slot(self) -> usize {
        (self.0 & 0xffff_ffff) as usize
    }
}

impl<T> Timeline<T> {
    pub(crate) fn new() -> Self {
        Self {
            order: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            scheduled: 0,
        }
    }

    pub(crate) fn schedule(&mut self, at: Timestamp, event: T) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        match self.slots.get_mut(slot) {
            Some(free) => *free = Some(event),
            None => self.slots.push(Some(event)),
        }
        self.scheduled += 1;
        self.order
            .push(Reverse(QueueKey::new(at, self.scheduled, slot)));
    }

    /// Takes the next event, if its time is `end` or earlier.
    pub(crate) fn next_until(&mut self, end: Timestamp) -> Option<(Timestamp, T)> {
        loop {
            let &Reverse(place) = self.order.peek().filter(|first| first.0.at() <= end)?;
            let slot = place.slot();
            self.order.pop();
            self.free.push(slot);
            if let Some(event) = self.slots.get_mut(slot).and_then(Option::take) {
                return Some((place.at(), event));
            }
        }
    }

    pub(crate) fn cancel(&mut self, mut is_meant: impl FnMut(&T) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|event| is_meant(event));
        }
    }
}
