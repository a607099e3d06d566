//! Replays a lone node's log at the start, to compute its state.
//!
//! A crash may tear the last commit, which was then never acknowledged and is dropped. A gap
//! anywhere else is corruption. The replay tells them apart by looking for intact frames of later
//! commits.

use std::path::Path;

use raft_core::id::{GroupId, LogIndex};
use raft_core::store::StoreError;
use raft_core::store::records::{self, StableRecords};

use crate::format::frame::{self, Kind};
use crate::format::segment::{self, HEAD_BYTES, Head, Segment};
use crate::state::{FIRST_GROUP, FramePosition, GroupState, LoneLogState};

/// The state of the log as it was found.
#[derive(Debug)]
pub(crate) struct Replayed {
    pub(crate) state: LoneLogState,
    /// The number of commits that the store has had.
    pub(crate) commits: u64,
    /// The newest segment, and the end of its last complete commit.
    pub(crate) head: Head,
    pub(crate) end: u64,
    /// The [`frame::Header::check`] of the last frame of that commit.
    pub(crate) check: u32,
}

/// Reads and verifies every frame in `directory`, and changes nothing.
///
/// A commit counts if all its frames are there. An incomplete commit is the end of the log if no
/// later one had become durable: a crash has cut it off, and it was never acknowledged.
pub(crate) fn replay(directory: &Path) -> Result<Replayed, StoreError> {
    let chain = chain(directory)?;
    let mut found: Option<Replayed> = None;
    let mut memory = Vec::new();
    for (position, number) in chain.iter().enumerate() {
        let segment = read(directory, *number, memory)?;
        let place = segment.path.display().to_string();
        if let Some(before) = &found {
            check_whole(directory, before, &segment)?;
        }
        let begun = begin(&segment, found, &place)?;
        let is_newest = position + 1 == chain.len();
        found = Some(go_on(&segment, begun, is_newest, &place)?);
        memory = segment.bytes;
    }

    let place = directory.display().to_string();
    let found =
        found.ok_or_else(|| StoreError::damaged(&place, "the log", &"it has no segments"))?;

    let gaps =
        |(_, group): (GroupId, &GroupState)| group.log.index.first_gap(group.log.bounds.range());
    let Some(gap) = found.state.groups().find_map(gaps) else {
        return Ok(found);
    };
    let detail = format!(
        "the segment with the entries {} to {} is missing, or its header is corrupt",
        gap.start,
        gap.end.previous()
    );
    Err(StoreError::damaged(place, "the segments", &detail))
}

/// Checks that the segment before `next` is complete. A segment is begun only after everything
/// before it has become durable, so a missing part is corruption.
fn check_whole(directory: &Path, before: &Replayed, next: &Segment) -> Result<(), StoreError> {
    let Some((header, body)) = next.frame(HEAD_BYTES) else {
        return Ok(()); // The caller reports the error.
    };
    if header.commit <= before.commits {
        return Ok(());
    }
    let place = segment::path_of(directory, before.head.number);
    let place = place.display().to_string();
    Err(stored_and_lost(&place, before.end, before, body))
}

/// The error for a frame at `offset` that was stored and is not intact. `later` is the body of an
/// intact frame after it.
fn stored_and_lost(place: &str, offset: u64, found: &Replayed, later: &[u8]) -> StoreError {
    let lost = found.commits.saturating_add(1);
    let entries = last_in(later).map_or(String::new(), |(group, reached)| {
        let first = found
            .state
            .of(group, |group| group.log.bounds.last.id.index.next());
        match reached >= first {
            true => format!(", and with it some of the entries {first} to {reached}"),
            false => String::new(),
        }
    });
    let detail =
        format!("it is corrupt, and later frames are intact: commit {lost} is lost{entries}");
    StoreError::damaged(place, format!("the frame at byte {offset}"), &detail)
}

/// The last entry of a group's log after the frame with this body.
fn last_in(body: &[u8]) -> Option<(GroupId, LogIndex)> {
    let found = frame::records(body)?;
    let log = found.iter().find(|record| record.kind == Kind::Log)?;
    let bounds = records::decode_log("", log.group, log.bytes).ok()?;
    Some((log.group, bounds.last.id.index))
}

/// The newest segment and the unbroken sequence before it. Segments before a gap were released, and
/// a crash has restored their names.
fn chain(directory: &Path) -> Result<Vec<u64>, StoreError> {
    let mut chain: Vec<u64> = Vec::new();
    for number in segment::list(directory)?.into_iter().rev() {
        let is_next = chain.last().is_none_or(|newer| *newer == number + 1);
        if !is_next || (!chain.is_empty() && Head::at(directory, number)?.is_none()) {
            break;
        }
        chain.push(number);
    }
    chain.reverse();
    Ok(chain)
}

fn read(directory: &Path, number: u64, memory: Vec<u8>) -> Result<Segment, StoreError> {
    let corrupt = || {
        let place = segment::path_of(directory, number).display().to_string();
        StoreError::damaged(place, "the header", &"it belongs to a different segment")
    };
    Segment::read(directory, number, memory)?.ok_or_else(corrupt)
}

/// Applies the first frame of a segment, which holds the state after all earlier segments. The
/// oldest segment sets the state, and later ones must agree with it.
fn begin(segment: &Segment, before: Option<Replayed>, place: &str) -> Result<Replayed, StoreError> {
    let corrupt = |detail: &str| StoreError::damaged(place, "the first frame", &detail);
    let Some((header, body)) = segment.frame(HEAD_BYTES) else {
        return Err(corrupt("it fails its integrity check"));
    };
    // Readers skip the gap before the next commit only after a last frame.
    if !header.is_last {
        return Err(corrupt("it does not end a commit"));
    }

    let end = (HEAD_BYTES + header.frame_bytes()) as u64;
    let end = end.next_multiple_of(segment.head.alignment);
    let mut state = LoneLogState::new(StableRecords::new());
    state.apply(
        place,
        body,
        FramePosition::of(segment, HEAD_BYTES, header.frame_bytes()),
    )?;

    if let Some(before) = before {
        let is_next = before.check == header.previous && before.commits == header.commit;
        let is_same = is_next && before.head.store == segment.head.store;
        if !is_same || !before.state.agrees_with(&state) {
            return Err(corrupt("it does not continue the previous segment"));
        }
        state = before.state;
    }

    Ok(Replayed {
        state,
        commits: header.commit,
        head: segment.head,
        end,
        check: header.check,
    })
}

/// Applies the commits of a segment.
fn go_on(
    segment: &Segment,
    mut found: Replayed,
    is_newest: bool,
    place: &str,
) -> Result<Replayed, StoreError> {
    let mut offset = usize::try_from(found.end).unwrap_or(usize::MAX);
    let mut unfinished = Vec::new();
    let mut check = found.check;
    while let Some((header, body)) = segment.frame(offset) {
        if Some(header.commit) != found.commits.checked_add(1) || header.previous != check {
            break;
        }

        check = header.check;
        unfinished.push((
            body,
            FramePosition::of(segment, offset, header.frame_bytes()),
        ));
        offset += header.frame_bytes();
        if header.is_last {
            for (body, at) in unfinished.drain(..) {
                found.state.apply(place, body, at)?;
            }
            found.commits += 1;
            found.end = (offset as u64).next_multiple_of(segment.head.alignment);
            found.check = check;
            offset = usize::try_from(found.end).unwrap_or(usize::MAX);
        }
    }

    // The end of an older segment is checked when the next segment is read.
    let torn = found.commits.saturating_add(1);
    if is_newest && let Some(later) = segment.last_frame_after(offset, torn) {
        return Err(stored_and_lost(place, offset as u64, &found, later));
    }
    Ok(found)
}

/// The stable records that can still be read from a corrupt log: those of the newest intact frame
/// with any.
pub(crate) fn salvage_stable(directory: &Path) -> Result<StableRecords, StoreError> {
    for number in segment::list(directory)?.into_iter().rev() {
        let Some(segment) = Segment::read(directory, number, Vec::new())? else {
            continue;
        };
        let frames = (HEAD_BYTES..segment.bytes.len()).step_by(frame::ALIGNMENT);
        let newest = frames
            .filter_map(|offset| segment.frame(offset))
            .filter_map(|(header, body)| Some((header.commit, stable_in(body, FIRST_GROUP)?)))
            .max_by_key(|(commit, _)| *commit);
        if let Some((_, records)) = newest {
            return Ok(records);
        }
    }
    Ok(StableRecords::new())
}

fn stable_in(body: &[u8], group: GroupId) -> Option<StableRecords> {
    let found = frame::records(body)?;
    let stable = found
        .iter()
        .find(|record| record.kind == Kind::Stable && record.group == group)?;
    records::decode_stable("", group, stable.bytes).ok()
}

impl FramePosition {
    fn of(segment: &Segment, offset: usize, length: usize) -> Self {
        Self {
            segment: segment.head.number,
            offset: offset as u64,
            length: length as u64,
        }
    }
}
