//! The provider of `store = "wal"`. It forwards each method of [`StoreProvider`] to
//! `raft-store-wal`.

use std::path::Path;

use raft_core::store::{HostStore, ReadOnlyHostStore, ReadOnlyStores, StoreError, Stores};

use crate::provider::StoreProvider;

#[derive(Clone)]
pub(super) struct Wal(pub(super) raft_store_wal::WalConfig);

impl StoreProvider for Wal {
    fn open(&self, directory: &Path) -> Result<Stores, StoreError> {
        raft_store_wal::open_with(directory, &self.0)
    }

    fn owns(&self, file_name: &str) -> bool {
        file_name.starts_with("raft.wal") || file_name == "host-snapshots"
    }

    fn open_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        Ok(Box::new(raft_store_wal::open_host(directory, &self.0)?))
    }

    fn rebuild(&self, directory: &Path, reason: &str) -> Result<Stores, StoreError> {
        raft_store_wal::rebuild(directory, &self.0, reason)
    }

    fn open_or_rebuild_host(&self, directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        let store = raft_store_wal::open_host_or_rebuild(directory, &self.0)?;
        Ok(Box::new(store))
    }

    fn open_read_only(&self, directory: &Path) -> Result<ReadOnlyStores, StoreError> {
        raft_store_wal::open_read_only(directory)
    }

    fn open_host_read_only(&self, directory: &Path) -> Result<ReadOnlyHostStore, StoreError> {
        raft_store_wal::open_host_read_only(directory)
    }
}
