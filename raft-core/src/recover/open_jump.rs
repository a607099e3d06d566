//! Finds and removes an *open jump* in a stopped member's log.
//!
//! The restore of a backup may end with a *jump*: an entry that makes the log skip ahead to a much
//! later index (`consensus/snapshot/jump.rs`). The jump is *open* until it is applied, and the
//! entries after it are never applied. A recovery's membership entry would be skipped too, so the
//! recovery removes an open jump, which cancels that restore.
//!
//! A recovery removes it, and so cancels its restore, because a forced membership after it would be
//! skipped by the jump.

use crate::entry::{Entry, Payload};
use crate::id::{ChainLink, LogId};
use crate::store::walk::SCAN_BYTES;
use crate::store::{LogBounds, LogReader, LogStore, StoreError};

/// The log's last entry that is not blank, if that entry is a jump.
pub(super) fn last_jump(
    bounds: LogBounds,
    reader: &mut dyn LogReader,
) -> Result<Option<Entry>, StoreError> {
    let mut at = bounds.last.id.index;
    while bounds.range().contains(&at) {
        match reader.read(at..at.next(), SCAN_BYTES)?.pop() {
            Some(entry) if *entry.payload() == Payload::Blank => at = at.previous(),
            entry => return Ok(entry.filter(|entry| entry.landing().is_some())),
        }
    }
    Ok(None)
}

/// Returns `bounds` without an open jump and the entries after it. `snapshot` is the last entry of
/// the snapshot that the log continues; a jump that the snapshot covers is not open.
pub(super) fn before_open_jump(
    mut bounds: LogBounds,
    reader: &mut dyn LogReader,
    snapshot: Option<LogId>,
) -> Result<LogBounds, StoreError> {
    let is_open = |jump: &Entry| snapshot.is_none_or(|last| last.index < jump.index());
    if let Some(jump) = last_jump(bounds, reader)?.filter(is_open) {
        // The entry before the jump has the jump's term: all entries of a restore have the same
        // term, and the jump is never the first of them.
        bounds.last.id = LogId::new(jump.term(), jump.index().previous());
        bounds.last.checksum = jump.previous_checksum();
    }
    Ok(bounds)
}

/// Removes the entries after `last` that [`before_open_jump`] has left out, durably.
pub(super) fn remove_open_jump(log: &mut dyn LogStore, last: ChainLink) -> Result<(), StoreError> {
    let jump = last_jump(log.bounds()?, log.reader()?.as_mut())?;
    let Some(jump) = jump.filter(|jump| jump.follows(last)) else {
        return Ok(());
    };
    tracing::warn!(entry = %jump.id(), "the recovery cancels a restore that this node has not applied; restore the backup again");
    log.truncate_suffix(jump.index())?;
    log.sync()
}
