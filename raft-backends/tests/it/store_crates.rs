//! The functions of the store crates, as a program without a configuration file calls them.
#![cfg(all(feature = "wal", feature = "redb"))]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::ffi::OsString;
use std::fs;
use std::path::Path;

use raft_backends::{StoreConfig, StoreKind};
use raft_core::id::GroupId;
use raft_core::store::{DirectoryLock, DirectoryPerGroup, HostStore, StableKey};
use raft_core::{StoreError, Stores};
use tempfile::tempdir;

const GROUP: GroupId = GroupId::new(7);

/// The results of every way in which a store crate opens a directory.
macro_rules! openings_of {
    ($store:ident, $config:ty, $directory:expr $(, $more:ident)*) => {{
        let config = <$config>::default();
        vec![
            $store::open($directory).map(drop),
            $store::open_or_rebuild($directory, &config).map(drop),
            $store::rebuild($directory, &config, "a test").map(drop),
            $store::open_host($directory, &config).map(drop),
            $store::open_host_or_rebuild($directory, &config).map(drop),
            $($store::$more($directory, &config).map(drop),)*
        ]
    }};
}

fn openings(kind: StoreKind, directory: &Path) -> Vec<Result<(), StoreError>> {
    match kind {
        StoreKind::Wal => {
            let mut all = openings_of!(raft_store_wal, raft_store_wal::WalConfig, directory);
            all.push(raft_store_wal::open_read_only(directory).map(drop));
            all.push(raft_store_wal::open_host_read_only(directory).map(drop));
            all
        }
        #[cfg(feature = "rocksdb")]
        StoreKind::Rocksdb => openings_of!(
            raft_store_rocksdb,
            raft_store_rocksdb::RocksdbConfig,
            directory,
            open_read_only,
            salvage_host,
            compact
        ),
        _ => openings_of!(
            raft_store_redb,
            raft_store_redb::RedbConfig,
            directory,
            open_read_only,
            salvage_host,
            compact
        ),
    }
}

fn durable_kinds() -> impl Iterator<Item = StoreKind> {
    StoreKind::all_compiled().filter(|kind| kind.is_durable())
}

fn names_in(directory: &Path) -> Vec<OsString> {
    let items = fs::read_dir(directory).unwrap();
    let mut names = Vec::from_iter(items.map(|item| item.unwrap().file_name()));
    names.sort();
    names
}

#[track_caller]
fn assert_rejects(kind: StoreKind, directory: &Path, words: &str) {
    let before = names_in(directory);

    for (number, opened) in openings(kind, directory).into_iter().enumerate() {
        let error = opened.unwrap_err();
        let text = error.to_string();
        let is_helpful = text.contains(words) && text.contains("migrate");
        assert!(is_helpful && !error.is_damage(), "{kind}, {number}: {text}");
    }
    assert_eq!(names_in(directory), before, "{kind}");
}

#[test]
fn no_function_of_a_store_opens_the_directory_of_a_different_one() {
    for own in durable_kinds() {
        let place = tempdir().unwrap();
        let store = StoreConfig::new(own, place.path());
        let others = || durable_kinds().filter(|other| *other != own);
        let holds = format!("holds a {own} store");

        drop(store.open().unwrap());
        others().for_each(|other| assert_rejects(other, place.path(), &holds));

        let mut host = store.open_host().unwrap();
        host.put(GROUP, b"orders").unwrap();
        host.commit().unwrap();
        drop(host);
        others().for_each(|other| assert_rejects(other, place.path(), &holds));

        let per_group = DirectoryPerGroup::new(place.path(), |group| raft_store_redb::open(group));
        assert!(per_group.unwrap_err().to_string().contains(&holds));
    }
}

#[test]
fn a_store_on_a_key_value_engine_is_recognised_by_its_folder() {
    for kind in durable_kinds() {
        let place = tempdir().unwrap();
        fs::create_dir_all(place.path().join("raft-engine-lmdb/data")).unwrap();

        assert_rejects(kind, place.path(), "holds a lmdb store");
        let checked = StoreConfig::new(kind, place.path()).reject_other_store();
        assert!(checked.unwrap_err().to_string().contains("migrate"));
    }
}

#[test]
fn a_store_of_a_third_party_is_recognised_by_its_lock_and_its_files() {
    for kind in durable_kinds() {
        let place = tempdir().unwrap();
        fs::write(place.path().join("log.sqlite"), "entries").unwrap();
        drop(DirectoryLock::acquire(place.path()).unwrap());

        assert_rejects(kind, place.path(), "a different kind of store");
    }
}

#[test]
fn the_files_of_an_application_stop_neither_a_first_opening_nor_a_rebuild() {
    let place = tempdir().unwrap();
    fs::write(place.path().join("raft.log"), "a log of the program").unwrap();
    drop(raft_store_redb::open(place.path()).unwrap());

    fs::remove_file(place.path().join("raft.redb")).unwrap();

    assert!(raft_store_redb::open(place.path()).unwrap_err().is_damage());
    raft_store_redb::open_or_rebuild(place.path(), &raft_store_redb::RedbConfig::default())
        .unwrap();
}

/// The only group of a host's store, whose staged writes wait for a commit of that store.
fn open_staging(directory: &Path) -> Result<Stores, StoreError> {
    let mut host = raft_store_redb::open_host(directory, &raft_store_redb::RedbConfig::default())?;
    host.put(GROUP, b"the only one")?;
    host.commit()?;
    host.open(GROUP)
}

#[test]
fn a_directory_for_each_group_makes_staged_writes_durable() {
    let place = tempdir().unwrap();
    let mut host = DirectoryPerGroup::new(place.path(), open_staging).unwrap();
    host.put(GROUP, b"orders").unwrap();
    let mut stores = host.open(GROUP).unwrap();

    let key = StableKey::HardState;
    stores.stable.set_with_log(key, b"a vote").unwrap();
    stores.log.stage().unwrap();
    host.commit().unwrap();
    drop(stores);

    let vote = host.open(GROUP).unwrap().stable.get(key).unwrap();
    assert_eq!(vote.as_deref(), Some(&b"a vote"[..]));
}
