//! A snapshot as a stream of frames.
//!
//! ```text
//! sender                          receiver
//! SnapshotOffer  ------------->
//!                <-------------   SnapshotKept: the verified part that it has already
//! SnapshotChunk  ------------->   the first right after that, or at offset zero to start over
//! SnapshotChunk  ------------->
//!                <-------------   SnapshotKept, from time to time: progress
//! SnapshotEnd    ------------->
//!                <-------------   SnapshotOutcome
//! ```
//!
//! A receiver that has files of a checkpoint reports more progress than was sent. The sender may
//! then continue there. Until it does, the receiver ignores the bytes that it has.
//!
//! The outcome may come at any time, also instead of the first answer: the snapshot is not needed,
//! or rejected. Both ends then close the connection, which carries one snapshot only.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameError, FrameKind};
use super::handshake::printable;
use super::out::{OutBuffer, Tail};
use crate::codec;
use crate::id::{GroupId, Term};
use crate::snapshot::{ContentDigest, SnapshotMeta};

/// Begins a stream by describing the snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotOffer {
    /// The leader's term.
    pub term: Term,
    /// The snapshot.
    pub meta: SnapshotMeta,
}

/// A part of a snapshot's bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotChunk {
    /// The [checksum](SnapshotOffer::mark) of the offer that the part belongs to.
    pub offer: u32,
    /// The offset of its first byte in the snapshot.
    pub offset: u64,
    /// The bytes, verified.
    pub data: Bytes,
}

/// Ends a stream: `Ok` if the receiver has the snapshot durably, otherwise the reason why not.
pub type SnapshotOutcome = Result<(), String>;

/// The control part of a chunk.
#[derive(Serialize, Deserialize)]
struct ChunkControl {
    offer: u32,
    offset: u64,
    check: u32,
}

impl SnapshotOffer {
    /// A checksum of this offer: of the snapshot's metadata and the leader's term. Each chunk
    /// carries it, which ties the chunk to the offer.
    pub fn mark(&self) -> u32 {
        // An offer that cannot be encoded is never sent.
        let encoded = codec::encode("snapshot offer", self).unwrap_or_default();
        crc32c::crc32c(&encoded)
    }
}

impl OutBuffer {
    /// Appends a frame that reports how much of the snapshot the receiver has.
    ///
    /// # Errors
    /// None in practice: its size is below every limit.
    pub fn put_snapshot_kept(
        &mut self,
        group: GroupId,
        kept: ContentDigest,
    ) -> Result<(), FrameError> {
        let kind = (FrameKind::SnapshotKept, group);
        self.put_value(kind, "kept part of a snapshot", &kept, &Tail::Nothing)
    }

    /// Appends an offer.
    ///
    /// # Errors
    /// [`FrameError`] if the membership in it is too large to be encoded.
    pub fn put_snapshot_offer(
        &mut self,
        group: GroupId,
        offer: &SnapshotOffer,
    ) -> Result<(), FrameError> {
        let kind = (FrameKind::SnapshotOffer, group);
        self.put_value(kind, "snapshot offer", offer, &Tail::Nothing)
    }

    /// Appends a chunk. Its data is shared, not copied.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`] if it has 4 GiB or more.
    pub fn put_snapshot_chunk(
        &mut self,
        group: GroupId,
        chunk: SnapshotChunk,
    ) -> Result<(), FrameError> {
        let control = ChunkControl {
            offer: chunk.offer,
            offset: chunk.offset,
            check: crc32c::crc32c(&chunk.data),
        };
        let kind = (FrameKind::SnapshotChunk, group);
        self.put_value(kind, "snapshot chunk", &control, &Tail::Raw(chunk.data))
    }

    /// Appends the receiver's outcome.
    ///
    /// # Errors
    /// None in practice: the text of the reason is cut.
    pub fn put_snapshot_outcome(
        &mut self,
        group: GroupId,
        outcome: &SnapshotOutcome,
    ) -> Result<(), FrameError> {
        let outcome = outcome.as_ref().map_err(|reason| printable(reason));
        let kind = (FrameKind::SnapshotOutcome, group);
        self.put_value(kind, "snapshot outcome", &outcome, &Tail::Nothing)
    }
}

impl Frame {
    /// Decodes an offer.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not an offer.
    pub fn snapshot_offer(&self) -> Result<SnapshotOffer, FrameError> {
        self.expect_no_tail()?;
        self.control_as(FrameKind::SnapshotOffer, "snapshot offer")
    }

    /// Decodes the part of the snapshot that the receiver has.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is of a different kind.
    pub fn snapshot_kept(&self) -> Result<ContentDigest, FrameError> {
        self.expect_no_tail()?;
        self.control_as(FrameKind::SnapshotKept, "kept part of a snapshot")
    }

    /// Decodes and verifies a chunk.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a chunk, or a corrupt one.
    pub fn snapshot_chunk(&self) -> Result<SnapshotChunk, FrameError> {
        let control: ChunkControl = self.control_as(FrameKind::SnapshotChunk, "snapshot chunk")?;
        let data = self.tail();
        let (found, expected) = (crc32c::crc32c(&data), control.check);
        if found != expected {
            return Err(FrameError::Damaged { found, expected });
        }
        Ok(SnapshotChunk {
            offer: control.offer,
            offset: control.offset,
            data,
        })
    }

    /// Decodes an outcome. The text of the reason is safe to print.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not an outcome.
    pub fn snapshot_outcome(&self) -> Result<SnapshotOutcome, FrameError> {
        self.expect_no_tail()?;
        let outcome: SnapshotOutcome =
            self.control_as(FrameKind::SnapshotOutcome, "snapshot outcome")?;
        Ok(outcome.map_err(|reason| printable(&reason)))
    }
}
