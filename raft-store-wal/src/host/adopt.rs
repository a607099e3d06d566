//! Adoption: converts a lone node's directory into a host's, so that the node can be restarted as a
//! host with its data.
//!
//! The two logs have different formats, so the entries are copied. A log that several lone nodes
//! have shared is adopted with all its groups, and a new directory is adopted as a log without
//! groups.
//!
//! Nothing changes until the old log is verified and copied. Then the directory gets its new
//! format, the snapshots move, and the new log replaces the old one. After a crash before that, the
//! next start repeats the adoption.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use raft_core::Identity;
use raft_core::id::GroupId;
use raft_core::internal::stores::{
    beside, create_on_disk_of, is_pinned, move_files, remove_directory, remove_folder,
};
use raft_core::store::{
    DirectoryLock, LogBounds, MigrationMarker, ReadOnlySnapshots, SnapshotStore, StableKey,
    StableRecord, StoreError, records,
};
use raft_storage_common::{Paths, exists, mark_as_host};

use super::frames::Restatement;
use super::rewrite::{Rewrite, finish_replacing, rename, set_aside};
use super::snapshot_files::{ROOT, directory_of};
use crate::config::WalConfig;
use crate::directory::snapshots_of;
use crate::reader::{SpanReader, read_range};
use crate::state::LoneLogState;
use crate::state::replay::replay;
use crate::wal::{check, mark_of};

/// The old log, from its replacement until it is removed.
pub(super) fn replaced(paths: &Paths) -> PathBuf {
    beside(&paths.main, "raft.wal.old")
}

pub(super) fn adopt(
    directory: &Path,
    paths: &Paths,
    config: &WalConfig,
    lock: &DirectoryLock,
) -> Result<(), StoreError> {
    // Verify the old log before anything is copied.
    let found = replay(&paths.main)?;
    let place = paths.place();
    check(&paths.main, &found.state)?;
    paths
        .open_watermark(found.commits, lock)?
        .mark()
        .check(&place, mark_of(&found))?;
    let keys = keys_by_group(&place, &found.state)?;
    check_not_migrated(&found.state, &keys)?;

    // Copy every group into a new log beside the old one.
    if !keys.is_empty() {
        tracing::info!(
            place,
            groups = keys.len(),
            "copying the log of lone nodes into the log of a host"
        );
    }
    let mut new = Rewrite::begin(&paths.main, found.commits, config)?;
    for (group, key) in &keys {
        let (log, stable) = found
            .state
            .of(*key, |state| (state.log.clone(), state.stable.clone()));
        let state = Restatement {
            bounds: log.bounds,
            stable: &records::encode_stable(&place, *group, &stable)?,
            ..Restatement::default()
        };
        new.add(|frames| frames.restate(*group, &state))?;
        let mut spans = SpanReader::new(*key);
        new.copy(*group, log.bounds.range(), |range, bytes_max| {
            read_range(&paths.main, &mut spans, &log, range, bytes_max)
        })?;
    }
    let main = new.finish()?;

    // Plan all moves of snapshots first, so that a failure here leaves them in place.
    let groups: BTreeMap<GroupId, GroupId> =
        keys.into_iter().map(|(group, key)| (key, group)).collect();
    let mut moves = Vec::new();
    for (key, _) in found.state.groups() {
        // A handle to a stopped node may still use its snapshots. Then this fails.
        let from = snapshots_of(directory, key);
        let snapshots = ReadOnlySnapshots::open(&from)?;
        let is_empty = snapshots.list()?.is_empty() && snapshots.damaged()?.is_empty();
        let group = groups.get(&key).unwrap_or(&key);
        moves.push((from, (!is_empty).then(|| directory_of(directory, *group))));
    }

    // Switch to the layout of a host.
    mark_as_host(directory)?;
    move_snapshots(directory, paths, moves)?;
    remove_directory(&replaced(paths))?;
    set_aside(&main, &replaced(paths))?;
    finish_replacing(paths, lock)
}

/// Maps each group with data to its key in the old log. [`crate::open`] uses key 0 for any group,
/// so the stored identity names the group. Fails for stores that one host cannot run together.
pub(crate) fn keys_by_group(
    place: &str,
    state: &LoneLogState,
) -> Result<BTreeMap<GroupId, GroupId>, StoreError> {
    let rejected = |conflict: String| StoreError::Misuse {
        place: place.to_owned(),
        detail: format!(
            "{conflict}. Copy each of the stores {} to a directory of its own with `raft_store_wal::separate`; \
             the data is unchanged",
            state.list_groups()
        ),
    };

    let mut keys = BTreeMap::new();
    let mut first_owner = None;
    for (key, found) in state.groups() {
        if found.stable.is_empty() && found.log.bounds == LogBounds::default() {
            continue;
        }
        let identity = found.stable.get(StableKey::Identity.name());
        let identity = identity.and_then(|bytes| Identity::from_record(bytes).ok());
        // Rebuilt stores have no identity until their node has started.
        let former = found.stable.get(StableKey::FormerIncarnations.name());
        let former =
            former.and_then(|bytes| raft_core::FormerIncarnations::from_record(bytes).ok());
        let identity = identity.or(former.and_then(|former| former.identity));

        if let Some(identity) = identity {
            let owner = (identity.cluster, identity.node);
            let (other, other_owner) = *first_owner.get_or_insert((key, owner));
            if owner != other_owner {
                return Err(rejected(format!(
                    "the stores {other} and {key} belong to different nodes or clusters, and a host is one node of one cluster"
                )));
            }
        }

        let group = identity.map_or(key, |identity| identity.group);
        if let Some(other) = keys.insert(group, key) {
            return Err(rejected(format!(
                "the stores {other} and {key} both belong to group {group}, and a host has one replica of a group"
            )));
        }
    }
    Ok(keys)
}

/// Rejects a lone node's stores that were migrated away, or are an unfinished copy. After an
/// adoption, `migrate` could not use them any more.
fn check_not_migrated(
    state: &LoneLogState,
    keys: &BTreeMap<GroupId, GroupId>,
) -> Result<(), StoreError> {
    // If there are other groups, the marker stops only its own replica, and the adoption proceeds.
    let (Some(key), 1) = (keys.values().next(), keys.len()) else {
        return Ok(());
    };
    state.of(*key, |stored| {
        let marker = stored.stable.get(StableKey::MigrationMarker.name());
        marker.map_or(Ok(()), |record| {
            MigrationMarker::from_record(record)?.permit()
        })
    })
}

/// Moves each folder of snapshots to its place in a host's directory, or removes it if it has none.
fn move_snapshots(
    directory: &Path,
    paths: &Paths,
    moves: Vec<(PathBuf, Option<PathBuf>)>,
) -> Result<(), StoreError> {
    // The operator has chosen that disk for snapshots, whatever their folder is called from now on.
    let root = directory.join(ROOT);
    if is_pinned(&paths.snapshots) && !exists(&root)? {
        create_on_disk_of(directory, "snapshots", ROOT)?;
    }

    for (from, to) in moves {
        match to {
            Some(to) if is_pinned(&from) || is_pinned(&root) => move_files(&from, &to)?,
            Some(to) => rename(&from, &to)?,
            None => {}
        }
        remove_folder(&from)?;
    }
    Ok(())
}
