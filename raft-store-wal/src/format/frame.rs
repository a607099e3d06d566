//! Frames: the checksummed units in which data is written to a segment. A frame is valid only if it
//! is complete.
//!
//! ```text
//! magic 4 | length 4 | commit 8 | salt 8 | last of its commit 4 | previous 4 | checksum of the body 4 | checksum of the header 4
//! body: records, each: kind 4 | length 4 | group 8 | bytes
//! ```
//!
//! `previous` is the header checksum of the preceding frame, also across segments. So a leftover
//! frame of a torn commit is never mistaken for part of the commit that overwrote it.
//!
//! Frames begin at multiples of 8. Numbers are little-endian.

use raft_core::id::GroupId;

/// The size of a frame's header.
pub(crate) const HEADER_BYTES: usize = 40;
/// Every frame begins at a multiple of this.
pub(crate) const ALIGNMENT: usize = 8;
const MAGIC: u32 = u32::from_le_bytes(*b"rwF1");
const LENGTH_AT: usize = 4;
const COMMIT_AT: usize = 8;
const SALT_AT: usize = 16;
const IS_LAST_AT: usize = 24;
const PREVIOUS_AT: usize = 28;
const BODY_CHECK_AT: usize = 32;
const CHECKED_BYTES: usize = HEADER_BYTES - 4;
const RECORD_HEADER_BYTES: usize = 16;

/// A header with a valid checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Header {
    /// The size of the body, in bytes.
    pub(crate) length: usize,
    /// The number of the commit that the frame belongs to.
    pub(crate) commit: u64,
    /// Whether it is the last frame of that commit. A commit counts only if all its frames are
    /// there.
    pub(crate) is_last: bool,
    /// Distinguishes the frames of a segment from older ones that its file held before.
    pub(crate) salt: u64,
    /// The [`Header::check`] of the frame before.
    pub(crate) previous: u32,
    /// The checksum of this header. It also covers the checksum of the body.
    pub(crate) check: u32,
    body_check: u32,
}

/// The values that mark a frame as part of a commit and a segment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Mark {
    pub(crate) commit: u64,
    pub(crate) is_last: bool,
    pub(crate) salt: u64,
    pub(crate) previous: u32,
}

/// The content of a record. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// The bounds of a group's log after this frame ([`raft_core::store::records::encode_log`]).
    Log = 1,
    /// The records of consecutive entries, which are the end of the log after this frame.
    Entries = 2,
    /// All stable records of a group ([`raft_core::store::records::encode_stable`]).
    Stable = 3,
    /// The group was removed. Has no bytes.
    Removal = 4,
    /// In a host's log: the frame is a restatement, which repeats the group's whole state. The
    /// bytes list the group's snapshots in the log.
    State = 5,
    /// In a host's log: the group's record in the catalog.
    Catalog = 6,
    /// In a host's log: a small snapshot.
    Snapshot = 7,
    /// In a host's log: the named snapshot was removed.
    SnapshotRemoval = 8,
    /// In a host's log: begins a commit. Names the first needed segment, and the groups of the
    /// previous commit.
    Commit = 9,
}

/// A record of a frame's body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    pub(crate) kind: Kind,
    pub(crate) group: GroupId,
    pub(crate) bytes: &'a [u8],
    /// The position of `bytes` in the body.
    pub(crate) at: usize,
}

impl Header {
    /// The header at the beginning of `bytes`, if it is intact.
    pub(crate) fn parse(bytes: &[u8]) -> Option<Self> {
        let (checked, rest) = bytes.get(..HEADER_BYTES)?.split_at_checked(CHECKED_BYTES)?;
        let expected = u32::from_le_bytes(*rest.first_chunk()?);
        let mut fields = Fields(checked);
        if fields.u32()? != MAGIC || crc32c::crc32c(checked) != expected {
            return None;
        }
        let length = fields.u32()? as usize;
        Some(Self {
            length,
            commit: fields.u64()?,
            salt: fields.u64()?,
            is_last: fields.u32()? != 0,
            previous: fields.u32()?,
            body_check: fields.u32()?,
            check: expected,
        })
    }

    /// The body size of a frame from [`put`], sealed or not.
    pub(crate) fn unsealed_length(frame: &[u8]) -> Option<usize> {
        Some(Fields(frame.get(LENGTH_AT..)?).u32()? as usize)
    }

    /// The body, if the whole frame is there and intact. `bytes` begins with the frame.
    pub(crate) fn body<'a>(&self, bytes: &'a [u8]) -> Option<&'a [u8]> {
        let frame = bytes.get(..self.frame_bytes())?;
        let body = frame.get(HEADER_BYTES..HEADER_BYTES + self.length)?;
        (crc32c::crc32c(body) == self.body_check).then_some(body)
    }

    /// The size of the whole frame, including the padding before the next one.
    pub(crate) fn frame_bytes(&self) -> usize {
        (HEADER_BYTES + self.length).next_multiple_of(ALIGNMENT)
    }
}

/// Appends a frame to `out`, padded to a multiple of [`ALIGNMENT`]. `write` appends the records.
/// The frame counts only after [`seal`]. Returns its size. If the body has 4 GiB or more, returns
/// `None` and leaves `out` as it was.
pub(crate) fn put(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) -> Option<usize> {
    let start = out.len();
    out.resize(start + HEADER_BYTES, 0);
    write(out);
    let body = out.get(start + HEADER_BYTES..).unwrap_or_default();
    let body_check = crc32c::crc32c(body);
    let Ok(length) = u32::try_from(body.len()) else {
        out.truncate(start);
        return None;
    };
    out.resize(start + (out.len() - start).next_multiple_of(ALIGNMENT), 0);
    let frame = out.get_mut(start..).unwrap_or_default();
    set(frame, 0, &MAGIC.to_le_bytes());
    set(frame, LENGTH_AT, &length.to_le_bytes());
    set(frame, BODY_CHECK_AT, &body_check.to_le_bytes());
    Some(frame.len())
}

/// Marks a frame as part of a commit and a segment. Returns its [`Header::check`].
pub(crate) fn seal(frame: &mut [u8], mark: Mark) -> u32 {
    set(frame, COMMIT_AT, &mark.commit.to_le_bytes());
    set(frame, SALT_AT, &mark.salt.to_le_bytes());
    set(frame, IS_LAST_AT, &u32::from(mark.is_last).to_le_bytes());
    set(frame, PREVIOUS_AT, &mark.previous.to_le_bytes());
    let check = crc32c::crc32c(frame.get(..CHECKED_BYTES).unwrap_or_default());
    set(frame, CHECKED_BYTES, &check.to_le_bytes());
    check
}

fn set(frame: &mut [u8], at: usize, bytes: &[u8]) {
    if let Some(place) = frame.get_mut(at..at + bytes.len()) {
        place.copy_from_slice(bytes);
    }
}

/// Appends a record to the body of a frame. `write` appends its bytes.
pub(crate) fn put_record(
    out: &mut Vec<u8>,
    kind: Kind,
    group: GroupId,
    write: impl FnOnce(&mut Vec<u8>),
) {
    out.extend_from_slice(&(kind as u32).to_le_bytes());
    let length_at = out.len();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(&group.get().to_le_bytes());
    let start = out.len();
    write(out);
    // A frame of 4 GiB is rejected as a whole.
    let length = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    if let Some(place) = out.get_mut(length_at..length_at + 4) {
        place.copy_from_slice(&length.to_le_bytes());
    }
}

/// The records of a body. `None` if it does not consist of complete records of known kinds. Since
/// its checksum is valid, such a body was written by a different release.
pub(crate) fn records(body: &[u8]) -> Option<Vec<Record<'_>>> {
    each_record(body).collect()
}

/// As [`records`], one at a time. The last item is `None` if the rest of the body is not a record.
pub(crate) fn each_record(body: &[u8]) -> impl Iterator<Item = Option<Record<'_>>> + Clone {
    let mut left = body;
    std::iter::from_fn(move || {
        let bytes = Some(std::mem::take(&mut left)).filter(|rest| !rest.is_empty())?;
        let found = first_record(bytes, body.len() - bytes.len());
        left = found.map(|(_, rest)| rest).unwrap_or_default();
        Some(found.map(|(record, _)| record))
    })
}

/// The first record of a frame with this salt at the beginning of `bytes`. No checksum is verified.
pub(crate) fn unverified_record(bytes: &[u8], salt: u64) -> Option<Record<'_>> {
    if Fields(bytes.get(SALT_AT..)?).u64()? != salt {
        return None;
    }
    first_record(bytes.get(HEADER_BYTES..)?, 0).map(|(record, _)| record)
}

/// The record that begins at position `start` of its body, and the bytes after it.
fn first_record(bytes: &[u8], start: usize) -> Option<(Record<'_>, &[u8])> {
    let (header, rest) = bytes.split_at_checked(RECORD_HEADER_BYTES)?;
    let mut fields = Fields(header);
    let kind = Kind::from_number(fields.u32()?)?;
    let (bytes, rest) = rest.split_at_checked(fields.u32()? as usize)?;
    let record = Record {
        kind,
        group: GroupId::new(fields.u64()?),
        bytes,
        at: start + RECORD_HEADER_BYTES,
    };
    Some((record, rest))
}

impl Kind {
    fn from_number(number: u32) -> Option<Self> {
        let all = [
            Self::Log,
            Self::Entries,
            Self::Stable,
            Self::Removal,
            Self::State,
            Self::Catalog,
            Self::Snapshot,
            Self::SnapshotRemoval,
            Self::Commit,
        ];
        all.into_iter().find(|kind| *kind as u32 == number)
    }
}

/// Reads numbers from the front of the bytes.
pub(crate) struct Fields<'a>(pub(crate) &'a [u8]);

impl Fields<'_> {
    pub(crate) fn u32(&mut self) -> Option<u32> {
        self.take().map(u32::from_le_bytes)
    }

    pub(crate) fn u64(&mut self) -> Option<u64> {
        self.take().map(u64::from_le_bytes)
    }

    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (field, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*field)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame() -> Vec<u8> {
        let mut bytes = Vec::new();
        let mark = Mark {
            commit: 7,
            is_last: true,
            salt: 99,
            previous: 5,
        };
        let put = put(&mut bytes, |body| {
            put_record(body, Kind::Log, GroupId::new(3), |out| {
                out.extend_from_slice(b"bounds");
            });
            put_record(body, Kind::Stable, GroupId::new(4), |_| {});
        });
        assert_eq!(put, Some(bytes.len()));
        assert_eq!(Header::parse(&bytes), None, "it is not sealed");
        let check = seal(&mut bytes, mark);
        assert_eq!(
            Header::parse(&bytes).map(|header| header.check),
            Some(check)
        );
        bytes
    }

    #[test]
    fn what_was_written_is_read_back() {
        let bytes = frame();
        let header = Header::parse(&bytes).unwrap();
        assert_eq!((header.commit, header.is_last), (7, true));
        assert_eq!((header.salt, header.previous), (99, 5));
        assert_eq!(header.frame_bytes(), bytes.len());
        let records = records(header.body(&bytes).unwrap()).unwrap();
        let found: Vec<_> = records
            .iter()
            .map(|record| (record.kind, record.group.get(), record.bytes))
            .collect();
        assert_eq!(
            found,
            [(Kind::Log, 3, &b"bounds"[..]), (Kind::Stable, 4, &b""[..])]
        );
    }

    #[test]
    fn every_altered_byte_is_noticed() {
        let whole = frame();
        for at in 0..HEADER_BYTES + 38 {
            let mut bytes = whole.clone();
            bytes[at] ^= 1;
            let body =
                Header::parse(&bytes).and_then(|header| header.body(&bytes).map(<[u8]>::len));
            assert_eq!(body, None, "byte {at}");
        }
        for length in 0..whole.len() {
            let cut = &whole[..length];
            assert_eq!(
                Header::parse(cut).and_then(|header| header.body(cut)),
                None,
                "{length}"
            );
        }
    }
}
