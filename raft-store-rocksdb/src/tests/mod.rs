//! Losses of power, on copies of a directory whose newest bytes are lost and torn.

mod medium;
mod power;

use std::path::Path;
use std::sync::Arc;

use raft_conformance::directory;
use raft_core::store::records::StableRecords;
use raft_core::store::{DirectoryLock, StoreError, Stores, Watermark};
use raft_core::units::ByteSize;
use raft_storage_common::Layout;
use raft_test_backends::script::{Step, StoreContents};
use tempfile::TempDir;

use crate::config::RocksdbConfig;
use crate::database::{self, Database};

fn open(directory: &Path) -> Result<Stores, StoreError> {
    let lock = DirectoryLock::acquire(directory)?;
    let path = directory.join("floor");
    let watermark = |_, lock: &DirectoryLock| match path.exists() {
        true => Watermark::open(&path),
        false => Watermark::create(&path, lock),
    };
    let place = directory.join("database");
    let database = Arc::new(Database::open(
        &place,
        &config(),
        Layout::Lone,
        lock,
        watermark,
    )?);
    raft_storage_common::stores(
        database,
        raft_core::memory::MemoryStores::new().open().snapshots,
    )
}

/// A new store, closed.
fn created() -> TempDir {
    let directory = directory();
    database::create(
        &directory.path().join("database"),
        &config(),
        &StableRecords::new(),
    )
    .unwrap();
    directory
}

fn config() -> RocksdbConfig {
    RocksdbConfig {
        write_buffer: ByteSize(1 << 20),
        block_cache: ByteSize(64 << 10),
        ..RocksdbConfig::default()
    }
}
