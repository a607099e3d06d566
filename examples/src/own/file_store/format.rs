//! The file's format: a header, then frames.
//!
//! ```text
//! header: | "raftfile" (8) | commits before the first frame (8) | crc32c (4) |
//! frame:  | length of the body (4) | number of the commit (8) | crc32c (4) | body |
//! body:   | 1 | purged link (20) | last link (20) | records of the new entries |
//!         | 2 | all stable records, by raft_core::codec |
//! link:   | index (8) | term (8) | checksum (4) |
//! ```
//!
//! All numbers are little-endian. A frame's checksum covers everything else in it.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, Bytes};
use crc32c::{crc32c, crc32c_append};
use raft_core::codec;
use raft_core::entry::{Entry, RecordError};
use raft_core::id::{ChainLink, LogId, LogIndex, Term};
use raft_core::store::{LogBounds, StoreError};

/// The content of a frame.
pub(super) enum Commit {
    /// The log's bounds after the commit, and its new last entries.
    Log(LogBounds, Vec<Entry>),
    /// All stable records, by the names of their keys.
    Stable(BTreeMap<String, Vec<u8>>),
}

pub(super) fn header(commits: u64) -> Vec<u8> {
    let mut header = b"raftfile".to_vec();
    header.put_u64_le(commits);
    header.put_u32_le(crc32c(&header));
    header
}

/// The number of commits before the first frame, and the bytes after the header. `None` if it is not intact.
pub(super) fn read_header(file: &[u8]) -> Option<(u64, &[u8])> {
    let commits = file.get(8..)?.try_get_u64_le().ok()?;
    Some((commits, file.strip_prefix(header(commits).as_slice())?))
}

/// The body of the frame at the front of `bytes`, and the bytes after it. `None` unless the frame is
/// intact and its number is `wanted`.
pub(super) fn read_frame(bytes: &[u8], wanted: impl Fn(u64) -> bool) -> Option<(&[u8], &[u8])> {
    let (prefix, rest) = bytes.split_at_checked(16)?;
    let mut fields = prefix;
    let (length, number) = (fields.get_u32_le(), fields.get_u64_le());
    let (body, rest) = rest.split_at_checked(length as usize)?;
    let is_it =
        wanted(number) && fields.get_u32_le() == crc32c_append(crc32c(prefix.get(..12)?), body);
    is_it.then_some((body, rest))
}

impl Commit {
    /// The frame of the commit with this number. `place` names the file in errors.
    pub(super) fn frame(&self, number: u64, place: &str) -> Result<Vec<u8>, StoreError> {
        let misuse = |detail: String| StoreError::Misuse {
            place: place.to_owned(),
            detail,
        };

        let mut body = Vec::new();
        match self {
            Self::Log(bounds, entries) => {
                body.put_u8(KIND_LOG);
                for link in [bounds.purged, bounds.last] {
                    body.put_u64_le(link.id.index.get());
                    body.put_u64_le(link.id.term.get());
                    body.put_u32_le(link.checksum);
                }
                for entry in entries {
                    entry.encode_into(&mut body);
                }
            }
            Self::Stable(records) => {
                body.put_u8(KIND_STABLE);
                let encoded = codec::encode("stable records", records);
                body.extend(encoded.map_err(|error| misuse(error.to_string()))?);
            }
        }

        let length = u32::try_from(body.len());
        let mut frame = Vec::new();
        frame.put_u32_le(length.map_err(|_| misuse("one commit is larger than 4 GiB".into()))?);
        frame.put_u64_le(number);
        frame.put_u32_le(crc32c_append(crc32c(&frame), &body));
        frame.extend(body);
        Ok(frame)
    }

    /// Decodes the body of an intact frame. `place` and `name` name the file and the commit in errors.
    pub(super) fn decode(body: &[u8], place: &str, name: &str) -> Result<Self, StoreError> {
        let corrupt = |detail: String| StoreError::damaged(place, name, &detail);

        match body.split_first() {
            Some((&KIND_LOG, mut rest)) => {
                let links = read_link(&mut rest).zip(read_link(&mut rest));
                let (purged, last) = links.ok_or_else(|| corrupt("it has no bounds".into()))?;
                let (mut records, mut entries) = (Bytes::copy_from_slice(rest), Vec::new());
                while !records.is_empty() {
                    let entry = Entry::take(&mut records);
                    entries.push(entry.map_err(|error| match error {
                        RecordError::Unknown { id, .. } | RecordError::Restoration { id } => {
                            StoreError::Format {
                                place: format!("{place}, {name}"),
                                found: format!("of a later build in entry {id}"),
                                known: "only earlier kinds of entries".to_owned(),
                            }
                        }
                        _ => corrupt(error.to_string()),
                    })?);
                }
                Ok(Self::Log(LogBounds { purged, last }, entries))
            }
            Some((&KIND_STABLE, encoded)) => codec::decode("stable records", encoded)
                .map(Self::Stable)
                .map_err(|error| corrupt(error.to_string())),
            _ => Err(StoreError::Format {
                place: format!("{place}, {name}"),
                found: body.first().map_or("nothing".to_owned(), u8::to_string),
                known: "commits of kind 1 and 2".to_owned(),
            }),
        }
    }
}

fn read_link(bytes: &mut &[u8]) -> Option<ChainLink> {
    let index = LogIndex::new(bytes.try_get_u64_le().ok()?);
    let id = LogId::new(Term::new(bytes.try_get_u64_le().ok()?), index);
    let checksum = bytes.try_get_u32_le().ok()?;
    Some(ChainLink { id, checksum })
}

const KIND_LOG: u8 = 1;
const KIND_STABLE: u8 = 2;
