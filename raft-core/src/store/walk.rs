//! Reads a stored log entry by entry, for a node's start and for the offline tools.

use std::ops::Range;

use super::{LogBounds, LogReader, StoreError};
use crate::entry::Entry;
use crate::id::{ChainLink, LogIndex};

/// The size of the pieces in which the log is read.
pub(crate) const SCAN_BYTES: usize = 1 << 20;
/// The `place` in errors about an inconsistent log.
pub(crate) const LOG: &str = "log";

/// Passes the entries of `range` to `see`, in order. A missing entry is corruption.
pub(crate) fn for_each_entry<E: From<StoreError>>(
    reader: &mut dyn LogReader,
    mut range: Range<LogIndex>,
    mut see: impl FnMut(Entry) -> Result<(), E>,
) -> Result<(), E> {
    while !range.is_empty() {
        let entries = reader.read(range.clone(), SCAN_BYTES)?;
        if entries.is_empty() {
            let what = format!("entry {}", range.start);
            return Err(StoreError::damaged(LOG, what, &"it is missing").into());
        }
        for entry in entries {
            range.start = range.start.next();
            see(entry)?;
        }
    }
    Ok(())
}

/// Checks that the `last` entry that was read is the one that the bounds name.
pub(crate) fn check_last(bounds: &LogBounds, last: ChainLink) -> Result<(), StoreError> {
    if last == bounds.last {
        return Ok(());
    }
    let detail = format!("entry {last} was read there");
    Err(StoreError::damaged(LOG, bounds.last.to_string(), &detail))
}

/// The log's bounds once it continues from a snapshot that ends with `base`. They are unchanged if
/// the log has that entry. Otherwise the log becomes empty and continues after `base`.
pub(crate) fn continued(
    bounds: LogBounds,
    reader: &mut dyn LogReader,
    base: ChainLink,
) -> Result<LogBounds, StoreError> {
    let at = base.id.index;
    let held = if at == bounds.purged.id.index {
        Some(bounds.purged)
    } else if bounds.range().contains(&at) {
        let entries = reader.read(at..at.next(), SCAN_BYTES)?;
        entries.first().map(Entry::link)
    } else {
        None
    };
    if held == Some(base) {
        return Ok(bounds);
    }

    if at == bounds.purged.id.index {
        let detail = format!("the snapshot there ends with {base}");
        let what = bounds.purged.to_string();
        return Err(StoreError::damaged(LOG, what, &detail));
    }
    Ok(LogBounds {
        purged: base,
        last: base,
    })
}
