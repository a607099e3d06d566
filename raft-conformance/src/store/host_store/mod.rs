//! The test suite for a [`HostStore`](raft_core::store::HostStore), which holds all groups of a
//! host.
//!
//! ```
//! use raft_core::memory::MemoryHostStores;
//! use raft_core::store::HostStore;
//!
//! fn backend() -> impl FnMut() -> Box<dyn HostStore> {
//!     let disk = MemoryHostStores::new();
//!     move || {
//!         disk.crash();
//!         Box::new(disk.open())
//!     }
//! }
//!
//! raft_conformance::host_store_conformance!(backend());
//! # fn main() {
//! #     raft_conformance::host_store::a_new_host_store_has_no_groups(&mut backend());
//! # }
//! ```
//!
//! A store on files also passes [`among_others()`] to the suites for corruption, kills and failing disks.

#![expect(clippy::indexing_slicing, reason = "a property that fails panics")]

mod among_others;
mod opened;
mod prefixes;

use std::collections::BTreeMap;
use std::thread;

use bytes::Bytes;
use raft_core::id::ChainLink;
use raft_core::store::StableKey;

pub(super) use self::among_others::CATALOG_RECORD;
pub use self::among_others::{AmongOthers, among_others};
pub use self::opened::HostStoreBackend;
use self::opened::{
    GROUPS, Opened, assert_empty, assert_filled, entries_of, snapshots, stage, vote, vote_of, voted,
};
use super::calls::{append, assert_log, last_link, link, purge, reclaim_all, sync, truncate};
use super::snapshot::{pattern, write};
use super::{entries_after, store_snapshot};

/// Generates the tests of a [`HostStore`](raft_core::store::HostStore). `$backend` creates a new,
/// empty [`HostStoreBackend`](crate::HostStoreBackend).
///
/// The tests check that the catalog survives reopening, that one commit covers the staged writes of
/// all groups, that no group affects a different one, and that an erasure removes all data of
/// exactly one group. The suites for logs, stable records and snapshots also run, on one group
/// [among others](crate::host_store::among_others()).
#[macro_export]
macro_rules! host_store_conformance {
    ($backend:expr) => {
        $crate::conformance_tests! { host_store, $backend, [
            a_new_host_store_has_no_groups,
            the_newest_record_of_each_group_outlives_reopening,
            one_commit_covers_the_staged_writes_of_all_groups,
            a_group_may_stage_many_times_before_a_commit,
            a_sync_of_a_group_needs_no_commit,
            a_group_that_is_opened_again_has_its_staged_writes,
            groups_do_not_touch_each_other,
            erasing_removes_the_data_of_one_group_and_keeps_its_record,
            erasing_a_group_without_data_does_nothing,
            an_erased_group_begins_again_before_the_commit,
            each_group_keeps_a_prefix_of_its_calls,
            an_interrupted_erasure_spares_a_group_with_its_old_record,
            erasing_covers_every_key_and_the_bounds,
            group_ids_of_every_width_are_distinct,
            the_catalog_lists_a_thousand_groups,
            a_group_is_opened_and_erased_while_its_snapshot_is_read,
            the_oldest_groups_exist_and_lose_nothing,
        ] }
        $crate::log_conformance!($crate::host_store::AmongOthers::new($backend));
        $crate::stable_conformance!($crate::host_store::AmongOthers::new($backend));
        $crate::snapshot_conformance!($crate::host_store::AmongOthers::new($backend));
    };
}

/// The catalog is empty, also after a commit of nothing.
#[doc(hidden)]
pub fn a_new_host_store_has_no_groups(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    assert_eq!(host.catalog, BTreeMap::new());
    host.commit();
    assert_eq!(host.reopen(backend).catalog, BTreeMap::new());
}

/// A record has from one byte to 1 MiB, and its group need not have been opened.
#[doc(hidden)]
pub fn the_newest_record_of_each_group_outlives_reopening(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    for sizes in [[100, 1 << 20, 1, 7], [1, 30, 200, 7]] {
        let mut expected = BTreeMap::new();
        for (id, size) in GROUPS.into_iter().zip(sizes) {
            let record = vec![id.to_le_bytes()[0]; size];
            host.put(id, b"replaced before the commit");
            host.put(id, &record);
            expected.insert(id, Bytes::from(record));
        }
        host.commit();
        host = host.reopen(backend);
        let found: Vec<_> = host
            .catalog
            .iter()
            .map(|(id, record)| (id, record.len()))
            .collect();
        assert!(host.catalog == expected, "groups and sizes: {found:?}");
    }
}

/// Readers see the entries right after the commit, and so does the next opening.
#[doc(hidden)]
pub fn one_commit_covers_the_staged_writes_of_all_groups(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let groups = GROUPS.map(|id| host.filled(id));
    host.commit();
    for (id, stores) in GROUPS.into_iter().zip(groups) {
        assert_filled(&stores, id);
    }
    let mut host = host.reopen(backend);
    for id in GROUPS {
        assert_filled(&host.open(id), id);
    }
}

/// Later calls may truncate and purge entries that are only staged.
#[doc(hidden)]
pub fn a_group_may_stage_many_times_before_a_commit(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let mut stores = host.filled(1);
    let mut entries = entries_of(1);
    truncate(&mut stores, 4);
    entries.truncate(3);
    stage(&mut stores);
    for term in [10, 11] {
        let more = entries_after(last_link(&entries), term, 2);
        append(&mut stores, &more);
        entries.extend(more);
        stage(&mut stores);
    }
    purge(&mut stores, entries[3].link());
    vote(&mut stores, b"the last vote");
    stage(&mut stores);
    host.commit();
    drop(stores);
    let mut host = host.reopen(backend);
    let stores = host.open(1);
    assert_log(&stores, entries[3].link(), &entries[4..]);
    assert_eq!(voted(&stores), Some(b"the last vote".to_vec()));
}

/// A replica syncs on a different thread while it starts. That covers its staged writes, and its record.
#[doc(hidden)]
pub fn a_sync_of_a_group_needs_no_commit(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let mut stores = host.filled(1);
    thread::scope(|scope| drop(scope.spawn(move || sync(&mut stores))));
    let mut host = host.reopen(backend);
    assert_eq!(host.catalog, [(1, "replica".into())].into());
    assert_filled(&host.open(1), 1);
}

/// A replica may restart before its last writes are committed.
#[doc(hidden)]
pub fn a_group_that_is_opened_again_has_its_staged_writes(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    drop(host.filled(1));
    let stores = host.open(1);
    assert_eq!(voted(&stores), Some(vote_of(1)));
    host.commit();
    assert_filled(&stores, 1);
}

/// Appending, truncating, purging and snapshots concern one group, whatever the ids of its neighbors are.
#[doc(hidden)]
pub fn groups_do_not_touch_each_other(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let mut groups = GROUPS.map(|id| host.filled(id));
    host.commit();
    let replaced = entries_after(ChainLink::ORIGIN, 20, 9);
    truncate(&mut groups[0], 1);
    append(&mut groups[0], &replaced);
    let end = last_link(&entries_of(GROUPS[2]));
    store_snapshot(&groups[2], end);
    purge(&mut groups[2], end);
    groups.iter_mut().for_each(stage);
    host.commit();
    drop(groups);
    let mut host = host.reopen(backend);
    let groups = GROUPS.map(|id| host.open(id));
    assert_log(&groups[0], ChainLink::ORIGIN, &replaced);
    assert_filled(&groups[1], GROUPS[1]);
    assert_log(&groups[2], end, &[]);
    assert_filled(&groups[3], GROUPS[3]);
    assert_eq!(groups.each_ref().map(snapshots), [0, 0, 1, 0]);
}

/// Log, stable records and snapshots are gone. The other groups keep theirs.
#[doc(hidden)]
pub fn erasing_removes_the_data_of_one_group_and_keeps_its_record(
    backend: &mut dyn HostStoreBackend,
) {
    let mut host = Opened::new(backend);
    for id in GROUPS {
        store_snapshot(&host.filled(id), entries_of(id)[0].link());
    }
    host.commit();
    for (erased, id) in GROUPS.into_iter().enumerate() {
        host.put(id, b"tombstone");
        host.erase(id);
        host.commit();
        host = host.reopen(backend);
        assert_eq!(host.groups(), GROUPS);
        assert_eq!(host.catalog[&id], "tombstone");
        assert_empty(&host.open(id));
        for &other in &GROUPS[erased + 1..] {
            let stores = host.open(other);
            assert_filled(&stores, other);
            assert_eq!(snapshots(&stores), 1, "group {other}");
        }
    }
}

/// A start repeats an erasure that a crash may have interrupted.
#[doc(hidden)]
pub fn erasing_a_group_without_data_does_nothing(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    host.put(1, b"tombstone");
    for _ in 0..2 {
        host.erase(1);
        host.commit();
        host = host.reopen(backend);
        assert_eq!(host.groups(), [1]);
    }
    assert_empty(&host.open(1));
}

/// Writes from before the erasure do not come back, and the erasure does not remove later ones.
#[doc(hidden)]
pub fn an_erased_group_begins_again_before_the_commit(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let mut stores = host.filled(1);
    let old = entries_of(1);
    host.commit();
    store_snapshot(&stores, old[3].link());
    purge(&mut stores, old[0].link());
    stage(&mut stores);
    drop(stores);
    host.erase(1);
    let mut stores = host.open(1);
    assert_empty(&stores);
    let new = entries_after(ChainLink::ORIGIN, 30, 2);
    append(&mut stores, &new);
    stage(&mut stores);
    store_snapshot(&stores, new[0].link());
    host.commit();
    drop(stores);
    let mut host = host.reopen(backend);
    let stores = host.open(1);
    assert_log(&stores, ChainLink::ORIGIN, &new);
    assert_eq!((voted(&stores), snapshots(&stores)), (None, 1));
}

/// Makes random calls on several groups, and closes the store at random moments, with or without a commit.
#[doc(hidden)]
pub fn each_group_keeps_a_prefix_of_its_calls(backend: &mut dyn HostStoreBackend) {
    prefixes::run(backend);
}

/// The process ends between `erase` and `commit`. If the tombstone is lost, the host starts the replica again, which
/// then needs all its data.
#[doc(hidden)]
pub fn an_interrupted_erasure_spares_a_group_with_its_old_record(
    backend: &mut dyn HostStoreBackend,
) {
    let mut host = Opened::new(backend);
    let stores = host.filled(1);
    write(&stores, 1, b"small");
    write(&stores, 2, &pattern(300_000));
    drop(stores);
    host.commit();

    host.put(1, b"tombstone");
    host.erase(1);
    let mut host = host.reopen(backend);

    if host.catalog[&1] == "tombstone" {
        host.erase(1);
        assert_empty(&host.open(1));
    } else {
        let stores = host.open(1);
        assert_filled(&stores, 1);
        assert_eq!(
            snapshots(&stores),
            2,
            "the snapshots of a group without a tombstone"
        );
    }
}

/// The erasure covers every stable key, and a log that is empty because it was purged.
#[doc(hidden)]
pub fn erasing_covers_every_key_and_the_bounds(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let mut stores = host.filled(1);
    for key in StableKey::ALL {
        stores.stable.set(key, b"old").expect("set");
    }
    purge(&mut stores, link(1 << 40, 20));
    sync(&mut stores);
    drop(stores);

    // The group is not open in this process, as when a start repeats an erasure.
    let mut host = host.reopen(backend);
    host.erase(1);
    host.commit();

    let mut host = host.reopen(backend);
    let stores = host.open(1);
    assert_empty(&stores);
    for key in StableKey::ALL {
        assert_eq!(stores.stable.get(key).expect("get"), None, "{key:?}");
    }
}

/// Some ids differ only in their high bits, and some are prefixes of others when written as text.
#[doc(hidden)]
pub fn group_ids_of_every_width_are_distinct(backend: &mut dyn HostStoreBackend) {
    let ids = [
        1,
        10,
        11,
        0x10,
        0xff,
        (1 << 16) + 1,
        (1 << 32) + 1,
        1 << 63,
        (1 << 63) + 1,
    ];
    let mut host = Opened::new(backend);
    for id in ids {
        store_snapshot(&host.filled(id), entries_of(id)[0].link());
    }
    host.commit();

    let erased = [1, 0xff];
    for id in erased {
        host.erase(id);
    }
    host.commit();

    let mut host = host.reopen(backend);
    assert_eq!(host.groups(), ids);
    for id in ids {
        let stores = host.open(id);
        if erased.contains(&id) {
            assert_empty(&stores);
        } else {
            assert_filled(&stores, id);
            assert_eq!(snapshots(&stores), 1, "group {id}");
        }
    }
}

/// The catalog is longer than one page of a query, and its records are not text.
#[doc(hidden)]
pub fn the_catalog_lists_a_thousand_groups(backend: &mut dyn HostStoreBackend) {
    let expected: BTreeMap<u64, Bytes> = (0..1_100_u64)
        .map(|id| (id, id.to_le_bytes().to_vec().into()))
        .collect();
    let mut host = Opened::new(backend);
    for (id, record) in &expected {
        host.put(*id, record);
    }
    host.commit();

    let found = host.reopen(backend).catalog;
    assert_eq!(found.len(), expected.len(), "the number of groups");
    assert!(found == expected, "a record has changed");
}

/// A transfer may outlast the replica that began it.
#[doc(hidden)]
pub fn a_group_is_opened_and_erased_while_its_snapshot_is_read(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let stores = host.filled(1);
    host.commit();
    let meta = write(&stores, 1, &pattern(300_000));
    let _reader = stores.snapshots.open(meta.id()).expect("open");
    drop(stores);

    assert_filled(&host.open(1), 1);
    host.erase(1);
    assert_empty(&host.open(1));
}

/// A store that is over its limit names groups to the host, and purges nothing by itself.
#[doc(hidden)]
pub fn the_oldest_groups_exist_and_lose_nothing(backend: &mut dyn HostStoreBackend) {
    let mut host = Opened::new(backend);
    let groups = GROUPS.map(|id| host.filled(id));
    host.commit();

    assert_eq!(
        host.store.oldest_groups(u64::MAX),
        [],
        "the logs are within their limit"
    );
    for group in host.store.oldest_groups(1) {
        assert!(GROUPS.contains(&group.get()), "there is no group {group}");
    }
    reclaim_all(host.store.as_mut()).expect("reclaim");
    drop(groups);

    let mut host = host.reopen(backend);
    for id in GROUPS {
        assert_filled(&host.open(id), id);
    }
}
