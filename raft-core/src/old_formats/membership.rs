//! Decodes memberships from before the bootstrap ID: in entries of format 1, and in the headers of
//! snapshot files of version 1.

use crate::codec::{self, CodecError};
use crate::id::{FoundingId, LogId, LogIndex};
use crate::membership::Membership;
use crate::snapshot::SnapshotHeader;

/// The bootstrap ID of every group that was bootstrapped in format 1. That format has none, so each
/// member must supply the same one. With it, members that have lost their disks do not bootstrap
/// the group again.
const BOOTSTRAP_ID: FoundingId = FoundingId::new(1);

/// The encoding of the `None` that stands for a missing bootstrap ID.
const NO_BOOTSTRAP_ID: &[u8] = &[0];
/// The size of [`SnapshotHeader::membership_at`], with which a header of version 1 ends.
const LOG_ID_BYTES: usize = 16;

impl Membership {
    /// Decodes the membership that the entry `at` of format 1 holds.
    pub(crate) fn decode_first_format(bytes: &[u8], at: LogId) -> Result<Self, CodecError> {
        Ok(Self::decode(&[bytes, NO_BOOTSTRAP_ID].concat())?.bootstrapped_at(at))
    }

    /// The same membership with `BOOTSTRAP_ID`, unless it is the initial one. As in a new group,
    /// only the initial membership lacks a bootstrap ID.
    fn bootstrapped_at(&self, at: LogId) -> Self {
        match at.index <= LogIndex::FIRST && self.is_founding() {
            true => self.clone(),
            false => self.clone().founded(BOOTSTRAP_ID),
        }
    }
}

impl SnapshotHeader {
    /// Decodes the header of a snapshot file of version 1.
    pub(crate) fn decode_first_format(bytes: &[u8]) -> Result<Self, CodecError> {
        const WHAT: &str = "snapshot header";
        let command_version = &0_u16.to_le_bytes();
        let (before, at) = bytes.split_at(bytes.len().saturating_sub(LOG_ID_BYTES));
        let grown = [before, NO_BOOTSTRAP_ID, at, command_version].concat();
        let Ok(mut header) = codec::decode::<Self>(WHAT, &grown) else {
            // Some files of this version have the bootstrap ID.
            return codec::decode(WHAT, &[bytes, command_version].concat());
        };
        header.membership = header
            .membership
            .bootstrapped_at(header.membership_at)
            .into();
        Ok(header)
    }
}
