//! The tables, their keys, and the reads and writes within a transaction. The crate's documentation describes the layout.

use std::ops::{Bound, Range};

use raft_core::entry::{Entry, LogOutline};
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError, StoredRange, WriteBuffer, check_ends, stored_entry};
use redb::{
    ReadOnlyTable, ReadTransaction, ReadableTable, ReadableTableMetadata, Table, TableDefinition,
    WriteTransaction,
};

use crate::error::Failure;

/// Group and index to record.
pub(crate) const ENTRIES: TableDefinition<'_, (u64, u64), &[u8]> = TableDefinition::new("entries");
/// Name to small value with checksum, see [`raft_core::store::records`].
pub(crate) const RECORDS: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("records");
/// [`RECORDS`], open in a transaction.
type RecordsTable<'a> = Table<'a, &'static str, &'static [u8]>;

/// The version that this build writes, and the only one it reads.
pub(crate) const VERSION: u32 = 1;

/// The only group so far.
pub(crate) const GROUP: GroupId = GroupId::new(0);

/// The key of an entry.
fn entry_key(index: LogIndex) -> (u64, u64) {
    (GROUP.get(), index.get())
}

/// The value of a record, with its checksum. Every record is written when the database is created.
pub(crate) fn record(
    transaction: &ReadTransaction,
    place: &str,
    name: &str,
) -> Result<Vec<u8>, Failure> {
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

/// As [`raft_core::store::LogReader::read`].
pub(crate) fn read_range(
    transaction: &ReadTransaction,
    place: &str,
    range: Range<LogIndex>,
    bytes_max: usize,
) -> Result<Vec<Entry>, Failure> {
    let bounds = bounds(transaction, place)?;
    let from = entry_key(range.start);
    let to = entry_key(range.end);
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
pub(crate) fn outline(transaction: &ReadTransaction, _: &str) -> Result<LogOutline, Failure> {
    let mut outline = LogOutline::default();
    for stored in transaction.open_table(ENTRIES)?.iter()? {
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
    index: LogIndex,
) -> Result<Entry, Failure> {
    let record = ReadableTable::get(entries, entry_key(index))?;
    let record = record.as_ref().map(redb::AccessGuard::value);
    Ok(stored_entry(place, index, record)?)
}

/// Checks that the table holds exactly the entries between the bounds. Only the first and the last one are
/// read here; the node reads the others when it starts.
pub(crate) fn cross_check(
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
            "the log starts after {} and ends at {}, but the table has {} entries",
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

/// Writes the changes of the log, and its new bounds.
pub(crate) fn write_log(
    transaction: &WriteTransaction,
    table: &mut RecordsTable<'_>,
    unsynced: &WriteBuffer,
) -> Result<(), Failure> {
    let mut entries = transaction.open_table(ENTRIES)?;
    for removed in unsynced.removals() {
        if removed.is_empty() {
            continue;
        }
        let from = entry_key(removed.start);
        let to = entry_key(removed.end);
        entries.retain_in(from..to, |_, _| false)?;
    }
    // All are after the last entry. The cursor fills pages one after the other, without a search for each entry.
    let mut end = entries.upper_bound_mut(Bound::<(u64, u64)>::Unbounded)?;
    let mut record = Vec::new();
    for entry in unsynced.entries() {
        record.clear();
        entry.encode_into(&mut record);
        end.insert_before(entry_key(entry.index()), record.as_slice())?;
    }
    end.close()?;
    let log = records::encode_log(GROUP, unsynced.bounds());
    table.insert(records::log_name(GROUP).as_str(), log.as_slice())?;
    Ok(())
}
