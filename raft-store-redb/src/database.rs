//! The open database, which the log store, the stable store and the readers share.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::{Mutex, PoisonError};

use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, LogBounds, StoreError, SyncCounter, SyncMark, Watermark, WatermarkRecord,
    WriteBuffer,
};
use raft_storage_common::{Engine, StableUpdate};
use redb::{Durability, ReadTransaction, ReadableDatabase, StorageBackend};

use crate::config::RedbConfig;
use crate::error::{Failure, guarded};
use crate::tables::{self, ENTRIES, GROUP, RECORDS, VERSION};
use crate::verified::Verified;

/// An open, verified database.
pub(crate) struct Database {
    place: String,
    redb: redb::Database,
    /// Used only by the thread that commits.
    commits: Mutex<SyncCounter>,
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
            _lock: lock,
        })
    }

    /// Lets commits fail once the database is no longer the file at `path`.
    pub(crate) fn watch(&self, path: &Path) -> Result<(), StoreError> {
        let mut commits = self.commits.lock().unwrap_or_else(PoisonError::into_inner);
        commits.watch(path)
    }

    /// Reads from one consistent state, the latest commit.
    fn view<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&ReadTransaction, &str) -> Result<T, Failure>,
    ) -> Result<T, StoreError> {
        guarded(&self.place, operation, || {
            read(&self.redb.begin_read()?, &self.place)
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
        let store = tables::record(&transaction, place, records::STORE)?;
        let commits = records::decode_store(place, VERSION, &store)?;
        let bounds = tables::bounds(&transaction, place)?;
        tables::cross_check(&transaction, place, bounds)?;
        drop(transaction);
        Ok((redb, commits, bounds))
    })
}

impl Engine for Database {
    fn place(&self) -> &str {
        &self.place
    }

    fn group(&self) -> GroupId {
        GROUP
    }

    fn load(&self) -> Result<(LogBounds, StableRecords), StoreError> {
        let bounds = self.view("read the bounds", tables::bounds)?;
        Ok((
            bounds,
            self.view("read the stable records", tables::stable_records)?,
        ))
    }

    /// Commits one transaction, then raises the watermark.
    fn commit(
        &self,
        operation: &'static str,
        log: Option<&WriteBuffer>,
        stable: Option<StableUpdate>,
    ) -> Result<(), StoreError> {
        let mark = SyncMark {
            last: log.map(|log| log.bounds().last),
            sync_floor: log.is_some_and(WriteBuffer::purges),
        };
        // A panic inside a commit leaves the counter marked as failed, so a poisoned lock says nothing
        // more.
        let mut commits = self.commits.lock().unwrap_or_else(PoisonError::into_inner);
        commits.commit(operation, mark, |number| {
            guarded(&self.place, operation, || {
                let mut transaction = self.redb.begin_write()?;
                transaction.set_durability(Durability::Immediate)?;
                let mut table = transaction.open_table(RECORDS)?;
                if let Some(log) = log {
                    tables::write_log(&transaction, &mut table, log)?;
                }
                if let Some((_, stable)) = &stable {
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

    fn read(&self, range: Range<LogIndex>, bytes_max: usize) -> Result<Vec<Entry>, StoreError> {
        self.view("read entries", |transaction, place| {
            tables::read_range(transaction, place, range, bytes_max)
        })
    }

    fn outline(&self) -> Result<LogOutline, StoreError> {
        self.view("read entries", tables::outline)
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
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
