//! Takes extra snapshots to keep a disk from filling, or to free space on a full one.
//!
//! Only a snapshot shortens the log, and it needs space itself. So it is taken while it still fits,
//! whatever the thresholds say. On a full disk no writes arrive that would trigger the next
//! snapshot, so a timer retries one that has failed.

use std::time::Duration;

use crate::consensus::state::NodeState;
use crate::consensus::state::timer::Timer;

/// Such a snapshot is taken only if it frees more than this many bytes.
const GAIN_BYTES_MIN: u64 = 1 << 20;
/// The same on a host, whose disk many short logs can fill.
const HOSTED_GAIN_BYTES_MIN: u64 = 16 << 10;
/// It must also free more than its own size or `disk_reserve`, whichever is less, divided by this
/// number.
const GAIN_DIVISOR: u64 = 8;
/// The backoff after a failure starts at a second, and doubles at most this often.
const DOUBLINGS_MAX: u8 = 6;

impl NodeState {
    /// Whether the disk is full, or the next snapshot may soon not fit without using up
    /// `disk_reserve`.
    #[inline]
    pub(super) fn is_short_of_room(&self) -> bool {
        // In the worst case, the state machine has grown by all bytes applied since the last
        // snapshot.
        let needed = || {
            self.next_snapshot_bytes()
                .saturating_add(self.apply.bytes_since_snapshot)
                .saturating_add(self.config.disk_reserve)
        };
        let free = self.compaction.cost.room.free_bytes;
        self.disk_is_full || free.is_some_and(|free| free < needed())
    }

    /// Called while disk space is short. Returns whether to take a snapshot now. After a failed
    /// snapshot, returns `false` and may schedule a retry instead.
    #[cold]
    pub(super) fn plan_room(&mut self) -> bool {
        let room = self.compaction.cost.room;
        if self.compaction.is_taking || room.awaits_retry {
            return false;
        }
        let Some(doublings) = room.failures.checked_sub(1) else {
            return self.would_gain_room(self.apply.bytes_since_snapshot);
        };

        // A snapshot that does not fit fills the disk, so that writes are rejected while it is
        // being written. So retry only if the disk is full and they are rejected anyway.
        let logged = || {
            self.log
                .bytes_between(self.snapshot_end(), self.apply.applied)
        };
        if self.disk_is_full && self.would_gain_room(logged()) {
            self.compaction.cost.room.awaits_retry = true;
            let pause = Duration::from_secs(1 << doublings.min(DOUBLINGS_MAX));
            self.timers.bring_forward(Timer::Snapshot, self.now + pause);
        }
        false
    }

    /// Whether a snapshot that lets `logged` bytes of the log be purged frees enough space to be
    /// worth taking.
    fn would_gain_room(&self, logged: u64) -> bool {
        let compaction = &self.compaction;
        let room = &compaction.cost.room;
        if self.apply.applied <= self.snapshot_end() {
            return false;
        }

        // If the state machine keeps its data on disk, a full snapshot that was taken for a member
        // or a backup is a second copy of that data. A placeholder, which records only the log
        // position, can replace it.
        let has_second_copy = (room.is_on_disk || room.copies_nothing)
            && !room.is_newest_minimal
            && compaction.snapshot_bytes > GAIN_BYTES_MIN;

        let least = match self.hosting {
            Some(_) => HOSTED_GAIN_BYTES_MIN,
            None => GAIN_BYTES_MIN,
        };
        let share = self.next_snapshot_bytes().min(self.config.disk_reserve) / GAIN_DIVISOR;
        logged > least.max(share) || (self.disk_is_full && has_second_copy)
    }

    /// The estimated disk space of the next snapshot, in bytes.
    fn next_snapshot_bytes(&self) -> u64 {
        match self.compaction.cost.room.copies_nothing {
            true => 0,
            false => self.compaction.snapshot_bytes,
        }
    }
}
