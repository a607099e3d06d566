//! The limits of a whole host.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::config::ConfigError;
use crate::units::{duration, size};

/// Limits on the totals over all groups of a host. The limits in each group's
/// [`Config`](crate::config::Config) apply too.
///
/// In a configuration file every field is a key of its name, and may be omitted. Sizes are written
/// as `"16MiB"`, and durations as `"7d"`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
#[non_exhaustive]
pub struct HostLimits {
    /// The largest number of replicas. The host declines further ones, but still starts all that it
    /// has stored. Default 100,000.
    pub groups_max: usize,
    /// The largest size of the entries that all groups keep in memory although they are on disk, in
    /// bytes. Above it, a group that has more than an equal share drops them. Default 256 MiB.
    #[serde(with = "size")]
    pub cached_bytes_max: usize,
    /// Backpressure: the largest size of the proposals that all leaders have accepted and not yet
    /// applied, in bytes. Above it, only groups that have more than an equal share reject
    /// proposals. Each group may always have one. Default 256 MiB.
    #[serde(with = "size")]
    pub unapplied_bytes_max: usize,
    /// While this many bytes of entries are on their way to a different host, its replicas catch up
    /// one at a time. Default 64 MiB.
    #[serde(with = "size")]
    pub in_flight_bytes_max: usize,
    /// The largest number of log reads and snapshot transfers that run at once to let one other
    /// host catch up. Default 64.
    pub catch_ups_max: usize,
    /// The largest number of elections, group creations and leadership transfers that this host
    /// runs at once. If they take longer than a quarter of an election timeout, the host lowers the
    /// limit, down to 128, or to 4 under overload. One that has taken a whole election timeout no
    /// longer counts. Default 1,024.
    pub campaigns_max: usize,
    /// The rate limit for work that is not urgent, per second: elections that have failed three
    /// times, repeated requests to a host that has declined to create a replica, and the transfers
    /// of a [rebalance](super::Host::rebalance). Default 1,000.
    pub retries_per_second: u32,
    /// When the logs of all groups take more than this many bytes, the groups with the oldest
    /// entries take a snapshot and purge their log. If the store does not [name these
    /// groups](crate::store::HostStore::oldest_groups), the host adds up the sizes of the entries,
    /// and picks every group that has more than half of an equal share. Default 4 GiB.
    #[serde(with = "size")]
    pub log_bytes_max: u64,
    /// The time for which the [copy](super::Host::copies) of a deleted replica is kept. The time
    /// during which the host is stopped counts too, by the system's clock. Default 7 days.
    ///
    /// An expired copy stays until its group is known to be working, or to be destroyed.
    #[serde(with = "duration")]
    pub set_aside_age_max: Duration,
    /// The size of all those copies, in bytes; each counts 16 KiB more than its data. No copy is
    /// erased to make room: a replica that does not fit [is not
    /// deleted](super::GroupError::NotSetAside). A start with a lower limit erases the oldest
    /// copies. Default 16 GiB.
    #[serde(with = "size")]
    pub set_aside_bytes_max: u64,
    /// The deadline of a call that restarts, deletes or brings back a replica. The call then
    /// [fails](super::GroupError::TimedOut), and its work continues. Default 1 hour, because that
    /// work may copy the whole state.
    #[serde(with = "duration")]
    pub call_timeout: Duration,
}

impl Default for HostLimits {
    fn default() -> Self {
        const MIB: usize = 1 << 20;
        Self {
            groups_max: 100_000,
            cached_bytes_max: 256 * MIB,
            unapplied_bytes_max: 256 * MIB,
            in_flight_bytes_max: 64 * MIB,
            catch_ups_max: 64,
            campaigns_max: 1_024,
            retries_per_second: 1_000,
            log_bytes_max: 4 << 30,
            set_aside_age_max: Duration::from_secs(7 * 24 * 3_600),
            set_aside_bytes_max: 16 << 30,
            call_timeout: Duration::from_secs(3_600),
        }
    }
}

impl HostLimits {
    /// Checks every field.
    ///
    /// # Errors
    /// [`ConfigError`] names the field that is zero.
    pub fn validate(&self) -> Result<(), ConfigError> {
        let zeros = [
            ("groups_max", self.groups_max == 0),
            ("cached_bytes_max", self.cached_bytes_max == 0),
            ("unapplied_bytes_max", self.unapplied_bytes_max == 0),
            ("in_flight_bytes_max", self.in_flight_bytes_max == 0),
            ("catch_ups_max", self.catch_ups_max == 0),
            ("campaigns_max", self.campaigns_max == 0),
            ("retries_per_second", self.retries_per_second == 0),
            ("log_bytes_max", self.log_bytes_max == 0),
            ("set_aside_age_max", self.set_aside_age_max.is_zero()),
            ("set_aside_bytes_max", self.set_aside_bytes_max == 0),
            ("call_timeout", self.call_timeout.is_zero()),
        ];
        match zeros.iter().find(|(_, is_zero)| *is_zero) {
            Some((name, _)) => Err(ConfigError(format!("the host's {name} must be at least 1"))),
            None => Ok(()),
        }
    }
}
