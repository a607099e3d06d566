//! Replaces a corrupt log of a host by a copy of its intact groups. The others begin a new incarnation.
//!
//! The corrupt log stays in its place until the new one is durable, and then moves to `damaged-N` as a whole.

use std::collections::BTreeMap;
use std::path::Path;

use raft_core::FormerIncarnations;
use raft_core::id::GroupId;
use raft_core::internal::{former_incarnations, move_unsound_snapshots, name_for_damaged};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{StableKey, StableRecord, StoreError};

use super::files::Files;
use super::frames::{Restatement, decode_snapshot};
use super::group::decode_stable;
use super::replay::Replayed;
use super::rewrite::{Rewrite, rename, replace};
use super::snapshot_files::{SnapshotFiles, directory_of};
use crate::config::WalConfig;
use crate::format::frame::Kind;

const READ_BYTES: usize = 1 << 20;

struct Rebuild<'a> {
    old: Files,
    new: Rewrite,
    snapshots: SnapshotFiles,
    aside: &'a Path,
    reason: &'a str,
}

/// Rebuilds the log `main` in `directory`. `found.commits` is not below the watermark.
pub(super) fn rebuild(
    directory: &Path,
    main: &Path,
    found: Replayed,
    reason: &str,
    config: &WalConfig,
) -> Result<(), StoreError> {
    let aside = directory.join(unfinished_or_next(directory, main)?);
    let mut rebuild = Rebuild {
        old: Files::new(main, found.state),
        new: Rewrite::begin(main, found.commits, config)?,
        snapshots: SnapshotFiles::open_all(directory)?,
        aside: &aside,
        reason,
    };
    let mut groups = rebuild.snapshots.groups();
    groups.extend(rebuild.old.state().groups().map(|(group, _)| group));
    let mut affected = 0_u64;
    for group in &groups {
        let is_current = is_current(&rebuild.old, &found.doubted, *group);
        if is_current && is_intact(&rebuild.old, *group)? {
            rebuild.copy(*group)?;
        } else {
            tracing::debug!(%group, "the group has lost data, and begins a new incarnation");
            rebuild.reset(*group, is_current)?;
            affected += 1;
        }
    }
    let Rebuild { old, new, .. } = rebuild;
    drop(old);
    replace(
        &new.finish()?,
        &aside.join(main.file_name().unwrap_or_default()),
    )?;
    let (intact, kept) = (groups.len() as u64 - affected, aside.display());
    tracing::warn!(affected, intact, %kept, reason, "rebuilt the corrupt log: the affected groups are repaired from their other members");
    Ok(())
}

/// The directory for the corrupt files. An interrupted rebuild has left one without the log.
fn unfinished_or_next(directory: &Path, main: &Path) -> Result<String, StoreError> {
    let is_unfinished = |name: &str| {
        let log = directory.join(name).join(main.file_name()?);
        (name.starts_with("damaged-") && !log.exists()).then(|| name.to_owned())
    };
    let unfinished = crate::format::segment::list_by(directory, is_unfinished)?.pop();
    unfinished.map_or_else(|| name_for_damaged(directory), Ok)
}

/// `None` for corruption.
fn unless_damaged<T>(result: Result<T, StoreError>) -> Result<Option<T>, StoreError> {
    match result {
        Err(error) if error.is_damage() => Ok(None),
        other => other.map(Some),
    }
}

/// Whether no lost frame may have changed the state of a group. `doubted` is [`Replayed::doubted`].
pub(super) fn is_current(files: &Files, doubted: &BTreeMap<GroupId, bool>, group: GroupId) -> bool {
    doubted.get(&group) != Some(&false) && files.look(group, |it| it.restated.is_some())
}

/// Whether the entries of a group are the chain that its bounds name, and it has the snapshots that it needs.
pub(super) fn is_intact(files: &Files, group: GroupId) -> Result<bool, StoreError> {
    let (bounds, snapshots) = files.look(group, |it| (it.bounds, it.snapshots.clone()));
    let is_needed = |id: raft_core::id::LogId| id.index >= bounds.purged.id.index;
    if snapshots
        .iter()
        .any(|(id, place)| place.is_none() && is_needed(*id))
    {
        return Ok(false);
    }
    // A lost frame may have replaced entries that are still there.
    let (mut last, end) = (bounds.purged, bounds.range().end);
    while last.id.index.next() < end {
        let read = unless_damaged(files.entries(group, last.id.index.next()..end, READ_BYTES))?;
        let entries = read.unwrap_or_default();
        match (entries.first(), entries.last()) {
            (Some(first), Some(next)) if first.follows(last) => last = next.link(),
            _ => return Ok(false),
        }
    }
    Ok(last == bounds.last)
}

impl Rebuild<'_> {
    fn copy(&mut self, group: GroupId) -> Result<(), StoreError> {
        let (bounds, stable) = self.old.look(group, |it| (it.bounds, it.stable.clone()));
        let state = Restatement {
            bounds,
            stable: &stable,
            record: &self.old.look(group, |it| it.catalog_record().to_vec()),
            snapshots: Vec::new(),
        };
        self.new.add(|frames| frames.restate(group, &state))?;
        self.new.copy(group, bounds.range(), |range, bytes_max| {
            self.old.entries(group, range, bytes_max)
        })?;
        self.copy_snapshots(group, |_| true)
    }

    /// Gives a group empty stores that record its former incarnations. `is_current` tells whether its stable records are the
    /// last that it has written.
    fn reset(&mut self, group: GroupId, is_current: bool) -> Result<(), StoreError> {
        let record = self.old.look(group, |it| it.catalog_record().to_vec());
        let stable = self.old.look(group, |it| {
            decode_stable(&self.old.place, group, &it.stable)
        });
        let has_stable = stable.as_ref().is_ok_and(|it| !it.is_empty());
        let is_adopted = has_stable && self.old.look(group, |it| it.restated.is_some());
        let aside = directory_of(self.aside, group);
        if record.is_empty() && !is_adopted {
            // Without its record the host lacks the group, as after the loss of a disk. The leader creates it again.
            return match self.snapshots.existing(group)? {
                Some(_) => rename(&directory_of(&self.snapshots.data, group), &aside),
                None => Ok(()),
            };
        }
        let mut former = former_incarnations(stable, self.reason)?;
        former.unknown |= !is_current;
        let name = StableKey::FormerIncarnations.name().to_owned();
        let stable = StableRecords::from([(name, former.to_record()?)]);
        let state = Restatement {
            stable: &records::encode_stable(&self.old.place, group, &stable)?,
            record: &record,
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
        for (id, _) in self.old.look(group, |it| it.snapshots.clone()) {
            if let Some(record) = self.old.snapshot(group, id)?.filter(|it| keeps(it)) {
                self.new
                    .add(|frames| frames.record(group, Kind::Snapshot, &record))?;
            }
        }
        Ok(())
    }
}

/// The rule of [`move_unsound_snapshots`], for a snapshot in the log.
fn is_sound(record: &[u8], former: &FormerIncarnations) -> bool {
    let is_founding = decode_snapshot(record).map(|(meta, _)| meta.header.membership.is_founding());
    former.identity.is_some() && is_founding == Some(false)
}
