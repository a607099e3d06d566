//! Watches the free space on the disk of the node, so that the node stops taking commands before
//! writes fail.
//!
//! A thread measures the space once in a second and tells the event loop when the disk becomes
//! full, or has room again. It does nothing else, because the measurement may hang. Without a
//! reserve it sleeps. The log thread asks for further measurements, because it can fill the rest of
//! a disk in less than a second.
//!
//! The folders of a data directory may be on several disks. The fullest one counts, except for the
//! decision whether a snapshot fits.
//!
//! The thread also tells each replica whether the disk has room for its [claim](super::claims).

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
/// No commit takes less of a disk.
const COMMIT_BYTES_MIN: usize = 4096;
/// Until a store was measured, or if it cannot be.
const UNKNOWN: u64 = u64::MAX;

/// The last measurement. The thread ends when this is dropped.
#[derive(Debug)]
pub(super) struct DiskSpace {
    free_bytes: Arc<AtomicU64>,
    snapshot_room: Arc<AtomicU64>,
    claims: Claims,
    /// Asks for a measurement, and may give a new reserve.
    reserve: Sender<Option<u64>>,
}

/// Counts the bytes that the log thread writes, and asks for measurements. The thread does not end
/// before this is dropped.
#[derive(Debug)]
pub(super) struct WrittenBytes {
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
    /// Starts the thread, unless the free space is not known. `measure_room` returns that for
    /// snapshots, and the other disks are those of the data directory `data`. A disk with less free
    /// space than `reserve_bytes` counts as full.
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
                    // Without a reserve, nothing measures again.
                    let shown = |bytes| if reserve_bytes == 0 { UNKNOWN } else { bytes };
                    measured.store(shown(free), Ordering::Relaxed);
                    measured_room.store(room.map_or(UNKNOWN, shown), Ordering::Relaxed);
                    let is_full = is_full(free, reserve_bytes, was_full);
                    // A claim ends at once, so it needs no margin.
                    let lacking = claimed.beyond(free.saturating_sub(reserve_bytes));
                    let tell = |key, is_lacking| {
                        let completion = Completion::RestoreSpaceChanged { is_lacking, free };
                        let _ = events.send(Report::Completed(key, completion));
                    };
                    // In this order, a replica never seems to have room for a moment while its
                    // reason for lacking it changes.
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

    /// Notes the bytes that a replica's restore still needs, and lets the thread measure if that is
    /// a change.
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

/// Refills the reserve in the data directory of a host, and returns the free space for its
/// snapshots.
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

/// A full disk has room again when a quarter more than the reserve is free. Otherwise it would
/// change its state with every write.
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
