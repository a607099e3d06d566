//! Migrates a stopped host. It has one store, so either all its groups move or none.

use raft_core::internal::stores::MIGRATED_FILE;

use super::files;
use super::groups::copy_groups;
use super::procedure::Migration;
use crate::cli::bulk::{Outcome, Summary, Tally};
use crate::cli::failure::Failure;
use crate::cli::offline::hosted;

const TITLE: &str = "groups copied";

/// Opens every group for reading, and changes nothing.
pub(super) fn preview(migration: &Migration) -> Result<Summary, Failure> {
    migration.check_target()?;
    let host = hosted::read(&migration.source)?;
    if let Some(corruption) = host.damage() {
        return Err(hosted::failure(corruption));
    }

    let tally = Tally::new(TITLE, host.catalog().len());
    for group in host.catalog().keys() {
        let planned = Outcome::Planned(format!("would be copied to a {} store", migration.store));
        let opened = host.open(*group).map_err(|error| Failure::of(&error));
        tally.record(group.get(), opened.map(|_| planned));
    }
    Ok(tally.finish())
}

/// Runs the migration. It has taken effect only if the summary has no failed group.
pub(super) fn run(migration: &Migration) -> Result<Summary, Failure> {
    let from = &migration.source.directory;
    if migration.attempt(files::is_marked(from, MIGRATED_FILE, &migration.to))? {
        migration.complete()?;
        return Ok(Tally::new(TITLE, 0).finish());
    }

    migration.check_target()?;
    let mut source = migration.attempt(migration.source.open_host())?;
    let staging = migration.begin()?;

    let mut target = migration.attempt(staging.open_host())?;
    let catalog = migration.attempt(source.catalog())?;
    let tally = Tally::new(TITLE, catalog.len());
    migration.attempt(copy_groups(
        source.as_mut(),
        &catalog,
        target.as_mut(),
        &tally,
    ))?;
    drop(target);

    let summary = tally.finish();
    if summary.failed.is_empty() {
        migration.finish(&staging, || files::mark(from, MIGRATED_FILE, &migration.to))?;
    }
    Ok(summary)
}
