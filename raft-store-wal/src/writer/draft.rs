//! Encodes a lone node's changes as the frames of one commit. The writer seals them when it knows
//! the commit's number and segment.

use raft_core::entry::Entry;
use raft_core::id::{ChainLink, GroupId, LogIndex};
use raft_core::internal::stores::put_log_record;
use raft_core::store::records::StableRecords;
use raft_core::store::{LogBounds, StoreError};

use crate::format::blocks::Blocks;
use crate::format::frame::{self, Kind};
use crate::state::FIRST_GROUP;

/// The changes of a commit, as frames that are not sealed yet.
#[derive(Debug, Default)]
pub(crate) struct Draft {
    pub(crate) frames: Blocks,
    /// One for each frame, in order.
    pub(crate) parts: Vec<DraftFrame>,
    /// The new stable records, if they change.
    pub(crate) stable: Option<StableRecords>,
    /// Whether entries at the beginning of the log are removed.
    pub(crate) purges: bool,
}

/// The content of one frame.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DraftFrame {
    /// The size of the frame.
    pub(crate) length: usize,
    /// The bounds of the log after it, if they change.
    pub(crate) bounds: Option<LogBounds>,
    /// The first entry in it, if there is one.
    pub(crate) first: Option<LogIndex>,
}

/// The size of the entries in one frame, approximately. To read one entry, its whole frame is read.
const FRAME_BYTES: usize = 128 << 10;
/// More than the headers of a frame and its records need.
const OVERHEAD_BYTES: usize = 256;

impl Draft {
    /// Adds new stable records, with their encoded form.
    pub(crate) fn set_stable(
        &mut self,
        place: &str,
        (stable, sealed): (StableRecords, Vec<u8>),
    ) -> Result<(), StoreError> {
        let length = frame::put(self.frames.end(), |out| {
            frame::put_record(out, Kind::Stable, FIRST_GROUP, |out| out.extend(sealed));
        });
        self.stable = Some(stable);
        self.add(place, length, (None, None))
    }

    /// Adds the log's new bounds, and the `entries` appended at its end, if any.
    pub(crate) fn set_log(
        &mut self,
        place: &str,
        bounds: LogBounds,
        mut entries: &[&Entry],
    ) -> Result<(), StoreError> {
        let bytes: usize = entries.iter().map(|entry| entry.record_bytes()).sum();
        let frames = bytes / FRAME_BYTES + 1;
        self.frames.reserve(bytes + frames * OVERHEAD_BYTES);
        loop {
            let (now, later) = entries.split_at(count_that_fits(entries));
            let bounds = LogBounds {
                last: now.last().map_or(bounds.last, |last| last.link()),
                ..bounds
            };
            let length = frame::put(self.frames.end(), |out| {
                put_log(out, FIRST_GROUP, bounds);
                put_entries(out, FIRST_GROUP, now);
            });
            let first = now.first().map(|first| first.index());
            self.add(place, length, (Some(bounds), first))?;
            if later.is_empty() {
                return Ok(());
            }
            entries = later;
        }
    }

    fn add(
        &mut self,
        place: &str,
        length: Option<usize>,
        (bounds, first): (Option<LogBounds>, Option<LogIndex>),
    ) -> Result<(), StoreError> {
        let Some(length) = length else {
            return Err(StoreError::Misuse {
                place: place.to_owned(),
                detail: "an entry of 4 GiB does not fit into a frame".to_owned(),
            });
        };
        self.parts.push(DraftFrame {
            length,
            bounds,
            first,
        });
        Ok(())
    }

    /// The last entry of the log after this, if the bounds change.
    pub(crate) fn last(&self) -> Option<ChainLink> {
        let bounds = self.parts.iter().rev().find_map(|part| part.bounds);
        bounds.map(|bounds| bounds.last)
    }

    /// Whether there are new entries.
    pub(crate) fn has_entries(&self) -> bool {
        self.parts.iter().any(|part| part.first.is_some())
    }
}

pub(crate) fn put_log(out: &mut Vec<u8>, group: GroupId, bounds: LogBounds) {
    frame::put_record(out, Kind::Log, group, |out| {
        put_log_record(out, group, bounds);
    });
}

pub(crate) fn put_entries(out: &mut Vec<u8>, group: GroupId, entries: &[&Entry]) {
    let Some(first) = entries.first() else { return };
    frame::put_record(out, Kind::Entries, group, |out| {
        out.extend_from_slice(&first.index().get().to_le_bytes());
        for entry in entries {
            entry.encode_into(out);
        }
    });
}

/// The number of these entries that fit into one frame. At least one if there are any.
pub(crate) fn count_that_fits(entries: &[&Entry]) -> usize {
    let mut bytes = 0;
    let fit = entries.iter().take_while(|entry| {
        let has_room = bytes < FRAME_BYTES;
        bytes += entry.record_bytes();
        has_room
    });
    fit.count()
}
