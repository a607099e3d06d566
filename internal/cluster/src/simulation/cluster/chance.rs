//! The seeded random numbers of a simulated run.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::group_name::mix;

/// A stream of random numbers, which tasks may share.
pub(super) struct Chance(AtomicU64);

impl Chance {
    pub(super) fn new(seed: u64) -> Self {
        Self(mix(seed).into())
    }

    pub(super) fn number(&self) -> u64 {
        mix(self.0.fetch_add(1, Ordering::Relaxed))
    }

    /// A random number below `end`, or zero if `end` is zero.
    pub(super) fn below(&self, end: u64) -> u64 {
        self.number().checked_rem(end).unwrap_or(0)
    }

    pub(super) fn one_in(&self, count: u64) -> bool {
        self.below(count) == 0
    }

    pub(super) fn millis_below(&self, end: u64) -> Duration {
        Duration::from_millis(self.below(end))
    }

    pub(super) fn pick<T>(&self, from: impl IntoIterator<Item = T>) -> Option<T> {
        from.into_iter().max_by_key(|_| self.number())
    }
}
