//! The tables, their keys, and the reads and writes within a transaction. The crate's documentation
//! describes the layout.

use std::ops::{Bound, Range, RangeInclusive};

use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, StoredRange, WriteBuffer, check_ends, stored_entry};
use raft_storage_common::{Commit, LONE_KEY, Records};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition,
    WriteTransaction,
};

use crate::error::AccessError;

/// Group and index to record.
pub(crate) const ENTRIES: TableDefinition<'_, (u64, u64), &[u8]> = TableDefinition::new("entries");
/// Name to small value with checksum, see [`raft_core::store::records`].
pub(crate) const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("records");
/// [`ENTRIES`], open in a transaction.
type EntriesTable<'a> = Table<'a, (u64, u64), &'static [u8]>;

/// The size of redb's smallest page. It gives a larger record a page of its own.
const PAGE_BYTES: usize = 4096;

/// The key of an entry.
fn entry_key(key: GroupId, index: LogIndex) -> (u64, u64) {
    (key.get(), index.get())
}

/// The keys of all entries that a log can have.
fn whole_log(key: GroupId) -> RangeInclusive<(u64, u64)> {
    (key.get(), 0)..=(key.get(), u64::MAX)
}

/// The value of a record, with its checksum. Every record is written when the database is created.
pub(crate) fn record(
    transaction: &ReadTransaction,
    place: &str,
    name: &str,
) -> Result<Vec<u8>, AccessError> {
    let table = transaction.open_table(RECORDS)?;
    let value = records::present(place, name, table.get(name)?)?;
    Ok(value.value().to_vec())
}

/// The records whose names are in a range, with their checksums.
pub(crate) fn records_in(
    transaction: &ReadTransaction,
    names: Range<&str>,
) -> Result<Records, AccessError> {
    let mut found = Records::new();
    for stored in transaction.open_table(RECORDS)?.range(names)? {
        let (name, value) = stored?;
        found.insert(name.value().to_owned(), value.value().to_vec());
    }
    Ok(found)
}

/// The bounds of a log.
pub(crate) fn bounds(
    transaction: &ReadTransaction,
    place: &str,
    key: GroupId,
) -> Result<LogBounds, AccessError> {
    let sealed = record(transaction, place, &records::log_name(key))?;
    Ok(records::decode_log(place, key, &sealed)?)
}

/// The stable records of a lone node.
pub(crate) fn stable_records(
    transaction: &ReadTransaction,
    place: &str,
) -> Result<StableRecords, AccessError> {
    let sealed = record(transaction, place, &records::stable_name(LONE_KEY))?;
    Ok(records::decode_stable(place, LONE_KEY, &sealed)?)
}

/// As [`raft_core::store::LogReader::read`].
pub(crate) fn read_range(
    transaction: &ReadTransaction,
    place: &str,
    key: GroupId,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, AccessError> {
    let bounds = bounds(transaction, place, key)?;
    let from = entry_key(key, range.start);
    let to = entry_key(key, range.end);
    let mut read = StoredRange::new(place, bounds, range, bytes_max)?;
    let entries = transaction.open_table(ENTRIES)?;
    let mut stored = entries.range(from..to)?;
    while read.wants_more()? {
        let next = stored.next().transpose()?;
        let record = next.as_ref().map(|(key, record)| {
            let (_, index) = key.value();
            (LogIndex::new(index), record.value())
        });
        if !read.take(record)? {
            break;
        }
    }
    Ok(read.into_entries())
}

/// Outlines the log from the records in redb's pages, which is faster than to make entries of them.
pub(crate) fn outline(
    transaction: &ReadTransaction,
    key: GroupId,
) -> Result<LogOutline, AccessError> {
    let mut outline = LogOutline::default();
    for stored in transaction.open_table(ENTRIES)?.range(whole_log(key))? {
        let (key, record) = stored?;
        let (_, index) = key.value();
        outline.add(LogIndex::new(index), record.value());
    }
    Ok(outline)
}

/// Reads and verifies an entry that must exist.
fn read_entry(
    entries: &ReadOnlyTable<(u64, u64), &'static [u8]>,
    place: &str,
    key: GroupId,
    index: LogIndex,
) -> Result<Entry, AccessError> {
    let record = ReadableTable::get(entries, entry_key(key, index))?;
    let record = record.as_ref().map(redb::AccessGuard::value);
    Ok(stored_entry(place, index, record)?)
}

/// The number of entries of all logs.
pub(crate) fn count_all(transaction: &ReadTransaction) -> Result<u64, AccessError> {
    Ok(transaction.open_table(ENTRIES)?.len()?)
}

/// The number of entries of one log.
pub(crate) fn count(transaction: &ReadTransaction, key: GroupId) -> Result<u64, AccessError> {
    let entries = transaction.open_table(ENTRIES)?;
    let mut stored = entries.range(whole_log(key))?;
    stored.try_fold(0, |count, entry| Ok(entry.map(|_| count + 1)?))
}

/// Checks that a log, of which the table has `count` entries, is exactly that between the bounds.
/// Only the first and the last entry are read here; the node reads the others when it starts.
pub(crate) fn cross_check(
    transaction: &ReadTransaction,
    place: &str,
    key: GroupId,
    bounds: LogBounds,
    count: u64,
) -> Result<(), AccessError> {
    let entries = transaction.open_table(ENTRIES)?;
    let range = bounds.range();
    let expected = bounds.last.id.index.distance_from(bounds.purged.id.index);
    let name = records::log_name(key);
    if count != expected || range.start > bounds.last.id.index.next() {
        let detail = format!(
            "the log starts after {} and ends at {}, but the table has {count} entries",
            bounds.purged, bounds.last,
        );
        return Err(StoreError::damaged(place, name, &detail).into());
    }
    check_ends(place, &name, &bounds, |index| {
        read_entry(&entries, place, key, index)
    })
}

/// Writes a commit, and `store` as the value of [`records::STORE`].
pub(crate) fn write(
    transaction: &WriteTransaction,
    commit: &Commit<'_>,
    store: &[u8],
) -> Result<(), AccessError> {
    let mut table = transaction.open_table(RECORDS)?;
    if !commit.logs.is_empty() || !commit.cleared.is_empty() {
        let mut entries = transaction.open_table(ENTRIES)?;
        for &(key, log) in &commit.logs {
            write_entries(&mut entries, key, log)?;
            let bounds = records::encode_log(key, log.bounds());
            table.insert(records::log_name(key).as_str(), bounds.as_slice())?;
        }
        for &key in commit.cleared {
            entries.retain_in(whole_log(key), |_, _| false)?;
        }
    }
    for (name, sealed) in commit.records {
        table.insert(name.as_str(), sealed.as_slice())?;
    }
    table.insert(records::STORE, store)?;
    Ok(())
}

fn write_entries(
    entries: &mut EntriesTable<'_>,
    key: GroupId,
    unsynced: &WriteBuffer,
) -> Result<(), AccessError> {
    for removed in unsynced.removals() {
        if removed.is_empty() {
            continue;
        }
        let from = entry_key(key, removed.start);
        let to = entry_key(key, removed.end);
        entries.retain_in(from..to, |_, _| false)?;
    }

    let mut new = unsynced.entries().peekable();
    let mut record = Vec::new();
    while new.peek().is_some() {
        // All are after the log's last entry. The cursor fills pages one after the other, without a
        // search for each entry.
        let mut end = entries.upper_bound_mut(Bound::Included(*whole_log(key).end()))?;
        let follows_large =
            (end.peek_prev()?).is_some_and(|(_, last)| last.value().len() > PAGE_BYTES);
        let fits = |entry: &&Entry| !follows_large && entry.record_bytes() <= PAGE_BYTES;
        while let Some(entry) = new.next_if(fits) {
            record.clear();
            entry.encode_into(&mut record);
            end.insert_before(entry_key(key, entry.index()), record.as_slice())?;
        }
        end.close()?;

        // The cursor copies large records, and writes the page before it again. An insert leaves a
        // large record where it is.
        if let Some(entry) = new.next() {
            record.clear();
            entry.encode_into(&mut record);
            entries.insert(entry_key(key, entry.index()), record.as_slice())?;
        }
    }
    Ok(())
}
