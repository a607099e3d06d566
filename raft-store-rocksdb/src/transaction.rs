//! The column families, their keys, and transactions on them. The crate's documentation describes the layout.

use std::ops::Range;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, StoredRange, WriteBuffer, check_ends, stored_entry};
use rocksdb::{
    ColumnFamily, DB, DBPinnableSlice, DBRawIterator, ErrorKind, ReadOptions, Snapshot, WriteBatch,
    WriteOptions,
};

use crate::error::Failure;

/// Group and index to record.
pub(crate) const ENTRIES: &str = "entries";
/// Name to small value with checksum, see [`raft_core::store::records`].
pub(crate) const RECORDS: &str = "records";

/// The version that this build writes, and the only one it reads.
pub(crate) const VERSION: u32 = 1;

/// The only group so far.
pub(crate) const GROUP: GroupId = GroupId::new(0);

/// The key of an entry. It is big-endian, so that RocksDB's order of bytes is the order of the log.
pub(crate) fn entry_key(index: LogIndex) -> [u8; KEY_BYTES] {
    let mut key = [0; KEY_BYTES];
    let (group, rest) = key.split_at_mut(8);
    group.copy_from_slice(&GROUP.get().to_be_bytes());
    rest.copy_from_slice(&index.get().to_be_bytes());
    key
}

/// The index in an entry's key, if the entry belongs to the group.
fn entry_index(key: &[u8]) -> Option<LogIndex> {
    let (group, rest) = key.split_first_chunk::<8>()?;
    let index = rest.first_chunk::<8>()?;
    let whole = key.len() == KEY_BYTES && *group == GROUP.get().to_be_bytes();
    whole.then(|| LogIndex::new(u64::from_be_bytes(*index)))
}

const KEY_BYTES: usize = 16;

/// One consistent state of the database, for reading.
pub(crate) struct ReadTransaction<'a> {
    rocks: &'a DB,
    /// `None` to read the latest state each time.
    snapshot: Option<Snapshot<'a>>,
    entries: &'a ColumnFamily,
    records: &'a ColumnFamily,
}

impl<'a> ReadTransaction<'a> {
    pub(crate) fn new(rocks: &'a DB, place: &str) -> Result<Self, Failure> {
        Ok(Self {
            rocks,
            snapshot: Some(rocks.snapshot()),
            entries: family(rocks, place, ENTRIES)?,
            records: family(rocks, place, RECORDS)?,
        })
    }

    /// The same database, always in its latest state.
    fn latest(&self) -> Self {
        Self {
            snapshot: None,
            ..*self
        }
    }

    /// The record of an entry.
    fn entry(&self, index: LogIndex) -> Result<Option<DBPinnableSlice<'_>>, Failure> {
        let key = entry_key(index);
        let read = self.read_options();
        Ok(self.rocks.get_pinned_cf_opt(self.entries, key, &read)?)
    }

    /// An iterator over the entries in `range`, before the first one. The bounds keep it from reading the
    /// removed entries around the range.
    fn entries(&self, range: Range<LogIndex>) -> DBRawIterator<'_> {
        let mut read = self.read_options();
        read.set_iterate_lower_bound(entry_key(range.start));
        read.set_iterate_upper_bound(entry_key(range.end));
        self.rocks.raw_iterator_cf_opt(self.entries, read)
    }

    fn record(&self, name: &str) -> Result<Option<DBPinnableSlice<'_>>, Failure> {
        let read = self.read_options();
        Ok(self.rocks.get_pinned_cf_opt(self.records, name, &read)?)
    }

    fn read_options(&self) -> ReadOptions {
        let mut read = ReadOptions::default();
        read.set_verify_checksums(true);
        if let Some(snapshot) = &self.snapshot {
            read.set_snapshot(snapshot);
        }
        read
    }
}

/// The writes of one commit, in order.
pub(crate) struct WriteTransaction<'a> {
    rocks: &'a DB,
    batch: WriteBatch,
    entries: &'a ColumnFamily,
    records: &'a ColumnFamily,
    /// A buffer for the record of one entry.
    scratch: Vec<u8>,
}

impl<'a> WriteTransaction<'a> {
    pub(crate) fn new(rocks: &'a DB, place: &str) -> Result<Self, Failure> {
        Ok(Self {
            rocks,
            batch: WriteBatch::default(),
            entries: family(rocks, place, ENTRIES)?,
            records: family(rocks, place, RECORDS)?,
            scratch: Vec::new(),
        })
    }

    /// Writes the changes of the log, and its new bounds.
    pub(crate) fn put_log(&mut self, unsynced: &WriteBuffer) {
        // The removals come first, so that they do not affect entries that the same commit puts.
        for removed in unsynced.removals() {
            if !removed.is_empty() {
                self.remove_entries(removed);
            }
        }
        for entry in unsynced.entries() {
            self.put_entry(entry);
        }
        let log = records::encode_log(GROUP, unsynced.bounds());
        self.put_record(&records::log_name(GROUP), &log);
    }

    /// Removes a range of entries by a single mark.
    fn remove_entries(&mut self, removed: Range<LogIndex>) {
        let from = entry_key(removed.start);
        let to = entry_key(removed.end);
        self.batch.delete_range_cf(self.entries, from, to);
    }

    /// Puts an entry.
    fn put_entry(&mut self, entry: &Entry) {
        self.scratch.clear();
        entry.encode_into(&mut self.scratch);
        let key = entry_key(entry.index());
        self.batch.put_cf(self.entries, key, &self.scratch);
    }

    /// Puts a record with its checksum.
    pub(crate) fn put_record(&mut self, name: &str, sealed: &[u8]) {
        self.batch.put_cf(self.records, name, sealed);
    }

    /// Writes everything to the write-ahead log, and syncs it.
    pub(crate) fn commit(self) -> Result<Outcome, Failure> {
        let mut write = WriteOptions::default();
        write.set_sync(true);
        write.set_no_slowdown(true);
        match self.rocks.write_opt(self.batch, &write) {
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(Outcome::Refused),
            written => Ok(written.map(|()| Outcome::Committed)?),
        }
    }
}

/// The outcome of a commit.
#[must_use]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Committed,
    /// RocksDB must first write out its buffers or merge its tables. Nothing was written.
    Refused,
}

/// The value of a record, with its checksum. Every record is written when the database is created.
pub(crate) fn record(
    transaction: &ReadTransaction<'_>,
    place: &str,
    name: &str,
) -> Result<Vec<u8>, Failure> {
    let value = records::present(place, name, transaction.record(name)?)?;
    Ok(value.to_vec())
}

/// The bounds of the log.
pub(crate) fn bounds(transaction: &ReadTransaction<'_>, place: &str) -> Result<LogBounds, Failure> {
    let sealed = record(transaction, place, &records::log_name(GROUP))?;
    Ok(records::decode_log(place, GROUP, &sealed)?)
}

/// The stable records.
pub(crate) fn stable_records(
    transaction: &ReadTransaction<'_>,
    place: &str,
) -> Result<StableRecords, Failure> {
    let sealed = record(transaction, place, &records::stable_name(GROUP))?;
    Ok(records::decode_stable(place, GROUP, &sealed)?)
}

/// As [`raft_core::store::LogReader::read`].
pub(crate) fn read_range(
    transaction: &ReadTransaction<'_>,
    place: &str,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, Failure> {
    let bounds = bounds(transaction, place)?;
    let start = range.start;
    let mut stored = transaction.entries(range.clone());
    // A purge drops whole tables, even those that open snapshots still use, and older versions of their
    // entries may reappear. The iterator keeps the tables that it has found. So if nothing was purged after
    // the iterator was opened, it has found all entries.
    let purged = self::bounds(&transaction.latest(), place)?;
    purged.check_not_purged(start)?;
    let mut read = StoredRange::new(place, bounds, range, bytes_max)?;
    stored.seek(entry_key(start));
    while read.wants_more()? {
        let next = stored.item();
        if next.is_none() {
            stored.status()?;
        }
        let record = next.and_then(|(key, record)| Some((entry_index(key)?, record)));
        if !read.take(record)? {
            break;
        }
        stored.next();
    }
    Ok(read.into_entries())
}

/// Reads and verifies an entry that must exist.
fn read_entry(
    transaction: &ReadTransaction<'_>,
    place: &str,
    index: LogIndex,
) -> Result<Entry, Failure> {
    let record = transaction.entry(index)?;
    Ok(stored_entry(place, index, record.as_deref())?)
}

pub(crate) fn family<'a>(
    rocks: &'a DB,
    place: &str,
    name: &str,
) -> Result<&'a ColumnFamily, Failure> {
    let found = rocks.cf_handle(name);
    Ok(found.ok_or_else(|| StoreError::damaged(place, name, &"the column family is missing"))?)
}

/// Checks that the log begins and ends where its bounds say. The node reads the other entries when it
/// starts.
pub(crate) fn cross_check(
    transaction: &ReadTransaction<'_>,
    place: &str,
    bounds: LogBounds,
) -> Result<(), Failure> {
    let name = records::log_name(GROUP);
    let end = bounds.last.id.index.next();
    let mut behind = transaction.entries(end..LogIndex::new(u64::MAX));
    behind.seek_to_first();
    behind.status()?;
    if bounds.range().start > end || behind.valid() {
        let detail = format!(
            "the log starts after {} and ends at {}, but there are entries past its end",
            bounds.purged, bounds.last
        );
        return Err(StoreError::damaged(place, name, &detail).into());
    }
    check_ends(place, &name, &bounds, |index| {
        read_entry(transaction, place, index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_in_the_order_of_the_log_and_read_back() {
        let indexes = [0, 1, 255, 256, 65_536, u64::MAX - 1].map(LogIndex::new);
        let keys = indexes.map(entry_key);
        assert!(keys.is_sorted());
        for (index, key) in indexes.iter().zip(keys) {
            assert_eq!(entry_index(&key), Some(*index));
        }
        assert_eq!(entry_index(&[0; 15]), None);
        assert_eq!(entry_index(&[1; 16]), None);
    }

    #[test]
    fn the_format_is_pinned() {
        let key = entry_key(LogIndex::new(0x0102));
        assert_eq!(key, [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
