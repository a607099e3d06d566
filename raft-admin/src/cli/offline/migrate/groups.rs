//! Copies all groups of a host into the new store.
//!
//! One fsync for each group would be too slow. So many groups share one commit, and are read back
//! and compared after it.

use bytes::Bytes;
use raft_core::Identity;
use raft_core::host::{StoredGroup, StoredState};
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{stage_replica, verify_replica};
use raft_core::migrate::MigrateError;
use raft_core::store::{HostStore, StableKey, StableRecord as _, Stores};

use crate::cli::bulk::{Outcome, Tally};
use crate::cli::failure::Failure;
use crate::cli::offline::staged::{GROUPS_PER_COMMIT, with_staged_records};
use crate::erased::IntoTree as _;

/// Bounds a batch, because staged entries wait in memory, and the operator sees progress only after
/// a comparison.
const UNVERIFIED_BYTES_MAX: u64 = 8 << 20;

struct Copier<'a> {
    source: &'a mut dyn HostStore,
    target: &'a mut dyn HostStore,
    tally: &'a Tally,
    /// The replicas that are staged but not compared yet, each with the outcome to report if the
    /// copy matches.
    unverified: Vec<(GroupId, Outcome)>,
    /// The size of their entries and snapshots.
    unverified_bytes: u64,
}

/// A group whose changes wait for the target's commit.
enum Staged {
    /// It has no entry and no snapshot to read back.
    Complete,
    Unverified(Outcome),
}

/// Copies every group in the `catalog` of `source`, and records each outcome in `tally`.
pub(super) fn copy_groups(
    source: &mut dyn HostStore,
    catalog: &[(GroupId, Bytes)],
    target: &mut dyn HostStore,
    tally: &Tally,
) -> Result<(), MigrateError> {
    let mut earlier = target.catalog()?.into_map();
    let mut copier = Copier {
        source,
        target,
        tally,
        unverified: Vec::new(),
        unverified_bytes: 0,
    };

    for batch in catalog.chunks(GROUPS_PER_COMMIT) {
        for (group, record) in batch {
            // The host may have run since an earlier attempt.
            if earlier.remove(group).is_some_and(|former| former != record) {
                copier.target.erase(*group)?;
            }
            copier.add(*group, record)?;
        }
        copier.verify_all()?;
        copier.target.commit()?;

        // Write the records again in a second commit. If corruption destroys the only commit that
        // mentions a group, a rebuild cannot tell which group it has lost.
        for (group, record) in batch.iter().filter(|(_, record)| !record.is_empty()) {
            copier.target.put(*group, record)?;
        }
        copier.target.commit()?;
    }

    match earlier.keys().next() {
        Some(group) => Err(MigrateError::Stale {
            what: format!("group {group}"),
        }),
        None => Ok(()),
    }
}

impl Copier<'_> {
    /// Fails only if the target does. The error of one group goes to the tally.
    fn add(&mut self, group: GroupId, record: &Bytes) -> Result<(), MigrateError> {
        match self.stage_group(group, record) {
            Ok(Staged::Unverified(outcome)) => self.unverified.push((group, outcome)),
            Ok(Staged::Complete) => self.tally.record(group.get(), Ok(Outcome::Done)),
            Err(error) => self.tally.record(group.get(), Err(explain(error))),
        }

        if self.unverified_bytes >= UNVERIFIED_BYTES_MAX {
            self.verify_all()?;
        }
        Ok(())
    }

    fn stage_group(&mut self, group: GroupId, record: &Bytes) -> Result<Staged, MigrateError> {
        if record.is_empty() {
            return Err(MigrateError::NoNode);
        }
        self.target.put(group, record)?;
        let state = StoredGroup::decode(group, record)?.state;
        if !matches!(state, StoredState::Replica | StoredState::Deleting) {
            return Ok(Staged::Complete);
        }

        match self.stage_stores(group) {
            Err(MigrateError::Stale { .. } | MigrateError::Differs { .. }) => {
                self.target.erase(group)?;
                self.stage_stores(group)
            }
            staged => staged,
        }
    }

    fn stage_stores(&mut self, group: GroupId) -> Result<Staged, MigrateError> {
        let (from, mut to) = self.open(group)?;
        let (bounds, snapshots) = (from.log.bounds()?, from.snapshots.list()?);
        let has_data = bounds.last != ChainLink::ORIGIN || !snapshots.is_empty();
        let has_identity = Identity::load(to.stable.as_ref())?.is_some();
        let outcome = match has_identity && to.log.bounds()? == bounds {
            true => Outcome::Already,
            false => Outcome::Done,
        };

        self.unverified_bytes += snapshots.iter().map(|meta| meta.size).sum::<u64>();
        let copied = stage_replica(&from, &mut to, &mut |log, bytes| {
            log.stage()?;
            self.unverified_bytes += bytes as u64;
            match self.unverified_bytes >= UNVERIFIED_BYTES_MAX {
                true => self.target.commit(),
                false => Ok(()),
            }
        });

        let staged = match copied {
            Err(MigrateError::NoNode) if !has_data => {
                copy_records(&from, &mut to).map(|()| Staged::Complete)
            }
            copied => copied.map(|()| Staged::Unverified(outcome)),
        };
        to.log.stage()?;
        staged
    }

    /// Commits the staged replicas, and compares them with the source. Their identities are written
    /// with the next commit.
    fn verify_all(&mut self) -> Result<(), MigrateError> {
        self.target.commit()?;

        for (group, outcome) in std::mem::take(&mut self.unverified) {
            let verified = match self.verify(group) {
                // An earlier attempt may have left data that the source no longer has.
                Err(MigrateError::Differs { .. }) => self.copy_again(group).map(|()| Outcome::Done),
                verified => verified.map(|()| outcome),
            };
            self.tally.record(group.get(), verified.map_err(explain));
        }

        self.unverified_bytes = 0;
        Ok(())
    }

    fn verify(&mut self, group: GroupId) -> Result<(), MigrateError> {
        let (from, mut to) = self.open(group)?;
        verify_replica(&from, &mut to)?;
        Ok(to.log.stage()?)
    }

    fn copy_again(&mut self, group: GroupId) -> Result<(), MigrateError> {
        self.target.erase(group)?;
        self.stage_stores(group)?;
        self.target.commit()?;
        self.verify(group)
    }

    /// Each step opens the stores again, because those of a group may hold files open.
    fn open(&mut self, group: GroupId) -> Result<(Stores, Stores), MigrateError> {
        let from = self.source.open(group)?;
        Ok((from, with_staged_records(self.target.open(group)?)))
    }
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
