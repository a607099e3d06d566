//! The events that are still to happen, by their time and then in the order in which they were scheduled.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use raft_core::time::Timestamp;

/// The heap holds only the number of each event's slot, because events are large and costly to move.
pub(crate) struct Timeline<T> {
    order: BinaryHeap<Reverse<(Timestamp, u64, usize)>>,
    slots: Vec<Option<T>>,
    free: Vec<usize>,
    scheduled: u64,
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
        self.order.push(Reverse((at, self.scheduled, slot)));
    }

    /// Takes the next event, if its time is `end` or earlier.
    pub(crate) fn next_until(&mut self, end: Timestamp) -> Option<(Timestamp, T)> {
        loop {
            let &Reverse((at, _, slot)) = self.order.peek().filter(|first| first.0.0 <= end)?;
            self.order.pop();
            self.free.push(slot);
            if let Some(event) = self.slots.get_mut(slot).and_then(Option::take) {
                return Some((at, event));
            }
        }
    }

    pub(crate) fn cancel(&mut self, mut is_meant: impl FnMut(&T) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|event| is_meant(event));
        }
    }
}
