//! Keeps the logs within `log_bytes_max`, and frees a full disk. Neither waits for a client's
//! write, which a full disk rejects.
//!
//! The log thread checks the store's size after every few MiB of writes. When the writes have
//! ended, the event loop asks for one more check, and repeats it while the disk is full or the logs
//! are too large. Otherwise it sets no timer. A lone node checks only while its disk is full.

use std::time::Duration;

use super::driver::Driver;
use super::state::{Groups, Queue};
use crate::host::work::LogJob;
use crate::id::GroupId;
use crate::store::SpaceUse;
use crate::time::Timestamp;

/// The shortest time between two checks that the event loop asks for.
const PAUSE: Duration = Duration::from_secs(1);
/// The pause doubles this often while checks do not help, as when other programs have filled the
/// disk.
const DOUBLINGS_MAX: u32 = 3;

impl<D: Driver> Groups<D> {
    pub(super) fn space_deadline(&self) -> Option<Timestamp> {
        let space = &self.space;
        let is_wanted = !space.is_settled || self.lacks_space();
        let may_ask = !space.is_checking && self.stop.is_none();
        (is_wanted && may_ask).then(|| space.checked_at + PAUSE * (1 << space.doublings))
    }

    /// Asks the log thread for a check, if one is due.
    pub(super) fn watch_space(&mut self) {
        if self.space_deadline().is_some_and(|due| due <= self.now) {
            self.space.is_checking = true;
            self.driver.log(LogJob::CheckSpace(SpaceUse {
                is_disk_full: self.disk.is_full,
                entry_bytes: self.entry_bytes(),
                log_bytes_max: self.settings.limits.log_bytes_max,
            }));
        }
    }

    /// Handles the result of a check of the store's size. `oldest` are the groups whose logs keep
    /// the store above its limit.
    pub(super) fn on_space_checked(&mut self, oldest: &[GroupId]) {
        let was_asked = std::mem::take(&mut self.space.is_checking);
        self.space.is_settled = was_asked && oldest.is_empty();
        self.space.doublings = match was_asked && (self.lacks_space() || !oldest.is_empty()) {
            true => DOUBLINGS_MAX.min(self.space.doublings + 1),
            false => 0,
        };
        // A check that the log thread has made by itself postpones the next one, because ordinary
        // writes release space as they go. That is not enough on a full disk, where a follower
        // needs the requested checks however much it writes.
        if was_asked || !self.disk.is_full {
            self.space.checked_at = self.now;
        }
        if !oldest.is_empty() {
            let keys = oldest.iter().filter_map(|group| self.slots.key_of(*group));
            *self.pacing.queue(Queue::Compactions) = keys.collect();
            self.space.share_bytes = 0;
        } else if self.has_too_many_entries() && self.pacing.waiting(Queue::Compactions) == 0 {
            let keys = (0..self.slots.capacity()).filter_map(|index| self.slots.key_at(index));
            *self.pacing.queue(Queue::Compactions) = keys.collect();
            // Each replica may keep half of an equal share. The remaining logs then take at most
            // half of the limit, so this pass over all replicas is rare.
            let replicas = self.slots.len().max(1) as u64;
            self.space.share_bytes = self.settings.limits.log_bytes_max / 2 / replicas;
        }
    }

    /// The size of the entries in all logs. A lone node keeps no totals, so its replica is asked.
    fn entry_bytes(&self) -> u64 {
        let lone = self.lone.and_then(|key| self.slots.get(key)?.hosted());
        lone.map_or(self.sums.log_bytes, |hosted| {
            hosted.replica.raft().log_bytes()
        })
    }

    fn lacks_space(&self) -> bool {
        self.disk.is_full || self.has_too_many_entries()
    }

    fn has_too_many_entries(&self) -> bool {
        self.sums.log_bytes > self.settings.limits.log_bytes_max
    }
}
