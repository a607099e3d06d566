//! Presents an open RocksDB database as a [`KeyedDatabase`], on which `raft-storage-common` builds
//! the log store, the stable store and the readers. It also handles write stalls, and drops the
//! table files of purged entries.

use std::fmt;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::private_directory;
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{
    DirectoryLock, LogBounds, StoreError, SyncCounter, Watermark, WatermarkRecord,
};
use raft_storage_common::{Commit, KeyedDatabase, LONE_KEY, Layout, Records};
use rocksdb::{
    BottommostLevelCompaction, ColumnFamilyDescriptor, CompactOptions, DB, FlushOptions, Options,
    properties,
};

use crate::config::RocksdbConfig;
use crate::error::{AccessError, guarded};
use crate::transaction::{
    CommitOutcome, ENTRIES, RECORDS, ReadTransaction, WriteTransaction, bounds, cross_check,
    entry_key, family, read_range, record, records_in,
};
use crate::verified;

/// The pause between two attempts to commit while RocksDB is behind.
const RETRY_INTERVAL: Duration = Duration::from_millis(1);

/// An open, verified database.
pub(crate) struct Database {
    place: String,
    layout: Layout,
    rocks: DB,
    /// Used only by the thread that commits.
    commits: Mutex<SyncCounter>,
    /// The number of failures of RocksDB's background work from which it has recovered.
    recovered_failures: AtomicU64,
    _lock: DirectoryLock,
}

/// Writes the column families and records of a new database into the directory `path`, with these
/// stable records in them.
pub(crate) fn create(
    path: &Path,
    config: &RocksdbConfig,
    stable: &StableRecords,
) -> Result<(), StoreError> {
    let place = path.display().to_string();
    let created = private_directory().recursive(true).create(path);
    created.map_err(StoreError::io(&place, "create"))?;

    guarded(&place, "create", || {
        let mut options = config.options();
        options.create_if_missing(true);
        options.create_missing_column_families(true);
        options.set_error_if_exists(true);
        let rocks = open_families(path, &options, config)?;
        let mut transaction = WriteTransaction::new(&rocks, &place)?;
        transaction.put_record(
            records::STORE,
            &records::encode_store(Layout::Lone.version(), 0),
        );
        let log = records::encode_log(LONE_KEY, LogBounds::default());
        transaction.put_record(&records::log_name(LONE_KEY), &log);
        let stable = records::encode_stable(&place, LONE_KEY, stable)?;
        transaction.put_record(&records::stable_name(LONE_KEY), &stable);
        match transaction.commit()? {
            CommitOutcome::Committed => Ok(()),
            CommitOutcome::Stalled => Err(AccessError::Background),
        }
    })
}

impl Database {
    /// Opens and verifies a database. `watermark` gets the number of commits and opens the
    /// watermark.
    pub(crate) fn open(
        path: &Path,
        config: &RocksdbConfig,
        layout: Layout,
        lock: DirectoryLock,
        watermark: impl FnOnce(u64, &DirectoryLock) -> Result<Watermark, StoreError>,
    ) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        verified::verify(path)?;

        let (rocks, commits, bounds) = guarded(&place, "open", || {
            let rocks = open_families(path, &config.options(), config)?;
            let transaction = ReadTransaction::new(&rocks, &place)?;
            let store = record(&transaction, &place, records::STORE)?;
            let commits = layout.decode(&place, &store)?.1;
            let bounds = bounds(&transaction, &place, LONE_KEY)?;
            // A host checks each log when it opens its group, so that an error concerns only that
            // group.
            if layout == Layout::Lone {
                cross_check(&transaction, &place, LONE_KEY, bounds)?;
            }
            drop(transaction);
            Ok((rocks, commits, bounds))
        })?;

        let last = bounds.last;
        let commits = SyncCounter::open(
            &place,
            watermark(commits, &lock)?,
            WatermarkRecord { commits, last },
        )?;

        Ok(Self {
            place,
            layout,
            rocks,
            commits: Mutex::new(commits),
            recovered_failures: AtomicU64::new(0),
            _lock: lock,
        })
    }

    /// Reads from one consistent state, the latest commit.
    fn view<T>(
        &self,
        operation: &'static str,
        read: impl FnOnce(&ReadTransaction<'_>, &str) -> Result<T, AccessError>,
    ) -> Result<T, StoreError> {
        guarded(&self.place, operation, || {
            read(
                &ReadTransaction::new(&self.rocks, &self.place)?,
                &self.place,
            )
        })
    }

    /// Retries `commit` during a write stall, when RocksDB's flushes or compactions are behind.
    /// RocksDB's own wait would never end if the disk has filled up.
    #[expect(
        clippy::disallowed_methods,
        reason = "RocksDB does not tell when it has made room"
    )]
    fn when_there_is_room(
        &self,
        commit: impl Fn() -> Result<CommitOutcome, AccessError>,
    ) -> Result<(), AccessError> {
        // After a commit RocksDB has recovered from everything that failed before it.
        let failures = self.background_failures()?;
        while commit()? == CommitOutcome::Stalled {
            if self.background_failures()? > self.recovered_failures.load(Ordering::Relaxed) {
                return Err(AccessError::Background);
            }
            thread::sleep(RETRY_INTERVAL);
        }
        self.recovered_failures.store(failures, Ordering::Relaxed);
        Ok(())
    }

    /// How often RocksDB has failed to write out a buffer or to merge tables since it was opened.
    fn background_failures(&self) -> Result<u64, AccessError> {
        let failures = self
            .rocks
            .property_int_value(properties::BACKGROUND_ERRORS)?;
        Ok(failures.unwrap_or(0))
    }

    /// Drops the table files that hold only purged entries, without reading them. This writes the
    /// manifest. If that fails, the manifest's state is unknown, and the store cannot be used any
    /// more.
    fn drop_tables(&self, key: GroupId, purged: LogIndex) -> Result<(), StoreError> {
        const OPERATION: &str = "drop purged tables";
        let mut commits = self.commits.lock();
        commits.tidy(OPERATION, || {
            guarded(&self.place, OPERATION, || {
                let entries = family(&self.rocks, &self.place, ENTRIES)?;
                let from = entry_key(key, LogIndex::ZERO);
                let through = entry_key(key, purged);
                Ok(self.rocks.delete_file_in_range_cf(entries, from, through)?)
            })
        })
    }

    /// Merges all table files and leaves out removed entries.
    pub(crate) fn compact(&self) -> Result<(), StoreError> {
        guarded(&self.place, "compact", || {
            let families = [ENTRIES, RECORDS].map(|name| family(&self.rocks, &self.place, name));
            let [entries, records] = families;
            let (entries, records) = (entries?, records?);
            let mut flush = FlushOptions::default();
            flush.set_wait(true);
            self.rocks.flush_cfs_opt(&[entries, records], &flush)?;
            let mut options = CompactOptions::default();
            options.set_bottommost_level_compaction(BottommostLevelCompaction::Force);
            for family in [entries, records] {
                let all = None::<&[u8]>;
                self.rocks.compact_range_cf_opt(family, all, all, &options);
            }
            if self.background_failures()? > 0 {
                // RocksDB reports such an error only in its answer to the next write.
                self.when_there_is_room(|| {
                    WriteTransaction::new(&self.rocks, &self.place)?.commit()
                })?;
            }
            Ok(())
        })
    }
}

impl KeyedDatabase for Database {
    fn name(&self) -> &str {
        &self.place
    }

    fn record(&self, name: &str) -> Result<Vec<u8>, StoreError> {
        self.view("read a record", |transaction, place| {
            record(transaction, place, name)
        })
    }

    fn records(&self, names: Range<&str>) -> Result<Records, StoreError> {
        self.view("read records", |transaction, _| {
            records_in(transaction, names)
        })
    }

    fn check_log(&self, key: GroupId, bounds: LogBounds) -> Result<(), StoreError> {
        self.view("read entries", |transaction, place| {
            cross_check(transaction, place, key, bounds)
        })
    }

    fn read_log(
        &self,
        key: GroupId,
        range: Range<LogIndex>,
        bytes_max: usize,
    ) -> Result<Vec<Entry>, StoreError> {
        self.view("read entries", |transaction, place| {
            read_range(transaction, place, key, range, bytes_max)
        })
    }

    fn shrink(&self, entry_bytes: u64, free_bytes: u64) -> Result<bool, StoreError> {
        // The entries that stay are written once more before their old files go.
        const MARGIN_BYTES: u64 = 2 << 20;
        if free_bytes < entry_bytes.saturating_add(entry_bytes / 4 + MARGIN_BYTES) {
            return Ok(false);
        }
        let mut commits = self.commits.lock();
        commits.tidy("compact", || self.compact())?;
        Ok(true)
    }

    fn write(&self, operation: &'static str, commit: &Commit<'_>) -> Result<(), StoreError> {
        let mut commits = self.commits.lock();
        commits.commit(operation, commit.mark(), |number| {
            guarded(&self.place, operation, || {
                self.when_there_is_room(|| {
                    let mut transaction = WriteTransaction::new(&self.rocks, &self.place)?;
                    transaction.put(commit, self.layout);
                    let store = records::encode_store(self.layout.version(), number);
                    transaction.put_record(records::STORE, &store);
                    transaction.commit()
                })
            })
        })?;
        drop(commits);
        let mut purging = commit.logs.iter().filter(|(_, log)| log.purges());
        purging.try_for_each(|(key, log)| self.drop_tables(*key, log.bounds().purged.id.index))
    }
}

impl fmt::Debug for Database {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Database")
            .field("place", &self.place)
            .finish_non_exhaustive()
    }
}

pub(crate) fn open_families(
    path: &Path,
    options: &Options,
    config: &RocksdbConfig,
) -> Result<DB, AccessError> {
    let cache = config.cache();
    let families = ["default", ENTRIES, RECORDS]
        .map(|name| ColumnFamilyDescriptor::new(name, config.family_options(&cache)));
    Ok(DB::open_cf_descriptors(options, path, families)?)
}
