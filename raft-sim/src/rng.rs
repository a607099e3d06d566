//! Random numbers from a seed. Each part of the simulator has a stream of its own, so that a change of one
//! part does not affect the others.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

/// The time between two draws of faults, in milliseconds.
const TICK_MILLIS: u64 = 10;
pub(crate) const TICK: Duration = Duration::from_millis(TICK_MILLIS);

/// A stream of random choices. The same seed always gives the same stream.
#[derive(Clone, Debug)]
#[doc(alias = "Rng")]
pub struct Chance(Pcg64Mcg);

impl Chance {
    pub(crate) fn new(seed: u64, concern: u64) -> Self {
        // Neighbouring seeds must not give similar streams.
        let mixed = (seed ^ concern.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self(Pcg64Mcg::seed_from_u64(
            mixed ^ seed.rotate_left(17) ^ concern,
        ))
    }

    /// Returns any number.
    pub fn number(&mut self) -> u64 {
        self.0.next_u64()
    }

    /// Returns a number below `end`, or zero if `end` is zero.
    pub fn below(&mut self, end: u64) -> u64 {
        self.number() % end.max(1)
    }

    /// Returns a number from `low` to `high`, both included.
    pub fn between(&mut self, low: u64, high: u64) -> u64 {
        low + self.below(high - low + 1)
    }

    /// Returns true with this probability in a million.
    pub fn happens(&mut self, per_million: u64) -> bool {
        self.below(1_000_000) < per_million
    }

    /// Whether something happens in this [`TICK`], given its probability in a million for each millisecond.
    pub(crate) fn is_time_for(&mut self, rate: u64) -> bool {
        rate > 0 && self.happens(rate.saturating_mul(TICK_MILLIS))
    }

    /// Returns true or false with equal probability.
    pub fn coin(&mut self) -> bool {
        self.number() & (1 << 40) != 0
    }

    /// Returns a rate between one in a million and `high`. Every order of magnitude is equally likely, and
    /// the rate is often zero.
    pub(crate) fn rate(&mut self, high: u64) -> u64 {
        if self.coin() {
            return 0;
        }
        high >> self.below(u64::from(high.max(1).ilog2()) + 1)
    }

    /// Returns a duration from `low` to `high`, both included.
    pub fn duration(&mut self, low: Duration, high: Duration) -> Duration {
        let nanos = |duration: Duration| u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX / 2);
        Duration::from_nanos(self.between(nanos(low), nanos(high.max(low))))
    }

    /// Returns one of the elements, each with equal probability. `None` if there are none.
    pub fn pick<'a, T>(&mut self, from: &'a [T]) -> Option<&'a T> {
        let at = usize::try_from(self.below(from.len() as u64)).unwrap_or(0);
        from.get(at)
    }
}

/// A handle to a [`Chance`]. Clones draw from the same stream.
#[derive(Clone, Debug)]
pub(crate) struct SharedChance(Rc<RefCell<Chance>>);

impl SharedChance {
    pub(crate) fn new(seed: u64, concern: u64) -> Self {
        Self(Rc::new(RefCell::new(Chance::new(seed, concern))))
    }

    pub(crate) fn with<T>(&self, draw: impl FnOnce(&mut Chance) -> T) -> T {
        draw(&mut self.0.borrow_mut())
    }

    pub(crate) fn number(&self) -> u64 {
        self.with(Chance::number)
    }

    pub(crate) fn below(&self, end: u64) -> u64 {
        self.with(|chance| chance.below(end))
    }

    pub(crate) fn between(&self, low: u64, high: u64) -> u64 {
        self.with(|chance| chance.between(low, high))
    }

    pub(crate) fn happens(&self, per_million: u64) -> bool {
        self.with(|chance| chance.happens(per_million))
    }

    pub(crate) fn is_time_for(&self, rate: u64) -> bool {
        self.with(|chance| chance.is_time_for(rate))
    }

    pub(crate) fn coin(&self) -> bool {
        self.with(Chance::coin)
    }

    pub(crate) fn duration(&self, low: Duration, high: Duration) -> Duration {
        self.with(|chance| chance.duration(low, high))
    }

    pub(crate) fn pick<'a, T>(&self, from: &'a [T]) -> Option<&'a T> {
        self.with(|chance| chance.pick(from))
    }
}
