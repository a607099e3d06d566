//! This store, as the shared tests see it.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::store::{HostStore, ReadOnlyStores, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_rocksdb::RocksdbConfig;
pub(crate) use raft_store_rocksdb::open;
use rocksdb::{DB, Options};

use crate::shared::rebuild::Corruption;
use crate::shared::used::Filled;

pub(crate) const MAIN: &str = "raft.rocksdb";
/// The largest size of a file in the test of failing writes.
pub(crate) const FULL_DISK_FILE_KIB: u64 = 256;
/// One round in table files, another that is merged with it, and the write-ahead logs.
pub(crate) const STORED_ROUNDS_MAX: usize = 4;
/// The rounds of the quick test of growth: all, so that the caches are full half way.
pub(crate) const SAMPLED_ROUNDS: usize = 24;

pub(crate) const CORRUPTIONS: &[Corruption] = &[(
    |it| fs::write(it.main().join("CURRENT"), "my notes\n").expect("write"),
    false,
)];

/// A small buffer, so that table files are written and merged too.
fn small() -> RocksdbConfig {
    RocksdbConfig {
        write_buffer: ByteSize(1 << 20),
        block_cache: ByteSize(1 << 20),
        ..RocksdbConfig::default()
    }
}

pub(crate) fn open_small(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_rocksdb::open_with(directory, &small())
}

pub(crate) fn open_host(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    let store = raft_store_rocksdb::open_host(directory, &small())?;
    Ok(Box::new(store))
}

pub(crate) fn open_host_or_rebuild(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    let store = raft_store_rocksdb::open_host_or_rebuild(directory, &small())?;
    Ok(Box::new(store))
}

pub(crate) fn open_read_only(directory: &Path) -> Result<ReadOnlyStores, StoreError> {
    raft_store_rocksdb::open_read_only(directory, &RocksdbConfig::default())
}

pub(crate) fn open_or_rebuild(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_rocksdb::open_or_rebuild(directory, &RocksdbConfig::default())
}

pub(crate) fn rebuild(directory: &Path, reason: &str) -> Result<Stores, StoreError> {
    raft_store_rocksdb::rebuild(directory, &RocksdbConfig::default(), reason)
}

pub(crate) fn compact(directory: &Path) -> Result<bool, StoreError> {
    raft_store_rocksdb::compact(directory, &small())
}

/// The newest write-ahead log. It has all the data of a small database.
pub(crate) fn newest_file(directory: &Path) -> PathBuf {
    let items = fs::read_dir(directory.join(MAIN)).expect("a directory");
    let paths = items.map(|item| item.expect("an item").path());
    let logs = paths.filter(|path| path.extension().is_some_and(|kind| kind == "log"));
    logs.max().expect("a write-ahead log")
}

/// Opens the database without the store.
pub(crate) fn database(filled: &Filled) -> DB {
    database_in(filled.path())
}

fn database_in(directory: &Path) -> DB {
    let families = ["default", "entries", "records"];
    DB::open_cf(&Options::default(), directory.join(MAIN), families).expect("open")
}

/// Removes one of the small records, through RocksDB.
pub(crate) fn remove_named_record(directory: &Path, name: &str) {
    let database = database_in(directory);
    let records = database.cf_handle("records").expect("the family");
    database.delete_cf(records, name).expect("delete");
}

/// Replaces or removes the record of an entry, through RocksDB.
pub(crate) fn set_record(filled: &Filled, index: u64, record: Option<&[u8]>) {
    let (database, key) = (database(filled), u128::from(index).to_be_bytes());
    let entries = database.cf_handle("entries").expect("the family");
    match record {
        Some(record) => database.put_cf(entries, key, record).expect("put"),
        None => database.delete_cf(entries, key).expect("delete"),
    }
}

/// The error for a log that lacks this entry.
pub(crate) fn missing_entry(index: u64) -> String {
    format!("entry {index}: the record is missing")
}
