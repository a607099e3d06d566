//! The simulator's only source of randomness. Each part draws from its own stream of the seed, so a
//! change to one part does not alter the choices of the others.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use rand_core::{Rng, SeedableRng};
use rand_pcg::Pcg64Mcg;

/// The time between two draws of faults, in milliseconds.
const TICK_MILLIS: u64 = 10;
pub(crate) const TICK: Duration = Duration::from_millis(TICK_MILLIS);

/// The part of the simulator that draws from a stream. Two parts with one stream would make the same choices, so that some
/// combinations of faults never occur. The numbers determine the runs of all seeds, so they stay as they are.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Stream {
    Plan = 0,
    Network = 1,
    Workload = 2,
    World = 3,
    TargetedFaults = 6,
    Adversary = 7,
    Priorities = 8,
    Sharpening = 9,
    Mishaps = 10,
    Operator = 11,
    WorkloadModes = 12,
    SnapshotRequestRate = 13,
    SnapshotRequests = 14,
    Connections = 15,
    TamperingRate = 16,
    WorkloadWishes = 17,
    Restores = 18,
    Repairs = 20,
    Wipes = 22,
    Overtaking = 31,
    SnapshotInterval = 34,
    Trial = 40,
    DeposedLeaders = 41,
    MachineDirectories = 42,
    DirectoryFaults = 43,
    ReferenceMachine = 44,
    Idle = 51,
    MixedConfigs = 52,
    Moments = 53,
    RollingOrder = 54,
    Bandwidth = 60,
    BandwidthSettings = 61,
    OldCopies = 62,
    Addresses = 63,
    LastingFault = 64,
    Settings = 65,
    LastPhase = 70,
    LateMessages = 71,
    CorruptMessages = 72,
    SlowQuorum = 73,
    OddSettings = 74,
    Tampering = 75,
    Slowdown = 76,
    Hosting = 80,
    HostingOfHosts = 81,
    ServerFaults = 82,
    Corruption = 83,
    Groups = 84,
    Healing = 85,
    Upgrades = 91,
    UpgradeWaits = 92,
    Driver = 100,
    MistakesPlan = 110,
    Blunders = 111,
    OverloadPlan = 112,
    Overload = 113,
    Programs = 120,
    ProgramPhases = 121,
    Recovery = 147,
    Bursts = 148,
    RestoreDistances = 450,
    StrayStates = 460,
    SelfHealingPlan = 461,
    SelfHealing = 462,
    // Each of these is the first of a range: see `Chance::numbered`.
    Server = 1_000,
    Wal = 2_000,
    Config = 3_000,
}

/// A deterministic generator of random numbers: the same seed always gives the same sequence. A
/// workload must make all its random choices with it.
#[derive(Clone, Debug)]
#[doc(alias = "Rng")]
pub struct Chance(Pcg64Mcg);

impl Chance {
    pub(crate) fn new(seed: u64, stream: Stream) -> Self {
        Self::numbered(seed, stream, 0)
    }

    /// One of a range of streams, such as that of one server.
    pub(crate) fn numbered(seed: u64, first: Stream, number: u64) -> Self {
        Self::mixed(seed, first as u64 + number)
    }

    /// A further stream, whose seed is drawn from this one.
    pub(crate) fn split(&mut self) -> Self {
        Self::mixed(self.number(), 0)
    }

    #[cfg(test)]
    pub(crate) fn of_test(seed: u64) -> Self {
        Self::mixed(seed, 0)
    }

    fn mixed(seed: u64, concern: u64) -> Self {
        // Neighbouring seeds must not give similar streams.
        let mixed = (seed ^ concern.rotate_left(32)).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        Self(Pcg64Mcg::seed_from_u64(
            mixed ^ seed.rotate_left(17) ^ concern,
        ))
    }

    /// Returns a uniformly random number.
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

    /// Returns true with a probability of `per_million` in a million.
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
    pub(crate) fn new(seed: u64, stream: Stream) -> Self {
        Self(Rc::new(RefCell::new(Chance::new(seed, stream))))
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

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::PathBuf;

    #[test]
    fn no_two_places_draw_from_the_same_stream() {
        let mut paths = vec![PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("src")];
        let mut used = BTreeSet::new();

        while let Some(path) = paths.pop() {
            if path.is_dir() {
                paths.extend(fs::read_dir(path).unwrap().map(|item| item.unwrap().path()));
                continue;
            }
            if path.ends_with("rng.rs") {
                continue;
            }

            let source = fs::read_to_string(&path).unwrap();
            for rest in source.split("Stream::").skip(1) {
                let name =
                    String::from_iter(rest.chars().take_while(|letter| letter.is_alphanumeric()));
                let is_variant = name.starts_with(char::is_uppercase);
                assert!(
                    !is_variant || used.insert(name.clone()),
                    "{} reuses the stream {name}: add a variant",
                    path.display()
                );
            }
        }

        assert!(used.contains("Network"), "{used:?}");
    }
}
