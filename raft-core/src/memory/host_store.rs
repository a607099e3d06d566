//! The stores of a host in memory.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::{fmt, io};

use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};

use super::log_image::PLACE;
use super::stores::MemoryStores;
use crate::id::GroupId;
use crate::store::{HostStore, StoreError, Stores};

/// The groups of a [`Host`](crate::host::Host) in memory, as [`MemoryStores`] are for a lone node.
/// A clone is another handle to the same data, so a test restarts a host by [opening](Self::open)
/// them again.
#[derive(Clone, Default)]
pub struct MemoryHostStores {
    disk: Arc<Mutex<Disk>>,
}

#[derive(Default)]
struct Disk {
    /// Incremented each time the stores are opened or crash, which invalidates all earlier handles.
    opening: u64,
    is_broken: bool,
    records: BTreeMap<GroupId, Bytes>,
    groups: BTreeMap<GroupId, MemoryStores>,
}

/// Access to the disk. It becomes invalid when the disk is opened again.
struct Opened {
    stores: MemoryHostStores,
    opening: u64,
}

impl MemoryHostStores {
    /// Stores without groups.
    pub fn new() -> Self {
        Self::default()
    }

    /// Opens the stores for one host. Earlier openings fail with [`StoreError::InUse`] from now on.
    pub fn open(&self) -> impl HostStore + use<> {
        let mut disk = self.lock();
        disk.opening += 1;
        // Open each group's stores once, to invalidate the earlier host's handles to them.
        disk.groups.values().for_each(|group| drop(group.open()));
        Opened {
            stores: self.clone(),
            opening: disk.opening,
        }
    }

    /// The stores of one group, which are made if there are none. A lone node can write them before
    /// a host adopts them, and a test can make them fail.
    pub fn group(&self, group: GroupId) -> MemoryStores {
        self.lock().groups.entry(group).or_default().clone()
    }

    /// Simulates a loss of power, as [`MemoryStores::crash`] does for each group.
    pub fn crash(&self) {
        let mut disk = self.lock();
        disk.opening += 1;
        disk.is_broken = false;
        disk.groups.values().for_each(MemoryStores::crash);
    }

    /// Makes every commit fail from now on, as on a broken device. A crash ends this.
    pub fn fail_commits(&self) {
        self.lock().is_broken = true;
    }

    fn lock(&self) -> MutexGuard<'_, Disk> {
        // No call leaves the disk half changed.
        self.disk.lock()
    }
}

impl Opened {
    fn disk(&self) -> Result<MutexGuard<'_, Disk>, StoreError> {
        let disk = self.stores.lock();
        match disk.opening == self.opening {
            true => Ok(disk),
            false => Err(StoreError::InUse {
                place: PLACE.to_owned(),
            }),
        }
    }
}

impl HostStore for Opened {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let disk = self.disk()?;
        let mut catalog = disk.records.clone();
        for group in disk.groups.keys() {
            catalog.entry(*group).or_default();
        }
        Ok(catalog.into_iter().collect())
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        let record = Bytes::copy_from_slice(record);
        self.disk()?.records.insert(group, record);
        Ok(())
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        Ok(self.disk()?.groups.entry(group).or_default().open())
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.disk()?.groups.remove(&group);
        Ok(())
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        match self.disk()?.is_broken {
            true => Err(StoreError::io(PLACE, "commit")(io::Error::other(
                "the device failed",
            ))),
            false => Ok(()),
        }
    }

    fn may_block(&self) -> bool {
        false
    }
}

impl fmt::Debug for MemoryHostStores {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MemoryHostStores")
            .field("groups", &self.lock().groups.len())
            .finish_non_exhaustive()
    }
}
