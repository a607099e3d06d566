//! The events that are still to happen, by their time and then in the order in which they were scheduled.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use raft_core::time::Timestamp;

use super::Happening;

/// The heap holds only the number of each event's slot, because events are large and costly to move.
#[derive(Default)]
pub(super) struct Timeline {
    order: BinaryHeap<Reverse<(Timestamp, u64, usize)>>,
    slots: Vec<Option<Happening>>,
    free: Vec<usize>,
    scheduled: u64,
}

impl Timeline {
    pub(super) fn schedule(&mut self, at: Timestamp, happening: Happening) {
        let slot = self.free.pop().unwrap_or(self.slots.len());
        match self.slots.get_mut(slot) {
            Some(free) => *free = Some(happening),
            None => self.slots.push(Some(happening)),
        }
        self.scheduled += 1;
        self.order.push(Reverse((at, self.scheduled, slot)));
    }

    /// Takes the next event, if its time is `end` or earlier.
    pub(super) fn next_until(&mut self, end: Timestamp) -> Option<(Timestamp, Happening)> {
        loop {
            let &Reverse((at, _, slot)) = self.order.peek().filter(|first| first.0.0 <= end)?;
            self.order.pop();
            self.free.push(slot);
            if let Some(happening) = self.slots.get_mut(slot).and_then(Option::take) {
                return Some((at, happening));
            }
        }
    }

    pub(super) fn cancel(&mut self, mut is_meant: impl FnMut(&Happening) -> bool) {
        for slot in &mut self.slots {
            slot.take_if(|happening| is_meant(happening));
        }
    }
}
