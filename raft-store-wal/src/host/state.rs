//! The in-memory index of a host's log: each group's state, and where its entries and snapshots
//! are.
//!
//! Commits and the replay both update it by applying frames, so a restart computes the same state.
//! It also knows the oldest segment that any group still needs.

#![expect(
    clippy::disallowed_types,
    reason = "each user of `HostLogState::groups` sorts, or needs no order"
)]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use raft_core::id::{GroupId, LogId, LogIndex};
use raft_core::store::{LogBounds, StoreError, records};

use super::extents::{Extent, Extents};
use super::frames::ids;
use crate::format::frame::{self, Kind, Record};
use crate::format::segment::Head;
use crate::reader::record_bytes;
use crate::state::{FramePosition, split_first_index};

/// The durable state of all groups, and the places of their data.
#[derive(Debug, Default)]
pub(super) struct HostLogState {
    /// Boxed, because the table may be half empty.
    groups: HashMap<GroupId, Box<GroupState>>,
    /// The groups by the segment in which each was last restated.
    pub(super) by_state: BTreeSet<(u64, GroupId)>,
    /// The groups that have entries or snapshots, by the oldest segment with any of them.
    pub(super) by_data: BTreeSet<(u64, GroupId)>,
    /// The header of each segment, and the end of its last frame.
    pub(super) segments: BTreeMap<u64, (Head, u64)>,
    /// The size of the frames that are still needed, approximately.
    pub(super) needed_bytes: u64,
}

/// The durable state of one group.
#[derive(Debug, Default)]
pub(super) struct GroupState {
    pub(super) bounds: LogBounds,
    /// The encoded stable records; empty if there are none.
    pub(super) stable: Arc<[u8]>,
    /// The group's catalog record. It is kept in memory because each restatement needs it, and a
    /// commit must not wait for a disk read per group.
    pub(super) record: Option<Box<[u8]>>,
    pub(super) extents: Extents,
    /// The snapshots in the log, and their frames. A snapshot that a restatement lists has no
    /// position until the replay reaches its copy.
    pub(super) snapshots: Vec<(LogId, Option<FramePosition>)>,
    /// How often entries were removed or moved. A reader retries if this changes during its read.
    pub(super) changes: u64,
    /// The frame that last restated the group. `None` until a replay has reached one.
    pub(super) restated: Option<FramePosition>,
    /// The oldest segment with any of its entries.
    oldest_entries: Option<u64>,
}

impl HostLogState {
    pub(super) fn get(&self, group: GroupId) -> Option<&GroupState> {
        self.groups.get(&group).map(AsRef::as_ref)
    }

    /// All groups, in no order.
    pub(super) fn groups(&self) -> impl Iterator<Item = (GroupId, &GroupState)> {
        self.groups.iter().map(|(id, group)| (*id, group.as_ref()))
    }

    /// The oldest segment that any group needs.
    pub(super) fn first_needed(&self) -> Option<u64> {
        let firsts = [self.by_state.first(), self.by_data.first()];
        firsts
            .into_iter()
            .flatten()
            .map(|(segment, _)| *segment)
            .min()
    }

    /// The size of the written part of all segments.
    pub(super) fn log_bytes(&self) -> u64 {
        self.segments.values().map(|(_, bytes)| bytes).sum()
    }

    /// Applies a frame of the segment `head`, and returns its group. `log` names the log in errors.
    pub(super) fn apply(
        &mut self,
        log: &str,
        head: Head,
        place: FramePosition,
        body: &[u8],
    ) -> Result<Option<GroupId>, StoreError> {
        self.segments
            .insert(head.number, (head, place.offset + place.length));

        let unknown = || StoreError::Format {
            place: log.to_owned(),
            found: format!(
                "an unknown record at byte {} of segment {:x}",
                place.offset, head.number
            ),
            known: "the records of `raftwal4`".to_owned(),
        };
        let found = frame::each_record(body);
        let first = found
            .clone()
            .next()
            .map(|record| record.ok_or_else(unknown));
        let Some(first) = first.transpose()? else {
            return Ok(None);
        };

        let (id, is_start) = (first.group, first.kind == Kind::Commit);
        let fits =
            |record: Record<'_>| is_start || (record.group == id && record.kind != Kind::Commit);
        if !found.clone().all(|record| record.is_some_and(fits)) {
            return Err(unknown());
        }
        if is_start {
            return Ok(None);
        }

        let group = self.groups.entry(id).or_default();
        let restated = |group: &GroupState| group.restated.map(|position| position.segment);
        let before = (restated(group), group.oldest_data(), group.needed_bytes());
        let changes = group.changes;
        for record in found.flatten() {
            group.apply(log, &record, place)?;
        }
        // The cost of an append or a restatement must not grow with the log.
        if group.changes != changes || group.oldest_entries.is_none() {
            group.oldest_entries = group
                .extents
                .iter()
                .map(|extent| extent.place.segment)
                .min();
        }

        self.needed_bytes = self.needed_bytes - before.2 + group.needed_bytes();
        relist(&mut self.by_state, id, before.0, restated(group));
        relist(&mut self.by_data, id, before.1, group.oldest_data());
        Ok(Some(id))
    }
}

/// The index after these encoded entries, which begin with `first`.
fn end_of(first: LogIndex, mut entries: &[u8]) -> LogIndex {
    let mut end = first;
    while let Some(length) = record_bytes(entries) {
        (end, entries) = (end.next(), entries.get(length..).unwrap_or_default());
    }
    end
}

fn relist(list: &mut BTreeSet<(u64, GroupId)>, group: GroupId, old: Option<u64>, new: Option<u64>) {
    if old != new {
        if let Some(old) = old {
            list.remove(&(old, group));
        }
        list.extend(new.map(|new| (new, group)));
    }
}

impl GroupState {
    /// Whether the group has neither a log, nor stable records, nor a snapshot in the log.
    pub(super) fn is_empty(&self) -> bool {
        self.bounds == LogBounds::default() && self.stable.is_empty() && self.snapshots.is_empty()
    }

    /// The record in the catalog; empty if there is none.
    pub(super) fn catalog_record(&self) -> &[u8] {
        self.record.as_deref().unwrap_or_default()
    }

    /// Whether its state is known, and every entry has a place.
    pub(super) fn has_whole_log(&self) -> bool {
        self.restated.is_some() && self.extents.cover(&self.bounds.range())
    }

    /// The frame of a snapshot in the log.
    pub(super) fn snapshot(&self, id: LogId) -> Option<FramePosition> {
        self.snapshots.iter().find(|(other, _)| *other == id)?.1
    }

    /// The oldest segment with any of its entries or snapshots.
    fn oldest_data(&self) -> Option<u64> {
        let snapshots = self.snapshots.iter().filter_map(|(_, place)| *place);
        let segments = snapshots.map(|place| place.segment);
        segments.chain(self.oldest_entries).min()
    }

    fn needed_bytes(&self) -> u64 {
        let places = self.snapshots.iter().map(|(_, place)| *place);
        let places = places.chain([self.restated]).flatten();
        self.extents.bytes() + places.map(|position| position.length).sum::<u64>()
    }

    fn apply(
        &mut self,
        log: &str,
        record: &Record<'_>,
        place: FramePosition,
    ) -> Result<(), StoreError> {
        let Record { group, bytes, .. } = *record;
        match record.kind {
            Kind::Log => self.set_bounds(records::decode_log(log, group, bytes)?),
            Kind::Entries => {
                if let Some((first, entries)) = split_first_index(bytes) {
                    let end = end_of(first, entries);
                    self.changes += u64::from(self.extents.insert(Extent { first, end, place }));
                }
            }
            Kind::Stable => self.stable = bytes.into(),
            Kind::Removal => {
                self.set_bounds(LogBounds::default());
                (self.stable, self.snapshots) = Default::default();
            }
            Kind::State => {
                self.snapshots = ids(bytes).map(|id| (id, self.snapshot(id))).collect();
                self.snapshots.shrink_to_fit();
                (self.stable, self.record, self.restated) = (Arc::default(), None, Some(place));
            }
            Kind::Catalog => self.record = Some(bytes.into()),
            Kind::Snapshot | Kind::SnapshotRemoval => {
                let id = ids(bytes).next();
                self.snapshots.retain(|(other, _)| Some(*other) != id);
                let added = id.filter(|_| record.kind == Kind::Snapshot);
                self.snapshots.extend(added.map(|id| (id, Some(place))));
                self.snapshots.shrink_to_fit();
            }
            Kind::Commit => {}
        }
        Ok(())
    }

    fn set_bounds(&mut self, bounds: LogBounds) {
        self.bounds = bounds;
        self.changes += u64::from(self.extents.keep(&bounds.range()));
    }
}
