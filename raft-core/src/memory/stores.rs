//! The stores of a node in memory: they outlive the node, and they can crash.

use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;

use super::disk::{Disk, Handle, lock};
use super::log::MemoryLog;
use super::snapshots::MemorySnapshots;
use super::stable::MemoryStable;
use crate::store::Stores;

/// Log, stable records and snapshots in memory. A clone is another handle to the same data.
///
/// [`MemoryStores::open`] gives a node its [`Stores`]. A test restarts a node by opening them
/// again. Only the latest opening works: earlier ones fail with
/// [`StoreError::InUse`](crate::store::StoreError::InUse), like a process that has lost its lock.
/// Calls of the log and the stable store never block, so a node makes them on its event loop.
#[derive(Clone, Default)]
#[doc(alias("InmemStore", "MemStorage", "MemoryStorage"))]
pub struct MemoryStores {
    disk: Arc<Mutex<Disk>>,
}

impl MemoryStores {
    /// Empty stores.
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens the stores for one node. Log calls that were never synced are still there, as after
    /// the end of a process on a running system. See [`MemoryStores::crash`] for a loss of power.
    pub fn open(&self) -> Stores {
        let mut disk = lock(&self.disk);
        disk.opening += 1;
        let handle = Handle {
            disk: Arc::clone(&self.disk),
            opening: disk.opening,
        };
        Stores {
            log: Box::new(MemoryLog(handle.clone())),
            stable: Box::new(MemoryStable(handle.clone())),
            snapshots: Arc::new(MemorySnapshots(handle)),
        }
    }

    /// Simulates a loss of power: log calls since the last sync are undone, unfinished snapshots
    /// are gone (except one that was being received), and every handle stops working until the
    /// stores are opened again.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// As [`MemoryStores::crash`], but the first `calls` log calls since the last sync have reached
    /// the disk.
    pub fn crash_keeping(&self, calls: usize) {
        let mut disk = lock(&self.disk);
        disk.opening += 1;
        disk.broken = false;
        disk.log.lose_unsynced(calls);
    }

    /// Makes every write and every sync fail from now on, as on a broken device. A crash ends this.
    pub fn fail_writes(&self) {
        lock(&self.disk).broken = true;
    }
}

impl fmt::Debug for MemoryStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disk = lock(&self.disk);
        f.debug_struct("MemoryStores")
            .field("log", &disk.log.bounds())
            .field("snapshots", &disk.snapshots.len())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ChainLink, LogIndex};
    use crate::memory::fixtures::commands;
    use crate::store::{StableKey, StoreError};

    const ORIGIN: ChainLink = ChainLink::ORIGIN;

    fn last(stores: &Stores) -> LogIndex {
        stores.log.bounds().unwrap().last.id.index
    }

    #[test]
    fn a_crash_undoes_unsynced_calls_in_reverse() {
        let memory = MemoryStores::new();
        let mut stores = memory.open();
        let all = commands(ORIGIN, 1, 9);
        stores.log.append(&all[..5]).unwrap();
        stores.log.sync().unwrap();
        stores.log.append(&all[5..]).unwrap();
        stores.log.purge_prefix(all[1].link()).unwrap();
        stores.log.truncate_suffix(LogIndex::new(4)).unwrap();
        memory.crash();
        let stores = memory.open();
        let bounds = stores.log.bounds().unwrap();
        assert_eq!(bounds.purged, ORIGIN);
        assert_eq!(bounds.last, all[4].link());
    }

    #[test]
    fn a_crash_keeps_a_prefix_of_the_unsynced_calls() {
        let memory = MemoryStores::new();
        let mut stores = memory.open();
        let all = commands(ORIGIN, 1, 6);
        stores.log.append(&all[..4]).unwrap();
        stores.log.truncate_suffix(LogIndex::new(3)).unwrap();
        stores.log.append(&all[2..]).unwrap();
        memory.crash_keeping(2);
        assert_eq!(last(&memory.open()), LogIndex::new(2));
    }

    #[test]
    fn unsynced_calls_outlive_a_restart_without_a_crash() {
        let memory = MemoryStores::new();
        memory.open().log.append(&commands(ORIGIN, 1, 3)).unwrap();
        assert_eq!(last(&memory.open()), LogIndex::new(3));
    }

    #[test]
    fn only_the_latest_opening_works() {
        let memory = MemoryStores::new();
        let mut old = memory.open();
        let mut new = memory.open();
        let refused = old.log.append(&commands(ORIGIN, 1, 1));
        assert!(matches!(refused, Err(StoreError::InUse { .. })));
        new.log.append(&commands(ORIGIN, 1, 1)).unwrap();
    }

    #[test]
    fn a_broken_device_fails_writes_and_a_crash_mends_it() {
        let memory = MemoryStores::new();
        let mut stores = memory.open();
        stores.log.append(&commands(ORIGIN, 1, 1)).unwrap();
        memory.fail_writes();
        assert!(matches!(stores.log.sync(), Err(StoreError::Io { .. })));
        assert!(stores.stable.set(StableKey::HardState, b"x").is_err());
        memory.crash();
        let mut stores = memory.open();
        assert_eq!(last(&stores), LogIndex::ZERO);
        stores.log.append(&commands(ORIGIN, 1, 1)).unwrap();
        stores.log.sync().unwrap();
    }
}
