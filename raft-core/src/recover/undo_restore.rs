//! Undoes the restore of a backup, offline. It is the remedy if the restore has stopped every
//! member, because their state machines cannot load the backup. It takes a stopped member back to
//! its data from before that restore.

use super::error::RecoverError;
use super::open_jump::last_jump;
use crate::id::LogIndex;
use crate::restoration::Restoration;
use crate::store::walk::SCAN_BYTES;
use crate::store::{MigrationMarker, ProtectiveStop, StableRecord as _, Stores};

/// Removes the entry `end`, which has ended a restore, all later entries, and the snapshot that the
/// backup has become. Returns the number of removed entries, which is zero if the member has not
/// received that entry. If the restore has made the log skip ahead to a later index (a *jump*),
/// `end` is the index of that snapshot, as in the member's error.
///
/// Use this only if the restore has stopped **every** member, so that none has applied or
/// acknowledged a later command. Call it on all members before any starts again. To enforce that
/// order it records a [`ProtectiveStop`]: [settle](ProtectiveStop::settle) those stops only after
/// all members are done. The changes are durable on return, and the call can be repeated after a
/// crash.
///
/// # Errors
/// [`RecoverError::NotUndone`], and nothing has changed; or [`RecoverError::Store`].
pub fn undo_restore(stores: &mut Stores, end: LogIndex) -> Result<u64, RecoverError> {
    MigrationMarker::check(stores.stable.as_ref())?;
    let reject = |reason| Err(RecoverError::NotUndone { end, reason });

    let bounds = stores.log.bounds()?;
    let purged = bounds.purged.id.index;
    let snapshots = stores.snapshots.list()?;
    let ends = || snapshots.iter().map(|meta| meta.id().index);
    let has_base = purged == LogIndex::ZERO || ends().any(|last| (purged..end).contains(&last));
    if !has_base || ends().any(|index| index > end) {
        return reject("this member has continued after it, so restore an earlier backup instead");
    }

    let is_in_log = bounds.range().contains(&end);
    let is_plausible = match is_in_log {
        true => ends_restore(stores, end)?,
        false => end > purged,
    };
    if !is_plausible {
        return reject("that entry ends no restore, so give the index in the member's error");
    }

    let reason = format!("the restore of entry {end} was undone, which every member needs first");
    ProtectiveStop::new(reason).save(stores.stable.as_mut())?;

    // Remove the snapshot first. If a crash left the snapshot without its entry, the next start
    // would discard the log in favour of the snapshot.
    for meta in snapshots.iter().filter(|meta| meta.id().index == end) {
        stores.snapshots.remove_snapshot(meta)?;
    }

    let jump = last_jump(bounds, stores.log.reader()?.as_mut())?;
    let first = match jump {
        Some(jump)
            if jump
                .landing()
                .is_some_and(|landing| landing.id.index == end) =>
        {
            jump.index()
        }
        _ if is_in_log => end,
        _ => return Ok(0),
    };
    stores.log.truncate_suffix(first)?;
    stores.log.sync()?;
    Ok(bounds.range().end.distance_from(first))
}

fn ends_restore(stores: &Stores, index: LogIndex) -> Result<bool, RecoverError> {
    let entries = stores.log.reader()?.read(index..index.next(), SCAN_BYTES)?;
    let part = entries
        .first()
        .and_then(|entry| entry.payload().as_restoration());
    Ok(matches!(part, Some(Restoration::End { .. })))
}
