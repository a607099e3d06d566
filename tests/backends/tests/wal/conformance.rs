//! The stores keep the contracts.

use std::path::Path;

use raft_core::store::{HostStore, StoreError};
use raft_test_backends::registered;
use raft_test_support::sampled;

use crate::used::{open_large, small};

raft_conformance::full_store_conformance!(
    registered("wal")
        .opened_by(open_large, open_host)
        .runs(sampled(24, usize::MAX))
        .survives_torn_sectors()
);

fn open_host(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    Ok(Box::new(raft_store_wal::open_host(directory, &small())?))
}
