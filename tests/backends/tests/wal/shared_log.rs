//! The stores of one group keep the contracts while another group writes to the same log.

#![expect(deprecated, reason = "`open_groups` must keep working")]

use std::path::Path;

use raft_conformance::{OnDirectory, directory, entries_after};
use raft_core::id::GroupId;
use raft_core::store::{StableKey, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_wal::open_groups;
use raft_test_backends::ShortLog;
use tempfile::TempDir;

use crate::used::segments_of;

/// Another group writes before each opening, so the frames of both alternate.
fn beside_another(directory: &Path) -> Result<Stores, StoreError> {
    let segment = ByteSize(4 << 10);
    let groups = open_groups(directory, &segments_of(segment))?;
    let mut other = groups.open(GroupId::new(3))?;
    other.stable.set(StableKey::HardState, b"another vote")?;
    let last = other.log.bounds()?.last;
    other.log.append(&entries_after(last, 1, 2))?;
    other.log.sync()?;
    groups.open(GroupId::new(7))
}

fn backend() -> OnDirectory<TempDir> {
    OnDirectory::new(directory, beside_another)
}

raft_conformance::log_conformance!(ShortLog(backend()));

/// `open_groups` is deprecated, so only the long tier runs its other suites.
mod long {
    use super::*;

    fn open(directory: &Path) -> Stores {
        beside_another(directory).expect("open the stores")
    }

    raft_conformance::stable_conformance!(backend());
    raft_conformance::snapshot_conformance!(backend());
    raft_conformance::file_conformance!(backend());
    raft_conformance::kill_conformance!(directory(), open, 50);
    #[cfg(target_os = "linux")]
    raft_conformance::disk_conformance!(directory(), beside_another, 100);
}
