//! The log entries of a restore, which replaces the state of a running group by a backup. The
//! backup goes through the log, so that every member switches to it at the same entry.
//!
//! A restore is a sequence of entries of one term: a begin, the backup's bytes in chunks, and an
//! end. No state machine changes before the end is applied.
//! [`Gathering`](crate::consensus::Gathering) decides whether a restore is complete, on every
//! member alike. All numbers are little-endian:
//!
//! | part | bytes |
//! |---|---|
//! | begin | 0, size of the backup (8), its crc32c (4) |
//! | chunk | 1, index of the begin (8), offset of the data (8), data |
//! | end | 2, index of the begin (8), the backup's time in microseconds (8) |
//! | abort | 3, index of the begin (8) |
//! | jump | 4, as an end, then the backup's last index (8) |

use std::fmt;

use bytes::{BufMut, Bytes, BytesMut};

use crate::id::{LogId, LogIndex, UNCOMMITTED_MAX};
use crate::snapshot::ContentDigest;
use crate::time::ClusterTime;

/// One entry's part in a restore.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Restoration {
    /// Begins a restore. An earlier one that has not ended is cancelled.
    Begin {
        /// The size of the backup, in bytes.
        size: u64,
        /// crc32c of its bytes.
        checksum: u32,
    },
    /// A part of the backup's bytes.
    Chunk {
        /// The entry that began the restore.
        begin: LogIndex,
        /// The number of bytes before this chunk.
        offset: u64,
        /// The bytes. An empty chunk is a progress mark: it says that every voter has the log up to
        /// the previous empty chunk.
        data: Bytes,
    },
    /// Ends the restore: the backup replaces the state.
    End {
        /// The entry that began the restore.
        begin: LogIndex,
        /// The group's time in the backup. The group's time continues from there, unless it is
        /// later already.
        time: ClusterTime,
    },
    /// Cancels the restore.
    Abort {
        /// The entry that began the restore.
        begin: LogIndex,
    },
    /// Ends the restore like [`Self::End`], and makes the log skip ahead, so that its indexes stay
    /// above those in the backup. The backup becomes the state at the entry's
    /// [landing](crate::entry::Entry::landing), and the log continues there. No proposal may follow
    /// it in its batch.
    Jump {
        /// The entry that began the restore.
        begin: LogIndex,
        /// The group's time in the backup.
        time: ClusterTime,
        /// The backup's last index. The landing is after it.
        above: LogIndex,
    },
}

/// A restore that has begun and not ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Unfinished {
    pub(crate) begin: LogId,
    /// Size and checksum of the backup, according to its begin.
    pub(crate) expected: ContentDigest,
    /// Size and checksum of the chunks so far.
    pub(crate) gathered: ContentDigest,
}

const BEGIN: u8 = 0;
const CHUNK: u8 = 1;
const END: u8 = 2;
const ABORT: u8 = 3;
const JUMP: u8 = 4;

/// The largest index of an imported snapshot.
pub(crate) const IMPORT_INDEX_MAX: LogIndex = LogIndex::new(1 << 44);
/// No log reaches this index, so a backup that claims a later one is corrupt. Reaching it from
/// `IMPORT_INDEX_MAX` would take a million jumps, or a million entries a second for a century.
pub(crate) const BACKUP_INDEX_MAX: LogIndex = LogIndex::new(1 << 52);

/// The size of a chunk without its data, in bytes.
pub const CHUNK_HEAD_BYTES: usize = 1 + 8 + 8;

impl Restoration {
    /// The encoded part, as it is sent and stored.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(CHUNK_HEAD_BYTES + self.data().len());
        match self {
            Self::Begin { size, checksum } => {
                out.put_u8(BEGIN);
                out.put_u64_le(*size);
                out.put_u32_le(*checksum);
            }
            Self::Chunk {
                begin,
                offset,
                data,
            } => {
                out.put_u8(CHUNK);
                out.put_u64_le(begin.get());
                out.put_u64_le(*offset);
                out.put_slice(data);
            }
            Self::End { begin, time } => {
                out.put_u8(END);
                out.put_u64_le(begin.get());
                out.put_u64_le(time.as_micros());
            }
            Self::Abort { begin } => {
                out.put_u8(ABORT);
                out.put_u64_le(begin.get());
            }
            Self::Jump { begin, time, above } => {
                out.put_u8(JUMP);
                out.put_u64_le(begin.get());
                out.put_u64_le(time.as_micros());
                out.put_u64_le(above.get());
            }
        }

        out.freeze()
    }

    /// Reads what [`Restoration::encode`] wrote; `None` for any other bytes. A chunk's data share
    /// the memory of `encoded`.
    pub fn decode(encoded: &Bytes) -> Option<Self> {
        let (part, rest) = encoded.split_first()?;
        match *part {
            BEGIN => {
                let (size, rest) = take_u64(rest)?;
                let checksum = u32::from_le_bytes(rest.try_into().ok()?);
                Some(Self::Begin { size, checksum })
            }
            CHUNK => {
                let (begin, rest) = take_u64(rest)?;
                let (offset, data) = take_u64(rest)?;
                Some(Self::Chunk {
                    begin: LogIndex::new(begin),
                    offset,
                    data: encoded.slice_ref(data),
                })
            }
            END => {
                let (begin, rest) = take_u64(rest)?;
                let (time, rest) = take_u64(rest)?;
                rest.is_empty().then_some(Self::End {
                    begin: LogIndex::new(begin),
                    time: ClusterTime::from_micros(time),
                })
            }
            ABORT => {
                let (begin, rest) = take_u64(rest)?;
                rest.is_empty().then_some(Self::Abort {
                    begin: LogIndex::new(begin),
                })
            }
            JUMP => {
                let (begin, rest) = take_u64(rest)?;
                let (time, rest) = take_u64(rest)?;
                let (above, rest) = take_u64(rest)?;
                let above = LogIndex::new(above);
                (rest.is_empty() && above <= BACKUP_INDEX_MAX).then_some(Self::Jump {
                    begin: LogIndex::new(begin),
                    time: ClusterTime::from_micros(time),
                    above,
                })
            }
            _ => None,
        }
    }

    /// Whether this part replaces the state, if its restore is complete.
    pub(crate) fn is_end(&self) -> bool {
        matches!(self, Self::End { .. } | Self::Jump { .. })
    }

    /// The position after which the log continues, if this part is a jump in the entry `at`. `None`
    /// for any other part.
    pub(crate) fn landing(&self, at: LogId) -> Option<LogId> {
        let Self::Jump { above, .. } = self else {
            return None;
        };
        let nearest = at.index.plus(2 * UNCOMMITTED_MAX);
        Some(LogId::new(at.term, above.next().max(nearest)))
    }

    /// The bytes of the backup that this part carries.
    pub fn data(&self) -> &[u8] {
        match self {
            Self::Chunk { data, .. } => data,
            Self::Begin { .. } | Self::End { .. } | Self::Abort { .. } | Self::Jump { .. } => &[],
        }
    }
}

fn take_u64(bytes: &[u8]) -> Option<(u64, &[u8])> {
    let (number, rest) = bytes.split_first_chunk()?;
    Some((u64::from_le_bytes(*number), rest))
}

impl fmt::Debug for Restoration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Begin { size, .. } => write!(f, "restore of {size} bytes begins"),
            Self::Chunk {
                begin,
                offset,
                data,
            } => write!(
                f,
                "{} bytes from {offset} on, of restore {begin}",
                data.len()
            ),
            Self::End { begin, .. } => write!(f, "restore {begin} ends"),
            Self::Abort { begin } => write!(f, "restore {begin} is aborted"),
            Self::Jump { begin, above, .. } => {
                write!(f, "restore {begin} ends with a jump above {above}")
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts() -> [Restoration; 6] {
        let begin = LogIndex::new(7);
        let chunk = |data: &'static [u8]| Restoration::Chunk {
            begin,
            offset: 1 << 40,
            data: Bytes::from_static(data),
        };
        [
            Restoration::Begin {
                size: 5,
                checksum: 6,
            },
            chunk(b"state"),
            chunk(b""),
            Restoration::End {
                begin,
                time: ClusterTime::from_micros(9),
            },
            Restoration::Abort { begin },
            jump(BACKUP_INDEX_MAX),
        ]
    }

    fn jump(above: LogIndex) -> Restoration {
        Restoration::Jump {
            begin: LogIndex::new(7),
            time: ClusterTime::from_micros(9),
            above,
        }
    }

    #[test]
    fn every_part_is_read_as_it_was_written() {
        for part in parts() {
            assert_eq!(Restoration::decode(&part.encode()), Some(part));
        }
    }

    #[test]
    fn bytes_that_are_no_part_are_rejected() {
        for part in parts() {
            let bytes = part.encode();
            let head = bytes.len() - part.data().len();
            for short in 0..head {
                assert_eq!(Restoration::decode(&bytes.slice(..short)), None);
            }
            if !matches!(part, Restoration::Chunk { .. }) {
                let long = [bytes.as_ref(), b"x"].concat();
                assert_eq!(Restoration::decode(&long.into()), None);
            }
        }
        assert_eq!(Restoration::decode(&Bytes::from_static(&[5; 17])), None);
        let too_far = jump(BACKUP_INDEX_MAX.next());
        assert_eq!(Restoration::decode(&too_far.encode()), None);
    }
}
