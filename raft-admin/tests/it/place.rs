//! The data directories of hosts.

use std::path::PathBuf;

use raft_backends::{StoreConfig, StoreKind};
use raft_core::units::ByteSize;
use tempfile::TempDir;

/// The directories of hosts, named by their ids.
pub(crate) struct Place {
    pub(crate) root: TempDir,
    kind: StoreKind,
}

impl Place {
    pub(crate) fn new(kind: StoreKind) -> Self {
        let root = raft_conformance::directory();
        Self { root, kind }
    }

    pub(crate) fn path(&self, name: impl std::fmt::Display) -> PathBuf {
        self.root.path().join(name.to_string())
    }

    pub(crate) fn store(&self, id: u64) -> StoreConfig {
        let mut store = StoreConfig::new(self.kind, self.path(id));
        store.wal.segment = ByteSize(256 << 10);
        store
    }
}
