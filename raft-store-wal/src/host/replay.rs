//! Replays a host's log at the start, to compute the state of all groups.
//!
//! One corrupt frame should not cost the data of every group. So the replay continues after
//! corruption, and records in [`Losses`] which groups may be affected.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;

use bytes::Bytes;
use raft_core::id::{ChainLink, GroupId};
use raft_core::internal::stores::{read_what_is_left, unless_corrupt};
use raft_core::store::{StoreError, records};
use raft_storage_common::Loss;

use super::frames::CommitStart;
use super::state::{GroupState, HostLogState};
use crate::format::blocks::BLOCK_BYTES;
use crate::format::frame::{self, ALIGNMENT, Header, Kind};
use crate::format::segment::{self, HEAD_BYTES, Head, Segment};
use crate::state::FramePosition;
use crate::writer::Tail;

/// The log as it was found.
#[derive(Debug, Default)]
pub(super) struct Replayed {
    pub(super) state: HostLogState,
    /// The number of the last commit that was applied or is lost.
    pub(super) commits: u64,
    /// The end of the last complete commit.
    pub(super) tail: Option<Tail>,
    /// The first needed segment, according to that commit.
    pub(super) first_segment: u64,
    /// The group of each frame of that commit.
    pub(super) previous: Vec<GroupId>,
    pub(super) losses: Losses,
    /// The last corruption, and the newest segment that it may be in.
    corruption: Option<(u64, StoreError)>,
}

/// The effects of corruption.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// The groups that may have owned a lost frame. A later restatement removes a group from this
    /// list.
    pub(super) doubted: BTreeMap<GroupId, Loss>,
    /// The end of a group's log according to a corrupt frame, and that frame's segment and offset.
    pub(super) ends: BTreeMap<GroupId, (ChainLink, (u64, u64))>,
    /// The greatest loss in the segments that are needed.
    pub(super) greatest: Loss,
    /// The newest segment that may lack consecutive commits.
    extensive_in: Option<u64>,
}

struct Replay<'a> {
    directory: &'a Path,
    place: String,
    found: Replayed,
    /// The intact frames of an incomplete commit.
    open: Vec<(Head, FramePosition, Header, Bytes)>,
    /// The first frame of that commit, while no frame after it is missing.
    start: Option<CommitStart>,
    /// The checksum that the next commit must name. `None` at the beginning, and after a loss.
    check: Option<u32>,
}

/// Reads and verifies every frame in `directory`, and changes nothing.
///
/// A commit counts if all its frames are there. An incomplete commit is the end of the log if no
/// later one had become durable: a crash has cut it off, and it was never acknowledged.
pub(super) fn replay(directory: &Path) -> Result<Replayed, StoreError> {
    let mut replay = Replay {
        directory,
        place: directory.display().to_string(),
        found: Replayed::default(),
        open: Vec::new(),
        start: None,
        check: None,
    };

    let numbers = segment::list(directory)?;
    let mut heads = numbers
        .iter()
        .rev()
        .filter_map(|number| Head::at(directory, *number).ok().flatten());
    let mut store = heads.next().map(|head| head.store);

    let mut memory = Vec::new();
    for number in &numbers {
        let read = Segment::read_for(directory, *number, mem::take(&mut memory), true);
        let read = match unless_corrupt(read)?.flatten() {
            Some(segment) => Some(segment),
            None => replay.read_corrupt(*number, &mut store)?,
        };
        // Skip an unreadable segment. The next segment reveals that its commits are missing.
        if let Some(segment) =
            read.filter(|segment| segment.head.is_host && Some(segment.head.store) == store)
        {
            memory = replay.segment(segment)?;
        }
    }

    // A segment gets its name when its first commit is durable.
    let newest = numbers.last().copied();
    if newest.is_none() || replay.found.tail.map(|tail| tail.head.number) != newest {
        replay.apply_open()?;
        let error = StoreError::damaged(
            &replay.place,
            "the newest segment",
            &"it is missing, or has no intact commit",
        );
        replay.found.lose_end(Loss::Extensive, error);
    }
    Ok(replay.found)
}

impl Replay<'_> {
    /// Reads a segment with a corrupt header or bad sectors. The header is derived from the ID of
    /// the `store` and the segment's number, and each frame's salt confirms it.
    fn read_corrupt(
        &mut self,
        number: u64,
        store: &mut Option<u64>,
    ) -> Result<Option<Segment>, StoreError> {
        let path = segment::path_of(self.directory, number);
        if !path.is_file() {
            return Ok(None);
        }
        let bytes = read_what_is_left(&path)?;
        if Head::decode(&bytes).is_some_and(|head| head.number != number) {
            return Ok(None); // The file was used again, and a crash has brought back its old name.
        }
        let detail = "its header is corrupt, or the disk cannot read a part of it";
        let error = StoreError::damaged(path.display().to_string(), "the segment", &detail);
        self.found.note_corruption(number, error);
        *store = store.or_else(|| segment::store_by_frames(&bytes, number));
        let head = store.map(|store| Head::of_host(store, number));
        Ok(head.map(|head| Segment { path, head, bytes }))
    }

    /// Keeps the bounds in a corrupt frame, which have a checksum of their own. They tell a
    /// recovery what is missing.
    fn note_end(&mut self, head: Head, offset: usize, bytes: &[u8]) {
        if let Some(record) = frame::unverified_record(bytes, head.salt)
            && record.kind == Kind::Log
            && let Ok(bounds) = records::decode_log(&self.place, record.group, record.bytes)
            && head.frame(bytes).is_none()
        {
            let position = (head.number, offset as u64);
            self.found
                .losses
                .ends
                .insert(record.group, (bounds.last, position));
        }
    }

    /// Replays a segment. Returns its buffer for reuse, unless an incomplete commit still refers to
    /// it.
    fn segment(&mut self, segment: Segment) -> Result<Vec<u8>, StoreError> {
        let (head, bytes, mut offset) = (segment.head, Bytes::from(segment.bytes), HEAD_BYTES);
        while let Some(rest) = bytes.get(offset..) {
            // Skip leftovers of a torn commit. They have the same number as the commit that
            // overwrote it.
            let frame = head
                .frame(rest)
                .filter(|(header, _)| header.commit > self.found.commits);
            let Some((header, body)) = frame else {
                self.note_end(head, offset, rest);
                offset += ALIGNMENT;
                continue;
            };
            let place = FramePosition {
                segment: head.number,
                offset: offset as u64,
                length: header.frame_bytes() as u64,
            };
            offset += header.frame_bytes();
            if header.is_last {
                offset = offset.next_multiple_of(BLOCK_BYTES);
            }
            self.frame(head, place, header, bytes.slice_ref(body))?;
        }
        Ok(bytes.try_into_mut().map(Vec::from).unwrap_or_default())
    }

    fn frame(
        &mut self,
        head: Head,
        place: FramePosition,
        header: Header,
        body: Bytes,
    ) -> Result<(), StoreError> {
        let start = CommitStart::decode(&body);
        if header.commit - 1 > self.found.commits {
            self.lose_commits(place, header.commit, start.as_ref())?;
        }

        // A commit is in one segment, and the frames before its start are those of a torn attempt.
        if start.is_some() || self.open.last().is_some_and(|frame| frame.0 != head) {
            self.open.clear();
        }
        match self.open.last() {
            Some((_, _, last, _)) if last.check == header.previous => {}
            Some(_) => self.start = None,
            None => {
                self.start =
                    start.filter(|_| self.check.is_none_or(|check| check == header.previous));
            }
        }
        self.open.push((head, place, header, body));

        if header.is_last
            && let Some(start) = self.start.take()
        {
            self.found.previous = self.apply_open()?;
            let (end, check) = (
                (place.offset + place.length).next_multiple_of(head.alignment),
                header.check,
            );
            self.found.tail = Some(Tail { head, end, check });
            (self.found.commits, self.found.first_segment) = (header.commit, start.first_segment);
            self.check = Some(check);
        }
        Ok(())
    }

    /// Applies the frames of the open commit, and returns the group of each.
    fn apply_open(&mut self) -> Result<Vec<GroupId>, StoreError> {
        let Replayed { state, losses, .. } = &mut self.found;
        let mut groups = Vec::with_capacity(self.open.len());
        for (head, place, _, body) in self.open.drain(..) {
            let Some(group) = state.apply(&self.place, head, place, &body)? else {
                continue;
            };
            groups.push(group);
            if losses.doubted.contains_key(&group)
                && state
                    .get(group)
                    .is_some_and(|state| state.restated == Some(place))
            {
                losses.doubted.remove(&group);
            }
            // An erased group may begin again with a shorter log.
            if let Some((_, position)) = losses.ends.get(&group)
                && *position < (place.segment, place.offset)
                && state.get(group).is_some_and(GroupState::is_empty)
            {
                losses.ends.remove(&group);
            }
        }
        Ok(groups)
    }

    /// Records a gap. The frame at `place` belongs to `commit`, so all earlier commits were
    /// durable, but some are missing.
    fn lose_commits(
        &mut self,
        place: FramePosition,
        commit: u64,
        start: Option<&CommitStart>,
    ) -> Result<(), StoreError> {
        let first = mem::replace(&mut self.found.commits, commit - 1) + 1;
        let mut intact = self.apply_open()?;
        self.check = None;
        let is_first_frame = place.offset == HEAD_BYTES as u64;
        if first == 1 && is_first_frame && intact.is_empty() {
            return Ok(()); // The log begins here. The last commit tells whether it may.
        }

        let loss = Loss::of_commits(commit - first);
        match start.filter(|_| first == commit - 1) {
            Some(start) => {
                // The intact frames are some of the listed ones, in the same order.
                intact.reverse();
                let is_lost = |group: &&GroupId| intact.pop_if(|next| next == *group).is_none();
                let lost = start.previous.iter().filter(is_lost);
                self.found.losses.doubt(lost.copied(), loss);
                if !intact.is_empty() {
                    self.found.doubt_all(loss);
                }
            }
            None => {
                let named = start.iter().flat_map(|start| &start.previous);
                self.found.losses.doubt(named.copied(), loss);
                self.found.doubt_all(loss);
            }
        }

        let path = segment::path_of(self.directory, place.segment);
        let what = format!(
            "the frames before byte {} (they may be in an earlier segment)",
            place.offset
        );
        let detail = match first == commit - 1 {
            true => format!("commit {first} is corrupt or missing, and later frames are intact"),
            false => format!(
                "the commits {first} to {} are corrupt or missing, and later frames are intact",
                commit - 1
            ),
        };
        let error = StoreError::damaged(path.display().to_string(), what, &detail);

        let segment = place.segment.saturating_sub(u64::from(is_first_frame));
        self.found.note_corruption(segment, error);
        if loss == Loss::Extensive {
            self.found.losses.extensive_in = Some(segment);
        }
        Ok(())
    }
}

impl Losses {
    fn doubt(&mut self, groups: impl Iterator<Item = GroupId>, loss: Loss) {
        for group in groups {
            let known = self.doubted.entry(group).or_default();
            *known = loss.max(*known);
        }
    }
}

impl Replayed {
    /// Notes that commits may be missing at the end of the log.
    pub(super) fn lose_end(&mut self, loss: Loss, error: StoreError) {
        self.doubt_all(loss);
        self.losses.greatest = self.losses.greatest.max(loss);
        self.note_corruption(u64::MAX, error);
    }

    fn doubt_all(&mut self, loss: Loss) {
        let groups = self.state.groups().map(|(group, _)| group);
        self.losses.doubt(groups, loss);
    }

    fn note_corruption(&mut self, segment: u64, error: StoreError) {
        if self
            .corruption
            .as_ref()
            .is_none_or(|(known, _)| *known <= segment)
        {
            self.corruption = Some((segment, error));
        }
    }

    /// The corruption that was found. `place` names the log.
    pub(super) fn take_corruption(&mut self, place: &str) -> Option<StoreError> {
        // A crash may bring back the names of released segments, whose files have been used again.
        let first = self.first_segment;
        let lacks_first = !self.state.segments.contains_key(&first);
        if lacks_first || self.losses.extensive_in >= Some(first) {
            self.losses.greatest = Loss::Extensive;
        }
        if let Some((_, error)) = self
            .corruption
            .take()
            .filter(|(segment, _)| *segment >= first)
        {
            return Some(error);
        }
        if lacks_first {
            let detail = format!("segment {first:016x} is missing, or its header is corrupt");
            return Some(StoreError::damaged(place, "the segments", &detail));
        }
        let incomplete = self.state.groups().filter(|(_, state)| {
            !state.has_whole_log() || state.snapshots.iter().any(|(_, place)| place.is_none())
        });
        let group = incomplete.map(|(group, _)| group).min()?;
        Some(StoreError::damaged(
            place,
            format!("group {group}"),
            &"a part of its data is missing",
        ))
    }
}
