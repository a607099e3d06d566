//! Helpers for the store properties. Each makes a call that must succeed, and panics if it fails.

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::store::{HostStore, LogBounds, SpaceUse, StoreError, Stores};

use super::{Backend, entries_after};

pub(super) fn filled(backend: &mut dyn Backend, count: usize) -> (Stores, Vec<Entry>) {
    let mut stores = backend.open();
    let entries = entries_after(ChainLink::ORIGIN, 1, count);
    if bounds(&stores).last == ChainLink::ORIGIN {
        commit(&mut stores, &entries);
    }
    (stores, entries)
}

pub(super) fn assert_rejected(backend: &mut dyn Backend, stored: &[Entry], rejected: &[Entry]) {
    for is_shared in [false, true] {
        let mut stores = backend.open();
        if bounds(&stores).is_empty() {
            commit(&mut stores, stored);
        }

        let result = if is_shared {
            stores
                .log
                .append_shared(&rejected.iter().cloned().collect())
        } else {
            stores.log.append(rejected)
        };
        assert!(
            matches!(result, Err(StoreError::Misuse { .. })),
            "{rejected:?} after {stored:?}: {result:?}"
        );
        assert_eq!(bounds(&stores).last, last_link(stored));
        assert_log(&reopen(backend, stores), ChainLink::ORIGIN, stored);
    }
}

/// Checks the bounds of the log and every entry in it.
#[track_caller]
pub(super) fn assert_log(stores: &Stores, purged: ChainLink, entries: &[Entry]) {
    let last = entries.last().map_or(purged, Entry::link);
    assert_eq!(bounds(stores), LogBounds { purged, last });
    if entries.is_empty() {
        return;
    }
    let range = bounds(stores).range();
    let found = read(stores, range.start.get(), range.end.get(), usize::MAX);
    let found = found.expect("every entry is there");

    for (found, expected) in found.iter().zip(entries) {
        assert_eq!(found, expected, "the first entry that differs");
    }
    assert_eq!(found.len(), entries.len(), "the number of entries");
}

#[track_caller]
pub(super) fn bounds(stores: &Stores) -> LogBounds {
    stores.log.bounds().expect("the bounds")
}

#[track_caller]
pub(super) fn append(stores: &mut Stores, entries: &[Entry]) {
    stores.log.append(entries).expect("append");
}

#[track_caller]
pub(super) fn truncate(stores: &mut Stores, from: u64) {
    let from = LogIndex::new(from);
    stores.log.truncate_suffix(from).expect("truncate");
}

#[track_caller]
pub(super) fn purge(stores: &mut Stores, through: ChainLink) {
    stores.log.purge_prefix(through).expect("purge");
}

#[track_caller]
pub(super) fn sync(stores: &mut Stores) {
    stores.log.sync().expect("sync");
}

/// Appends and syncs.
#[track_caller]
pub(super) fn commit(stores: &mut Stores, entries: &[Entry]) {
    append(stores, entries);
    sync(stores);
}

/// Closes the stores without a sync, and opens them again.
pub(super) fn reopen(backend: &mut dyn Backend, stores: Stores) -> Stores {
    drop(stores);
    backend.open()
}

pub(super) fn read(
    stores: &Stores,
    from: u64,
    to: u64,
    bytes_max: usize,
) -> Result<Vec<Entry>, StoreError> {
    let range = LogIndex::new(from)..LogIndex::new(to);
    stores.log.reader()?.read(range, bytes_max)
}

pub(super) fn last_link(entries: &[Entry]) -> ChainLink {
    entries.last().map_or(ChainLink::ORIGIN, Entry::link)
}

pub(super) fn link(index: u64, term: u64) -> ChainLink {
    ChainLink {
        id: LogId::new(Term::new(term), LogIndex::new(index)),
        checksum: 0xabcd,
    }
}

/// Reports a full disk, so that a store reclaims all the space that it can.
pub(super) fn full_disk() -> SpaceUse {
    let mut space = SpaceUse::default();
    space.is_disk_full = true;
    space.log_bytes_max = 1;
    space
}

/// Reclaims space as a host does, until no work is left.
pub(super) fn reclaim_all(host: &mut dyn HostStore) -> Result<(), StoreError> {
    let mut calls = 0;
    while host.reclaim(full_disk())? {
        host.commit()?;
        calls += 1;
        assert!(calls < 10_000, "reclaim always has more work");
    }
    Ok(())
}
