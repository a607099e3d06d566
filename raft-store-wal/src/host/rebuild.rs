//! Rebuilds a host's corrupt log, so that corruption in some groups does not cost the data of all.
//!
//! The intact groups are copied to a new log. The others get empty stores, start a new incarnation,
//! and are repaired from their peers.
//!
//! The corrupt log stays in its place until the new one is durable, and then moves to `damaged-N`
//! as a whole.

use std::path::Path;

use raft_core::FormerIncarnations;
use raft_core::id::GroupId;
use raft_core::internal::stores::{
    former_incarnations, move_unsound_snapshots, name_for_damaged, names_for_damaged,
    without_remedy,
};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{StableKey, StableRecord, StoreError};
use raft_storage_common::{copy_watermark, is_tombstone};

use super::files::Files;
use super::frames::{Restatement, decode_snapshot};
use super::group::decode_stable;
use super::replay::Replayed;
use super::rewrite::{Rewrite, set_aside};
use super::salvage::is_intact;
use super::snapshot_files::{SnapshotFiles, directory_of};
use crate::config::WalConfig;
use crate::format::frame::Kind;

struct Rebuild<'a> {
    old: Files,
    new: Rewrite,
    snapshots: SnapshotFiles,
    aside: &'a Path,
    reason: &'a str,
}

/// Writes the replacement for the log `main` in `directory`, and moves `main` aside. The caller
/// then calls `finish_replacing`. `found.commits` must not be below the watermark.
pub(super) fn rebuild(
    directory: &Path,
    main: &Path,
    found: Replayed,
    reason: &str,
    config: &WalConfig,
) -> Result<(), StoreError> {
    let reason = without_remedy(reason);
    let aside = directory.join(unfinished_or_next(directory, main)?);
    let mut rebuild = Rebuild {
        old: Files::new(main, found.state),
        new: Rewrite::begin(main, found.commits, config)?,
        snapshots: SnapshotFiles::open_all(directory)?,
        aside: &aside,
        reason,
    };

    let groups = found
        .losses
        .catalog(&rebuild.old, rebuild.snapshots.groups());
    let mut affected = 0_u64;
    for (group, record) in &groups {
        let is_current = found.losses.is_current(&rebuild.old, *group);
        if is_current && is_intact(&rebuild.old, *group)? {
            rebuild.copy(*group)?;
        } else if is_tombstone(*group, record) {
            rebuild.keep_erased(*group, record)?;
        } else {
            tracing::debug!(%group, "the group has lost data, and begins a new incarnation");
            let record = found
                .losses
                .of(&rebuild.old, *group)
                .rebuilt_record(*group, record);
            rebuild.reset(*group, record, is_current)?;
            affected += 1;
        }
    }

    let Rebuild { old, new, .. } = rebuild;
    drop(old);
    found.losses.greatest.prepare_aside(&aside, reason)?;
    copy_watermark(directory, &aside)?;
    set_aside(
        &new.finish()?,
        &aside.join(main.file_name().unwrap_or_default()),
    )?;

    let (intact, kept) = (groups.len() as u64 - affected, aside.display());
    tracing::warn!(affected, intact, %kept, reason, "rebuilt the corrupt log: the affected groups are repaired from their other members");
    Ok(())
}

/// The name of the directory for the corrupt files. Reuses one that an interrupted rebuild has left
/// without a log.
fn unfinished_or_next(directory: &Path, main: &Path) -> Result<String, StoreError> {
    let is_unfinished = |name: &String| {
        let aside = directory.join(name);
        aside.exists() && !aside.join(main.file_name().unwrap_or_default()).exists()
    };
    let unfinished = names_for_damaged().filter(is_unfinished).last();
    unfinished.map_or_else(|| name_for_damaged(directory), Ok)
}

impl Rebuild<'_> {
    fn copy(&mut self, group: GroupId) -> Result<(), StoreError> {
        let (bounds, stable) = self
            .old
            .look(group, |state| (state.bounds, state.stable.clone()));
        let state = Restatement {
            bounds,
            stable: &stable,
            record: &self
                .old
                .look(group, |state| state.catalog_record().to_vec()),
            snapshots: Vec::new(),
        };
        self.new.add(|frames| frames.restate(group, &state))?;
        self.new.copy(group, bounds.range(), |range, bytes_max| {
            self.old.entries(group, range, bytes_max)
        })?;
        self.copy_snapshots(group, |_| true)
    }

    /// Keeps only the tombstone of a deleted replica. The next rebuild would mistake any data
    /// beside it for a new replica.
    fn keep_erased(&mut self, group: GroupId, record: &[u8]) -> Result<(), StoreError> {
        let state = Restatement {
            record,
            ..Restatement::default()
        };
        self.new.add(|frames| frames.restate(group, &state))
    }

    /// Gives a group empty stores that record its former incarnations. `is_current` tells whether
    /// its stable records are the last that it has written.
    fn reset(&mut self, group: GroupId, record: &[u8], is_current: bool) -> Result<(), StoreError> {
        let stable = self.old.look(group, |state| {
            decode_stable(&self.old.place, group, &state.stable)
        });
        let aside = directory_of(self.aside, group);
        let mut former = former_incarnations(stable, self.reason)?;
        former.unknown |= !is_current;
        let name = StableKey::FormerIncarnations.name().to_owned();
        let stable = StableRecords::from([(name, former.to_record()?)]);
        let state = Restatement {
            stable: &records::encode_stable(&self.old.place, group, &stable)?,
            record,
            ..Restatement::default()
        };
        self.new.add(|frames| frames.restate(group, &state))?;
        if let Some(files) = self.snapshots.existing(group)? {
            move_unsound_snapshots(&files, &former, &aside)?;
        }
        self.copy_snapshots(group, |record| is_sound(record, &former))
    }

    fn copy_snapshots(
        &mut self,
        group: GroupId,
        keeps: impl Fn(&[u8]) -> bool,
    ) -> Result<(), StoreError> {
        for (id, _) in self.old.look(group, |state| state.snapshots.clone()) {
            if let Some(record) = self.old.snapshot(group, id)?.filter(|record| keeps(record)) {
                self.new
                    .add(|frames| frames.record(group, Kind::Snapshot, &record))?;
            }
        }
        Ok(())
    }
}

/// Whether a snapshot in the log may be kept after a rebuild. [`move_unsound_snapshots`] applies
/// the same rule to files.
fn is_sound(record: &[u8], former: &FormerIncarnations) -> bool {
    let is_founding = decode_snapshot(record).map(|(meta, _)| meta.header.membership.is_founding());
    former.identity.is_some() && is_founding == Some(false)
}
