//! Copies one replica of a host between stores. It writes no migration markers, because its caller
//! marks the whole data directories.

use super::compare::compare;
use super::contents::SourceContents;
pub use super::copy::SaveFn;
use super::copy::{copy, sync_each};
use super::error::MigrateError;
use super::progress::ProgressFn;
use crate::store::{MigrationMarker, StableRecord as _, Stores};

/// Copies a replica, reads it back and compares it. `to` is empty or holds an earlier attempt. The
/// caller must ensure that only one of the two copies can be started.
///
/// # Errors
/// [`MigrateError`]. The source is never changed.
pub fn copy_replica(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    copy_replica_with_progress(from, to, &mut |_| {})
}

/// As [`copy_replica`], and shows its progress to `watch`.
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

/// The first half of [`copy_replica`], for replicas that share the commits of a host. `to` gets no
/// identity yet.
///
/// # Errors
/// As [`copy_replica`], and those of `save`.
pub fn stage_replica(from: &Stores, to: &mut Stores, save: SaveFn<'_>) -> Result<(), MigrateError> {
    MigrationMarker::check(from.stable.as_ref())?;
    copy(from, to, &SourceContents::of(from)?, save, &mut |_| {})
}

/// The second half, after the host's commit: reads the copy back, compares it, and gives it the
/// identity.
///
/// # Errors
/// As [`copy_replica`].
pub fn verify_replica(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    let found = SourceContents::of(from)?;
    compare(from, to, &found, &mut |_| {})?;
    found.identity.save(to.stable.as_mut())?;
    Ok(())
}
