//! The part of a plan that sets the rates of faults of disks, clocks and links. It is drawn from
//! its own random numbers, so it does not affect the rest of a seed's plan.

use crate::rng::{Chance, Stream};

/// The faults of disks, clocks and links in one run. Rates are probabilities in a million. In half
/// of the runs all are zero.
#[derive(Clone, Debug, Default)]
pub struct Mishaps {
    /// The rate at which disks have no space left for up to three seconds, for each millisecond.
    pub full_disk: u64,
    /// The rate of writes that return an error.
    pub failing_write: u64,
    /// The rate of fsyncs that return an error.
    pub failing_sync: u64,
    /// The rate at which disks are slow for up to two seconds, for each millisecond.
    pub slow_disk: u64,
    /// The rate at which stored data is corrupted, for each millisecond.
    pub rot: u64,
    /// The rate at which whole disks are lost, for each millisecond.
    pub loss: u64,
    /// The rate at which clocks jump, for each millisecond. Zero if leases rely on the clocks.
    pub clock_jump: u64,
    /// The rate at which links become unstable, for each millisecond.
    pub flapping: u64,
    /// Whether the run may lose or corrupt more disks than Raft tolerates. The group then need not
    /// make progress, but everything that it does must still be correct.
    pub is_beyond_contract: bool,
}

impl Mishaps {
    pub(crate) fn from_seed(seed: u64, lease_reads: bool) -> Self {
        let mut chance = Chance::new(seed, Stream::Mishaps);
        // One seed in ten is quiet, and half of the others have none of these faults.
        if seed % 10 == 9 || chance.coin() {
            return Self::default();
        }
        let (full_disk, failing_write) = (chance.rate(1_000), chance.rate(5_000));
        let (failing_sync, slow_disk) = (chance.rate(5_000), chance.rate(1_000));
        let (rot, loss) = (chance.rate(4_000), chance.rate(2_000));
        let (clock_jump, flapping) = (chance.rate(1_000), chance.rate(500));
        Self {
            full_disk,
            failing_write,
            failing_sync,
            slow_disk,
            rot,
            loss,
            clock_jump: if lease_reads { 0 } else { clock_jump },
            flapping,
            is_beyond_contract: chance.happens(60_000),
        }
    }

    /// Whether nodes may be lost permanently.
    pub(crate) fn do_harm(&self) -> bool {
        self.rot > 0 || self.loss > 0
    }
}
