//! Salvages the records and entries of a corrupt database for a rebuild or a recovery. It opens a
//! copy, because RocksDB changes the files that it opens.

use std::path::Path;

use raft_core::id::{GroupId, LogIndex};
use raft_core::internal::stores::unless_corrupt;
use raft_core::store::StoreError;
use raft_storage_common::{ALL_RECORDS, FoundEntry, SalvagedDatabase};
use rocksdb::{DB, DBRecoveryMode};
use tempfile::TempDir;

use crate::config::RocksdbConfig;
use crate::database::open_families;
use crate::error::{AccessError, guarded};
use crate::transaction::{ReadTransaction, bounds, read_entry, records_in};
use crate::verified;

/// Broken records in its write-ahead log are left out, and later ones are not: the newest intact
/// record counts.
pub(crate) struct CorruptCopy {
    place: String,
    rocks: DB,
    /// Removed after the database is closed.
    _directory: TempDir,
}

impl CorruptCopy {
    /// Opens the copy at `path` within `directory`, which changes it.
    pub(crate) fn open(
        directory: TempDir,
        path: &Path,
        config: &RocksdbConfig,
    ) -> Result<Self, StoreError> {
        let place = path.display().to_string();
        verified::leave_whole_records(path)?;
        let mut options = config.options();
        options.set_wal_recovery_mode(DBRecoveryMode::SkipAnyCorruptedRecord);
        options.set_track_and_verify_wals_in_manifest(false);
        let rocks = guarded(&place, "read", || open_families(path, &options, config))?;
        Ok(Self {
            place,
            rocks,
            _directory: directory,
        })
    }

    pub(crate) fn read<T>(
        &self,
        read: impl FnOnce(&ReadTransaction<'_>, &str) -> Result<T, AccessError>,
    ) -> Result<T, StoreError> {
        guarded(&self.place, "read", || {
            read(
                &ReadTransaction::new(&self.rocks, &self.place)?,
                &self.place,
            )
        })
    }

    /// No record counts as current, because a commit that was left out may have changed any of
    /// them.
    pub(crate) fn salvage(self) -> Result<SalvagedDatabase, StoreError> {
        let records = self.read(|transaction, _| records_in(transaction, ALL_RECORDS))?;
        let mut found = SalvagedDatabase::new(records);
        found.entries = Box::new(move |key| self.entries(key));
        Ok(found)
    }

    /// Reads each entry by itself, because an iterator ends at the first corrupt block.
    fn entries(&self, key: GroupId) -> Result<Vec<FoundEntry>, StoreError> {
        let bounds = self.read(|transaction, place| bounds(transaction, place, key));
        let range = unless_corrupt(bounds)?.unwrap_or_default().range();
        let mut entries = Vec::new();
        for index in (range.start.get()..range.end.get()).map(LogIndex::new) {
            let entry = self.read(|transaction, place| read_entry(transaction, place, key, index));
            entries.extend(unless_corrupt(entry)?.map(FoundEntry::Certain));
        }
        Ok(entries)
    }
}
