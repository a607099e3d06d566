//! Runs the store suites on the stores of `raft-core`: those in memory, and snapshots on files.

use std::path::Path;
use std::sync::Arc;

use raft_conformance::{Backend, FaultyBackend, OnDirectory, directory};
use raft_core::memory::MemoryStores;
use raft_core::store::{FileSnapshotStore, StoreError, Stores};
use tempfile::TempDir;

#[derive(Default)]
struct Memory(MemoryStores);

impl Backend for Memory {
    fn open(&mut self) -> Stores {
        self.0.open()
    }
}

/// Synced data must survive a loss of power, too.
#[derive(Default)]
struct MemoryThatCrashes(MemoryStores);

impl Backend for MemoryThatCrashes {
    fn open(&mut self) -> Stores {
        self.0.crash();
        self.0.open()
    }
}

impl FaultyBackend for MemoryThatCrashes {
    fn fail_next_sync(&mut self) {
        self.0.fail_writes();
    }
}

/// Snapshots on files. The log and the records are in memory, and are not tested here.
fn on_files() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, |directory| {
        open_snapshots(&directory.join("a/b"))
    })
}

fn open_snapshots(directory: &Path) -> Result<Stores, StoreError> {
    let snapshots = FileSnapshotStore::open(directory)?;
    Ok(Stores {
        snapshots: Arc::new(snapshots),
        ..MemoryStores::new().open()
    })
}

mod memory {
    raft_conformance::log_conformance!(raft_test_backends::ShortLog(super::Memory::default()));
    raft_conformance::stable_conformance!(super::Memory::default());
    raft_conformance::snapshot_conformance!(super::Memory::default());
}

mod memory_that_crashes {
    raft_conformance::log_conformance!(raft_test_backends::ShortLog(
        super::MemoryThatCrashes::default()
    ));
    raft_conformance::stable_conformance!(super::MemoryThatCrashes::default());
    raft_conformance::snapshot_conformance!(super::MemoryThatCrashes::default());
    raft_conformance::fault_conformance!(super::MemoryThatCrashes::default());
}

mod files {
    raft_conformance::snapshot_conformance!(super::on_files());
    raft_conformance::snapshot_file_conformance!(super::on_files());
    raft_conformance::snapshot_kill_conformance!(
        super::directory(),
        |directory: &super::Path| super::open_snapshots(directory).expect("open the directory"),
        raft_test_support::sampled(8, 60)
    );
}
