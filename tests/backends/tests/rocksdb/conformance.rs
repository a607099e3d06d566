//! The stores keep the contracts.

use std::path::Path;

use raft_core::store::{StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_rocksdb::RocksdbConfig;
use raft_test_backends::registered;
use raft_test_support::sampled;

use crate::store::open_host;

raft_conformance::full_store_conformance!(
    registered("rocksdb")
        .opened_by(open_small, open_host)
        .runs(sampled(40, 200))
);

/// Uses a small buffer, so that table files are written and merged too.
fn open_small(directory: &Path) -> Result<Stores, StoreError> {
    let config = RocksdbConfig {
        write_buffer: ByteSize(64 << 10),
        ..RocksdbConfig::default()
    };
    raft_store_rocksdb::open_with(directory, &config)
}
