//! The part of a plan that limits the speed of links, so that large messages and snapshots take
//! time.

use std::time::Duration;

use crate::rng::{Chance, Stream};

/// The speed of the links in one run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Bandwidth {
    /// The speed of each link for entries and forwarded commands, in bytes a second. If `None`, the size of
    /// a message does not matter, and messages may overtake each other.
    pub entries: Option<u64>,
    /// How long the transfer of a whole snapshot takes, whatever its size. If `None`, each part
    /// takes a random short time.
    pub snapshot_time: Option<Duration>,
}

impl Bandwidth {
    /// One run in three has links with a bandwidth. In half of these a snapshot takes up to a minute.
    pub(crate) fn from_seed(seed: u64) -> Self {
        let mut chance = Chance::new(seed, Stream::Bandwidth);
        if chance.below(3) > 0 {
            return Self::default();
        }
        let entries = 100_000 << chance.below(6);
        let snapshot_time = Duration::from_secs(1 << chance.below(7));
        Self {
            entries: Some(entries),
            snapshot_time: chance.coin().then_some(snapshot_time),
        }
    }

    /// The time that this many bytes of entries take.
    pub(crate) fn time_of(&self, bytes: u64) -> Duration {
        let micros = |rate: u64| bytes.saturating_mul(1_000_000) / rate.max(1);
        Duration::from_micros(self.entries.map_or(0, micros))
    }

    /// The time that a part of a snapshot takes.
    pub(crate) fn time_of_part(&self, part: usize, snapshot: u64) -> Duration {
        let whole = self.snapshot_time.unwrap_or_default();
        let micros = u64::try_from(whole.as_micros()).unwrap_or(u64::MAX);
        Duration::from_micros(micros.saturating_mul(part as u64) / snapshot.max(1))
    }
}
