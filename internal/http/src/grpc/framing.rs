//! Finds the boundaries of gRPC messages in a body, without decoding them. The limits on memory,
//! pauses and streams apply per message.

/// The position within a sequence of messages, each of which follows a flag and its length.
#[derive(Default)]
pub(super) struct Framing {
    /// The bytes of the incomplete message that have arrived, with its prefix.
    pub(super) arrived: usize,
    /// The last four bytes of its prefix that have arrived.
    length: u32,
    pub(super) has_whole_message: bool,
    /// Whether a message has begun after the first one.
    pub(super) has_second_message: bool,
}

const PREFIX_BYTES: usize = 5;

impl Framing {
    pub(super) fn is_between_messages(&self) -> bool {
        self.arrived == 0
    }

    pub(super) fn advance(&mut self, mut bytes: &[u8]) {
        while let Some(first) = bytes.first() {
            self.has_second_message |= self.has_whole_message;

            let taken = if self.arrived < PREFIX_BYTES {
                self.length = self.length << 8 | u32::from(*first);
                1
            } else {
                bytes.len().min(self.total_bytes() - self.arrived)
            };
            self.arrived += taken;
            bytes = bytes.split_at(taken).1;

            if self.arrived == self.total_bytes() {
                self.arrived = 0;
                self.has_whole_message = true;
            }
        }
    }

    fn total_bytes(&self) -> usize {
        PREFIX_BYTES.saturating_add(self.length as usize)
    }
}
