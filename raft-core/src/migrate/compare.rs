//! Verifies a migration before it takes effect: reads both stores back, and compares them.

use super::batches::{BATCH_BYTES, for_each_batch};
use super::contents::{SourceContents, records};
use super::copy::read_through;
use super::error::MigrateError;
use super::progress::{Progress, ProgressFn, Stage};
use crate::entry::Entry;
use crate::id::LogIndex;
use crate::store::{LogReader, StoreError, Stores};

/// Reads both stores completely, verifies every checksum and the chain of entries, and checks that
/// both hold the same.
pub(super) fn compare(
    from: &Stores,
    to: &Stores,
    found: &SourceContents,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    compare_snapshots(to, found, watch)?;
    compare_log(from, to, found, watch)?;
    let copied = records(to)?;
    match copied == found.records {
        true => Ok(()),
        false => differs(&"the stable records"),
    }
}

/// Compares the target's snapshots with the source's sizes and checksums. The source is not read
/// again: its bytes were verified against the same checksums when they were copied.
fn compare_snapshots(
    to: &Stores,
    found: &SourceContents,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    if to.snapshots.list()? != found.snapshots || !to.snapshots.damaged()?.is_empty() {
        return differs(&"the list of snapshots");
    }

    let mut progress = Progress::begin(Stage::CompareSnapshots, 0, found.snapshot_bytes(), watch);
    for meta in &found.snapshots {
        let (described, mut data) = to.snapshots.open(meta.id())?;
        let (done, mut checksum) = (progress.done, 0);
        read_through(&mut data, meta, &mut |bytes, through| {
            checksum = crc32c::crc32c_append(checksum, bytes);
            progress.done = done + through;
            watch(progress);
            Ok(())
        })?;

        let size = progress.done - done;
        if described != *meta || (size, checksum) != (meta.size, meta.checksum) {
            return differs(meta);
        }
    }
    Ok(())
}

fn compare_log(
    from: &Stores,
    to: &Stores,
    found: &SourceContents,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    if to.log.bounds()? != found.bounds {
        return differs(&"the bounds of the log");
    }

    let (mut original, mut copy) = (from.log.reader()?, to.log.reader()?);
    let (mut start, mut last) = (found.bounds.range().start, found.bounds.purged);
    let mut progress = Progress::begin(Stage::CompareLog, 0, found.entries(), watch);
    for_each_batch(original.as_mut(), found.bounds.range(), &mut |expected| {
        let end = start.plus(expected.len() as u64);
        let copied = read_all(copy.as_mut(), start, end)?;

        for (expected, copied) in expected.iter().zip(&copied) {
            if expected != copied || !copied.follows(last) {
                return differs(&format!("entry {}", expected.id()));
            }
            last = copied.link();
        }
        if copied.len() != expected.len() {
            return differs(&format!("entry {start}"));
        }

        progress.done += copied.len() as u64;
        watch(progress);
        start = end;
        Ok(())
    })?;

    match last == found.bounds.last {
        true => Ok(()),
        false => differs(&"the last entry"),
    }
}

/// Reads all entries from `start` to before `end`, in as many calls as necessary.
fn read_all(
    reader: &mut dyn LogReader,
    start: LogIndex,
    end: LogIndex,
) -> Result<Vec<Entry>, StoreError> {
    let mut entries = Vec::new();
    while start.plus(entries.len() as u64) < end {
        let more = reader.read(start.plus(entries.len() as u64)..end, BATCH_BYTES)?;
        if more.is_empty() {
            break;
        }
        entries.extend(more);
    }
    Ok(entries)
}

fn differs<T>(what: &dyn ToString) -> Result<T, MigrateError> {
    let what = what.to_string();
    Err(MigrateError::Differs { what })
}
