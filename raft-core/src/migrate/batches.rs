//! Reads the source's log in batches. A thread reads one batch ahead, so that reading and writing
//! overlap.

use std::ops::Range;
use std::sync::mpsc;
use std::{iter, panic, thread};

use super::error::MigrateError;
use crate::entry::Entry;
use crate::id::LogIndex;
use crate::store::{LogReader, StoreError};

/// The size of the batches in which the log is read and made durable.
pub(super) const BATCH_BYTES: usize = 4 << 20;

/// Passes the entries of `range` to `visit`, in order. No batch is empty. Meanwhile a thread reads
/// the next one.
pub(super) fn for_each_batch(
    reader: &mut dyn LogReader,
    mut range: Range<LogIndex>,
    visit: &mut dyn FnMut(Vec<Entry>) -> Result<(), MigrateError>,
) -> Result<(), MigrateError> {
    if range.is_empty() {
        return Ok(());
    }

    // Most logs of a host are short, and a thread would cost more than their entries.
    let first = take_batch(reader, &mut range)?;
    if range.is_empty() {
        return visit(first);
    }

    let (sender, later) = mpsc::sync_channel(0);
    let read_ahead = move || -> Result<(), StoreError> {
        while !range.is_empty() {
            if sender.send(take_batch(reader, &mut range)?).is_err() {
                break; // `visit` has failed.
            }
        }
        Ok(())
    };

    thread::scope(|scope| {
        let builder = thread::Builder::new().name("raft-read-ahead".to_owned());
        let reading = builder.spawn_scoped(scope, read_ahead);
        let reading = reading.map_err(StoreError::io("log", "start a thread to read"))?;

        iter::once(first).chain(later).try_for_each(visit)?;
        match reading.join() {
            Ok(read) => Ok(read?),
            Err(cause) => panic::resume_unwind(cause),
        }
    })
}

/// Reads entries at the beginning of `range`, and removes them from it.
fn take_batch(
    reader: &mut dyn LogReader,
    range: &mut Range<LogIndex>,
) -> Result<Vec<Entry>, StoreError> {
    let entries = reader.read(range.clone(), BATCH_BYTES)?;
    if entries.is_empty() {
        let what = format!("entry {}", range.start);
        return Err(StoreError::damaged("log", what, &"it is missing"));
    }

    range.start = range.start.plus(entries.len() as u64);
    Ok(entries)
}
