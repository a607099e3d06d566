//! All groups of a host in one database.

use std::fs;
use std::path::Path;

use bytes::Bytes;
use raft_conformance::files::read_files;
use raft_conformance::{directory, entries_after, store_snapshot};
use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId};
use raft_core::store::{HostStore, StableKey, StoreError, Stores, WatermarkRecord};

use crate::shared::files::{contents, remove, restore};
use crate::shared::used::{Filled, assert_in_use, assert_reports};
use crate::store::{MAIN, compact, open_host, remove_named_record, set_record};

pub(super) fn entries(id: u64) -> Vec<Entry> {
    entries_after(ChainLink::ORIGIN, id + 1, 3)
}

/// Creates a group, and stages a vote and [`entries`].
pub(super) fn create(host: &mut dyn HostStore, id: u64) -> Stores {
    host.put(GroupId::new(id), b"replica").expect("put");
    let mut stores = host.open(GroupId::new(id)).expect("open");
    let voted = stores.stable.set_with_log(StableKey::HardState, b"vote");
    voted.expect("set");
    stores.log.append(&entries(id)).expect("append");
    stores.log.stage().expect("stage");
    stores
}

/// The entries of a group, and the number of its snapshots.
pub(super) fn stored(host: &mut dyn HostStore, id: u64) -> (Vec<Entry>, usize) {
    let stores = host.open(GroupId::new(id)).expect("open");
    let bounds = stores.log.bounds().expect("bounds");
    let mut reader = stores.log.reader().expect("a reader");
    let entries = match bounds.is_empty() {
        true => Vec::new(),
        false => reader.read(bounds.range(), usize::MAX).expect("read"),
    };
    (entries, stores.snapshots.list().expect("list").len())
}

pub(super) fn catalog(host: &dyn HostStore) -> Vec<(u64, Bytes)> {
    let listed = host.catalog().expect("the catalog").into_iter();
    listed.map(|(group, it)| (group.get(), it)).collect()
}

/// Opens the store, creates these groups, and closes it.
fn fill(place: &Path, groups: &[u64]) {
    let mut host = open_host(place).expect("open");
    for &id in groups {
        create(host.as_mut(), id);
    }
    host.commit().expect("commit");
}

fn commits(place: &Path) -> u64 {
    let watermark = WatermarkRecord::read(&place.join("floor"));
    watermark.expect("the watermark").commits
}

#[track_caller]
fn assert_host_reports(place: &Path, words: &str) {
    let error = open_host(place).map(drop).expect_err("it is corrupt");
    assert_reports(&error, words);
}

#[test]
fn many_groups_are_one_transaction_and_have_no_files() {
    let place = directory();
    let mut host = open_host(place.path()).unwrap();
    let before = commits(place.path());
    let mut groups: Vec<_> = (1..=200).map(|id| create(host.as_mut(), id)).collect();
    assert_eq!(commits(place.path()), before);
    host.commit().unwrap();
    assert_eq!(commits(place.path()), before + 1);
    for (id, stores) in (1..).zip(&mut groups) {
        assert_eq!(stores.snapshots.list().unwrap(), []);
        stores.log.purge_prefix(entries(id)[0].link()).unwrap();
        stores.log.stage().unwrap();
    }
    host.commit().unwrap();
    host.commit().unwrap();
    assert_eq!(commits(place.path()), before + 2);
    let snapshots = place.path().join("snapshots");
    let mut names = fs::read_dir(&snapshots).unwrap().flatten();
    assert!(names.all(|it| it.file_name() == "lock"));
    store_snapshot(&groups[6], entries(7)[0].link());
    assert_eq!(read_files(&snapshots.join("7/7")).unwrap().len(), 1);
}

#[test]
fn a_directory_has_one_owner() {
    let filled = Filled::new(1);
    let lone = filled.open();
    assert_in_use(open_host(filled.path()));
    drop(lone);
    let _host = open_host(filled.path()).unwrap();
    assert_in_use(open_host(filled.path()));
}

#[test]
fn a_group_without_a_record_is_not_opened() {
    let place = directory();
    let opened = open_host(place.path()).unwrap().open(GroupId::new(4));
    assert!(matches!(opened, Err(StoreError::Misuse { .. })));
}

#[test]
fn snapshots_are_not_erased_before_the_tombstone_is_durable() {
    let place = directory();
    let mut host = open_host(place.path()).unwrap();
    store_snapshot(&create(host.as_mut(), 4), entries(4)[0].link());
    host.commit().unwrap();
    host.put(GroupId::new(4), b"tombstone").unwrap();
    host.erase(GroupId::new(4)).unwrap();
    drop(host);
    let mut host = open_host(place.path()).unwrap();
    assert_eq!(catalog(host.as_ref()), [(4, "replica".into())]);
    assert_eq!(stored(host.as_mut(), 4), (entries(4), 1));
}

#[test]
fn a_failed_sync_of_one_group_fails_the_next_commit_of_the_host() {
    let place = directory();
    let (path, moved) = (place.path().join("host"), place.path().join("moved"));
    let mut host = open_host(&path).unwrap();
    let [mut syncing, _other] = [1, 2].map(|id| create(host.as_mut(), id));
    fs::rename(&path, &moved).unwrap();
    syncing.log.sync().unwrap_err();
    fs::rename(&moved, &path).unwrap();
    host.commit().unwrap_err();
    syncing.log.sync().unwrap_err();
}

#[test]
fn an_older_copy_of_the_database_or_none_is_corruption() {
    let place = directory();
    let main = place.path().join(MAIN);
    fill(place.path(), &[1]);
    let older = contents(&main);
    fill(place.path(), &[2]);
    restore(&main, &older);
    assert_host_reports(place.path(), "the latest commits");
    remove(&main);
    assert_host_reports(place.path(), "the whole database");
    remove(&place.path().join("floor"));
    assert_host_reports(place.path(), "the whole database");
}

#[test]
fn a_missing_record_of_the_catalog_is_corruption() {
    for (name, words) in [
        ("host", "host: the record is missing"),
        ("group/00000000000000000002", "it has 1 groups, expected 2"),
    ] {
        let place = directory();
        fill(place.path(), &[1, 2]);
        remove_named_record(place.path(), name);
        assert_host_reports(place.path(), words);
    }
}

#[test]
fn a_missing_record_or_entry_of_a_group_stops_only_that_group() {
    let filled = Filled::new(12);
    fill(filled.path(), &[1, 2, 3]);
    set_record(&filled, 12, None);
    remove_named_record(filled.path(), "stable/00000000000000000001");
    remove_named_record(filled.path(), "log/00000000000000000002");
    let mut host = open_host(filled.path()).unwrap();
    for id in [0, 1, 2] {
        assert!(host.open(GroupId::new(id)).unwrap_err().is_damage());
        host.erase(GroupId::new(id)).unwrap();
        assert_eq!(stored(host.as_mut(), id), (Vec::new(), 0));
    }
    assert_eq!(stored(host.as_mut(), 3), (entries(3), 0));
}

#[test]
fn compacting_keeps_the_groups() {
    let place = directory();
    fill(place.path(), &[0, 1]);
    compact(place.path()).unwrap();
    let mut host = open_host(place.path()).unwrap();
    for id in [0, 1] {
        assert_eq!(stored(host.as_mut(), id), (entries(id), 0));
    }
}
