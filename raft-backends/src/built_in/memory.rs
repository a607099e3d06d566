//! The store `memory`, which is new each time and uses no directory.

use std::path::Path;

use raft_core::memory::{MemoryHostStores, MemoryStores};
use raft_core::store::{HostStore, StoreError, Stores};

use crate::provider::StoreProvider;

#[derive(Clone)]
pub(super) struct Memory;

impl StoreProvider for Memory {
    fn open(&self, _: &Path) -> Result<Stores, StoreError> {
        Ok(MemoryStores::new().open())
    }

    fn owns(&self, _: &str) -> bool {
        false
    }

    fn is_durable(&self) -> bool {
        false
    }

    fn open_host(&self, _: &Path) -> Result<Box<dyn HostStore>, StoreError> {
        Ok(Box::new(MemoryHostStores::new().open()))
    }
}
