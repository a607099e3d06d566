//! The stores keep the contracts.

use std::path::Path;

use raft_conformance::{OnDirectory, directory};
use raft_core::store::Stores;
use raft_test_backends::ShortLog;
use raft_test_support::sampled;
use tempfile::TempDir;

use crate::used::open_large;

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| raft_store_wal::open(directory))
}

fn open(directory: &Path) -> Stores {
    open_large(directory).expect("open the stores")
}

raft_conformance::log_conformance!(ShortLog(backend()));
raft_conformance::stable_conformance!(backend());
raft_conformance::snapshot_conformance!(backend());
raft_conformance::file_conformance!(OnDirectory::new(directory, open_large));
raft_conformance::snapshot_file_conformance!(OnDirectory::new(directory, open_large));
raft_conformance::kill_conformance!(directory(), open, sampled(20, 200));
raft_conformance::snapshot_kill_conformance!(directory(), open, sampled(8, 30));
#[cfg(target_os = "linux")]
raft_conformance::disk_conformance!(
    directory(),
    open_large,
    sampled(24, raft_conformance::disk::EVERY_CALL),
    torn_sectors
);
