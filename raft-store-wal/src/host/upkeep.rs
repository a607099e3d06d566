//! Frees old segments of a host's log.
//!
//! Segments are released oldest first, so one idle group with data in an old segment would make the
//! log grow without bound. Upkeep therefore writes that group's state again (a restatement), and
//! copies its entries and snapshots to the newest segment. This work joins ordinary commits, in
//! proportion to their size. If space is short, it also gets commits of its own.

use std::collections::BTreeSet;
use std::ops::Range;

use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogIndex};
use raft_core::store::{SpaceUse, StoreError};

use super::extents::Extent;
use super::files::Files;
use super::frames::{Frames, Restatement};
use super::state::{GroupState, HostLogState};
use crate::format::blocks::BLOCK_BYTES;
use crate::format::frame::Kind;

/// The budgets that limit this work.
#[derive(Debug, Default)]
pub(super) struct Upkeep {
    segment_bytes: u64,
    newest: u64,
    /// The bytes that the newest segment may still spend on restating groups.
    restating: usize,
    /// The bytes that may be copied. Commits earn them.
    credit: usize,
    /// Whether the segments take much more space than their needed frames.
    is_wasteful: bool,
    /// While the log is above its limit: the segments before this one are emptied, even if little
    /// of them is waste.
    due_before: u64,
    /// The next value of `due_before`. It lags by one call of `oldest_groups`, which gives the host
    /// time to snapshot and purge the groups that the call has named.
    named_before: u64,
    /// While space is being reclaimed: the newest segment when that began. Reclaiming stops there
    /// at the latest.
    reclaims_before: Option<u64>,
    /// The groups whose frames could not be read. They are tried again in the next segment.
    unreadable: BTreeSet<GroupId>,
}

/// The most that a commit restates and copies, apart from one more entry or record.
const COMMIT_BYTES_MAX: usize = 1 << 20;
/// The smallest unit of upkeep. A group's log up to this size is copied whole.
const SMALL_BYTES: usize = 64 << 10;
/// The read of a frame costs at least this much credit, because it may wait for the disk as long as
/// a write of this size.
const READ_BYTES: usize = 16 << 10;
/// Below `log_bytes_max`, the copy of a log that is not small reads at most this many frames at
/// once.
const READS_MAX: usize = COMMIT_BYTES_MAX / READ_BYTES;
/// Data in this many of the newest segments is not copied, because most of it is purged soon.
const RECENT_SEGMENTS: u64 = 4;
/// Data is copied if the segments take this many times the space of the needed frames.
const WASTE_FACTOR: u64 = 2;

impl Upkeep {
    pub(super) fn new(segment_bytes: u64, newest: u64) -> Self {
        Self {
            segment_bytes,
            newest,
            ..Self::default()
        }
    }

    /// Renews the budgets, because the segment `newest` was begun.
    pub(super) fn begin_segment(&mut self, newest: u64, files: &Files) {
        let state = files.state();
        self.newest = newest;
        self.restating = usize::try_from(self.segment_bytes / 8)
            .unwrap_or(usize::MAX)
            .max(1);
        self.is_wasteful = state.log_bytes() / WASTE_FACTOR >= state.needed_bytes;
        self.unreadable.clear();
    }

    /// Whether [`Upkeep::frames`] may have anything to write.
    pub(super) fn has_work(&self) -> bool {
        self.restating > 0 || self.is_wasteful || self.due_before > 0
    }

    /// The frames that precede a commit of `staged` bytes. They repeat the durable state, so the
    /// staged ones override them.
    pub(super) fn frames(&mut self, files: &Files, staged: usize) -> Frames {
        let staged = staged.next_multiple_of(BLOCK_BYTES);
        self.credit = (self.credit + 2 * staged).min(COMMIT_BYTES_MAX);
        let mut frames = Frames::default();
        self.restate_oldest(
            files,
            staged.clamp(SMALL_BYTES, COMMIT_BYTES_MAX),
            &mut frames,
        );
        self.copy_oldest(files, &mut frames);
        frames
    }

    fn restate_oldest(&mut self, files: &Files, room: usize, frames: &mut Frames) {
        let mut last = None;
        while frames.len() < room {
            last = self.next(&files.state().by_state, last);
            let Some((segment, group)) = last.filter(|(segment, _)| *segment < self.newest) else {
                self.restating = 0;
                return;
            };
            let budget = match self.restating {
                0 if segment < self.due_before && self.credit > 0 => &mut self.credit,
                0 => return,
                _ => &mut self.restating,
            };
            let before = frames.len();
            let restated = restate(files, group, frames);
            *budget = budget.saturating_sub(frames.len() - before);
            self.note(files, group, restated);
        }
    }

    fn copy_oldest(&mut self, files: &Files, frames: &mut Frames) {
        let wasted_before = match self.is_wasteful {
            true => self.newest.saturating_sub(RECENT_SEGMENTS),
            false => 0,
        };
        // Copying data is useless while a group's restatement still pins an older segment.
        let stated = self.next(&files.state().by_state, None);
        let stated = stated.map_or(u64::MAX, |(segment, _)| segment.saturating_add(1));
        let before = wasted_before.max(self.due_before).min(stated);
        let mut last = None;
        while self.credit > 0 && frames.len() < COMMIT_BYTES_MAX {
            last = self.next(&files.state().by_data, last);
            let Some((segment, group)) = last.filter(|(segment, _)| *segment < before) else {
                return;
            };
            let start = frames.len();
            let room = self.credit.max(SMALL_BYTES).min(COMMIT_BYTES_MAX - start);
            // Above the limit the copies must keep up, however small the frames are.
            let is_urgent = segment < self.due_before;
            let reads_max = if is_urgent { usize::MAX } else { READS_MAX };
            let copied = copy(files, (segment, group), start + room, reads_max, frames);
            let reads = copied.as_ref().ok().filter(|_| !is_urgent);
            let reads = reads.copied().unwrap_or(0);
            let cost = (frames.len() - start).max(reads * READ_BYTES);
            self.credit = self.credit.saturating_sub(cost);
            self.note(files, group, copied.map(drop));
        }
    }

    /// The frames of a commit that only empties the oldest segment, or a part of it. `None` if
    /// there is too little to gain.
    pub(super) fn reclaiming_frames(&mut self, files: &Files, space: SpaceUse) -> Option<Frames> {
        let before = self.reclaims_before.take().unwrap_or(self.newest);
        let oldest = files
            .state()
            .first_needed()
            .filter(|oldest| *oldest < before)?;
        // A group that cannot be copied keeps its segment and all later ones.
        if !self.unreadable.is_empty() || !self.is_worth_reclaiming(&files.state(), space) {
            return None;
        }

        let room = usize::try_from(self.segment_bytes / 2).unwrap_or(usize::MAX);
        let room = room.clamp(SMALL_BYTES, COMMIT_BYTES_MAX);
        let in_oldest = |list: &BTreeSet<(u64, GroupId)>| -> Vec<GroupId> {
            let there = list.iter().take_while(|(segment, _)| *segment == oldest);
            there.map(|(_, group)| *group).collect()
        };
        let with_state = in_oldest(&files.state().by_state);
        let with_data = in_oldest(&files.state().by_data);

        let mut frames = Frames::default();
        for group in with_state {
            if frames.len() < room {
                self.note(files, group, restate(files, group, &mut frames));
            }
        }
        for group in with_data {
            if frames.len() < room {
                let copied = copy(files, (oldest, group), room, usize::MAX, &mut frames);
                self.note(files, group, copied.map(drop));
            }
        }

        if frames.is_empty() {
            return None;
        }
        self.reclaims_before = Some(before);
        Some(frames)
    }

    /// Whether space is short and reclaiming pays. It may copy all needed frames, so it must free
    /// at least a quarter of their size, and half a segment.
    fn is_worth_reclaiming(&self, state: &HostLogState, space: SpaceUse) -> bool {
        let older = state.segments.range(..self.newest);
        let older_bytes: u64 = older.map(|(_, (_, bytes))| bytes).sum();
        let waste = older_bytes.saturating_sub(state.needed_bytes);
        let is_short = space.is_disk_full || state.log_bytes() > space.log_bytes_max;
        is_short && waste >= (self.segment_bytes / 2).max(state.needed_bytes / 4)
    }

    /// The next readable group in a list by segments.
    fn next(
        &self,
        list: &BTreeSet<(u64, GroupId)>,
        last: Option<(u64, GroupId)>,
    ) -> Option<(u64, GroupId)> {
        use std::ops::Bound::{Excluded, Unbounded};
        let mut later = list.range((last.map_or(Unbounded, Excluded), Unbounded));
        later
            .find(|(_, group)| !self.unreadable.contains(group))
            .copied()
    }

    /// Marks a group as unreadable if `result` is an error, so that it does not block the upkeep of
    /// the others.
    fn note(&mut self, files: &Files, group: GroupId, result: Result<(), StoreError>) {
        if let Err(error) = result {
            if self.unreadable.is_empty() {
                let place = &files.place;
                tracing::warn!(place, %group, %error, "cannot copy a group's data forward, so the log keeps growing: restart the host to verify its log");
            }
            self.unreadable.insert(group);
        }
    }

    /// As [`raft_core::store::HostStore::oldest_groups`].
    pub(super) fn oldest_groups(&mut self, files: &Files, log_bytes_max: u64) -> Vec<GroupId> {
        let state = files.state();
        let (mut bytes, mut before) = (state.log_bytes(), 0);
        for (number, (_, size)) in state.segments.range(..self.newest) {
            if bytes <= log_bytes_max {
                break;
            }
            (bytes, before) = (bytes - size, number + 1);
        }
        self.due_before = std::mem::replace(&mut self.named_before, before).min(before);
        let has_old_entries = |state: &GroupState| {
            state
                .extents
                .iter()
                .any(|extent| extent.place.segment < before)
        };
        let oldest = state
            .by_data
            .iter()
            .take_while(|(segment, _)| *segment < before);
        let groups = oldest.map(|(_, group)| *group);
        groups
            .filter(|group| state.get(*group).is_some_and(has_old_entries))
            .collect()
    }
}

fn restate(files: &Files, group: GroupId, frames: &mut Frames) -> Result<(), StoreError> {
    files.look(group, |current| {
        let state = Restatement {
            bounds: current.bounds,
            stable: &current.stable,
            record: current.catalog_record(),
            snapshots: current.snapshots.iter().map(|(id, _)| *id).collect(),
        };
        frames.restate(group, &state)
    })
}

/// Copies a group's data out of `segment`, until `frames` has the size `end`. Returns the number of
/// frames that it may have read.
fn copy(
    files: &Files,
    (segment, group): (u64, GroupId),
    end: usize,
    reads_max: usize,
    frames: &mut Frames,
) -> Result<usize, StoreError> {
    let (snapshots, (range, mut reads)) = files.look(group, |state| {
        let is_here = |extent: &&Extent| extent.place.segment == segment;
        let all = state.extents.iter();
        let span = match state.extents.bytes() <= SMALL_BYTES as u64 {
            true if state.extents.iter().any(|extent| is_here(&extent)) => span(all),
            _ => {
                let run = all
                    .skip_while(|extent| !is_here(extent))
                    .take_while(is_here);
                span(run.take(reads_max))
            }
        };
        (state.snapshots.clone(), span)
    });

    for (id, place) in snapshots {
        if frames.len() < end
            && place.is_some_and(|position| position.segment == segment)
            && let Some(record) = files.snapshot(group, id)?
        {
            frames.record(group, Kind::Snapshot, &record)?;
            reads += 1;
        }
    }

    if let Some(range) = range
        && frames.len() < end
    {
        let entries = files.entries(group, range, end - frames.len())?;
        frames.entries(group, None, &entries.iter().collect::<Vec<&Entry>>())?;
    }
    Ok(reads)
}

/// The indexes that consecutive extents cover, and the number of the extents.
fn span<'a>(extents: impl Iterator<Item = &'a Extent>) -> (Option<Range<LogIndex>>, usize) {
    extents.fold((None, 0), |(range, count), extent| {
        let first = range.map_or(extent.first, |range| range.start);
        (Some(first..extent.end), count + 1)
    })
}
