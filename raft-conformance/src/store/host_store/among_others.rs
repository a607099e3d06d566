//! Presents one group of a host store as a lone node's `Stores`, so that all single-group suites
//! also test host stores. Two neighboring groups are filled and verified, to detect writes that
//! reach the wrong group.

use std::fmt;

use raft_core::entry::{Entries, Entry, LogOutline};
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::store::{
    HostStore, LogBounds, LogReader, LogStore, SpaceUse, StableKey, StoreError, Stores,
};

use super::opened::{HostStoreBackend, entries_of, vote_of};
use crate::store::Backend;
use crate::store::calls::reclaim_all;

const TESTED: GroupId = GroupId::new(7);
const NEIGHBORS: [GroupId; 2] = [GroupId::new(6), GroupId::new(8)];
/// The catalog record of all three groups. A corruption test searches the files for it.
pub(crate) const CATALOG_RECORD: &[u8] = b"a record of the catalog";

/// A [`Backend`] that opens one group [among others](among_others()).
pub struct AmongOthers<B>(B);

impl<B: HostStoreBackend> AmongOthers<B> {
    /// `backend` is new and empty.
    pub fn new(backend: B) -> Self {
        Self(backend)
    }
}

impl<B: HostStoreBackend> Backend for AmongOthers<B> {
    fn open(&mut self) -> Stores {
        among_others(self.0.open()).expect("the group is opened")
    }

    fn long_log_entries(&self) -> usize {
        self.0.long_log_entries()
    }

    fn long_log_bytes(&self) -> usize {
        self.0.long_log_bytes()
    }
}

impl<B> fmt::Debug for AmongOthers<B> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AmongOthers").finish_non_exhaustive()
    }
}

/// The stores of one group of a host store that was just opened. Its two neighbors are filled at the first opening, and
/// verified at every later one. The log's `sync` stages its calls and commits the host store, which stays open until the
/// log is dropped.
///
/// # Errors
/// Those of the store, and [`StoreError::Misuse`] if the record of one of these groups has changed.
///
/// # Panics
/// If a neighbor has changed.
pub fn among_others(mut host: Box<dyn HostStore>) -> Result<Stores, StoreError> {
    let catalog = host.catalog()?;
    let altered = catalog
        .iter()
        .filter(|(group, _)| *group == TESTED || NEIGHBORS.contains(group))
        .find(|(_, record)| record != CATALOG_RECORD);
    if let Some((group, record)) = altered {
        return Err(StoreError::Misuse {
            place: "the catalog".to_owned(),
            detail: format!("group {group} has the record {record:?}, which was never put"),
        });
    }

    let is_listed = |wanted| catalog.iter().any(|(group, _)| *group == wanted);
    if is_listed(TESTED) {
        for group in NEIGHBORS {
            assert!(is_listed(group), "the catalog leaves out group {group}");
            verify(group, &host.open(group)?)?;
        }
    } else {
        for group in NEIGHBORS {
            fill(group, host.as_mut())?;
        }
        host.commit()?;
        host.put(TESTED, CATALOG_RECORD)?;
        host.commit()?;
    }
    let stores = host.open(TESTED)?;
    let log = stores.log;
    let log = Box::new(Committing { log, host });
    Ok(Stores { log, ..stores })
}

/// A crash may have interrupted an earlier attempt.
fn fill(group: GroupId, host: &mut dyn HostStore) -> Result<(), StoreError> {
    host.put(group, CATALOG_RECORD)?;
    let mut stores = host.open(group)?;
    let (vote, entries) = (vote_of(group.get()), entries_of(group.get()));
    stores.stable.set_with_log(StableKey::HardState, &vote)?;
    stores.log.truncate_suffix(LogIndex::FIRST)?;
    stores.log.append(&entries)?;
    stores.log.stage()
}

fn verify(group: GroupId, stores: &Stores) -> Result<(), StoreError> {
    let vote = stores.stable.get(StableKey::HardState)?;
    assert_eq!(vote, Some(vote_of(group.get())), "group {group}");
    let range = stores.log.bounds()?.range();
    assert!(!range.is_empty(), "group {group} has lost its entries");
    let entries = stores.log.reader()?.read(range, usize::MAX)?;
    assert_eq!(entries, entries_of(group.get()), "group {group}");
    Ok(())
}

struct Committing {
    log: Box<dyn LogStore>,
    host: Box<dyn HostStore>,
}

impl LogStore for Committing {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.log.bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.log.append(entries)
    }

    fn append_shared(&mut self, entries: &Entries) -> Result<(), StoreError> {
        self.log.append_shared(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.log.truncate_suffix(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.log.purge_prefix(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.log.stage()?;
        self.host.commit()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        self.log.reader()
    }

    fn outline(&mut self) -> Result<LogOutline, StoreError> {
        self.log.outline()
    }

    fn reclaim(&mut self, space: SpaceUse) -> Result<(), StoreError> {
        self.log.reclaim(space)?;
        reclaim_all(self.host.as_mut())
    }
}
