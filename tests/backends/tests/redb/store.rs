//! This store, as the shared tests see it.

use std::fs;
use std::path::{Path, PathBuf};

use raft_core::store::{HostStore, ReadOnlyStores, StoreError, Stores};
use raft_core::units::ByteSize;
use raft_store_redb::RedbConfig;
pub(crate) use raft_store_redb::open;

use crate::shared::files::change;
use crate::shared::rebuild::Corruption;
use crate::shared::used::Filled;

pub(crate) const MAIN: &str = "raft.redb";
/// The largest size of a file in the test of failing writes.
pub(crate) const FULL_DISK_FILE_KIB: u64 = 512;
/// The file is as large as it ever had to be: one round, the pages of the commits that wrote it,
/// and redb's own pages.
pub(crate) const STORED_ROUNDS_MAX: usize = 3;
/// The rounds of the quick test of growth: twice as many as the file may hold.
pub(crate) const SAMPLED_ROUNDS: usize = 6;

pub(crate) const CORRUPTIONS: &[Corruption] = &[
    (
        |it| change(&it.main(), |bytes| *bytes = b"my notes\n".repeat(2_000)),
        false,
    ),
    (
        |it| change(&it.main(), |bytes| bytes.truncate(5_000)),
        false,
    ),
    (|it| fs::write(it.main(), "").expect("write"), false),
];

pub(crate) fn open_small(directory: &Path) -> Result<Stores, StoreError> {
    let cache = ByteSize(1 << 20);
    raft_store_redb::open_with(directory, &RedbConfig { cache })
}

pub(crate) fn open_host(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    let store = raft_store_redb::open_host(directory, &RedbConfig::default())?;
    Ok(Box::new(store))
}

pub(crate) fn open_host_or_rebuild(directory: &Path) -> Result<Box<dyn HostStore>, StoreError> {
    let store = raft_store_redb::open_host_or_rebuild(directory, &RedbConfig::default())?;
    Ok(Box::new(store))
}

pub(crate) fn open_read_only(directory: &Path) -> Result<ReadOnlyStores, StoreError> {
    raft_store_redb::open_read_only(directory, &RedbConfig::default())
}

pub(crate) fn open_or_rebuild(directory: &Path) -> Result<Stores, StoreError> {
    raft_store_redb::open_or_rebuild(directory, &RedbConfig::default())
}

pub(crate) fn rebuild(directory: &Path, reason: &str) -> Result<Stores, StoreError> {
    raft_store_redb::rebuild(directory, &RedbConfig::default(), reason)
}

pub(crate) fn compact(directory: &Path) -> Result<bool, StoreError> {
    raft_store_redb::compact(directory, &RedbConfig::default())
}

/// The file with the newest entries.
pub(crate) fn newest_file(directory: &Path) -> PathBuf {
    directory.join(MAIN)
}

/// Replaces or removes the record of an entry, through redb.
pub(crate) fn set_record(filled: &Filled, index: u64, record: Option<&[u8]>) {
    let database = redb::Database::open(filled.main()).expect("open");
    let transaction = database.begin_write().expect("begin");
    let entries = redb::TableDefinition::<(u64, u64), &[u8]>::new("entries");
    let mut table = transaction.open_table(entries).expect("the table");
    match record {
        Some(record) => drop(table.insert((0, index), record).expect("insert")),
        None => drop(table.remove((0, index)).expect("remove")),
    }
    drop(table);
    transaction.commit().expect("commit");
}

/// Removes one of the small records, through redb.
pub(crate) fn remove_named_record(directory: &Path, name: &str) {
    let database = redb::Database::open(directory.join(MAIN)).expect("open");
    let transaction = database.begin_write().expect("begin");
    let records = redb::TableDefinition::<&str, &[u8]>::new("records");
    let mut table = transaction.open_table(records).expect("the table");
    table.remove(name).expect("remove").expect("the record");
    drop(table);
    transaction.commit().expect("commit");
}

/// The error for a log of twelve entries that lacks one. The opening counts them.
pub(crate) fn missing_entry(_: u64) -> String {
    "the table has 11 entries".to_owned()
}
