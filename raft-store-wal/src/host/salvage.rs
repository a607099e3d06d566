//! Reads a host's corrupt log: finds the intact groups, and what is left of the others.
//!
//! The rebuild and the offline tools share this code, so the tools show exactly what a rebuild
//! would keep.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use raft_core::id::{GroupId, LogId};
use raft_core::internal::stores::{Salvage, unless_corrupt};
use raft_core::store::{SnapshotStore, StoreError, stored_entry};
use raft_storage_common::{Loss, by_key};

use super::extents::Extent;
use super::files::Files;
use super::group::decode_stable;
use super::replay::Losses;
use crate::reader::entries_in;

const READ_BYTES: usize = 1 << 20;

impl Losses {
    /// Whether the group's state is certainly up to date: no lost frame can have changed it.
    pub(super) fn is_current(&self, files: &Files, group: GroupId) -> bool {
        self.of(files, group) == Loss::Nothing
    }

    /// The writes that a group may have lost since it was last restated.
    pub(super) fn of(&self, files: &Files, group: GroupId) -> Loss {
        let loss = self.doubted.get(&group).copied().unwrap_or_default();
        match files.look(group, |state| state.restated) {
            Some(_) => loss,
            None => loss.max(Loss::Isolated),
        }
    }

    /// Every group that has left a trace in the log or is in `groups`, with its newest intact
    /// record.
    pub(super) fn catalog(
        &self,
        files: &Files,
        mut groups: BTreeSet<GroupId>,
    ) -> BTreeMap<GroupId, Bytes> {
        groups.extend(self.doubted.keys());
        let mut catalog = BTreeMap::new();
        for (group, record) in files.catalog(groups) {
            let loss = self.of(files, group);
            // An adopted group has no catalog record. But after a loss, a missing record may have
            // been lost instead.
            let found =
                Some(record.as_ref()).filter(|record| !record.is_empty() || loss == Loss::Nothing);
            let has_data = files.look(group, |state| !state.is_empty());
            catalog.insert(group, loss.last_record(group, found, has_data));
        }
        catalog
    }

    /// Reads what the intact frames have of a group.
    pub(super) fn salvage(
        &self,
        files: &Files,
        group: GroupId,
        snapshots: Arc<dyn SnapshotStore>,
    ) -> Result<Salvage, StoreError> {
        let mut left = Salvage::new(snapshots);
        let stable = files.look(group, |state| {
            decode_stable(&files.place, group, &state.stable)
        });
        left.records = by_key(unless_corrupt(stable)?.unwrap_or_default());
        left.bounds = files.look(group, |state| state.bounds);
        if let Some((last, _)) = self.ends.get(&group)
            && last.id > left.bounds.last.id
        {
            left.bounds.last = *last;
        }
        let extents: Vec<Extent> =
            files.look(group, |state| state.extents.iter().copied().collect());
        for extent in extents {
            let body = unless_corrupt(files.body(extent.place))?.unwrap_or_default();
            for (index, record) in entries_in(&body, group) {
                if (extent.first..extent.end).contains(&index) {
                    let entry = stored_entry(&files.place, index, body.get(record));
                    left.entries.extend(unless_corrupt(entry)?);
                }
            }
        }
        Ok(left)
    }
}

/// Whether the group's entries form the checksum chain that its bounds describe, and it has the
/// snapshots that it needs.
pub(super) fn is_intact(files: &Files, group: GroupId) -> Result<bool, StoreError> {
    let (bounds, snapshots) = files.look(group, |state| (state.bounds, state.snapshots.clone()));
    let is_needed = |id: LogId| id.index >= bounds.purged.id.index;
    if snapshots
        .iter()
        .any(|(id, place)| place.is_none() && is_needed(*id))
    {
        return Ok(false);
    }
    // A lost frame may have replaced entries that are still there.
    let (mut last, end) = (bounds.purged, bounds.range().end);
    while last.id.index.next() < end {
        let read = unless_corrupt(files.entries(group, last.id.index.next()..end, READ_BYTES))?;
        let entries = read.unwrap_or_default();
        match (entries.first(), entries.last()) {
            (Some(first), Some(next)) if first.follows(last) => last = next.link(),
            _ => return Ok(false),
        }
    }
    Ok(last == bounds.last)
}
