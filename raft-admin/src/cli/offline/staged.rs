//! Lets the changes of many groups share one commit of their host's store, by wrappers that defer
//! each group's own fsync.
//!
//! After a crash, each group has a prefix of its calls
//! ([`HostStore`](raft_core::store::HostStore)). So a procedure that is safe to interrupt after any
//! step needs no fsync between its steps.

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogIndex};
use raft_core::store::{
    LogBounds, LogReader, LogStore, StableKey, StableStore, StoreError, Stores,
};

/// The number of groups whose changes wait in memory for one commit.
pub(super) const GROUPS_PER_COMMIT: usize = 1024;

/// The stores of a hosted group, whose records are durable only after [`LogStore::stage`] and the host's next commit.
pub(super) fn with_staged_records(stores: Stores) -> Stores {
    Stores {
        stable: Box::new(StagedRecords(stores.stable)),
        ..stores
    }
}

/// As [`with_staged_records`], and the log too. Readers do not see new entries before the commit.
pub(super) fn staged(stores: Stores) -> Stores {
    with_staged_records(Stores {
        log: Box::new(StagedLog(stores.log)),
        ..stores
    })
}

struct StagedRecords(Box<dyn StableStore>);

struct StagedLog(Box<dyn LogStore>);

impl StableStore for StagedRecords {
    fn get(&self, key: StableKey) -> Result<Option<Vec<u8>>, StoreError> {
        self.0.get(key)
    }

    fn set(&mut self, key: StableKey, value: &[u8]) -> Result<(), StoreError> {
        self.0.set_with_log(key, value)
    }
}

impl LogStore for StagedLog {
    fn bounds(&self) -> Result<LogBounds, StoreError> {
        self.0.bounds()
    }

    fn append(&mut self, entries: &[Entry]) -> Result<(), StoreError> {
        self.0.append(entries)
    }

    fn truncate_suffix(&mut self, from: LogIndex) -> Result<(), StoreError> {
        self.0.truncate_suffix(from)
    }

    fn purge_prefix(&mut self, through: ChainLink) -> Result<(), StoreError> {
        self.0.purge_prefix(through)
    }

    fn sync(&mut self) -> Result<(), StoreError> {
        self.0.stage()
    }

    fn reader(&self) -> Result<Box<dyn LogReader>, StoreError> {
        self.0.reader()
    }
}
