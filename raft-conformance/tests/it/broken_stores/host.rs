//! A wrapper of a host store that adds one deliberate bug. Each property of host stores must find
//! its bug.

use std::collections::BTreeSet;

use bytes::Bytes;
use raft_conformance::HostStoreBackend;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::memory::MemoryHostStores;
use raft_core::store::{HostStore, LogBounds, LogReader, LogStore, StoreError, Stores};

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Fault {
    ListsAPhantom,
    CutsLongRecords,
    RecordsWaitForTheCommit,
    StagesNothing,
    StagesOnlyOnce,
    OpeningDropsStagedWrites,
    CountsGroupsInEightBits,
    ErasesNothing,
    ErasesTheNextGroupToo,
    ErasingNothingFails,
    ErasesAtTheCommit,
    ErasesSnapshotsFirst,
    ErasesOnlyOpenedGroups,
    CountsGroupsIn32Bits,
    ListsAThousandGroups,
    RejectsItsOwnCatalog,
    LocksAnOpenedGroup,
    NamesAnUnknownGroup,
}

pub(crate) fn broken_host(fault: Option<Fault>) -> impl HostStoreBackend {
    let disk = MemoryHostStores::new();
    move || -> Box<dyn HostStore> {
        disk.crash();
        Box::new(BrokenHost {
            inner: Box::new(disk.open()),
            fault,
            records: Vec::new(),
            erased: Vec::new(),
            opened: BTreeSet::new(),
        })
    }
}

/// The collections hold the calls since the last commit.
struct BrokenHost {
    inner: Box<dyn HostStore>,
    fault: Option<Fault>,
    records: Vec<(GroupId, Vec<u8>)>,
    erased: Vec<GroupId>,
    opened: BTreeSet<GroupId>,
}

impl HostStore for BrokenHost {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        let mut catalog = self.inner.catalog()?;
        if self.fault == Some(Fault::ListsAPhantom) {
            catalog.push((GroupId::default(), Bytes::new()));
        }
        if self.fault == Some(Fault::ListsAThousandGroups) {
            catalog.truncate(1_000);
        }
        if self.fault == Some(Fault::RejectsItsOwnCatalog) && !catalog.is_empty() {
            return Err(StoreError::damaged(
                "host",
                "the catalog",
                &"it is not text",
            ));
        }
        Ok(catalog)
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        match self.fault {
            Some(Fault::CutsLongRecords) => {
                self.inner.put(group, record.get(..4096).unwrap_or(record))
            }
            Some(Fault::RecordsWaitForTheCommit | Fault::ErasesSnapshotsFirst) => {
                self.records.push((group, record.to_vec()));
                Ok(())
            }
            _ => self.inner.put(group, record),
        }
    }

    fn open(&mut self, mut group: GroupId) -> Result<Stores, StoreError> {
        let is_again = !self.opened.insert(group);
        let mut stages = usize::MAX;
        match self.fault {
            Some(Fault::OpeningDropsStagedWrites) if is_again => self.inner.erase(group)?,
            Some(Fault::CountsGroupsInEightBits) => group = GroupId::new(group.get() % 256),
            Some(Fault::CountsGroupsIn32Bits) => group = GroupId::new(group.get() % (1 << 32)),
            Some(Fault::LocksAnOpenedGroup) if is_again => {
                return Err(StoreError::InUse {
                    place: "host".to_owned(),
                });
            }
            Some(Fault::StagesNothing) => stages = 0,
            Some(Fault::StagesOnlyOnce) => stages = 1,
            _ => {}
        }
        let stores = self.inner.open(group)?;
        let log = stores.log;
        let log = Box::new(Staging { log, stages });
        Ok(Stores { log, ..stores })
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        match self.fault {
            Some(Fault::ErasesNothing) => {}
            Some(Fault::ErasesOnlyOpenedGroups) if !self.opened.contains(&group) => {}
            Some(Fault::ErasesSnapshotsFirst) => {
                let snapshots = self.inner.open(group)?.snapshots;
                for meta in snapshots.list()? {
                    snapshots.remove_snapshot(&meta)?;
                }
                self.erased.push(group);
            }
            Some(Fault::ErasesAtTheCommit) => self.erased.push(group),
            Some(Fault::ErasesTheNextGroupToo) => {
                self.inner.erase(group)?;
                let next = GroupId::new(group.get().saturating_add(1));
                self.inner.erase(next)?;
            }
            Some(Fault::ErasingNothingFails) if !self.inner.open(group)?.has_state()? => {
                return Err(StoreError::damaged("host", "a group", &"it is missing"));
            }
            _ => self.inner.erase(group)?,
        }
        Ok(())
    }

    fn oldest_groups(&mut self, log_bytes_max: u64) -> Vec<GroupId> {
        if self.fault == Some(Fault::NamesAnUnknownGroup) {
            return vec![GroupId::new(99)];
        }
        self.inner.oldest_groups(log_bytes_max)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        for (group, record) in self.records.drain(..) {
            self.inner.put(group, &record)?;
        }
        for group in self.erased.drain(..) {
            self.inner.erase(group)?;
        }
        self.opened.clear();
        self.inner.commit()
    }
}

/// A log that ignores `stage` after this many calls of it.
struct Staging {
    log: Box<dyn LogStore>,
    stages: usize,
}

impl LogStore for Staging {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.log.bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.log.append(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.log.truncate_suffix(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.log.purge_prefix(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.log.sync()
    }

    fn stage(&mut self) -> Result<(), StoreError> {
        let Some(left) = self.stages.checked_sub(1) else {
            return Ok(());
        };
        self.stages = left;
        self.log.stage()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        self.log.reader()
    }
}
