//! The column families, their keys, and transactions on them. The crate's documentation describes
//! the layout.

use std::ops::Range;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, StoredRange, WriteBuffer, check_ends, stored_entry};
use raft_storage_common::{Commit, LONE_KEY, Layout, Records};
use rocksdb::{
    ColumnFamily, DB, DBPinnableSlice, DBRawIterator, ErrorKind, ReadOptions, Snapshot, WriteBatch,
    WriteOptions,
};

use crate::error::AccessError;

/// Group and index to record.
pub(crate) const ENTRIES: &str = "entries";
/// Name to small value with checksum, see [`raft_core::store::records`].
pub(crate) const RECORDS: &str = "records";

/// In a host, up to this many entries are deleted one by one. After each new range tombstone, the
/// next read sorts all range tombstones in the write buffer again, and many groups would make many
/// of them.
const SINGLE_REMOVALS_MAX: u64 = 1_024;

/// The key of an entry. It is big-endian, so that RocksDB's order of bytes is the order of the log.
pub(crate) fn entry_key(key: GroupId, index: LogIndex) -> [u8; KEY_BYTES] {
    (u128::from(key.get()) << 64 | u128::from(index.get())).to_be_bytes()
}

/// The index in an entry's key, if the entry belongs to the log of `key`.
fn entry_index(key: GroupId, stored: &[u8]) -> Option<LogIndex> {
    let index = stored.strip_prefix(&key.get().to_be_bytes())?;
    Some(LogIndex::new(u64::from_be_bytes(index.try_into().ok()?)))
}

/// No log has an entry with this index.
const END: LogIndex = LogIndex::new(u64::MAX);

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
    pub(crate) fn new(rocks: &'a DB, place: &str) -> Result<Self, AccessError> {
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
    fn entry(
        &self,
        key: GroupId,
        index: LogIndex,
    ) -> Result<Option<DBPinnableSlice<'_>>, AccessError> {
        let key = entry_key(key, index);
        let read = self.read_options();
        Ok(self.rocks.get_pinned_cf_opt(self.entries, key, &read)?)
    }

    /// An iterator over the entries in `range`, before the first one. The bounds keep it from
    /// reading the removed entries around the range.
    fn entries(&self, key: GroupId, range: Range<LogIndex>) -> DBRawIterator<'_> {
        let mut read = self.read_options();
        read.set_iterate_lower_bound(entry_key(key, range.start));
        read.set_iterate_upper_bound(entry_key(key, range.end));
        self.rocks.raw_iterator_cf_opt(self.entries, read)
    }

    fn record(&self, name: &str) -> Result<Option<DBPinnableSlice<'_>>, AccessError> {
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
    pub(crate) fn new(rocks: &'a DB, place: &str) -> Result<Self, AccessError> {
        Ok(Self {
            rocks,
            batch: WriteBatch::default(),
            entries: family(rocks, place, ENTRIES)?,
            records: family(rocks, place, RECORDS)?,
            scratch: Vec::new(),
        })
    }

    /// Writes the content of a commit.
    pub(crate) fn put(&mut self, commit: &Commit<'_>, layout: Layout) {
        for &(key, log) in &commit.logs {
            self.put_log(key, log, layout);
        }
        for &key in commit.cleared {
            // Includes the purged entries, which may have reappeared.
            self.remove_range(key, LogIndex::ZERO..END);
        }
        for (name, sealed) in commit.records {
            self.put_record(name, sealed);
        }
    }

    /// Writes the changes of a log, and its new bounds.
    fn put_log(&mut self, key: GroupId, unsynced: &WriteBuffer, layout: Layout) {
        // The removals come first, so that they do not affect entries that the same commit puts.
        for removed in unsynced
            .removals()
            .into_iter()
            .filter(|range| !range.is_empty())
        {
            let count = removed.end.distance_from(removed.start);
            if layout == Layout::Host && count <= SINGLE_REMOVALS_MAX {
                for index in (removed.start.get()..removed.end.get()).map(LogIndex::new) {
                    self.batch.delete_cf(self.entries, entry_key(key, index));
                }
            } else {
                self.remove_range(key, removed);
            }
        }
        for entry in unsynced.entries() {
            self.put_entry(key, entry);
        }
        let log = records::encode_log(key, unsynced.bounds());
        self.put_record(&records::log_name(key), &log);
    }

    /// Removes a range of entries with a single range tombstone.
    fn remove_range(&mut self, key: GroupId, removed: Range<LogIndex>) {
        let from = entry_key(key, removed.start);
        let to = entry_key(key, removed.end);
        self.batch.delete_range_cf(self.entries, from, to);
    }

    /// Puts an entry.
    fn put_entry(&mut self, key: GroupId, entry: &Entry) {
        self.scratch.clear();
        entry.encode_into(&mut self.scratch);
        let key = entry_key(key, entry.index());
        self.batch.put_cf(self.entries, key, &self.scratch);
    }

    /// Puts a record with its checksum.
    pub(crate) fn put_record(&mut self, name: &str, sealed: &[u8]) {
        self.batch.put_cf(self.records, name, sealed);
    }

    /// Writes everything to the write-ahead log, and syncs it.
    pub(crate) fn commit(self) -> Result<CommitOutcome, AccessError> {
        let mut write = WriteOptions::default();
        write.set_sync(true);
        write.set_no_slowdown(true);
        match self.rocks.write_opt(self.batch, &write) {
            Err(error) if error.kind() == ErrorKind::Incomplete => Ok(CommitOutcome::Stalled),
            written => Ok(written.map(|()| CommitOutcome::Committed)?),
        }
    }
}

/// The outcome of a commit.
#[must_use]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommitOutcome {
    Committed,
    /// RocksDB must first write out its buffers or merge its tables. Nothing was written.
    Stalled,
}

/// The value of a record, with its checksum. Every record is written when the database is created.
pub(crate) fn record(
    transaction: &ReadTransaction<'_>,
    place: &str,
    name: &str,
) -> Result<Vec<u8>, AccessError> {
    let value = records::present(place, name, transaction.record(name)?)?;
    Ok(value.to_vec())
}

/// The records whose names are in a range, with their checksums.
pub(crate) fn records_in(
    transaction: &ReadTransaction<'_>,
    names: Range<&str>,
) -> Result<Records, AccessError> {
    let mut read = transaction.read_options();
    read.set_iterate_upper_bound(names.end);
    let mut stored = (transaction.rocks).raw_iterator_cf_opt(transaction.records, read);
    stored.seek(names.start);
    let mut found = Records::new();
    while let Some((name, value)) = stored.item() {
        found.insert(String::from_utf8_lossy(name).into(), value.to_vec());
        stored.next();
    }
    stored.status()?;
    Ok(found)
}

/// The bounds of a log.
pub(crate) fn bounds(
    transaction: &ReadTransaction<'_>,
    place: &str,
    key: GroupId,
) -> Result<LogBounds, AccessError> {
    let sealed = record(transaction, place, &records::log_name(key))?;
    Ok(records::decode_log(place, key, &sealed)?)
}

/// The stable records of a lone node.
pub(crate) fn stable_records(
    transaction: &ReadTransaction<'_>,
    place: &str,
) -> Result<StableRecords, AccessError> {
    let sealed = record(transaction, place, &records::stable_name(LONE_KEY))?;
    Ok(records::decode_stable(place, LONE_KEY, &sealed)?)
}

/// As [`raft_core::store::LogReader::read`].
pub(crate) fn read_range(
    transaction: &ReadTransaction<'_>,
    place: &str,
    key: GroupId,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, AccessError> {
    let bounds = bounds(transaction, place, key)?;
    let start = range.start;
    let mut stored = transaction.entries(key, range.clone());
    // A purge drops whole tables, even those that open snapshots still use, and older versions of
    // their entries may reappear. The iterator keeps the tables that it has found. So if nothing
    // was purged after the iterator was opened, it has found all entries.
    let purged = self::bounds(&transaction.latest(), place, key)?;
    purged.check_not_purged(start)?;

    let mut read = StoredRange::new(place, bounds, range, bytes_max)?;
    stored.seek(entry_key(key, start));
    while read.wants_more()? {
        let next = stored.item();
        if next.is_none() {
            stored.status()?;
        }
        let record = next.and_then(|(at, record)| Some((entry_index(key, at)?, record)));
        if !read.take(record)? {
            break;
        }
        stored.next();
    }

    Ok(read.into_entries())
}

/// Reads and verifies an entry that must exist.
pub(crate) fn read_entry(
    transaction: &ReadTransaction<'_>,
    place: &str,
    key: GroupId,
    index: LogIndex,
) -> Result<Entry, AccessError> {
    let record = transaction.entry(key, index)?;
    Ok(stored_entry(place, index, record.as_deref())?)
}

pub(crate) fn family<'a>(
    rocks: &'a DB,
    place: &str,
    name: &str,
) -> Result<&'a ColumnFamily, AccessError> {
    let found = rocks.cf_handle(name);
    Ok(found.ok_or_else(|| StoreError::damaged(place, name, &"the column family is missing"))?)
}

/// Checks that the log begins and ends where its bounds say. The node reads the other entries when
/// it starts.
pub(crate) fn cross_check(
    transaction: &ReadTransaction<'_>,
    place: &str,
    key: GroupId,
    bounds: LogBounds,
) -> Result<(), AccessError> {
    let name = records::log_name(key);
    let end = bounds.last.id.index.next();
    let mut behind = transaction.entries(key, end..END);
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
        read_entry(transaction, place, key, index)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_in_the_order_of_the_log_and_read_back() {
        let indexes = [0, 1, 255, 256, 65_536, u64::MAX - 1].map(LogIndex::new);
        let keys = indexes.map(|index| entry_key(LONE_KEY, index));
        assert!(keys.is_sorted());
        for (index, key) in indexes.iter().zip(keys) {
            assert_eq!(entry_index(LONE_KEY, &key), Some(*index));
        }
        assert_eq!(entry_index(LONE_KEY, &[0; 15]), None);
        assert_eq!(entry_index(LONE_KEY, &[1; 16]), None);
    }

    #[test]
    fn the_format_is_pinned() {
        let key = entry_key(GroupId::new(0x0304), LogIndex::new(0x0102));
        assert_eq!(key, [0, 0, 0, 0, 0, 0, 3, 4, 0, 0, 0, 0, 0, 0, 1, 2]);
    }
}
