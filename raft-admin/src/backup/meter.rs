//! The state of the schedule, for the metrics.

use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::config::BackupConfig;

#[derive(Debug)]
pub(crate) struct BackupMeter {
    /// The interval between backups. `None` if there is no schedule.
    pub(crate) every: Option<Duration>,
    /// Zero if no backup is known.
    newest: AtomicU64,
    failures: AtomicU64,
}

impl BackupMeter {
    pub(crate) fn new(config: &BackupConfig) -> Self {
        Self {
            every: (!config.is_default()).then_some(config.every.0),
            newest: AtomicU64::new(0),
            failures: AtomicU64::new(0),
        }
    }

    /// The time of the newest known backup, in seconds since 1970.
    pub(crate) fn newest(&self) -> Option<u64> {
        Some(self.newest.load(Relaxed)).filter(|time| *time > 0)
    }

    pub(crate) fn set_newest(&self, time: Option<u64>) {
        self.newest.store(time.unwrap_or(0), Relaxed);
    }

    pub(crate) fn failures(&self) -> u64 {
        self.failures.load(Relaxed)
    }

    pub(crate) fn count_failure(&self) {
        self.failures.fetch_add(1, Relaxed);
    }
}
