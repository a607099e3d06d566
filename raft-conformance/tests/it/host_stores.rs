//! The host stores of `raft-core` fulfil their contract.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use raft_conformance::{HostStoreBackend, directory};
use raft_core::id::GroupId;
use raft_core::memory::{MemoryHostStores, MemoryStores};
use raft_core::store::{DirectoryPerGroup, FileSnapshotStore, HostStore, StoreError, Stores};

fn memory() -> impl HostStoreBackend {
    let disk = MemoryHostStores::new();
    move || -> Box<dyn HostStore> {
        disk.crash();
        Box::new(disk.open())
    }
}

/// Each group has its snapshots on files, and a file with the number of its other stores, which are in memory.
fn on_directories() -> impl HostStoreBackend {
    let (root, disks) = (directory(), Arc::<Mutex<Vec<MemoryStores>>>::default());
    move || -> Box<dyn HostStore> {
        let disks = Arc::clone(&disks);
        disks.lock().iter().for_each(MemoryStores::crash);
        let open = move |path: &Path| {
            let (mut disks, file) = (disks.lock(), path.join("number"));
            if !file.exists() {
                fs::write(&file, disks.len().to_string()).unwrap();
                disks.push(MemoryStores::new());
            }
            let number: usize = fs::read_to_string(file).unwrap().parse().unwrap();
            Ok(Stores {
                snapshots: Arc::new(FileSnapshotStore::open(path.join("snapshots"))?),
                ..disks[number].open()
            })
        };
        Box::new(DirectoryPerGroup::new(root.path(), open).unwrap())
    }
}

mod memory {
    raft_conformance::host_store_conformance!(super::memory());
}

mod directory_per_group {
    raft_conformance::host_store_conformance!(super::on_directories());
}

const GROUP: GroupId = GroupId::new(7);

fn open(root: &Path) -> Result<DirectoryPerGroup, StoreError> {
    DirectoryPerGroup::new(root, |_| Ok(MemoryStores::new().open()))
}

#[test]
fn a_directory_has_one_host_at_a_time() {
    let root = directory();
    let first = open(root.path()).unwrap();
    assert!(matches!(open(root.path()), Err(StoreError::InUse { .. })));
    drop(first);
    open(root.path()).unwrap();
}

#[test]
fn a_lone_directory_is_rejected_and_the_advice_adopts_it() {
    let root = directory();
    let path = |name| root.path().join(name);
    fs::write(path("my.log"), "entries").unwrap();
    let error = open(root.path()).unwrap_err().to_string();
    assert!(error.contains("`my.log`") && error.contains("groups/ID"));
    assert!(!path("catalog").exists() && !path("groups").exists());
    fs::create_dir(path("catalog")).unwrap();
    fs::create_dir_all(path("groups/7")).unwrap();
    fs::rename(path("my.log"), path("groups/7/my.log")).unwrap();
    let catalog = open(root.path()).unwrap().catalog().unwrap();
    assert_eq!(catalog, [(GROUP, "".into())]);
}

#[test]
fn a_corrupt_or_misplaced_record_is_reported_with_its_group() {
    let root = directory();
    let mut store = open(root.path()).unwrap();
    store.put(GROUP, b"orders").unwrap();
    store.put(GroupId::new(8), b"orders").unwrap();
    let file = root.path().join("catalog/7");
    let intact = fs::read(&file).unwrap();
    let mut corrupt = vec![fs::read(file.with_file_name("8")).unwrap()];
    for at in 0..intact.len() {
        let mut flipped = intact.clone();
        flipped[at] ^= 1;
        corrupt.extend([flipped, intact[..at].to_vec()]);
    }
    for bytes in corrupt {
        fs::write(&file, bytes).unwrap();
        let error = store.catalog().unwrap_err();
        assert!(error.is_damage() && error.to_string().contains("group 7"));
    }
}

#[test]
fn unfinished_records_and_foreign_names_are_not_groups() {
    let root = directory();
    let mut store = open(root.path()).unwrap();
    store.put(GROUP, b"orders").unwrap();
    for name in ["7.new", "9.new", "007", "+7"] {
        fs::write(root.path().join("catalog").join(name), "half").unwrap();
    }
    assert_eq!(store.catalog().unwrap(), [(GROUP, "orders".into())]);
}

#[test]
fn a_group_that_cannot_be_opened_does_not_affect_the_others() {
    let root = directory();
    let open = |path: &Path| match path.ends_with("7") {
        true => Err(StoreError::damaged("log", "entry 1", &"a flipped bit")),
        false => Ok(MemoryStores::new().open()),
    };
    let mut store = DirectoryPerGroup::new(root.path(), open).unwrap();
    assert!(store.open(GROUP).unwrap_err().is_damage());
    store.open(GroupId::new(8)).unwrap();
    store.commit().unwrap();
}

#[test]
fn a_record_that_cannot_be_written_names_its_file() {
    let root = directory();
    let mut store = open(root.path()).unwrap();
    fs::remove_dir(root.path().join("catalog")).unwrap();
    let error = store.put(GROUP, b"orders").unwrap_err();
    assert!(matches!(&error, StoreError::Io { place, .. } if place.contains("catalog")));
}

#[test]
fn memory_serves_only_its_latest_opening_and_fails_commits_until_a_crash() {
    let disk = MemoryHostStores::new();
    let (mut old, mut new) = (disk.open(), disk.open());
    assert!(matches!(old.commit(), Err(StoreError::InUse { .. })));
    disk.fail_commits();
    assert!(matches!(new.commit(), Err(StoreError::Io { .. })));
    disk.crash();
    disk.open().commit().unwrap();
}
