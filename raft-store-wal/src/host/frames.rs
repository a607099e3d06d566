//! Encodes and decodes the frames of a host's log.
//!
//! Each frame belongs to one group, and each commit begins with a [`CommitStart`] frame. A
//! [`Restatement`] repeats a group's state in a newer segment, so that older segments can be
//! released.

use raft_core::codec;
use raft_core::entry::Entry;
use raft_core::id::{GroupId, LogId, LogIndex, Term};
use raft_core::snapshot::SnapshotMeta;
use raft_core::store::{LogBounds, StoreError};

use crate::format::blocks::{BLOCK_BYTES, Blocks};
use crate::format::frame::{self, Fields, Kind};
use crate::state::FIRST_GROUP;
use crate::writer::draft::{count_that_fits, put_entries, put_log};

/// Encoded frames that wait for a commit, which will seal them.
#[derive(Debug, Default)]
pub(super) struct Frames {
    bytes: Vec<u8>,
    /// The group and the size of each frame.
    parts: Vec<(GroupId, usize)>,
    /// Whether the frames contain entries or snapshots. Such a commit must not use the last free
    /// space, which is reserved for votes and purges.
    pub(super) has_data: bool,
}

/// Everything about a group except its entries and the data of its snapshots.
#[derive(Debug, Default)]
pub(super) struct Restatement<'a> {
    pub(super) bounds: LogBounds,
    /// The encoded stable records; empty if there are none.
    pub(super) stable: &'a [u8],
    /// The record in the catalog; empty if there is none.
    pub(super) record: &'a [u8],
    pub(super) snapshots: Vec<LogId>,
}

/// The first frame of each commit.
#[derive(Debug)]
pub(super) struct CommitStart {
    /// The oldest segment that is still needed. With it, a replay can tell a lost segment from a
    /// released one.
    pub(super) first_segment: u64,
    /// The group of each frame of the previous commit, after its first. With it, a replay can tell
    /// which group a corrupt frame belonged to.
    pub(super) previous: Vec<GroupId>,
}

const KEPT_BYTES_MAX: usize = 2 << 20;
const ID_BYTES: usize = 16;
const SNAPSHOT: &str = "snapshot description";

impl Frames {
    pub(super) fn len(&self) -> usize {
        self.bytes.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.parts.is_empty()
    }

    /// Clears the frames. Keeps the allocation unless it is large.
    pub(super) fn emptied(mut self) -> Self {
        if self.bytes.capacity() > KEPT_BYTES_MAX {
            return Self::default();
        }
        self.bytes.clear();
        self.parts.clear();
        self.has_data = false;
        self
    }

    /// Adds a frame with one record.
    pub(super) fn record(
        &mut self,
        group: GroupId,
        kind: Kind,
        bytes: &[u8],
    ) -> Result<(), StoreError> {
        self.has_data |= kind == Kind::Snapshot;
        self.frame(group, |out| put(out, kind, group, bytes))
    }

    /// Adds the log's new bounds, and the `entries` appended at its end, if any.
    pub(super) fn log<'a>(
        &mut self,
        group: GroupId,
        bounds: LogBounds,
        mut entries: impl Iterator<Item = &'a Entry>,
    ) -> Result<(), StoreError> {
        let Some(first) = entries.next() else {
            return self.frame(group, |out| put_log(out, group, bounds));
        };
        // Among many groups most writes have one entry, which needs no vector.
        let Some(second) = entries.next() else {
            return self.entries(group, Some(bounds), &[first]);
        };

        let all: Vec<&Entry> = [first, second].into_iter().chain(entries).collect();
        self.entries(group, Some(bounds), &all)
    }

    /// Adds entries. Without `bounds` they are copies of existing entries, which only move in the
    /// log.
    pub(super) fn entries(
        &mut self,
        group: GroupId,
        bounds: Option<LogBounds>,
        mut entries: &[&Entry],
    ) -> Result<(), StoreError> {
        while let (now @ [.., last], later) = entries.split_at(count_that_fits(entries)) {
            self.has_data = true;
            self.frame(group, |out| {
                if let Some(bounds) = bounds {
                    let last = last.link();
                    put_log(out, group, LogBounds { last, ..bounds });
                }
                put_entries(out, group, now);
            })?;
            entries = later;
        }
        Ok(())
    }

    pub(super) fn restate(
        &mut self,
        group: GroupId,
        state: &Restatement<'_>,
    ) -> Result<(), StoreError> {
        self.frame(group, |out| {
            frame::put_record(out, Kind::State, group, |out| {
                out.extend(state.snapshots.iter().flat_map(|id| encode_id(*id)));
            });
            put_log(out, group, state.bounds);
            for (kind, bytes) in [(Kind::Stable, state.stable), (Kind::Catalog, state.record)] {
                if !bytes.is_empty() {
                    put(out, kind, group, bytes);
                }
            }
        })
    }

    fn frame(
        &mut self,
        group: GroupId,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), StoreError> {
        let length = frame::put(&mut self.bytes, write).ok_or_else(|| StoreError::Misuse {
            place: format!("the log of group {group}"),
            detail: "an entry of 4 GiB does not fit into a frame".to_owned(),
        })?;
        self.parts.push((group, length));
        Ok(())
    }
}

impl CommitStart {
    /// The body of its frame.
    pub(super) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        frame::put_record(&mut body, Kind::Commit, FIRST_GROUP, |out| {
            out.extend(self.first_segment.to_le_bytes());
            out.extend(
                self.previous
                    .iter()
                    .flat_map(|group| group.get().to_le_bytes()),
            );
        });
        body
    }

    /// `None` if the body is that of a different frame.
    pub(super) fn decode(body: &[u8]) -> Option<Self> {
        if Fields(body).u32()? != Kind::Commit as u32 {
            return None;
        }
        let mut fields = Fields(frame::records(body)?.first()?.bytes);
        let first_segment = fields.u64()?;
        let previous = std::iter::from_fn(|| fields.u64().map(GroupId::new)).collect();
        Some(Self {
            first_segment,
            previous,
        })
    }

    /// The size of a commit of this frame and `frames`.
    pub(super) fn commit_bytes(&self, frames: &Frames) -> u64 {
        let bytes = frame::HEADER_BYTES + self.encode().len() + frames.len();
        bytes.next_multiple_of(BLOCK_BYTES) as u64
    }

    /// Assembles a commit from this frame and `others`. Returns its blocks and the size of each
    /// frame. Afterwards `self` is the start of the next commit, and lists this commit's groups.
    pub(super) fn join(&mut self, others: &[&Frames]) -> Result<(Blocks, Vec<usize>), StoreError> {
        let mut own = Frames::default();
        own.frame(FIRST_GROUP, |out| out.extend(self.encode()))?;
        let all = || std::iter::once(&own).chain(others.iter().copied());
        let mut blocks = Blocks::default();
        blocks.reserve(all().map(Frames::len).sum());
        all().for_each(|frames| blocks.end().extend_from_slice(&frames.bytes));
        blocks.fill_block();
        let parts = || all().flat_map(|frames| &frames.parts);
        self.previous = parts().skip(1).map(|(group, _)| *group).collect();
        Ok((blocks, parts().map(|(_, length)| *length).collect()))
    }
}

fn put(out: &mut Vec<u8>, kind: Kind, group: GroupId, bytes: &[u8]) {
    frame::put_record(out, kind, group, |out| out.extend_from_slice(bytes));
}

/// The name of a snapshot in the log.
pub(super) fn encode_id(id: LogId) -> Vec<u8> {
    [id.index.get(), id.term.get()]
        .map(u64::to_le_bytes)
        .concat()
}

/// The names of snapshots at the beginning of `bytes`.
pub(super) fn ids(bytes: &[u8]) -> impl Iterator<Item = LogId> {
    let mut fields = Fields(bytes);
    std::iter::from_fn(move || {
        let index = LogIndex::new(fields.u64()?);
        Some(LogId::new(Term::new(fields.u64()?), index))
    })
}

/// The bytes of a [`Kind::Snapshot`] record.
pub(super) fn encode_snapshot(
    place: &str,
    meta: &SnapshotMeta,
    data: &[u8],
) -> Result<Vec<u8>, StoreError> {
    let described = codec::encode(SNAPSHOT, meta).map_err(|error| StoreError::Misuse {
        place: place.to_owned(),
        detail: error.to_string(),
    })?;
    let length = (described.len() as u64).to_le_bytes();
    Ok([&encode_id(meta.id())[..], &length, &described, data].concat())
}

/// The description and the data in a [`Kind::Snapshot`] record. `None` if they do not fit together.
pub(super) fn decode_snapshot(bytes: &[u8]) -> Option<(SnapshotMeta, &[u8])> {
    let mut fields = Fields(bytes.get(ID_BYTES..)?);
    let length = usize::try_from(fields.u64()?).ok()?;
    let (described, data) = fields.0.split_at_checked(length)?;
    let meta: SnapshotMeta = codec::decode(SNAPSHOT, described).ok()?;
    let fits = ids(bytes).next() == Some(meta.id()) && meta.size == data.len() as u64;
    fits.then_some((meta, data))
}
