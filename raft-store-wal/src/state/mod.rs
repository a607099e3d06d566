//! The in-memory state of a lone node's log: its bounds, its stable records, and the index of its
//! entries. The replay computes it from the segments, and each commit updates it.

pub(crate) mod index;
pub(crate) mod replay;

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use raft_core::entry::LogOutline;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::records::{self, StableRecords};
use raft_core::store::{LogBounds, StoreError};

use crate::format::frame::{self, Kind, Record};
use crate::state::index::{Index, Span};

/// The key under which [`crate::open`] stores its group. Every log has it, even a shared one.
pub(crate) const FIRST_GROUP: GroupId = GroupId::new(0);

/// The whole state except the entries themselves. Only a log that several lone nodes have shared
/// has more than one group, and such a log is never written.
#[derive(Debug)]
pub(crate) struct LoneLogState {
    groups: BTreeMap<GroupId, GroupState>,
}

/// The state of one group.
#[derive(Debug, Default)]
pub(crate) struct GroupState {
    pub(crate) log: GroupLog,
    pub(crate) stable: StableRecords,
    /// A copy of `log` for the readers, which take no lock.
    pub(crate) published: Arc<ArcSwap<GroupLog>>,
    /// The outline of the log as it was found, until the group is opened.
    pub(crate) outline: LogOutline,
}

/// The bounds of one group's log, and the places of its entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct GroupLog {
    pub(crate) bounds: LogBounds,
    pub(crate) index: Index,
    /// How often entries at the end were replaced. A reader whose read fails retries if this has
    /// changed.
    pub(crate) truncations: u64,
}

/// The segment, byte offset and length of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FramePosition {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) length: u64,
}

impl LoneLogState {
    /// The state of a new log, in which the first group has these stable records.
    pub(crate) fn new(stable: StableRecords) -> Self {
        let first = GroupState {
            stable,
            ..GroupState::default()
        };
        Self {
            groups: BTreeMap::from([(FIRST_GROUP, first)]),
        }
    }

    /// All groups.
    pub(crate) fn groups(&self) -> impl Iterator<Item = (GroupId, &GroupState)> {
        self.groups.iter().map(|(group, state)| (*group, state))
    }

    /// The IDs of all groups, for errors.
    pub(crate) fn list_groups(&self) -> String {
        let groups: Vec<String> = self.groups.keys().map(GroupId::to_string).collect();
        groups.join(", ")
    }

    /// Whether a group is here.
    pub(crate) fn holds(&self, group: GroupId) -> bool {
        self.groups.contains_key(&group)
    }

    /// The state of a group. That of an unknown one is empty.
    pub(crate) fn of<T>(&self, group: GroupId, with: impl FnOnce(&GroupState) -> T) -> T {
        match self.groups.get(&group) {
            Some(state) => with(state),
            None => with(&GroupState::default()),
        }
    }

    pub(crate) fn group_mut(&mut self, group: GroupId) -> &mut GroupState {
        self.groups.entry(group).or_default()
    }

    /// Whether both have the same logs and stable records.
    pub(crate) fn agrees_with(&self, other: &Self) -> bool {
        let same = |(one, other): (&GroupState, &GroupState)| {
            one.log.bounds == other.log.bounds && one.stable == other.stable
        };
        self.groups.keys().eq(other.groups.keys())
            && self.groups.values().zip(other.groups.values()).all(same)
    }

    /// The records of a frame that holds the whole state.
    pub(crate) fn encode(&self, place: &str) -> Result<Vec<u8>, StoreError> {
        let mut out = Vec::new();
        for (group, state) in self.groups() {
            let log = records::encode_log(group, state.log.bounds);
            frame::put_record(&mut out, Kind::Log, group, |out| out.extend(log));
            let stable = records::encode_stable(place, group, &state.stable)?;
            frame::put_record(&mut out, Kind::Stable, group, |out| out.extend(stable));
        }
        Ok(out)
    }

    /// Applies a frame. `file` is its segment, for errors.
    pub(crate) fn apply(
        &mut self,
        file: &str,
        body: &[u8],
        place: FramePosition,
    ) -> Result<(), StoreError> {
        let unknown = || StoreError::Format {
            place: file.to_owned(),
            found: format!("an unknown record at byte {}", place.offset),
            known: "logs, entries and stable records".to_owned(),
        };
        let found = frame::records(body).ok_or_else(unknown)?;

        // The records of a group follow each other.
        for records in found.chunk_by(|one, next| one.group == next.group) {
            let (mut first, mut is_removed) = (None, false);
            for Record {
                kind, group, bytes, ..
            } in records
            {
                let state = self.group_mut(*group);
                match kind {
                    Kind::Log => state.log.bounds = records::decode_log(file, *group, bytes)?,
                    Kind::Stable => state.stable = records::decode_stable(file, *group, bytes)?,
                    Kind::Entries => {
                        let (index, entries) = split_first_index(bytes).ok_or_else(unknown)?;
                        state.outline.add(index, entries);
                        first = Some(index);
                    }
                    Kind::Removal if *group == FIRST_GROUP => {
                        let frame = format!("the frame at byte {}", place.offset);
                        return Err(StoreError::damaged(file, frame, &"it removes group zero"));
                    }
                    Kind::Removal => is_removed = true,
                    Kind::State
                    | Kind::Catalog
                    | Kind::Snapshot
                    | Kind::SnapshotRemoval
                    | Kind::Commit => return Err(unknown()),
                }
            }

            match records.first() {
                Some(record) if is_removed => drop(self.groups.remove(&record.group)),
                Some(record) => self.group_mut(record.group).log.locate(first, place),
                None => {}
            }
        }
        Ok(())
    }
}

impl GroupState {
    /// Publishes the current log to the readers.
    pub(crate) fn publish(&self) {
        self.published.store(Arc::new(self.log.clone()));
    }
}

impl GroupLog {
    /// Records the place of a frame that holds entries from `first` on, if it holds any. The bounds
    /// are already those after the frame.
    pub(crate) fn locate(&mut self, first: Option<LogIndex>, place: FramePosition) {
        let mut kept = self.bounds.range();
        let end = kept.end;
        kept.end = first.unwrap_or(end);
        self.truncations += u64::from(self.index.keep(&kept));
        if let Some(first) = first {
            let FramePosition {
                segment,
                offset,
                length,
            } = place;
            let span = Span {
                first,
                segment,
                offset,
                length,
                own_bytes: length,
            };
            self.index.extend(end, span);
        }
    }
}

/// Splits a record of entries into the index of the first entry and the entries' own records.
pub(crate) fn split_first_index(bytes: &[u8]) -> Option<(LogIndex, &[u8])> {
    let (index, rest) = bytes.split_first_chunk()?;
    Some((LogIndex::new(u64::from_le_bytes(*index)), rest))
}
