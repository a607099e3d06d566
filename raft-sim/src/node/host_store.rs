//! A `HostStore` on simulated disks. Each replica owns its disk, so that faults and checkers can
//! reach it, and lends it to this store while the host's code runs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::GroupId;
use raft_core::store::{HostStore, LogStore, StoreError, Stores};

use super::stores::{LentDisk, corruption};

/// A handle to the store of one process.
#[derive(Clone, Default)]
pub(crate) struct SimHostStore(Arc<Mutex<Contents>>);

#[derive(Default)]
struct Contents {
    lent: BTreeMap<GroupId, LentDisk>,
    /// The size of each log when it was last lent.
    log_bytes: BTreeMap<GroupId, u64>,
}

impl SimHostStore {
    /// Makes the disk of a group available, until [`SimHostStore::end_loans`].
    pub(crate) fn add_loan(&self, group: GroupId, disk: LentDisk) {
        self.0.lock().lent.insert(group, disk);
    }

    pub(crate) fn end_loans(&self) {
        let mut contents = self.0.lock();
        contents.measure();
        contents.lent.clear();
    }

    fn of(&self, group: GroupId) -> LentDisk {
        let lent = self.0.lock().lent.get(&group).cloned();
        lent.expect("the disk of each group with a job is lent")
    }
}

impl Contents {
    fn measure(&mut self) {
        for (group, lent) in &self.lent {
            let bytes = lent.disk().durable().log_bytes();
            self.log_bytes.insert(*group, bytes);
        }
    }
}

impl HostStore for SimHostStore {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let listed = |(group, lent): (&GroupId, &LentDisk)| {
            let disk = lent.disk();
            let owner_records = &disk.durable().owner_records;
            // The data of a lone node have no record.
            let unrecorded = owner_records.identity.map(|_| Bytes::new());
            Some((*group, owner_records.record.clone().or(unrecorded)?))
        };
        Ok(self.0.lock().lent.iter().filter_map(listed).collect())
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        if let Some(image) = self.of(group).disk().writable() {
            image.owner_records.record = Some(Bytes::copy_from_slice(record));
        }
        Ok(())
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        let lent = self.of(group);
        if lent.disk().durable().corrupt.store {
            return Err(corruption("the store of a replica"));
        }
        Ok(lent.stores())
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.of(group).disk().erase();
        Ok(())
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.0.lock().lent.values_mut().try_for_each(LogStore::sync)
    }

    fn may_repair(&self) -> bool {
        true
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        let mut contents = self.0.lock();
        contents.measure();
        if contents.log_bytes.values().sum::<u64>() <= log_bytes_max {
            return Vec::new();
        }
        let used = contents.log_bytes.iter().filter(|(_, bytes)| **bytes > 0);
        used.map(|(group, _)| *group).collect()
    }
}
