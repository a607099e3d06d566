//! Each property of a provider fails on a registered journal that breaks it.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use raft_backends::{StoreProvider, register_store};
use raft_conformance::{RegisteredStore, provider};
use raft_core::memory::MemoryHostStores;
use raft_core::store::{FileSnapshotStore, HostStore, ReadOnlyStores, StoreError, Stores};

use super::journal::try_open_in;
use crate::quiet::quietly;

/// Each of its methods but `open` has a fault.
#[derive(Clone, serde::Deserialize)]
struct Faulty {}

impl StoreProvider for Faulty {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        let snapshots = Arc::new(FileSnapshotStore::open(directory.join("snapshots"))?);
        Ok(Stores {
            snapshots,
            ..try_open_in(directory, None)?
        })
    }

    fn owns(&self, file_name: &str) -> bool {
        file_name == "journal.db"
    }

    fn open_host(&self, _: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        Ok(Box::new(MemoryHostStores::new().open()))
    }

    fn rebuild(&self, directory: &Path, _: &str) -> Result<Stores, StoreError> {
        fs::remove_dir_all(directory).unwrap();
        self.open(directory)
    }

    fn open_read_only(&self, directory: &Path) -> Result<ReadOnlyStores, StoreError> {
        fs::write(directory.join("recovered"), "yes").unwrap();
        ReadOnlyStores::of(self.open(directory)?)
    }
}

#[test]
fn every_broken_provider_is_found() {
    let name = register_store("faulty", Faulty {}).unwrap();
    let assert_says = |property: fn(&mut RegisteredStore), says| {
        let message = quietly(|| property(&mut RegisteredStore::new(name))).expect_err(says);
        assert!(message.contains(says), "{message}");
    };

    assert_says(
        provider::the_provider_owns_all_its_files,
        "its file \"journal\"",
    );
    assert_says(
        provider::a_durable_store_declares_its_disk,
        "the host store",
    );
    assert_says(
        provider::a_host_adopts_or_rejects_the_data_of_a_lone_node,
        "group is listed",
    );
    assert_says(
        provider::reading_offline_changes_no_byte,
        "has changed recovered",
    );
    assert_says(
        provider::a_rebuild_sets_the_data_aside,
        "the loss is not recorded",
    );
}
