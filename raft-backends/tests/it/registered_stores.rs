//! A data directory opens only with its own store, and a store with one database for all groups
//! gets the defaults.
#![cfg(all(feature = "wal", feature = "redb"))]
#![expect(clippy::unwrap_used, reason = "helpers of tests fail by panicking")]

use std::fs;
use std::path::Path;

use bytes::Bytes;
use raft_backends::{
    OpenError, RedbSection, StoreConfig, StoreKind, StoreProvider, register_store,
};
use raft_core::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch};
use raft_core::internal::stores::recovered_record;
use raft_core::store::{DirectoryLock, HostStore, StableRecord as _};
use raft_core::{FormerIncarnations, Identity, StoreError, Stores};
use serde::Deserialize;
use tempfile::tempdir;

const FOLDER: &str = "nested";

/// redb in a folder of its own, so that it does not lock the data directory.
#[derive(Clone, Deserialize)]
struct Nested;

impl StoreProvider for Nested {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        raft_store_redb::open(directory.join(FOLDER))
    }

    fn owns(&self, file_name: &str) -> bool {
        file_name == FOLDER
    }

    fn open_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let folder = directory.join(FOLDER);
        Ok(Box::new(NestedHost {
            store: Box::new(raft_store_redb::open_host(
                &folder,
                &RedbSection::default(),
            )?),
            is_first_corrupt: folder.join("corrupt").exists(),
        }))
    }
}

struct NestedHost {
    store: Box<dyn HostStore>,
    is_first_corrupt: bool,
}

impl HostStore for NestedHost {
    fn catalog(&self) -> Result<Vec<(GroupId, Bytes)>, StoreError> {
        self.store.catalog()
    }

    fn put(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        self.store.put(group, record)
    }

    fn open(&mut self, group: GroupId) -> Result<Stores, StoreError> {
        if self.is_first_corrupt && group == GroupId::new(1) {
            return Err(StoreError::damaged(FOLDER, "group 1", &"a test"));
        }
        self.store.open(group)
    }

    fn erase(&mut self, group: GroupId) -> Result<(), StoreError> {
        self.store.erase(group)
    }

    fn commit(&mut self) -> Result<(), StoreError> {
        self.store.commit()
    }
}

fn nested(directory: &Path) -> StoreConfig {
    StoreConfig::named(register_store("nested", Nested).unwrap(), directory)
}

fn identity(group: u64) -> Identity {
    Identity {
        cluster: ClusterId::from_name("test"),
        group: GroupId::new(group),
        node: NodeId::new(1),
        incarnation: Incarnation::new(5),
        epoch: RecoveryEpoch::default(),
    }
}

fn use_as_node(mut stores: Stores) {
    identity(0).save(stores.stable.as_mut()).unwrap();
}

fn use_as_host(mut store: Box<dyn HostStore>) {
    for identity in [identity(1), identity(2)] {
        let record = recovered_record(identity, "orders".into()).unwrap();
        store.put(identity.group, &record).unwrap();
        identity
            .save(store.open(identity.group).unwrap().stable.as_mut())
            .unwrap();
    }
    store.commit().unwrap();
}

#[track_caller]
fn assert_fails<T>(opened: Result<T, OpenError>, words: &str) {
    let error = opened.err().unwrap().to_string();
    assert!(error.contains(words), "{error}");
}

#[test]
fn a_directory_is_neither_opened_nor_rebuilt_by_a_different_store() {
    for is_built_in in [true, false] {
        let place = tempdir().unwrap();
        let wal = StoreConfig::new(StoreKind::Wal, place.path());
        let (own, other) = if is_built_in {
            (wal, nested(place.path()))
        } else {
            (nested(place.path()), wal)
        };
        use_as_node(own.open().unwrap());

        assert_fails(other.open(), "migrate");
        assert_fails(other.rebuild("a test"), "migrate");
        assert_fails(other.open_or_rebuild_host(), "migrate");
        assert_eq!(StoreConfig::detect(place.path()), Some(own));
    }
}

#[test]
fn the_names_of_the_records_stay_readable() {
    for (file, is_host) in [
        ("raft-store-nested", false),
        ("raft-store-nested.host", true),
    ] {
        let place = tempdir().unwrap();
        let store = nested(place.path());
        fs::write(place.path().join(file), "").unwrap();

        assert_eq!(store.is_of_host(), is_host);
        assert_eq!(StoreConfig::detect(place.path()), Some(store));
    }
}

#[test]
fn data_without_a_record_is_recognised_by_its_files() {
    for is_host in [true, false] {
        let place = tempdir().unwrap();
        let own = nested(place.path());
        let wal = StoreConfig::new(StoreKind::Wal, place.path());
        drop(DirectoryLock::acquire(place.path()).unwrap());
        if is_host {
            use_as_host(Nested.open_host(place.path()).unwrap());
        } else {
            use_as_node(Nested.open(place.path()).unwrap());
        }

        assert_eq!(own.is_of_host(), is_host);
        assert_fails(wal.open(), "holds a nested store");

        fs::rename(place.path().join(FOLDER), place.path().join("unknown")).unwrap();
        assert_fails(wal.open(), "register that store");
        assert_fails(own.open(), "register that store");
    }
}

#[test]
fn the_files_of_an_application_are_not_a_store() {
    let place = tempdir().unwrap();
    nested(place.path());
    fs::write(place.path().join(FOLDER), "notes").unwrap();

    assert_eq!(StoreConfig::try_detect(place.path()).unwrap(), None);
}

#[test]
fn a_store_that_is_recorded_as_unnamed_is_never_hidden_and_opens_once_it_is_registered() {
    for (is_host, suffix) in [(false, ""), (true, ".host")] {
        let place = tempdir().unwrap();
        let path = |name: &str| place.path().join(name);
        let own = nested(place.path());
        let wal = StoreConfig::new(StoreKind::Wal, place.path());

        if is_host {
            use_as_host(Nested.open_host(place.path()).unwrap());
        } else {
            use_as_node(Nested.open(place.path()).unwrap());
        }
        let record = path(&format!("raft-store-unnamed{suffix}"));
        fs::write(&record, "").unwrap();

        // No registered store owns the files under this name.
        fs::rename(path(FOLDER), path("unknown")).unwrap();
        assert_fails(wal.open(), "register that store");
        assert_fails(wal.open_host(), "register that store");
        fs::rename(path("unknown"), path(FOLDER)).unwrap();

        if is_host {
            assert_eq!(own.open_host().unwrap().catalog().unwrap().len(), 2);
        } else {
            let stores = own.open().unwrap();
            assert!(Identity::load(stores.stable.as_ref()).unwrap().is_some());
        }
        assert!(!record.exists());
        assert!(path(&format!("raft-store-nested{suffix}")).exists());
    }
}

#[test]
fn tools_keep_out_of_a_running_store_that_takes_no_lock() {
    let place = tempdir().unwrap();
    let store = nested(place.path());

    let node = store.open().unwrap();
    assert_fails(store.open_read_only(), "in use");
    drop(node);

    let host = store.open_host().unwrap();
    assert_fails(store.salvage_host(), "in use");
    drop(host);
    assert_fails(store.rebuild("a test"), "the data directory of a host");
}

#[test]
fn a_node_is_rebuilt_three_times_and_remembers_its_incarnation() {
    let place = tempdir().unwrap();
    let store = nested(place.path());
    use_as_node(store.open().unwrap());

    for _ in 0..3 {
        let stores = store.rebuild("a test").unwrap();
        let former = FormerIncarnations::load(stores.stable.as_ref()).unwrap();
        assert_eq!(former.unwrap().identity, Some(identity(0)));
    }

    assert_fails(store.rebuild("a test"), "keeps failing");
}

#[test]
fn the_rebuild_of_a_host_keeps_its_intact_groups() {
    let place = tempdir().unwrap();
    let store = nested(place.path());
    use_as_host(store.open_host().unwrap());
    fs::write(place.path().join("nested/corrupt"), "").unwrap();
    assert!(!store.open_host().unwrap().may_repair());

    assert!(store.open_or_rebuild_host().unwrap().may_repair());

    let host = store.open_host_read_only().unwrap();
    let [lost, kept] = [1, 2].map(|group| host.open(GroupId::new(group)).unwrap());
    assert!(
        lost.record::<FormerIncarnations>()
            .unwrap()
            .unwrap()
            .is_rebuilding()
    );
    assert_eq!(kept.record().unwrap(), Some(identity(2)));
}

#[test]
fn a_host_store_that_does_not_open_is_set_aside_with_a_note() {
    let place = tempdir().unwrap();
    let store = nested(place.path());
    use_as_host(store.open_host().unwrap());
    fs::write(place.path().join("nested/floor"), "my notes").unwrap();
    assert!(store.open_host().is_err_and(|error| error.is_damage()));

    assert_eq!(store.open_or_rebuild_host().unwrap().catalog().unwrap(), []);

    let aside = StoreConfig::detect(place.path().join("damaged-1")).unwrap();
    assert!(aside.salvage_host().unwrap().damage().is_some());
    assert!(aside.directory.join("lost-groups").exists());
}
