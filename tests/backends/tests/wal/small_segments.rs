//! The stores keep the contracts, with segments so small that every few commits begin another one.

use std::path::Path;

use raft_conformance::{OnDirectory, directory};
use raft_core::store::{StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_wal::open_with;
use raft_test_backends::ShortLog;
use raft_test_support::sampled;
use tempfile::TempDir;

use crate::used::segments_of;

fn small(directory: &Path) -> Result<Stores, StoreError> {
    let segment = ByteSize(16 << 10);
    open_with(directory, &segments_of(segment))
}

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, small)
}

fn open(directory: &Path) -> Stores {
    small(directory).expect("open the stores")
}

raft_conformance::log_conformance!(ShortLog(backend()));
raft_conformance::stable_conformance!(backend());
raft_conformance::file_conformance!(backend());
raft_conformance::kill_conformance!(directory(), open, sampled(20, 200));
#[cfg(target_os = "linux")]
raft_conformance::disk_conformance!(
    directory(),
    small,
    sampled(24, raft_conformance::disk::EVERY_CALL),
    torn_sectors
);
