//! Copies one replica of a host. A host moves as a whole, so its directories are marked, and not its replicas.

use super::compare::compare;
use super::contents::Contents;
use super::copy::copy;
use super::error::MigrateError;
use crate::store::{MigrationMarker, StableRecord as _, Stores};

/// Copies a replica, reads it back and compares it. `to` is empty or holds an earlier attempt. The caller must ensure that only
/// one of the two copies can be started.
///
/// # Errors
/// [`MigrateError`]. The source is never changed.
pub fn copy_replica(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    MigrationMarker::check(from.stable.as_ref())?;
    let found = Contents::of(from)?;
    copy(from, to, &found, &mut |_| {})?;
    compare(from, to, &found, &mut |_| {})?;
    found.identity.save(to.stable.as_mut())?;
    Ok(())
}
