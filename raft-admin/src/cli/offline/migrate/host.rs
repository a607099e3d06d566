//! Copies the groups of a stopped host. It has one store, so either all its groups move or none.

use bytes::Bytes;
use raft_core::Identity;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{MIGRATED_FILE, copy_replica};
use raft_core::migrate::MigrateError;
use raft_core::store::{HostStore, StableKey, StableRecord as _, Stores};

use super::files;
use super::procedure::Migration;
use crate::cli::bulk::{Outcome, Summary, Tally};
use crate::cli::failure::Failure;
use crate::cli::offline::hosted;
use crate::cli::offline::staged::{GROUPS_PER_COMMIT, with_staged_records};
use crate::erased::IntoTree as _;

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

/// The host has moved if no group of the summary has failed.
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
    let summary = migration.attempt(copy_groups(source.as_mut(), target.as_mut()))?;
    drop(target);

    if summary.failed.is_empty() {
        migration.finish(&staging, || files::mark(from, MIGRATED_FILE, &migration.to))?;
    }
    Ok(summary)
}

fn copy_groups(
    source: &mut dyn HostStore,
    target: &mut dyn HostStore,
) -> Result<Summary, MigrateError> {
    let catalog = source.catalog()?;
    let mut earlier = target.catalog()?.into_map();
    let tally = Tally::new(TITLE, catalog.len());

    for batch in catalog.chunks(GROUPS_PER_COMMIT) {
        for (group, record) in batch {
            // The host may have run since an earlier attempt.
            if earlier.remove(group).is_some_and(|it| it != record) {
                target.erase(*group)?;
            }
            let copied = copy_group(source, target, *group, record);
            tally.record(group.get(), copied.map_err(explain));
        }
        target.commit()?;

        // A rebuild cannot name a group that appears only in the commit that corruption has taken.
        for (group, record) in batch.iter().filter(|(_, record)| !record.is_empty()) {
            target.put(*group, record)?;
        }
        target.commit()?;
    }

    match earlier.keys().next() {
        Some(group) => Err(MigrateError::Stale {
            what: format!("group {group}"),
        }),
        None => Ok(tally.finish()),
    }
}

fn copy_group(
    source: &mut dyn HostStore,
    target: &mut dyn HostStore,
    group: GroupId,
    record: &Bytes,
) -> Result<Outcome, MigrateError> {
    if record.is_empty() {
        return Err(MigrateError::NoNode);
    }
    target.put(group, record)?;
    let state = StoredGroup::decode(group, record)?.state;
    if !matches!(state, StoredState::Replica | StoredState::Deleting) {
        return Ok(Outcome::Done);
    }
    let from = source.open(group)?;
    match copy_stores(&from, target.open(group)?) {
        Err(MigrateError::Stale { .. } | MigrateError::Differs { .. }) => {
            target.erase(group)?;
            copy_stores(&from, target.open(group)?)
        }
        copied => copied,
    }
}

fn copy_stores(from: &Stores, to: Stores) -> Result<Outcome, MigrateError> {
    let mut to = with_staged_records(to);
    let bounds = from.log.bounds()?;
    let was_copied = Identity::load(to.stable.as_ref())?.is_some() && to.log.bounds()? == bounds;
    let has_data = bounds.last != ChainLink::ORIGIN || !from.snapshots.list()?.is_empty();
    let copied = match copy_replica(from, &mut to) {
        Err(MigrateError::NoNode) if !has_data => copy_records(from, &mut to),
        copied => copied,
    };
    to.log.stage()?;
    copied?;
    Ok(if was_copied {
        Outcome::Already
    } else {
        Outcome::Done
    })
}

/// Copies a replica that was never started. Its records may say that it replaces a corrupt one.
fn copy_records(from: &Stores, to: &mut Stores) -> Result<(), MigrateError> {
    if Identity::load(to.stable.as_ref())?.is_some() {
        return Err(MigrateError::Stale {
            what: "a replica".into(),
        });
    }
    for key in StableKey::ALL {
        if let Some(value) = from.stable.get(key)? {
            to.stable.set(key, &value)?;
        }
    }
    Ok(())
}

fn explain(error: MigrateError) -> Failure {
    match error {
        MigrateError::NoNode => {
            Failure::new("the host has not opened this replica yet: start and stop it once")
        }
        other => Failure::of(&other),
    }
}
