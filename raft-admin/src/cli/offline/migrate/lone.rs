//! Migrates a stopped lone node.
//!
//! The source is retired by a record in its stable store, not by a marker file as on a host. The
//! node itself checks that record, whatever its store and its release.

use std::fs;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use indicatif::ProgressBar;
use raft_core::Identity;
use raft_core::internal::stores::copy_replica_with_progress;
use raft_core::migrate::{MigrateError, MigrationPaths, MigrationReport, Progress, Stage, migrate};
use raft_core::store::{MigrationMarker, StableRecord as _, StoreError, Stores};

use super::files;
use super::procedure::Migration;
use crate::cli::bulk::{Outcome, Summary, Tally};
use crate::cli::failure::Failure;
use crate::cli::terminal::progress;

/// Opens the stores for reading, and changes nothing.
pub(super) fn preview(migration: &Migration) -> Result<Summary, Failure> {
    migration.check_target()?;
    let source = migration.attempt(migration.source.open_read_only())?;
    let identity = migration.attempt(movable(source.record(), source.record()))?;

    let tally = Tally::new("groups copied", 1);
    let work = format!("would be copied to a {} store", migration.store);
    tally.record(identity.group.get(), Ok(Outcome::Planned(work)));
    Ok(tally.finish())
}

pub(super) fn run(migration: &Migration) -> Result<MigrationReport, Failure> {
    if !is_retired(migration)? {
        migration.check_target()?;
        let mut source = migration.attempt(migration.source.open())?;
        return copy_and_retire(migration, &mut source);
    }

    let has_work = migration.is_unfinished()?;
    let mut source = migration.attempt(migration.source.open())?;
    migration.complete()?;

    // This compares the tickets of both stores. It also completes an interrupted migration that has left no other marks.
    let target = migration.new_store_in(&migration.to);
    let mut target = migration.attempt(target.open())?;
    let paths = MigrationPaths {
        from: &migration.source.directory.display().to_string(),
        to: &migration.to.display().to_string(),
    };
    let mut report = migration.attempt(migrate(&mut source, &mut target, paths, &mut |_| {}))?;
    report.was_complete &= !has_work;
    Ok(report)
}

/// Whether an earlier attempt has already retired the source in favour of this target.
fn is_retired(migration: &Migration) -> Result<bool, Failure> {
    // Saves the first attempt from reading the whole log once more.
    if migration.attempt(files::is_unused(&migration.to))? {
        return Ok(false);
    }

    let source = migration.attempt(migration.source.open_read_only())?;
    let Some(MigrationMarker::Departed { to, .. }) = migration.attempt(source.record())? else {
        return Ok(false);
    };
    Ok(files::resolve(Path::new(&to)).is_ok_and(|to| to == migration.to))
}

/// The identity in the stores. Fails unless their migration marker shows that they are the node's
/// only valid copy.
fn movable(
    identity: Result<Option<Identity>, StoreError>,
    marker: Result<Option<MigrationMarker>, StoreError>,
) -> Result<Identity, MigrateError> {
    marker?.map_or(Ok(()), MigrationMarker::permit)?;
    identity?.ok_or(MigrateError::NoNode)
}

fn copy_and_retire(migration: &Migration, source: &mut Stores) -> Result<MigrationReport, Failure> {
    let stable = source.stable.as_ref();
    let identity = migration.attempt(movable(
        Identity::load(stable),
        MigrationMarker::load(stable),
    ))?;

    let staging = migration.begin()?;
    let open = || migration.attempt(staging.open());
    let mut target = match copy(source, open()?) {
        // The node has run since an earlier attempt.
        Err(MigrateError::Stale { .. } | MigrateError::Differs { .. }) => {
            migration.attempt(fs::remove_dir_all(&staging.directory))?;
            migration.attempt(copy(source, open()?))?
        }
        copied => migration.attempt(copied)?,
    };

    let ticket = RandomState::new().hash_one(&migration.to);
    let from = migration.source.directory.display().to_string();
    let arrived = MigrationMarker::Arrived { ticket, from };
    migration.attempt(arrived.save(target.stable.as_mut()))?;
    let report = MigrationReport {
        identity,
        bounds: migration.attempt(target.log.bounds())?,
        snapshots: migration.attempt(target.snapshots.list())?.len(),
        was_complete: false,
    };
    drop(target);

    let to = migration.to.display().to_string();
    let departed = MigrationMarker::Departed { ticket, to };
    migration.finish(&staging, || departed.save(source.stable.as_mut()))?;
    Ok(report)
}

fn copy(source: &Stores, mut target: Stores) -> Result<Stores, MigrateError> {
    let mut shown: Option<(Stage, ProgressBar)> = None;
    let watch = &mut |now: Progress| {
        // A bar that is dropped is cleared.
        shown.take_if(|(stage, _)| *stage != now.stage);
        let begin = || (now.stage, progress(name_of(now.stage), now.total));
        shown.get_or_insert_with(begin).1.set_position(now.done);
    };

    copy_replica_with_progress(source, &mut target, watch)?;
    Ok(target)
}

fn name_of(stage: Stage) -> &'static str {
    match stage {
        Stage::CopySnapshots => "copying snapshots",
        Stage::CopyLog => "copying the log",
        Stage::CompareSnapshots => "comparing snapshots",
        Stage::CompareLog => "comparing the log",
    }
}
