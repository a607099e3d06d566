//! The outcomes of the writes in each quarter of a second.

use std::ops::Range;
use std::time::Duration;

use super::schedule::DEADLINE;

/// The end of a write, as its client sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    InTime,
    /// The server has said that it cannot take the write now.
    Rejected,
    TimedOut,
    /// Any other error, such as a broken connection.
    Failed,
}

#[derive(Default)]
pub(super) struct Timeline(Vec<Slot>);

/// The events within the time of one [`SLOT`].
#[derive(Clone, Default)]
pub(super) struct Slot {
    /// The writes that were due in this slot, and were sent.
    pub(super) offered: u64,
    /// The latencies of those that have succeeded in time, in microseconds.
    pub(super) micros_by_due: Vec<u32>,
    /// The same for the writes that have ended in this slot. The counts below are by the end too.
    pub(super) micros_by_end: Vec<u32>,
    pub(super) rejected: u64,
    pub(super) timed_out: u64,
    pub(super) failed: u64,
    /// The resident memory of the largest server.
    pub(super) memory_kib: u64,
}

pub(super) const SLOT: Duration = Duration::from_millis(250);

impl Timeline {
    /// Records a write that was sent.
    pub(super) fn record(&mut self, due: Duration, end: Duration, outcome: Outcome) {
        self.at(due).offered += 1;

        let latency = end.saturating_sub(due);
        match outcome {
            Outcome::InTime if latency <= DEADLINE => {
                let micros = latency.as_micros().try_into().unwrap_or(u32::MAX);
                self.at(due).micros_by_due.push(micros);
                self.at(end).micros_by_end.push(micros);
            }
            // A busy client may see a response before it sees that the deadline has passed.
            Outcome::InTime | Outcome::TimedOut => self.at(end).timed_out += 1,
            Outcome::Rejected => self.at(end).rejected += 1,
            Outcome::Failed => self.at(end).failed += 1,
        }
    }

    pub(super) fn at(&mut self, time: Duration) -> &mut Slot {
        let index = index(time);
        if self.0.len() <= index {
            self.0.resize_with(index + 1, Slot::default);
        }
        self.0.get_mut(index).expect("the slot exists now")
    }

    /// The slots within `time`, whose ends are multiples of [`SLOT`]. Those after the last event are left out.
    pub(super) fn during(&self, time: &Range<Duration>) -> impl Iterator<Item = &Slot> + Clone {
        self.0.iter().take(index(time.end)).skip(index(time.start))
    }
}

fn index(time: Duration) -> usize {
    let index = time.as_millis() / SLOT.as_millis();
    index.try_into().expect("a run is short")
}
