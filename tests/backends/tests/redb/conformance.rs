//! The stores keep the contracts. The suites that need a medium are run in `src/tests/mod.rs`, on the
//! database alone, and by the disk suite, on all files and their names.

use std::path::Path;

use raft_conformance::{OnDirectory, directory};
use raft_core::store::Stores;
use raft_test_backends::ShortLog;
use raft_test_support::sampled;
use tempfile::TempDir;

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| raft_store_redb::open(directory))
}

fn open(directory: &Path) -> Stores {
    raft_store_redb::open(directory).expect("open the stores")
}

raft_conformance::log_conformance!(ShortLog(backend()));
raft_conformance::stable_conformance!(backend());
raft_conformance::snapshot_conformance!(backend());
raft_conformance::file_conformance!(backend());
raft_conformance::snapshot_file_conformance!(backend());
raft_conformance::kill_conformance!(directory(), open, sampled(20, 200));
raft_conformance::snapshot_kill_conformance!(directory(), open, sampled(8, 30));
#[cfg(target_os = "linux")]
raft_conformance::disk_conformance!(
    directory(),
    |path: &Path| raft_store_redb::open(path),
    sampled(24, 200)
);
