//! Frames: how a byte stream is split into messages, with a size limit and a checksum for each.

use bytes::{Bytes, BytesMut};
use serde::de::DeserializeOwned;

use crate::codec::{self, CONTROL_BYTES_MAX, CodecError};
use crate::entry::RecordError;
use crate::id::GroupId;

/// The first bytes of every frame.
pub const MAGIC: [u8; 4] = *b"rft\x9e";
/// The layout that this build writes, and the only one it reads.
pub const FRAME_VERSION: u8 = 1;
/// The size of a frame's header.
pub const FRAME_HEADER_BYTES: usize = CHECK_AT + 4;

const VERSION_AT: usize = 4;
const KIND_AT: usize = VERSION_AT + 1;
const FLAGS_AT: usize = KIND_AT + 1;
const GROUP_AT: usize = FLAGS_AT + 2;
const CONTROL_AT: usize = GROUP_AT + 8;
const TAIL_AT: usize = CONTROL_AT + 4;
const CHECK_AT: usize = TAIL_AT + 4;

#[expect(clippy::cast_possible_truncation, reason = "asserted below to fit")]
const CONTROL_LENGTH_MAX: u32 = CONTROL_BYTES_MAX as u32;
const _: () = assert!(CONTROL_LENGTH_MAX as usize == CONTROL_BYTES_MAX);

/// The largest amount of memory that a reader reserves for data that has not arrived, whatever size
/// a frame announces. More is reserved only as data arrive.
const AHEAD_BYTES_MAX: usize = 2 << 20;

/// The kind of a frame. The numbers are part of the format.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum FrameKind {
    /// A kind that a later build has added. Ignore such a frame.
    Unknown = 0,
    /// Introduces the sender: the first frame in each direction ([`super::Hello`]).
    Hello = 1,
    /// Tells why the connection ends ([`super::Refusal`]).
    Refusal = 2,
    /// A [`crate::message::Message`].
    Message = 3,
    /// A keepalive. Empty.
    #[doc(alias = "keepalive")]
    Ping = 4,
    /// Begins a snapshot ([`super::SnapshotOffer`]).
    SnapshotOffer = 5,
    /// A part of a snapshot ([`super::SnapshotChunk`]).
    SnapshotChunk = 6,
    /// The snapshot was sent completely. Empty.
    SnapshotEnd = 7,
    /// Whether the snapshot is durable at the receiver ([`super::SnapshotOutcome`]).
    SnapshotOutcome = 8,
    /// The part of the snapshot that the receiver has ([`crate::snapshot::ContentDigest`]). It
    /// answers the offer, and is repeated from time to time to show progress.
    SnapshotKept = 9,
    /// Between hosts: a message with the recovery epoch of its sender ([`Frame::envelope`]).
    Envelope = 10,
    /// Between hosts: a message that concerns no single group ([`Frame::host_message`]).
    HostMessage = 11,
    /// Between hosts: a small snapshot in one frame.
    WholeSnapshot = 12,
}

/// The largest frame that is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameLimits {
    /// The largest control part, in bytes.
    pub control_bytes_max: u32,
    /// The largest tail, in bytes.
    pub tail_bytes_max: u32,
}

/// One whole frame. Its header and its control part are verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    kind: FrameKind,
    group: GroupId,
    /// The position of the tail.
    control_end: usize,
    bytes: Bytes,
}

/// Bytes that are not a frame, or not the expected one.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum FrameError {
    /// The sender does not speak this protocol.
    #[error("the bytes {found:02x?} do not begin a frame: the sender does not speak this protocol")]
    Magic {
        /// The first bytes, in place of [`MAGIC`].
        found: [u8; 4],
    },
    /// This build does not know the layout.
    #[error("frame version {found} is unknown, this build speaks version {FRAME_VERSION}")]
    Version {
        /// The version found.
        found: u8,
    },
    /// A frame of this kind may not come now.
    #[error("a frame of kind {found} is not expected here")]
    Kind {
        /// The kind found.
        found: u8,
    },
    /// Flags that this build does not know.
    #[error("frame flags {found:04x} are unknown")]
    Flags {
        /// The flags found.
        found: u16,
    },
    /// A hello names a lane that this build does not know.
    #[error("lane {found} is unknown")]
    Lane {
        /// The number found.
        found: u8,
    },
    /// The address in a hello is truncated, or is not UTF-8.
    #[error("the address in a hello is truncated, or is not UTF-8")]
    Address,
    /// A part of the frame is larger than allowed. No memory was allocated for it.
    #[error("the {part} of a frame has {bytes} bytes, the limit is {bytes_max}")]
    TooLarge {
        /// The part.
        part: &'static str,
        /// Its size.
        bytes: u64,
        /// The limit.
        bytes_max: u64,
    },
    /// The header or the control part was corrupted in transit.
    #[error("frame is corrupt: checksum {found:08x}, expected {expected:08x}")]
    Damaged {
        /// Computed from the bytes.
        found: u32,
        /// Stored in the header.
        expected: u32,
    },
    /// The control part cannot be decoded as a value of this kind.
    #[error(transparent)]
    Control(#[from] CodecError),
    /// An entry in the tail is corrupt.
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The tail does not have the length that the control part gives.
    #[error("the tail of a frame has {have} bytes, its content needs {need}")]
    Tail {
        /// The bytes that are there.
        have: usize,
        /// The bytes that the content takes.
        need: usize,
    },
}

/// A header that was read before the rest has arrived.
struct Header {
    kind: FrameKind,
    group: GroupId,
    control_bytes: usize,
    tail_bytes: usize,
    check: u32,
}

impl Frame {
    /// Takes the next frame from the front of `buffer`. `None` means that it has not arrived
    /// completely; `buffer` then has room to read more of it. The frame shares the buffer's memory.
    ///
    /// # Errors
    /// [`FrameError`]. The connection must end then, because the beginning of the next frame is
    /// unknown.
    pub fn take(buffer: &mut BytesMut, limits: FrameLimits) -> Result<Option<Self>, FrameError> {
        let Some(bytes) = buffer.first_chunk::<FRAME_HEADER_BYTES>() else {
            // Checked first, so that another protocol is recognised by however few bytes it sends.
            check_magic(buffer)?;
            return Ok(want(buffer, FRAME_HEADER_BYTES));
        };
        let header = Header::parse(bytes, limits)?;

        let control_end = FRAME_HEADER_BYTES + header.control_bytes;
        let Some(covered) = buffer.get(..control_end) else {
            return Ok(want(buffer, control_end));
        };
        let found = checksum(covered);
        if found != header.check {
            return Err(FrameError::Damaged {
                found,
                expected: header.check,
            });
        }

        let end = control_end + header.tail_bytes;
        if buffer.len() < end {
            return Ok(want(buffer, end));
        }
        Ok(Some(Self {
            kind: header.kind,
            group: header.group,
            control_end,
            bytes: buffer.split_to(end).freeze(),
        }))
    }

    /// Decodes one frame that fills `bytes`.
    ///
    /// # Errors
    /// [`FrameError`] if the bytes are not a frame, or more than one.
    pub fn decode(bytes: &[u8], limits: FrameLimits) -> Result<Self, FrameError> {
        let mut buffer = BytesMut::from(bytes);
        match Self::take(&mut buffer, limits)? {
            Some(frame) if buffer.is_empty() => Ok(frame),
            taken => Err(FrameError::Tail {
                have: bytes.len(),
                need: if taken.is_some() {
                    bytes.len() - buffer.len()
                } else {
                    bytes.len() + 1
                },
            }),
        }
    }

    /// The kind of the frame.
    pub fn kind(&self) -> FrameKind {
        self.kind
    }

    /// The group that the frame concerns.
    pub fn group(&self) -> GroupId {
        self.group
    }

    /// The control part.
    #[doc(hidden)]
    pub fn control(&self) -> &[u8] {
        let control = self.bytes.get(FRAME_HEADER_BYTES..self.control_end);
        control.unwrap_or_default()
    }

    /// The tail. It shares the frame's memory.
    pub fn tail(&self) -> Bytes {
        self.bytes.slice(self.control_end..)
    }

    /// The frame's size on the wire.
    pub fn size(&self) -> usize {
        self.bytes.len()
    }

    /// The control part as a value, if the frame is of that kind.
    pub(super) fn control_as<T: DeserializeOwned>(
        &self,
        kind: FrameKind,
        what: &'static str,
    ) -> Result<T, FrameError> {
        self.expect_kind(kind)?;
        Ok(codec::decode(what, self.control())?)
    }

    pub(super) fn expect_kind(&self, kind: FrameKind) -> Result<(), FrameError> {
        if self.kind == kind {
            Ok(())
        } else {
            let found = self.kind as u8;
            Err(FrameError::Kind { found })
        }
    }

    pub(super) fn expect_no_tail(&self) -> Result<(), FrameError> {
        match self.bytes.len() - self.control_end {
            0 => Ok(()),
            have => Err(FrameError::Tail { have, need: 0 }),
        }
    }
}

impl FrameLimits {
    /// Limits with the usual control part, and tails up to `tail_bytes_max`.
    pub const fn of_tail(tail_bytes_max: u32) -> Self {
        Self {
            control_bytes_max: CONTROL_LENGTH_MAX,
            tail_bytes_max,
        }
    }
}

impl FrameKind {
    fn from_number(number: u8) -> Self {
        let known = [
            Self::Hello,
            Self::Refusal,
            Self::Message,
            Self::Ping,
            Self::SnapshotOffer,
            Self::SnapshotChunk,
            Self::SnapshotEnd,
            Self::SnapshotOutcome,
            Self::SnapshotKept,
            Self::Envelope,
            Self::HostMessage,
            Self::WholeSnapshot,
        ];
        let found = known.into_iter().find(|kind| *kind as u8 == number);
        found.unwrap_or(Self::Unknown)
    }
}

impl Header {
    fn parse(bytes: &[u8; FRAME_HEADER_BYTES], limits: FrameLimits) -> Result<Self, FrameError> {
        check_magic(bytes)?;
        let [version] = array_at(bytes, VERSION_AT);
        if version != FRAME_VERSION {
            return Err(FrameError::Version { found: version });
        }
        let [number] = array_at(bytes, KIND_AT);
        let kind = FrameKind::from_number(number);
        let flags = u16::from_le_bytes(array_at(bytes, FLAGS_AT));
        if flags != 0 {
            return Err(FrameError::Flags { found: flags });
        }
        let length_at = |at: usize, part: &'static str, bytes_max: u32| {
            let found = u32::from_le_bytes(array_at(bytes, at));
            length(part, found as usize, bytes_max).map(|found| found as usize)
        };
        Ok(Self {
            kind,
            group: GroupId::new(u64::from_le_bytes(array_at(bytes, GROUP_AT))),
            control_bytes: length_at(CONTROL_AT, "control part", limits.control_bytes_max)?,
            tail_bytes: length_at(TAIL_AT, "tail", limits.tail_bytes_max)?,
            check: u32::from_le_bytes(array_at(bytes, CHECK_AT)),
        })
    }
}

/// Fills in the header of a frame. The frame begins at the front of `frame`, with room for the
/// header and the control part after it.
pub(super) fn seal(
    frame: &mut [u8],
    kind: FrameKind,
    group: GroupId,
    tail_bytes: usize,
) -> Result<(), FrameError> {
    let control_bytes = frame.len().saturating_sub(FRAME_HEADER_BYTES);
    let control_length = length("control part", control_bytes, CONTROL_LENGTH_MAX)?;
    let tail_length = length("tail", tail_bytes, u32::MAX)?;
    let fields: [(usize, &[u8]); 5] = [
        (0, &MAGIC),
        (VERSION_AT, &[FRAME_VERSION, kind as u8, 0, 0]),
        (GROUP_AT, &group.get().to_le_bytes()),
        (CONTROL_AT, &control_length.to_le_bytes()),
        (TAIL_AT, &tail_length.to_le_bytes()),
    ];
    for (at, bytes) in fields {
        put(frame, at, bytes);
    }
    let check = checksum(frame);
    put(frame, CHECK_AT, &check.to_le_bytes());
    Ok(())
}

/// The checksum over a header and its control part, without the field of the checksum between them.
fn checksum(covered: &[u8]) -> u32 {
    let (head, rest) = covered.split_at(CHECK_AT.min(covered.len()));
    let control = rest.get(FRAME_HEADER_BYTES - CHECK_AT..);
    crc32c::crc32c_append(crc32c::crc32c(head), control.unwrap_or_default())
}

fn check_magic(bytes: &[u8]) -> Result<(), FrameError> {
    let mut found = [0; MAGIC.len()];
    let seen = bytes.len().min(found.len());
    for (into, byte) in found.iter_mut().zip(bytes) {
        *into = *byte;
    }
    if found.get(..seen) == MAGIC.get(..seen) {
        Ok(())
    } else {
        Err(FrameError::Magic { found })
    }
}

fn want(buffer: &mut BytesMut, frame_bytes: usize) -> Option<Frame> {
    let missing = frame_bytes.saturating_sub(buffer.len());
    buffer.reserve(missing.min(AHEAD_BYTES_MAX.max(buffer.len())));
    None
}

fn length(part: &'static str, bytes: usize, bytes_max: u32) -> Result<u32, FrameError> {
    match u32::try_from(bytes) {
        Ok(length) if length <= bytes_max => Ok(length),
        _ => Err(FrameError::TooLarge {
            part,
            bytes: bytes as u64,
            bytes_max: u64::from(bytes_max),
        }),
    }
}

#[expect(
    clippy::indexing_slicing,
    reason = "called with constant offsets inside the header"
)]
fn array_at<const N: usize>(header: &[u8; FRAME_HEADER_BYTES], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&header[at..at + N]);
    bytes
}

#[expect(
    clippy::indexing_slicing,
    reason = "called with constant offsets inside the header, for which there is room"
)]
fn put(frame: &mut [u8], at: usize, bytes: &[u8]) {
    frame[at..at + bytes.len()].copy_from_slice(bytes);
}

const _: () = assert!(
    FRAME_HEADER_BYTES == 28,
    "the header's size is part of the format"
);
