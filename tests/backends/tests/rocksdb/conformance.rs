//! The stores keep the contracts.

use std::path::Path;

use raft_conformance::{OnDirectory, directory};
use raft_core::store::{StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_rocksdb::RocksdbConfig;
use raft_test_backends::ShortLog;
use raft_test_support::sampled;
use tempfile::TempDir;

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| raft_store_rocksdb::open(directory))
}

fn open(directory: &Path) -> Stores {
    raft_store_rocksdb::open(directory).expect("open the stores")
}

raft_conformance::log_conformance!(ShortLog(backend()));
raft_conformance::stable_conformance!(backend());
raft_conformance::snapshot_conformance!(backend());
raft_conformance::file_conformance!(backend());
raft_conformance::snapshot_file_conformance!(backend());
raft_conformance::kill_conformance!(directory(), open, sampled(20, 200));
raft_conformance::snapshot_kill_conformance!(directory(), open, sampled(8, 30));
#[cfg(target_os = "linux")]
raft_conformance::disk_conformance!(directory(), open_small, sampled(40, 100));

/// Uses a small buffer, so that table files are written and merged too.
#[cfg(target_os = "linux")]
fn open_small(directory: &Path) -> Result<Stores, StoreError> {
    let config = RocksdbConfig {
        write_buffer: ByteSize(64 << 10),
        ..RocksdbConfig::default()
    };
    raft_store_rocksdb::open_with(directory, &config)
}
