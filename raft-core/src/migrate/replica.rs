//! Copies one replica of a multi-group host to a different kind of store, as part of migrating the
//! whole host.
//!
//! Two running copies of a replica could vote twice in one term. `migrate` prevents that with
//! markers in both stores. The functions here write no such markers, because their caller marks the
//! host's old and new data directories as a whole.

use super::compare::compare;
use super::contents::SourceContents;
pub use super::copy::SaveFn;
use super::copy::{copy, sync_each};
use super::error::MigrateError;
use super::progress::ProgressFn;
use crate::store::{MigrationMarker, StableRecord as _, Stores};

/// Copies a replica from the stores `from` to the stores `to`, reads the copy back, and compares it
/// with the source. The identity record (which names the cluster, the group and the node) is
/// written last. `to` must be empty, or hold an interrupted attempt, which is resumed. The caller
/// must ensure that only one of the two copies can be started.
///
/// # Errors
/// [`MigrateError`]. The source is never changed.
pub fn copy_replica(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    copy_replica_with_progress(from, to, &mut |_| {})
}

/// As [`copy_replica`], and reports its progress to `watch`.
///
/// # Errors
/// As [`copy_replica`].
pub fn copy_replica_with_progress(
    from: &Stores,
    to: &mut Stores,
    watch: ProgressFn<'_>,
) -> Result<(), MigrateError> {
    MigrationMarker::check(from.stable.as_ref())?;
    let found = SourceContents::of(from)?;
    copy(from, to, &found, &mut sync_each, watch)?;
    compare(from, to, &found, watch)?;
    found.identity.save(to.stable.as_mut())?;
    Ok(())
}

/// The first half of [`copy_replica`]: copies everything except the identity record, and verifies
/// nothing by reading back. `save` is called after each change to the target's log, in place of an
/// fsync, so that the caller can make the writes of many replicas durable with one group commit.
/// Call `verify_replica` after that commit.
///
/// # Errors
/// As [`copy_replica`], and those of `save`.
pub fn stage_replica(from: &Stores, to: &mut Stores, save: SaveFn<'_>) -> Result<(), MigrateError> {
    MigrationMarker::check(from.stable.as_ref())?;
    copy(from, to, &SourceContents::of(from)?, save, &mut |_| {})
}

/// The second half of `copy_replica`: reads the copy back, compares it with the source, and writes
/// its identity record. Call it once the writes of `stage_replica` are durable.
///
/// # Errors
/// As [`copy_replica`].
pub fn verify_replica(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    let found = SourceContents::of(from)?;
    compare(from, to, &found, &mut |_| {})?;
    found.identity.save(to.stable.as_mut())?;
    Ok(())
}
