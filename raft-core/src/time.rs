//! The two kinds of time: [`Timestamp`], the local monotonic clock, which the protocol gets as an
//! argument, and [`ClusterTime`], which is replicated in the log.

use std::fmt;
use std::ops::Add;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A reading of one process's monotonic clock, in nanoseconds since an arbitrary start.
///
/// Timestamps of two processes must not be compared; none is ever sent or stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Timestamp(u64);

/// The group's own time, in microseconds. Leaders stamp it into entries.
///
/// It never goes back, passes only while there is a leader, and starts at zero. Use it, and never a
/// local clock, for anything that must expire alike on every replica (LogCabin's cluster time,
/// thesis §6.3).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct ClusterTime(u64);

impl Timestamp {
    /// The clock's own start.
    pub const ZERO: Self = Self(0);

    /// From nanoseconds since the clock's start.
    #[doc(hidden)]
    pub const fn from_nanos(nanos: u64) -> Self {
        Self(nanos)
    }

    /// From milliseconds since the clock's start.
    #[doc(hidden)]
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000_000))
    }

    /// Nanoseconds since the clock's start.
    pub const fn as_nanos(self) -> u64 {
        self.0
    }

    /// This time minus `earlier`. Saturates at the clock's start.
    #[must_use]
    #[doc(hidden)]
    pub fn before(self, earlier: Duration) -> Self {
        let nanos = u64::try_from(earlier.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_sub(nanos))
    }

    /// The time passed since `earlier`; zero if `earlier` is later than this.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// The earliest of these times. `flatten().min()` takes several times as long, and this is called
/// each time a replica runs.
#[inline]
pub(crate) fn earliest<const N: usize>(times: [Option<Timestamp>; N]) -> Option<Timestamp> {
    let nanos = times
        .iter()
        .map(|time| time.map_or(u64::MAX, Timestamp::as_nanos));
    let first = Timestamp(nanos.fold(u64::MAX, u64::min));
    times.iter().any(Option::is_some).then_some(first)
}

impl Add<Duration> for Timestamp {
    type Output = Self;

    fn add(self, later: Duration) -> Self {
        let nanos = u64::try_from(later.as_nanos()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(nanos))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}ms", self.0 / 1_000_000, self.0 / 1_000 % 1_000)
    }
}

impl ClusterTime {
    /// The time before the first leader.
    pub const ZERO: Self = Self(0);

    /// From microseconds.
    pub const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    /// In microseconds.
    pub const fn as_micros(self) -> u64 {
        self.0
    }

    /// This time plus `passed`.
    #[must_use]
    pub fn plus(self, passed: Duration) -> Self {
        let micros = u64::try_from(passed.as_micros()).unwrap_or(u64::MAX);
        Self(self.0.saturating_add(micros))
    }

    /// The time passed since `earlier`; zero if `earlier` is later than this.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_micros(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for ClusterTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}us", self.0)
    }
}
