//! Presents an open redb file as a [`KeyedDatabase`], on which `raft-storage-common` builds the log
//! store, the stable store and the readers. Opening verifies the whole file, and compares it with
//! the watermark.

use std::fmt;
use std::ops::Range;
use std::path::Path;

use parking_lot::{Mutex, MutexGuard, RwLock, RwLockReadGuard};
use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, LogBounds, StoreError, SyncCounter, Watermark, WatermarkRecord,
};
use raft_storage_common::{Commit, KeyedDatabase, LONE_KEY, Layout, Paths, Records};
use redb::{Durability, ReadTransaction, ReadableDatabase, StorageBackend};

use crate::config::RedbConfig;
use crate::error::{AccessError, guarded};
use crate::tables::{self, ENTRIES, RECORDS};
use crate::verified::Verified;

/// An open, verified database.
pub(crate) struct Database {
    place: String,
    layout: Layout,
    /// A compaction excludes all transactions.
    redb: RwLock<redb::Database>,
    /// Used only by the thread that commits. `None` if the database is open for reading only.
    commits: Option<Mutex<SyncCounter>>,
    _lock: DirectoryLock,
}

/// Writes the tables of a new database with these stable records in them. The file is complete when
/// the opened value is dropped.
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
        let store = records::encode_store(Layout::Lone.version(), 0);
        table.insert(records::STORE, store.as_slice())?;
        let log = records::encode_log(LONE_KEY, LogBounds::default());
        table.insert(records::log_name(LONE_KEY).as_str(), log.as_slice())?;
        let stable = records::encode_stable(place, LONE_KEY, stable)?;
        table.insert(records::stable_name(LONE_KEY).as_str(), stable.as_slice())?;
        drop(table);
        transaction.commit()?;
        database.close()?;
        Ok(())
    })
}

impl Database {
    /// Opens and verifies a database. `watermark` gets the number of commits and opens the
    /// watermark.
    pub(crate) fn open(
        place: String,
        backend: impl StorageBackend,
        config: &RedbConfig,
        layout: Layout,
        lock: DirectoryLock,
        watermark: impl FnOnce(u64, &DirectoryLock) -> Result<Watermark, StoreError>,
    ) -> Result<Self, StoreError> {
        let (redb, commits, bounds) = open_checked(&place, backend, config, layout)?;
        let last = bounds.last;
        let commits = SyncCounter::open(
            &place,
            watermark(commits, &lock)?,
            WatermarkRecord { commits, last },
        )?;
        Ok(Self {
            place,
            layout,
            redb: RwLock::new(redb),
            commits: Some(Mutex::new(commits)),
            _lock: lock,
        })
    }

    /// Opens and verifies the database of a host, and leaves its watermark as it is.
    pub(crate) fn open_host_read_only(
        paths: &Paths,
        backend: impl StorageBackend,
        config: &RedbConfig,
        lock: DirectoryLock,
    ) -> Result<Self, StoreError> {
        let (place, layout) = (paths.place(), Layout::Host);
        let (redb, commits, bounds) = open_checked(&place, backend, config, layout)?;
        let last = bounds.last;
        paths.check_watermark(WatermarkRecord { commits, last })?;
        Ok(Self {
            place,
            layout,
            redb: RwLock::new(redb),
            commits: None,
            _lock: lock,
        })
    }

    fn commits(&self) -> Result<MutexGuard<'_, SyncCounter>, StoreError> {
        let commits = self.commits.as_ref().ok_or_else(|| StoreError::Misuse {
            place: self.place.clone(),
            detail: "the database is open for reading only".to_owned(),
        })?;
        Ok(commits.lock())
    }

    /// Makes commits fail if the file at `path` is removed or replaced.
    pub(crate) fn watch(&self, path: &Path) -> Result<(), StoreError> {
        self.commits()?.watch(path)
    }

    /// Reads from one consistent state, the latest commit.
    fn view<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&ReadTransaction, &str) -> Result<T, AccessError>,
    ) -> Result<T, StoreError> {
        guarded(&self.place, operation, || {
            let redb = self.redb();
            let transaction = redb.begin_read()?;
            read(&transaction, &self.place)
        })
    }

    /// A panic inside a compaction leaves the counter marked as failed.
    fn redb(&self) -> RwLockReadGuard<'_, redb::Database> {
        self.redb.read()
    }

    /// Gives free space back to the file system.
    pub(crate) fn compact(&self) -> Result<bool, StoreError> {
        self.commits()?.tidy("compact", || {
            let mut redb = self.redb.write();
            guarded(&self.place, "compact", || Ok(redb.compact()?))
        })
    }
}

/// Opens an existing database and verifies all of it. Returns the number of commits and the bounds
/// of the log of [`LONE_KEY`] too.
pub(crate) fn open_checked(
    place: &str,
    backend: impl StorageBackend,
    config: &RedbConfig,
    layout: Layout,
) -> Result<(redb::Database, u64, LogBounds), StoreError> {
    guarded(place, "open", || {
        let redb = open_verified(place, backend, config)?;
        let transaction = redb.begin_read()?;
        let store = tables::record(&transaction, place, records::STORE)?;
        let commits = layout.decode(place, &store)?.1;
        let bounds = tables::bounds(&transaction, place, LONE_KEY)?;
        // A host checks each log when it opens its group, so that an error concerns only that
        // group.
        if layout == Layout::Lone {
            let count = tables::count_all(&transaction)?;
            tables::cross_check(&transaction, place, LONE_KEY, bounds, count)?;
        }
        drop(transaction);
        Ok((redb, commits, bounds))
    })
}

impl KeyedDatabase for Database {
    fn name(&self) -> &str {
        &self.place
    }

    fn record(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.view("read a record", |transaction, place| {
            tables::record(transaction, place, name)
        })
    }

    fn records(&self, names: Range<&str>) -> Result<Records, StoreError> {
        self.view("read records", |transaction, _| {
            tables::records_in(transaction, names)
        })
    }

    fn check_log(&self, key: GroupId, bounds: LogBounds) -> Result<(), StoreError> {
        self.view("read entries", |transaction, place| {
            let count = tables::count(transaction, key)?;
            tables::cross_check(transaction, place, key, bounds, count)
        })
    }

    fn read_log(
        &self,
        key: GroupId,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.view("read entries", |transaction, place| {
            tables::read_range(transaction, place, key, range, bytes_max)
        })
    }

    fn outline_log(&self, key: GroupId) -> Result<LogOutline, StoreError> {
        self.view("read entries", |transaction, _| {
            tables::outline(transaction, key)
        })
    }

    fn shrink(&self, _entry_bytes: u64, free_bytes: u64) -> Result<bool, StoreError> {
        // Pages move to free places within the file, so only the commits of the compaction need
        // room.
        const NEEDED_BYTES: u64 = 2 << 20;
        if free_bytes < NEEDED_BYTES {
            return Ok(false);
        }
        self.compact()?;
        Ok(true)
    }

    fn write(&self, operation: &'static str, commit: &Commit<'_>) -> Result<(), StoreError> {
        let mut commits = self.commits()?;
        commits.commit(operation, commit.mark(), |number| {
            guarded(&self.place, operation, || {
                let redb = self.redb();
                let mut transaction = redb.begin_write()?;
                transaction.set_durability(Durability::Immediate)?;
                let store = records::encode_store(self.layout.version(), number);
                tables::write(&transaction, commit, &store)?;
                transaction.commit()?;
                Ok(())
            })
        })
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

fn builder(config: &RedbConfig) -> redb::Builder {
    let mut builder = redb::Builder::new();
    builder.set_cache_size(config.cache.in_memory());
    builder
}

/// Opens an existing database and verifies every page.
pub(crate) fn open_verified(
    place: &str,
    backend: impl StorageBackend,
    config: &RedbConfig,
) -> Result<redb::Database, AccessError> {
    // redb takes an empty file for a new database.
    if backend.len().map_err(redb::StorageError::Io)? == 0 {
        return Err(StoreError::damaged(place, "the file", &"it is empty").into());
    }
    Ok(builder(config)
        .set_check_integrity_on_open(true)
        .create_with_backend(Verified::new(backend))?)
}
