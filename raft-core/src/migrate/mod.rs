//! Moves a stopped node's data from one kind of store to another, for example from redb to the
//! write-ahead log.
//!
//! The node keeps its identity with its incarnation, so the group notices nothing but a restart.
//! But if both copies of the node ran, they could vote twice in one term. The order of the steps
//! prevents this. Each step is durable before the next begins:
//!
//! | step | after a crash right after it |
//! |---|---|
//! | 1. the target is marked as an unfinished copy ([`MigrationMarker::Arriving`]) | the node starts on the source, never on the target |
//! | 2. snapshots, log, and all records but the identity are copied | as before |
//! | 3. everything is read back and compared | as before |
//! | 4. the source is retired ([`MigrationMarker::Departed`]) | the node starts nowhere until the migration is repeated |
//! | 5. the target gets the identity | as before |
//! | 6. the target is marked as complete ([`MigrationMarker::Arrived`]) | the node starts on the target, never on the source |
//!
//! If [`migrate`] is repeated after a crash or an error, it continues where it was. Until step 4
//! the node may be started on the source in between: entries that it has added are copied, entries
//! that it has replaced are copied again, and the comparison in step 3 covers everything.
//!
//! If the copy is lost between steps 4 and 6, the node has no data. Replace it like a node whose
//! disk was lost.
//!
//! Builds that know no migrations ignore the marker, so do not start one on a retired source.
//!
//! ```no_run
//! # fn open_old() -> Result<raft_core::store::Stores, raft_core::store::StoreError> { unreachable!() }
//! # fn open_new() -> Result<raft_core::store::Stores, raft_core::store::StoreError> { unreachable!() }
//! use raft_core::migrate::{MigrationPaths, migrate};
//!
//! let (mut from, mut to) = (open_old()?, open_new()?);
//! let paths = MigrationPaths { from: "old/node-1", to: "new/node-1" };
//! let report = migrate(&mut from, &mut to, paths, &mut |_| {})?;
//! # Ok::<(), raft_core::migrate::MigrateError>(())
//! ```

mod batches;
mod compare;
mod contents;
mod copy;
mod error;
mod progress;
pub(crate) mod replica;

pub use error::MigrateError;
pub use progress::{Progress, ProgressFn, Stage};

use self::compare::compare;
use self::contents::SourceContents;
use self::copy::{copy, sync_each};
use crate::hard_state::Identity;
use crate::store::rng::entropy;
use crate::store::{LogBounds, MigrationMarker, StableRecord, Stores};

/// The names of the two stores, for the migration markers and for errors.
#[derive(Clone, Copy, Debug)]
pub struct MigrationPaths<'a> {
    /// The stores that the data is moved from.
    pub from: &'a str,
    /// The stores that the data is moved to.
    pub to: &'a str,
}

/// A completed migration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MigrationReport {
    /// The owner of the data.
    pub identity: Identity,
    /// The bounds of the log. The checksum of the last link covers the whole history, entry by
    /// entry.
    pub bounds: LogBounds,
    /// The number of snapshots.
    pub snapshots: usize,
    /// Whether an earlier attempt had completed the migration.
    pub was_complete: bool,
}

/// Moves a node's data from the stores `from` to the stores `to`, which are empty or hold an
/// earlier attempt. Both are open, so no node runs on either. After success the node can be started
/// on `to`, and never again on `from`.
///
/// Blocks until everything is copied and read back.
///
/// # Errors
/// [`MigrateError`]. Nothing is lost: correct what it names, and repeat the migration.
pub fn migrate(
    from: &mut Stores,
    to: &mut Stores,
    places: MigrationPaths<'_>,
    watch: ProgressFn<'_>,
) -> Result<MigrationReport, MigrateError> {
    let found = SourceContents::of(from)?;
    let moved = |was_complete| MigrationReport {
        identity: found.identity,
        bounds: found.bounds,
        snapshots: found.snapshots.len(),
        was_complete,
    };

    let departed = MigrationMarker::load(from.stable.as_ref())?;
    let arriving = MigrationMarker::load(to.stable.as_ref())?;
    let ticket = match stage(&found.identity, departed, arriving)? {
        Attempt::Complete => return Ok(moved(true)),
        Attempt::Begun(ticket) => ticket,
        Attempt::Nothing => begin(to, &found.identity, places)?,
    };

    // Copy and compare even if an earlier attempt has marked the source as `Departed`, in case the
    // target was corrupted or lost since.
    copy(from, to, &found, &mut sync_each, watch)?;
    compare(from, to, &found, watch)?;

    let departed = MigrationMarker::Departed {
        ticket,
        to: places.to.to_owned(),
    };
    departed.save(from.stable.as_mut())?;
    found.identity.save(to.stable.as_mut())?;
    let from = places.from.to_owned();
    MigrationMarker::Arrived { ticket, from }.save(to.stable.as_mut())?;

    tracing::warn!(identity = %found.identity, to = places.to, "the node's data was moved");
    Ok(moved(false))
}

/// The step that earlier attempts have reached.
enum Attempt {
    /// No attempt was made.
    Nothing,
    /// An attempt has begun, and the target cannot be started yet. The value is the *ticket*: a
    /// random number that ties the source's and the target's markers to the same migration.
    Begun(u64),
    /// The target is marked as complete.
    Complete,
}

/// Finds out from the two migration markers how far earlier attempts got. `whose` is the source's
/// identity.
fn stage(
    whose: &Identity,
    source: Option<MigrationMarker>,
    target: Option<MigrationMarker>,
) -> Result<Attempt, MigrateError> {
    use MigrationMarker::{Arrived, Arriving, Departed};
    let occupied = |what: String| Err(MigrateError::Occupied { what });

    match (source, target) {
        (Some(Arriving { from, .. }), _) => Err(MigrateError::Unfinished { from }),
        (Some(Departed { ticket, .. }), Some(Arrived { ticket: copy, .. })) if ticket == copy => {
            Ok(Attempt::Complete)
        }
        (Some(Departed { ticket, .. }), Some(Arriving { ticket: copy, .. })) if ticket == copy => {
            Ok(Attempt::Begun(ticket))
        }
        (Some(Departed { to, .. }), _) => Err(MigrateError::Departed { to }),
        (Some(Arrived { .. }) | None, None) => Ok(Attempt::Nothing),
        (Some(Arrived { .. }) | None, Some(target)) => match target {
            // The target is an unfinished copy of a different node. If that node's source is marked
            // as `Departed`, this copy may hold its only data.
            Arriving { identity, from, .. } if identity != *whose => {
                occupied(format!("an unfinished copy of {from}"))
            }
            Arriving { ticket, .. } => Ok(Attempt::Begun(ticket)),
            Arrived { .. } | Departed { .. } => occupied("a node that was moved".into()),
        },
    }
}

/// Checks that the target is empty, and marks it as an unfinished copy. Returns the new ticket.
fn begin(
    to: &mut Stores,
    identity: &Identity,
    places: MigrationPaths<'_>,
) -> Result<u64, MigrateError> {
    if let Some(what) = contents::occupied_by(to)? {
        return Err(MigrateError::Occupied { what });
    }
    let ticket = entropy();
    let arriving = MigrationMarker::Arriving {
        ticket,
        identity: *identity,
        from: places.from.to_owned(),
    };
    arriving.save(to.stable.as_mut())?;
    Ok(ticket)
}
