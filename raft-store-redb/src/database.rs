//! The open database, which the log store, the stable store and the readers share.

use std::fmt;
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};

use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, LogBounds, StoreError, SyncCounter, SyncMark, Watermark, WatermarkRecord,
    check_ends,
};
use redb::{
    Durability, ReadTransaction, ReadableDatabase, ReadableTableMetadata, StorageBackend,
    WriteTransaction,
};

use crate::config::RedbConfig;
use crate::error::{Failure, guarded};
use crate::layout::{ENTRIES, GROUP, RECORDS, RecordsTable, VERSION};
use crate::reader::read_entry;
use crate::verified::Verified;

/// An open, verified database.
pub(crate) struct Database {
    place: String,
    redb: redb::Database,
    /// Used only by the thread that commits.
    commits: Mutex<SyncCounter>,
    /// New stable records in their encoded form, which the next commit writes.
    with_log: Mutex<Option<Vec<u8>>>,
    _lock: DirectoryLock,
}

/// Writes the tables of a new database with these stable records in them. The file is complete when the
/// opened value is dropped.
pub(crate) fn create(
    place: &str,
    backend: impl StorageBackend,
    config: &RedbConfig,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    guarded(place, "create", || {
        let database = builder(config).create_with_backend(backend)?;
        let transaction = database.begin_write()?;
        transaction.open_table(ENTRIES)?;
        let mut table = transaction.open_table(RECORDS)?;
        let store = records::encode_store(VERSION, 0);
        table.insert(records::STORE, store.as_slice())?;
        let log = records::encode_log(GROUP, LogBounds::default());
        table.insert(records::log_name(GROUP).as_str(), log.as_slice())?;
        let stable = records::encode_stable(place, GROUP, stable)?;
        table.insert(records::stable_name(GROUP).as_str(), stable.as_slice())?;
        drop(table);
        transaction.commit()?;
        database.close()?;
        Ok(())
    })
}

impl Database {
    /// Opens and verifies a database. `watermark` gets the number of commits and opens the watermark.
    pub(crate) fn open(
        place: String,
        backend: impl StorageBackend,
        config: &RedbConfig,
        lock: DirectoryLock,
        watermark: impl FnOnce(u64, &DirectoryLock) -> Result<Watermark, StoreError>,
    ) -> Result<Self, StoreError> {
        let (redb, commits, bounds) = open_checked(&place, backend, config)?;
        let last = bounds.last;
        let commits = SyncCounter::open(
            &place,
            watermark(commits, &lock)?,
            WatermarkRecord { commits, last },
        )?;
        Ok(Self {
            place,
            redb,
            commits: Mutex::new(commits),
            with_log: Mutex::default(),
            _lock: lock,
        })
    }

    /// Lets commits fail once the database is no longer the file at `path`.
    pub(crate) fn watch(&self, path: &Path) -> Result<(), StoreError> {
        let mut commits = self.commits.lock().unwrap_or_else(PoisonError::into_inner);
        commits.watch(path)
    }

    /// The database's file, for errors.
    pub(crate) fn place(&self) -> &str {
        &self.place
    }

    /// Reads from one consistent state, the latest commit.
    pub(crate) fn read<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&ReadTransaction, &str) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        guarded(&self.place, operation, || {
            read(&self.redb.begin_read()?, &self.place)
        })
    }

    /// Makes new stable records durable with the next commit.
    pub(crate) fn set_with_log(&self, sealed: Vec<u8>) {
        *self.with_log() = Some(sealed);
    }

    /// Commits the new stable records, if there are any.
    pub(crate) fn commit_with_log(&self, operation: &'static str) -> Result<(), StoreError> {
        if self.with_log().is_none() {
            return Ok(());
        }
        let change = Change {
            apply: &|_, _| Ok(()),
            mark: SyncMark::default(),
        };
        self.commit(operation, &change)
    }

    fn with_log(&self) -> MutexGuard<'_, Option<Vec<u8>>> {
        self.with_log.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Commits a change durably, by one transaction with one sync, then raises the watermark.
    pub(crate) fn commit(
        &self,
        operation: &'static str,
        change: &Change<'_>,
    ) -> Result<(), StoreError> {
        // A panic inside a commit leaves the counter marked as failed, so a poisoned lock says nothing
        // more.
        let mut commits = self.commits.lock().unwrap_or_else(PoisonError::into_inner);
        let with_log = self.with_log().take();
        commits.commit(operation, change.mark, |number| {
            guarded(&self.place, operation, || {
                let mut transaction = self.redb.begin_write()?;
                transaction.set_durability(Durability::Immediate)?;
                let mut table = transaction.open_table(RECORDS)?;
                (change.apply)(&transaction, &mut table)?;
                if let Some(stable) = &with_log {
                    table.insert(records::stable_name(GROUP).as_str(), stable.as_slice())?;
                }
                let store = records::encode_store(VERSION, number);
                table.insert(records::STORE, store.as_slice())?;
                drop(table);
                transaction.commit()?;
                Ok(())
            })
        })
    }

    /// Gives free space back to the file system.
    pub(crate) fn compact(&mut self) -> Result<bool, StoreError> {
        guarded(&self.place, "compact", || Ok(self.redb.compact()?))
    }
}

/// Opens an existing database and verifies all of it. Returns the number of commits and the bounds of the
/// log too.
pub(crate) fn open_checked(
    place: &str,
    backend: impl StorageBackend,
    config: &RedbConfig,
) -> Result<(redb::Database, u64, LogBounds), StoreError> {
    guarded(place, "open", || {
        let redb = open_verified(place, backend, config)?;
        let transaction = redb.begin_read()?;
        let store = record(&transaction, place, records::STORE)?;
        let commits = records::decode_store(place, VERSION, &store)?;
        let bounds = bounds(&transaction, place)?;
        cross_check(&transaction, place, bounds)?;
        drop(transaction);
        Ok((redb, commits, bounds))
    })
}

/// The content of one commit.
pub(crate) struct Change<'a> {
    /// Writes to the tables. That of the records is open.
    pub(crate) apply: &'a dyn Fn(&WriteTransaction, &mut RecordsTable<'_>) -> Result<(), Failure>,
    /// The mark for the watermark.
    pub(crate) mark: SyncMark,
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

/// The value of a record, with its checksum. Every record is written when the database is created.
fn record(transaction: &ReadTransaction, place: &str, name: &str) -> Result<Vec<u8>, Failure> {
    let table = transaction.open_table(RECORDS)?;
    let value = records::present(place, name, table.get(name)?)?;
    Ok(value.value().to_vec())
}

/// The bounds of the log.
pub(crate) fn bounds(transaction: &ReadTransaction, place: &str) -> Result<LogBounds, Failure> {
    let sealed = record(transaction, place, &records::log_name(GROUP))?;
    Ok(records::decode_log(place, GROUP, &sealed)?)
}

/// The stable records.
pub(crate) fn stable_records(
    transaction: &ReadTransaction,
    place: &str,
) -> Result<StableRecords, Failure> {
    let sealed = record(transaction, place, &records::stable_name(GROUP))?;
    Ok(records::decode_stable(place, GROUP, &sealed)?)
}

pub(crate) fn builder(config: &RedbConfig) -> redb::Builder {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(config.cache.in_memory());
    builder
}

/// Opens an existing database and verifies every page.
fn open_verified(
    place: &str,
    backend: impl StorageBackend,
    config: &RedbConfig,
) -> Result<redb::Database, Failure> {
    // redb takes an empty file for a new database.
    if backend.len().map_err(redb::StorageError::Io)? == 0 {
        return Err(StoreError::damaged(place, "the file", &"it is empty").into());
    }
    Ok(builder(config)
        .set_check_integrity_on_open(true)
        .create_with_backend(Verified::new(backend))?)
}

/// Checks that the table holds exactly the entries between the bounds. Only the first and the last one are
/// read here; the node reads the others when it starts.
fn cross_check(
    transaction: &ReadTransaction,
    place: &str,
    bounds: LogBounds,
) -> Result<(), Failure> {
    let entries = transaction.open_table(ENTRIES)?;
    let range = bounds.range();
    let expected = bounds.last.id.index.distance_from(bounds.purged.id.index);
    let name = records::log_name(GROUP);
    if entries.len()? != expected || range.start > bounds.last.id.index.next() {
        let detail = format!(
            "the log lies after {} and through {}, the table has {} entries",
            bounds.purged,
            bounds.last,
            entries.len()?
        );
        return Err(StoreError::damaged(place, name, &detail).into());
    }
    check_ends(place, &name, &bounds, |index| {
        read_entry(&entries, place, index)
    })
}
