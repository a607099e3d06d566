//! The stores keep the contracts on a disk, too. The other tests use a file system in memory, which
//! has no writes past the system's cache.

#![cfg(target_os = "linux")]

use raft_conformance::OnDirectory;
use raft_test_backends::ShortLog;
use tempfile::TempDir;

use crate::used::open_large;

fn directory() -> TempDir {
    TempDir::new().expect("a directory")
}

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| raft_store_wal::open(directory))
}

raft_conformance::log_conformance!(ShortLog(backend()));
raft_conformance::disk_conformance!(directory(), open_large, 20);
