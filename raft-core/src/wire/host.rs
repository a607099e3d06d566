//! The frames that only hosts exchange.

use bytes::Bytes;

use super::frame::{Frame, FrameError, FrameKind};
use super::out::{OutBuffer, Tail};
use crate::codec;
use crate::id::{GroupId, RecoveryEpoch};
use crate::message::Message;

const EPOCH_BYTES: usize = 8;

impl OutBuffer {
    /// As [`OutBuffer::put_message`], between hosts. The control part begins with the recovery epoch of the sender's
    /// replica, in 8 bytes.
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
    /// As [`Frame::message`], between hosts: the recovery epoch of the sender's replica, and the message.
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
        let data = self.tail();
        match crc32c::crc32c(&data) {
            found if found == expected => Ok(data),
            found => Err(FrameError::Damaged { found, expected }),
        }
    }
}
