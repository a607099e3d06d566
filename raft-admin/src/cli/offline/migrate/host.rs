//! Moves a stopped host to a different store backend.
//!
//! A host has one store, so either all its groups move or none. Two copies of it must never run:
//!
//! | step | after a crash right after it |
//! |---|---|
//! | 1. the target is marked as unfinished | the host starts on the source, never on the target |
//! | 2. every group is copied into a folder of the target, and compared; then the other files | as before |
//! | 3. the source is marked as migrated | the host starts nowhere until the migration is repeated |
//! | 4. the folder's contents move up into the target | as before |
//! | 5. the target's mark is removed | the host starts on the target, never on the source |

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use bytes::Bytes;
use raft_backends::{StoreConfig, StoreName};
use raft_core::Identity;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{MIGRATED_FILE, UNFINISHED_FILE, copy_replica};
use raft_core::migrate::MigrateError;
use raft_core::store::{HostStore, StableKey, StableRecord as _, Stores, create_directory};

use super::files;
use crate::cli::bulk::{Outcome, Summary, Tally};
use crate::cli::failure::{Failure, OrFail as _};
use crate::cli::offline::hosted;
use crate::cli::offline::staged::{GROUPS_PER_COMMIT, with_staged_records};

/// The folder in the target that holds the copy until it counts. The target itself may be a mount point.
const STAGING: &str = "migrating";
const TITLE: &str = "groups copied";

pub(super) struct HostMigration<'a> {
    /// Both directories are [resolved](files::resolve), because the marks are compared with them.
    pub(super) source: &'a StoreConfig,
    pub(super) to: &'a Path,
    pub(super) store: StoreName,
}

impl HostMigration<'_> {
    /// Opens every group for reading, and changes nothing.
    pub(super) fn preview(&self) -> Result<Summary, Failure> {
        self.check_target()?;
        let host = hosted::read(self.source)?;
        if let Some(corruption) = host.damage() {
            return Err(hosted::failure(corruption));
        }
        let tally = Tally::new(TITLE, host.catalog().len());
        for group in host.catalog().keys() {
            let planned = Outcome::Planned(format!("would be copied to a {} store", self.store));
            let opened = host.open(*group).map_err(|error| Failure::of(&error));
            tally.record(group.get(), opened.map(|_| planned));
        }
        Ok(tally.finish())
    }

    /// The host has moved if no group of the summary has failed.
    pub(super) fn run(&self) -> Result<Summary, Failure> {
        let from = &self.source.directory;
        let cannot = || format!("cannot move {} to {}", from.display(), self.to.display());
        if files::is_marked(from, MIGRATED_FILE, self.to).or_fail(cannot)? {
            self.complete().or_fail(cannot)?;
            return Ok(Tally::new(TITLE, 0).finish());
        }
        self.check_target()?;
        // Its lock keeps the host from starting until the source is marked.
        let mut source = self.source.open_host().or_fail(cannot)?;
        create_directory(self.to).or_fail(cannot)?;
        files::mark(self.to, UNFINISHED_FILE, from).or_fail(cannot)?;

        let staging = StoreConfig::named(self.store, self.to.join(STAGING));
        if StoreConfig::detect(&staging.directory).is_some_and(|it| it.name() != self.store) {
            // The operator has corrected --to-store.
            fs::remove_dir_all(&staging.directory).or_fail(cannot)?;
        }
        files::remove_others(&staging).or_fail(cannot)?;
        let mut target = staging.open_host().or_fail(cannot)?;
        let summary = copy_groups(source.as_mut(), target.as_mut()).or_fail(cannot)?;
        drop(target);

        if summary.failed.is_empty() {
            files::copy_others(self.source, &staging).or_fail(cannot)?;
            files::mark(from, MIGRATED_FILE, self.to).or_fail(cannot)?;
            self.complete().or_fail(cannot)?;
        }
        Ok(summary)
    }

    fn check_target(&self) -> Result<(), Failure> {
        let from = &self.source.directory;
        let cannot = || format!("cannot use {}", self.to.display());
        let is_begun = files::is_marked(self.to, UNFINISHED_FILE, from).or_fail(cannot)?;
        let problem = if self.to.starts_with(from) {
            "is within --from"
        } else if !is_begun && !files::is_unused(self.to).or_fail(cannot)? {
            "is not empty"
        } else if from.join(STAGING).exists() {
            "needs the name `migrating`, which a file in --from has"
        } else {
            return Ok(());
        };
        Err(Failure::new(format!(
            "{} {problem}; nothing was changed. Give --to a new directory",
            self.to.display()
        )))
    }

    /// Steps 4 and 5.
    fn complete(&self) -> io::Result<()> {
        let is_unfinished = files::is_marked(self.to, UNFINISHED_FILE, &self.source.directory)?;
        if is_unfinished {
            files::move_up(&self.to.join(STAGING), self.to)?;
        }
        match StoreConfig::detect(self.to) {
            Some(found) if found.name() != self.store => Err(io::Error::other(format!(
                "the host was moved to a {} store: name that in --to-store",
                found.name()
            ))),
            Some(_) if is_unfinished => files::unmark(self.to, UNFINISHED_FILE),
            Some(_) => Ok(()),
            None => Err(io::Error::other(
                "the host was moved there, and that copy is gone: mount it, or replace the host",
            )),
        }
    }
}

fn copy_groups(
    source: &mut dyn HostStore,
    target: &mut dyn HostStore,
) -> Result<Summary, MigrateError> {
    let catalog = source.catalog()?;
    let mut earlier = BTreeMap::from_iter(target.catalog()?);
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
