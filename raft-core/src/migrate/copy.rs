//! Copies a node's data to the target of a migration. It skips what an earlier attempt has copied,
//! so a migration can resume.

use std::io::{self, Read, Write};

use super::batches::for_each_batch;
use super::contents::SourceContents;
use super::error::MigrateError;
use super::progress::{Progress, ProgressFn, Stage};
use crate::entry::{Entries, Entry};
use crate::id::{ChainLink, LogIndex};
use crate::snapshot::SnapshotMeta;
use crate::store::{LogReader, LogStore, SnapshotStore, StoreError, Stores};

/// Called after each change to the target's log, with the number of bytes appended. It must fsync
/// the log, or stage the change for a group commit, because a store keeps entries in memory until
/// they are durable.
pub type SaveFn<'a> = &'a mut dyn FnMut(&mut dyn LogStore, usize) -> Result<(), StoreError>;

/// The [`SaveFn`] that fsyncs after each change, for a target that takes no part in a group commit.
pub(super) fn sync_each(log: &mut dyn LogStore, _bytes: usize) -> Result<(), StoreError> {
    log.sync()
}

/// Copies everything except the identity. The target may hold a part of it already.
pub(super) fn copy(
    from: &Stores,
    to: &mut Stores,
    found: &SourceContents,
    save: SaveFn<'_>,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    copy_snapshots(from, to, found, watch)?;
    copy_log(from, to, found, save, watch)?;
    for (key, value) in &found.records {
        to.stable.set(*key, value)?;
    }
    Ok(())
}

fn copy_snapshots(
    from: &Stores,
    to: &Stores,
    found: &SourceContents,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    let there = to.snapshots.list()?;
    if let Some(stale) = there.iter().find(|meta| !found.snapshots.contains(meta)) {
        let what = stale.to_string();
        return Err(MigrateError::Stale { what });
    }

    let mut progress = Progress::begin(Stage::CopySnapshots, 0, found.snapshot_bytes(), watch);
    for meta in &found.snapshots {
        if there.contains(meta) {
            progress.done += meta.size;
            watch(progress);
            continue;
        }

        let done = progress.done;
        copy_snapshot(from, to.snapshots.as_ref(), meta, &mut |bytes| {
            progress.done = done + bytes;
            watch(progress);
        })?;
    }
    Ok(())
}

fn copy_snapshot(
    from: &Stores,
    to: &dyn SnapshotStore,
    meta: &SnapshotMeta,
    copied: &mut dyn FnMut(u64),
) -> Result<(), MigrateError> {
    let (_, mut data) = from.snapshots.open(meta.id())?;
    let mut sink = to.create(&meta.header)?;
    let write_failed = || StoreError::io("the target's snapshots", "write");
    read_through(&mut data, meta, &mut |bytes, through| {
        sink.write_all(bytes).map_err(write_failed())?;
        copied(through);
        Ok(())
    })?;
    let written = sink.finish()?;
    if written != *meta {
        let what = meta.to_string();
        return Err(MigrateError::Differs { what });
    }
    Ok(())
}

/// A callback that gets a piece of a snapshot, and the number of bytes read so far, including that
/// piece.
pub(super) type PieceFn<'a> = &'a mut dyn FnMut(&[u8], u64) -> Result<(), StoreError>;

/// Reads a snapshot to its end, which verifies it, and passes each piece to `show`.
pub(super) fn read_through(
    data: &mut dyn Read,
    meta: &SnapshotMeta,
    show: PieceFn<'_>,
) -> Result<(), StoreError> {
    let mut buffer = vec![0; PIECE_BYTES];
    let mut through = 0;
    loop {
        let count = match data.read(&mut buffer) {
            Ok(0) => return Ok(()),
            Ok(count) => count,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(unreadable(error, meta)),
        };
        through += count as u64;
        show(buffer.get(..count).unwrap_or_default(), through)?;
    }
}

/// Unwraps the store's own error if a reader has wrapped it.
fn unreadable(error: io::Error, meta: &SnapshotMeta) -> StoreError {
    let is_damage = error.kind() == io::ErrorKind::InvalidData;
    match error.downcast::<StoreError>() {
        Ok(named) => named,
        Err(error) if is_damage => StoreError::damaged("snapshots", meta.to_string(), &error),
        Err(error) => StoreError::io("snapshots", "read")(error),
    }
}

fn copy_log(
    from: &Stores,
    to: &mut Stores,
    found: &SourceContents,
    save: SaveFn<'_>,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    let mut reader = from.log.reader()?;
    let last = resume_log(reader.as_mut(), to, found, save)?;
    let done = last.distance_from(found.bounds.purged.id.index);
    let mut progress = Progress::begin(Stage::CopyLog, done, found.entries(), watch);

    let missing = last.next()..found.bounds.range().end;
    for_each_batch(reader.as_mut(), missing, &mut |entries| {
        // Append the entries as a shared batch, so that the store need not clone each one.
        let entries = Entries::from(entries);
        to.log.append_shared(&entries)?;
        save(
            to.log.as_mut(),
            entries.iter().map(Entry::record_bytes).sum(),
        )?;

        progress.done += entries.len() as u64;
        watch(progress);
        Ok(())
    })
}

/// Makes the target's log a prefix of the source's log, and returns the index of its last entry.
fn resume_log(
    reader: &mut dyn LogReader,
    to: &mut Stores,
    found: &SourceContents,
    save: SaveFn<'_>,
) -> Result<LogIndex, MigrateError> {
    let (wanted, held) = (found.bounds, to.log.bounds()?);
    let at = held.last.id.index;
    let same = if held.purged != wanted.purged {
        None
    } else if at == wanted.purged.id.index {
        Some(wanted.purged)
    } else if wanted.range().contains(&at) {
        Some(link_at(reader, at)?)
    } else {
        None
    };
    if same == Some(held.last) {
        return Ok(at);
    }

    // The target's log is not a prefix of the source's, for example because the node has run on the
    // source since an earlier attempt. Drop the target's entries, and copy from the start.
    to.log.truncate_suffix(held.range().start)?;
    if held.purged != wanted.purged {
        if held.purged.id.index >= wanted.purged.id.index {
            let what = format!("a log that begins after entry {}", held.purged.id);
            return Err(MigrateError::Stale { what });
        }
        to.log.purge_prefix(wanted.purged)?;
    }
    save(to.log.as_mut(), 0)?;
    Ok(wanted.purged.id.index)
}

fn link_at(reader: &mut dyn LogReader, at: LogIndex) -> Result<ChainLink, StoreError> {
    let entries = reader.read(at..at.next(), 1)?;
    let entry = entries.first().map(Entry::link);
    entry.ok_or_else(|| StoreError::damaged("log", format!("entry {at}"), &"it is missing"))
}

/// The size of the pieces in which a snapshot is read.
const PIECE_BYTES: usize = 256 << 10;
