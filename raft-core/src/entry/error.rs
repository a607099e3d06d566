//! The error of decoding an entry's record.

use crate::codec::CodecError;
use crate::id::LogId;

/// A record that is corrupt or of an unknown format. A missing record is never reported as this
/// error.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RecordError {
    /// The record is shorter than its header says.
    #[error("record is truncated: {have} bytes of {need}")]
    Short {
        /// The bytes that are there.
        have: usize,
        /// The bytes that should be there.
        need: usize,
    },
    /// The header does not match its checksum.
    #[error("record header is corrupt: checksum {found:08x}, expected {expected:08x}")]
    Header {
        /// Computed from the bytes.
        found: u32,
        /// Stored in the header.
        expected: u32,
    },
    /// The payload does not match its checksum.
    #[error("payload of entry {id} is corrupt: checksum {found:08x}, expected {expected:08x}")]
    Payload {
        /// The entry, by its intact header.
        id: LogId,
        /// Computed from the bytes.
        found: u32,
        /// Stored in the header.
        expected: u32,
    },
    /// The header is intact, but of a format that this build does not know.
    #[error(
        "entry {id} has format version {version} and kind {kind}, unknown to this build: upgrade before you start it on this data"
    )]
    Unknown {
        /// The entry.
        id: LogId,
        /// The record's version.
        version: u8,
        /// The record's kind.
        kind: u8,
    },
    /// The payload is intact, but is not a valid membership.
    #[error("entry {id} holds an invalid membership: {source}")]
    Membership {
        /// The entry.
        id: LogId,
        /// The error of its decoding.
        source: CodecError,
    },
    /// The payload is intact, but is not a valid part of a restore.
    #[error("entry {id} holds a restore record that this build does not know")]
    Restoration {
        /// The entry.
        id: LogId,
    },
}
