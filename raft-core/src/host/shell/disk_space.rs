//! Watches the free space on the disk of the node, so that the node stops taking commands before
//! writes fail.
//!
//! A thread measures the space once a second and tells the event loop when the disk becomes full
//! (has less than `disk_reserve` free), or has room again. It does nothing else, because the
//! measurement may hang. If the reserve is zero, it does not measure periodically. The log thread
//! asks for further measurements, because it can fill the rest of a disk in less than a second.
//!
//! The folders of a data directory may be on several disks. The fullest one counts, except for the
//! decision whether a snapshot fits.
//!
//! The thread also tells each replica whether the disk has room for its [claim](super::claims): the
//! space that it still needs to restore a backup.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use super::claims::Claims;
use super::threads::Threads;
use crate::host::work::Report;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::workers::completion::Completion;
use crate::store::StoreError;
use crate::store::support::folders::space::{fullest_disk, on_other_disks, room_in};
use crate::store::support::reserve::{refill_and_measure, refill_and_measure_several};

const INTERVAL: Duration = Duration::from_secs(1);
/// The space is measured after this many bytes were written, too.
const INTERVAL_BYTES: usize = 2 << 20;
/// Each commit of the store is assumed to use this much disk space in addition to its entries.
const COMMIT_BYTES_MIN: usize = 4096;
/// Stands for "no measurement" in the atomic byte counts.
const UNKNOWN: u64 = u64::MAX;

/// A handle to the measuring thread and its latest results. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct DiskSpace {
    /// The free space on the fullest disk.
    free_bytes: Arc<AtomicU64>,
    /// The free space on the disk that holds the snapshots.
    snapshot_room: Arc<AtomicU64>,
    claims: Claims,
    /// Each message asks for a measurement. `Some` also sets a new reserve, in bytes.
    reserve: Sender<Option<u64>>,
}

/// Counts the bytes that the log thread writes, and asks for measurements. The measuring thread
/// does not end before this is dropped.
#[derive(Debug)]
pub(super) struct WrittenBytes {
    /// The bytes written since a measurement was last requested.
    unmeasured: usize,
    measure: Sender<Option<u64>>,
}

impl WrittenBytes {
    /// Counts a commit with this many bytes of entries.
    pub(super) fn add(&mut self, bytes: usize) {
        self.unmeasured += COMMIT_BYTES_MIN + bytes;
        if self.unmeasured >= INTERVAL_BYTES {
            self.unmeasured = 0;
            // Fails if the thread has panicked, which it reports.
            let _ = self.measure.send(None);
        }
    }
}

impl DiskSpace {
    /// Starts the measuring thread, or returns `None` if the free space cannot be measured.
    /// `measure_room` returns the free space for snapshots. The disks of the data directory `data`
    /// are measured too. A disk with less free space than `reserve_bytes` counts as full.
    pub(super) fn watch(
        measure_room: impl Fn() -> Result<Option<u64>, StoreError> + Send + 'static,
        data: Option<PathBuf>,
        reserve_bytes: u64,
        threads: &Threads,
    ) -> io::Result<Option<Self>> {
        let watched = data.clone();
        let measure = move || {
            let room = measure_room().ok().flatten();
            let fullest = data.as_deref().and_then(refill_and_measure_several);
            Some((room.into_iter().chain(fullest).min()?, room))
        };
        if measure().is_none() {
            return Ok(None);
        }

        let free_bytes = Arc::new(AtomicU64::new(UNKNOWN));
        let (reserve, changes) = channel();
        let claims = Claims::default();
        let claimed = claims.clone();
        let measured = Arc::clone(&free_bytes);
        let snapshot_room = Arc::new(AtomicU64::new(UNKNOWN));
        let measured_room = Arc::clone(&snapshot_room);

        threads.start("disk", move |events| {
            let mut reserve_bytes = reserve_bytes;
            let mut was_full = false;
            let mut were_lacking = BTreeSet::new();

            loop {
                if let Some((free, room)) = measure() {
                    // With a reserve of zero there are no periodic measurements, so a published
                    // value would go stale.
                    let shown = |bytes| if reserve_bytes == 0 { UNKNOWN } else { bytes };
                    measured.store(shown(free), Ordering::Relaxed);
                    measured_room.store(room.map_or(UNKNOWN, shown), Ordering::Relaxed);
                    let is_full = is_full(free, reserve_bytes, was_full);
                    // Unlike `is_full`, this needs no hysteresis: a claim that does not fit is
                    // withdrawn at once.
                    let lacking = claimed.beyond(free.saturating_sub(reserve_bytes));
                    let tell = |key, is_lacking| {
                        let completion = Completion::RestoreSpaceChanged { is_lacking, free };
                        let _ = events.send(Report::Completed(key, completion));
                    };
                    // Report the claims that do not fit before the disk's state, and those that fit
                    // again after it. Otherwise a replica could briefly seem to have room when one
                    // reason for lacking it replaces the other.
                    for key in lacking.difference(&were_lacking) {
                        tell(*key, true);
                    }
                    if is_full
                        && !was_full
                        && let Some(data) = &watched
                    {
                        name_fullest_disk(data);
                    }
                    if is_full != was_full {
                        // If the event loop has ended, this thread ends as well.
                        let _ = events.send(Report::DiskSpaceChanged { is_full, free });
                    }
                    for key in were_lacking.difference(&lacking) {
                        tell(*key, false);
                    }
                    was_full = is_full;
                    were_lacking = lacking;
                }
                match next_reserve(reserve_bytes, &changes) {
                    Some(bytes) => reserve_bytes = bytes,
                    None => return,
                }
            }
        })?;

        Ok(Some(Self {
            free_bytes,
            snapshot_room,
            claims,
            reserve,
        }))
    }

    /// Changes the reserve, and lets the thread measure now.
    pub(super) fn set_reserve(&self, bytes: u64) {
        // Fails if the thread has ended with the node.
        let _ = self.reserve.send(Some(bytes));
    }

    /// Records the bytes that a replica still needs to restore a backup, and asks for a measurement
    /// if that number has changed.
    pub(super) fn claim(&self, key: ReplicaKey, bytes: u64) {
        if self.claims.set(key, bytes) {
            // Fails if the thread has ended with the node.
            let _ = self.reserve.send(None);
        }
    }

    /// A counter for the log thread.
    pub(super) fn written_bytes(&self) -> WrittenBytes {
        WrittenBytes {
            unmeasured: 0,
            measure: self.reserve.clone(),
        }
    }

    /// The free space on the fullest disk at the last measurement, in bytes.
    pub(super) fn free_bytes(&self) -> Option<u64> {
        known(&self.free_bytes)
    }

    /// The free space for snapshots at the last measurement, in bytes.
    pub(super) fn snapshot_room(&self) -> Option<u64> {
        known(&self.snapshot_room)
    }
}

/// Tells the operator where to free space, if the data directory has several disks.
fn name_fullest_disk(data: &Path) {
    if !on_other_disks(data).is_empty()
        && let Some((free, folder)) = fullest_disk(data)
    {
        let (free_mib, folder) = (free >> 20, folder.display());
        tracing::warn!(
            free_mib,
            "the fullest of the node's disks is that of {folder}"
        );
    }
}

fn known(measured: &AtomicU64) -> Option<u64> {
    let bytes = measured.load(Ordering::Relaxed);
    (bytes != UNKNOWN).then_some(bytes)
}

/// Refills the preallocated reserve in the data directory of a host, and returns the free space for
/// the host's snapshots.
pub(super) fn host_snapshot_room(data: &Path) -> Result<Option<u64>, StoreError> {
    let of_wal = data.join("host-snapshots");
    let snapshots = match of_wal.exists() {
        true => of_wal,
        false => data.join("snapshots"),
    };
    room_in(&snapshots, data, refill_and_measure(data)?)
}

/// Waits until the next measurement, and returns the reserve for it. `None` if the node has
/// stopped.
fn next_reserve(current: u64, requests: &Receiver<Option<u64>>) -> Option<u64> {
    let first = match current {
        0 => requests.recv().ok()?,
        _ => match requests.recv_timeout(INTERVAL) {
            Err(RecvTimeoutError::Timeout) => None,
            received => received.ok()?,
        },
    };
    // One measurement serves all requests of the log thread.
    let changed = first.or_else(|| requests.try_iter().flatten().next());
    Some(changed.unwrap_or(current))
}

/// Whether the disk counts as full, with hysteresis: a full disk has room again only when a quarter
/// more than the reserve is free. Otherwise it could flip with every write.
fn is_full(free: u64, reserve: u64, was_full: bool) -> bool {
    let limit = match was_full {
        true => reserve.saturating_add(reserve / 4),
        false => reserve,
    };
    free < limit
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn large_writes_are_measured_without_waiting_for_the_interval() {
        let (measure, asked) = channel();
        let mut written = WrittenBytes {
            unmeasured: 0,
            measure,
        };
        (0..5).for_each(|_| written.add(INTERVAL_BYTES / 2));
        assert_eq!(asked.try_iter().count(), 2);
    }

    #[test]
    fn a_full_disk_needs_some_more_room_to_count_as_usable() {
        assert!(!is_full(100, 100, false));
        assert!(is_full(99, 100, false));
        assert!(is_full(124, 100, true));
        assert!(!is_full(125, 100, true));
    }
}
