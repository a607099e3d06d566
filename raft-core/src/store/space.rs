//! [`SpaceUse`], from which a store decides whether reclaiming disk space is worth the work.

/// The current disk usage, for [`HostStore::reclaim`](super::HostStore::reclaim) and
/// [`LogStore::reclaim`](super::LogStore::reclaim).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct SpaceUse {
    /// Whether the disk has less than [`disk_reserve`](crate::config::Config::disk_reserve) free.
    pub is_disk_full: bool,
    /// The size of the entries in the logs of all running replicas, in bytes.
    pub entry_bytes: u64,
    /// The host's [`log_bytes_max`](crate::host::HostLimits::log_bytes_max).
    pub log_bytes_max: u64,
}

impl Default for SpaceUse {
    /// A disk with room, no entries, and no limit.
    fn default() -> Self {
        Self {
            is_disk_full: false,
            entry_bytes: 0,
            log_bytes_max: u64::MAX,
        }
    }
}
