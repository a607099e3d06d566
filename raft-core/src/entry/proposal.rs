//! [`Proposal`]: a payload that has no position in the log yet.

use std::hash::{Hash, Hasher};

use bytes::Bytes;

use super::Payload;
use crate::restoration::Restoration;
use crate::time::ClusterTime;

/// A payload with its checksum. The proposer computes it, so that the core need not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    pub(super) payload: Payload,
    pub(super) payload_check: u32,
    pub(super) command_version: u16,
}

impl Proposal {
    /// Computes the checksum of `payload`.
    pub fn new(payload: Payload) -> Self {
        let payload_check = crc32c::crc32c(payload.bytes());
        Self {
            payload,
            payload_check,
            command_version: 0,
        }
    }

    /// Raises the command version that a state machine must know to apply this proposal.
    #[must_use]
    #[doc(hidden)]
    pub fn needing(self, command_version: u16) -> Self {
        Self {
            command_version: self.command_version.max(command_version),
            ..self
        }
    }

    /// The command version that a state machine must know to apply this proposal.
    pub fn command_version(&self) -> u16 {
        self.command_version
    }

    /// Wraps a command.
    pub fn command(bytes: impl Into<Bytes>) -> Self {
        Self::new(Payload::Command(bytes.into()))
    }

    /// Wraps a command that was received with its checksum `check`, and verifies it.
    ///
    /// # Errors
    /// The actual checksum of the bytes, if it differs from `check`.
    #[doc(hidden)]
    pub fn from_parts(bytes: Bytes, check: u32) -> Result<Self, u32> {
        let proposal = Self::command(bytes);
        match proposal.payload_check == check {
            true => Ok(proposal),
            false => Err(proposal.payload_check),
        }
    }

    /// The earliest time that the entry may have, if there is one.
    #[doc(hidden)]
    pub fn not_before(&self) -> Option<ClusterTime> {
        match self.payload.as_restoration()? {
            Restoration::End { time, .. } | Restoration::Jump { time, .. } => Some(*time),
            Restoration::Begin { .. } | Restoration::Chunk { .. } | Restoration::Abort { .. } => {
                None
            }
        }
    }

    /// The payload.
    pub(crate) fn payload(&self) -> &Payload {
        &self.payload
    }

    /// The checksum.
    #[doc(hidden)]
    pub fn check(&self) -> u32 {
        self.payload_check
    }

    /// The payload's bytes, shared.
    #[doc(hidden)]
    pub fn shared_bytes(&self) -> Bytes {
        self.payload.shared_bytes()
    }

    /// The payload's size in bytes.
    pub fn len(&self) -> usize {
        self.payload.bytes().len()
    }

    /// Whether the payload has no bytes.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Hashes the checksum in place of the payload.
impl Hash for Proposal {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (self.payload_check, self.len(), self.command_version).hash(state);
    }
}
