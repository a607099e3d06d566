//! The metadata of a snapshot: where it ends in the log, its membership, its size and its checksum.

pub(crate) mod lineage;

use std::fmt;
use std::io::{self, Read, Write};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::{ChainLink, LogId, Term};
use crate::membership::Membership;
use crate::time::ClusterTime;

/// The part of a snapshot's metadata that is known before its first byte is written.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotHeader {
    /// The last entry that the snapshot contains. The log continues right after it.
    pub last: ChainLink,
    /// The time of that entry.
    pub time: ClusterTime,
    /// The membership in force at that entry. It need not be the current one.
    pub membership: Arc<Membership>,
    /// The entry with that membership.
    pub membership_at: LogId,
    /// The command version that a state machine must know to continue from this snapshot: the
    /// [`Entry::command_version`](crate::entry::Entry::command_version) of the last entry.
    #[serde(default)] // The backups of a snapshot of version 1 lack it.
    pub command_version: u16,
}

/// The metadata of a finished snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// The part that was known before the first byte.
    pub header: SnapshotHeader,
    /// The number of bytes that the state machine wrote.
    pub size: u64,
    /// crc32c of those bytes.
    pub checksum: u32,
}

/// The size and checksum of a snapshot's first bytes, such as the part that has been received so
/// far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ContentDigest {
    /// The number of bytes.
    pub size: u64,
    /// crc32c of those bytes.
    pub checksum: u32,
}

impl ContentDigest {
    /// No bytes.
    pub const NOTHING: Self = Self {
        size: 0,
        checksum: 0,
    };

    /// Adds the next bytes.
    pub fn add(&mut self, bytes: &[u8]) {
        self.checksum = crc32c::crc32c_append(self.checksum, bytes);
        self.size += bytes.len() as u64;
    }

    /// Whether this covers the whole snapshot `meta`: both size and checksum match.
    pub fn is_all_of(self, meta: &SnapshotMeta) -> bool {
        (self.size, self.checksum) == (meta.size, meta.checksum)
    }
}

impl SnapshotMeta {
    /// Whether the leader of `term` can have such a snapshot: its last entry is not of a later
    /// term, and its membership is not after that entry.
    #[doc(hidden)]
    pub fn is_possible_in(&self, term: Term) -> bool {
        let last = self.header.last.id;
        last.term <= term && self.header.membership_at.index <= last.index
    }

    /// The last entry that the snapshot contains. It identifies the snapshot.
    pub fn id(&self) -> LogId {
        self.header.last.id
    }
}

impl fmt::Display for SnapshotMeta {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "snapshot {} ({} bytes)", self.id(), self.size)
    }
}

/// A reader or writer that computes size and checksum of the bytes that pass through it.
pub(crate) struct Digesting<T> {
    pub(crate) inner: T,
    pub(crate) digest: ContentDigest,
}

impl<T> Digesting<T> {
    pub(crate) fn new(inner: T) -> Self {
        let digest = ContentDigest::NOTHING;
        Self { inner, digest }
    }
}

impl<T: Read> Read for Digesting<T> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(into)?;
        self.digest.add(into.get(..read).unwrap_or(into));
        Ok(read)
    }
}

impl<T: Write> Write for Digesting<T> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.inner.write(bytes)?;
        self.digest.add(bytes.get(..written).unwrap_or(bytes));
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
