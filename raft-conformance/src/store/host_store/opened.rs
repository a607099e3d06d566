//! [`HostStoreBackend`], and a wrapper of an open host store whose calls panic on errors.

use std::collections::BTreeMap;

use bytes::Bytes;
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{HostStore, StableKey, Stores};

use crate::store::calls::{append, assert_log};
use crate::store::{DEFAULT_LOG_BYTES, DEFAULT_LOG_ENTRIES, entries_after};

/// The host store to test. A closure that returns `Box<dyn HostStore>` implements this.
pub trait HostStoreBackend {
    /// Opens the store. It is empty at the first opening, and later contains everything that was made durable. The store
    /// of an earlier opening, and those of its groups, are dropped before this is called. Simulate a power failure here if
    /// you can.
    fn open(&mut self) -> Box<dyn HostStore>;

    /// As [`Backend::long_log_entries`](crate::Backend::long_log_entries). The default is 110,000, which the log of a group with
    /// default settings reaches.
    fn long_log_entries(&self) -> usize {
        DEFAULT_LOG_ENTRIES
    }

    /// As [`Backend::long_log_bytes`](crate::Backend::long_log_bytes).
    fn long_log_bytes(&self) -> usize {
        DEFAULT_LOG_BYTES
    }
}

impl<F: FnMut() -> Box<dyn HostStore>> HostStoreBackend for F {
    fn open(&mut self) -> Box<dyn HostStore> {
        self()
    }
}

/// Neighbors, ids with the same low byte, and both extremes.
pub(super) const GROUPS: [u64; 4] = [0, 1, 256, u64::MAX];

/// An open store.
pub(super) struct Opened {
    pub(super) store: Box<dyn HostStore>,
    /// The catalog at the opening.
    pub(super) catalog: BTreeMap<u64, Bytes>,
}

impl Opened {
    pub(super) fn new(backend: &mut dyn HostStoreBackend) -> Self {
        let store = backend.open();
        let listed = store.catalog().expect("the catalog");
        let mut catalog = BTreeMap::new();
        for (group, record) in listed {
            let earlier = catalog.insert(group.get(), record);
            assert!(earlier.is_none(), "group {group} is listed twice");
        }
        Self { store, catalog }
    }

    /// Closes the store without a commit, and opens it again.
    pub(super) fn reopen(self, backend: &mut dyn HostStoreBackend) -> Self {
        drop(self);
        Self::new(backend)
    }

    pub(super) fn groups(&self) -> Vec<u64> {
        self.catalog.keys().copied().collect()
    }

    #[track_caller]
    pub(super) fn put(&mut self, id: u64, record: &[u8]) {
        self.store.put(GroupId::new(id), record).expect("put");
    }

    #[track_caller]
    pub(super) fn open(&mut self, id: u64) -> Stores {
        self.store.open(GroupId::new(id)).expect("open the group")
    }

    #[track_caller]
    pub(super) fn erase(&mut self, id: u64) {
        self.store.erase(GroupId::new(id)).expect("erase");
    }

    #[track_caller]
    pub(super) fn commit(&mut self) {
        self.store.commit().expect("commit");
    }

    /// Creates a group, and stages a vote and entries that no other group has.
    #[track_caller]
    pub(super) fn filled(&mut self, id: u64) -> Stores {
        self.put(id, b"replica");
        let mut stores = self.open(id);
        assert_empty(&stores);
        vote(&mut stores, &vote_of(id));
        append(&mut stores, &entries_of(id));
        stage(&mut stores);
        stores
    }
}

pub(super) fn entries_of(id: u64) -> Vec<Entry> {
    entries_after(ChainLink::ORIGIN, 1 + id % 13, 5)
}

pub(super) fn vote_of(id: u64) -> Vec<u8> {
    format!("the vote of group {id}").into_bytes()
}

#[track_caller]
pub(super) fn assert_filled(stores: &Stores, id: u64) {
    assert_eq!(voted(stores), Some(vote_of(id)), "group {id}");
    assert_log(stores, ChainLink::ORIGIN, &entries_of(id));
}

#[track_caller]
pub(super) fn assert_empty(stores: &Stores) {
    assert_eq!((voted(stores), snapshots(stores)), (None, 0));
    assert_log(stores, ChainLink::ORIGIN, &[]);
}

#[track_caller]
pub(super) fn stage(stores: &mut Stores) {
    stores.log.stage().expect("stage");
}

#[track_caller]
pub(super) fn vote(stores: &mut Stores, value: &[u8]) {
    let set = stores.stable.set_with_log(StableKey::HardState, value);
    set.expect("set");
}

#[track_caller]
pub(super) fn voted(stores: &Stores) -> Option<Vec<u8>> {
    stores.stable.get(StableKey::HardState).expect("get")
}

pub(super) fn snapshots(stores: &Stores) -> usize {
    stores.snapshots.list().expect("list").len()
}
