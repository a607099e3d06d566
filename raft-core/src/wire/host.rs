//! The frames that only hosts exchange.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::frame::{Frame, FrameError, FrameKind};
use super::out::{OutBuffer, Tail};
use super::snapshot::SnapshotOffer;
use crate::codec;
use crate::id::{GroupId, RecoveryEpoch};
use crate::message::Message;

const EPOCH_BYTES: usize = 8;

/// A snapshot in one frame. The receiver answers with a
/// [`SnapshotOutcome`](super::SnapshotOutcome), and the connection then takes the next one, of any
/// group. So a host that catches up needs no connection for each of its groups.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(hidden)]
pub struct WholeSnapshot {
    /// The recovery epoch of the sender's replica. The group is that of the frame.
    pub epoch: RecoveryEpoch,
    /// The description of the snapshot.
    pub offer: SnapshotOffer,
    /// Its bytes.
    pub data: Bytes,
}

/// The control part of a [`WholeSnapshot`].
#[derive(Serialize, Deserialize)]
struct WholeControl {
    epoch: RecoveryEpoch,
    /// The crc32c of the tail.
    check: u32,
    offer: SnapshotOffer,
}

impl WholeSnapshot {
    /// The size of the largest snapshot that is sent in this way, in bytes.
    pub const BYTES_MAX: u32 = 64 << 10;

    /// The snapshot that `offer` describes, with its bytes.
    pub fn new(epoch: RecoveryEpoch, offer: SnapshotOffer, data: Bytes) -> Self {
        Self { epoch, offer, data }
    }
}

impl OutBuffer {
    /// Appends a snapshot as one frame.
    ///
    /// # Errors
    /// [`FrameError`] if it is too large to be encoded. The buffer is then unchanged.
    #[doc(hidden)]
    pub fn put_whole_snapshot(
        &mut self,
        group: GroupId,
        snapshot: WholeSnapshot,
    ) -> Result<(), FrameError> {
        let WholeSnapshot { epoch, offer, data } = snapshot;
        let check = crc32c::crc32c(&data);
        let control = WholeControl {
            epoch,
            check,
            offer,
        };
        let kind = (FrameKind::WholeSnapshot, group);
        self.put_value(kind, "whole snapshot", &control, &Tail::Raw(data))
    }

    /// As [`OutBuffer::put_message`], between hosts. The control part begins with the recovery
    /// epoch of the sender's replica, in 8 bytes.
    ///
    /// # Errors
    /// As [`OutBuffer::put_message`].
    pub fn put_envelope(
        &mut self,
        epoch: RecoveryEpoch,
        message: &Message,
    ) -> Result<(), FrameError> {
        let epoch: [u8; EPOCH_BYTES] = epoch.get().to_le_bytes();
        self.put_message_after(FrameKind::Envelope, &epoch, message)
    }

    /// Appends a host message. The tail is `data`, and the control part is its crc32c.
    ///
    /// # Errors
    /// [`FrameError::TooLarge`] if it has 4 GiB or more. The buffer is then unchanged.
    pub fn put_host_message(&mut self, data: Bytes) -> Result<(), FrameError> {
        let kind = (FrameKind::HostMessage, GroupId::default());
        let check = crc32c::crc32c(&data);
        self.put_value(kind, "host message", &check, &Tail::Raw(data))
    }
}

impl Frame {
    /// As [`Frame::message`], between hosts: the recovery epoch of the sender's replica, and the
    /// message.
    ///
    /// # Errors
    /// As [`Frame::message`].
    pub fn envelope(&self) -> Result<(RecoveryEpoch, Message), FrameError> {
        self.expect_kind(FrameKind::Envelope)?;
        let control = self.control();
        let (epoch, rest) = control.split_at(EPOCH_BYTES.min(control.len()));
        Ok((codec::decode("envelope", epoch)?, self.message_in(rest)?))
    }

    /// The verified content of a host message. It shares the frame's memory.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a host message, or a corrupt one.
    pub fn host_message(&self) -> Result<Bytes, FrameError> {
        let expected: u32 = self.control_as(FrameKind::HostMessage, "host message")?;
        self.verified_tail(expected)
    }

    /// Decodes and verifies a whole snapshot. Its bytes share the frame's memory.
    ///
    /// # Errors
    /// [`FrameError`] if the frame is not a whole snapshot, or a corrupt one.
    #[doc(hidden)]
    pub fn whole_snapshot(&self) -> Result<WholeSnapshot, FrameError> {
        let control: WholeControl = self.control_as(FrameKind::WholeSnapshot, "whole snapshot")?;
        let data = self.verified_tail(control.check)?;
        Ok(WholeSnapshot::new(control.epoch, control.offer, data))
    }

    fn verified_tail(&self, expected: u32) -> Result<Bytes, FrameError> {
        let data = self.tail();
        match crc32c::crc32c(&data) {
            found if found == expected => Ok(data),
            found => Err(FrameError::Damaged { found, expected }),
        }
    }
}
