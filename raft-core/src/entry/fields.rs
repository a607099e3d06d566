//! Verifies a record's header, and takes it apart.

use std::sync::Arc;

use bytes::Bytes;

use super::{
    CHECK_AT, COMMAND_VERSION_AT, COMMITTED_AT, HEADER_BYTES, INDEX_AT, KIND_BLANK, KIND_COMMAND,
    KIND_MEMBERSHIP, KIND_RESTORATION, LENGTH_AT, PAYLOAD_CHECK_AT, PREVIOUS_AT, Payload,
    RECORD_VERSION, RecordError, TERM_AT, TIME_AT, first_format,
};
use crate::id::{LogId, LogIndex, Term};
use crate::membership::Membership;
use crate::restoration::Restoration;
use crate::time::ClusterTime;

/// A header whose checksum holds, taken apart.
#[derive(Clone, Debug)]
pub(super) struct Fields {
    pub(super) version: u8,
    pub(super) kind: u8,
    pub(super) length: usize,
    pub(super) id: LogId,
    pub(super) command_version: u16,
    pub(super) time: ClusterTime,
    pub(super) committed: LogIndex,
    pub(super) previous: u32,
    pub(super) payload_check: u32,
    pub(super) check: u32,
}

impl Fields {
    pub(super) fn verified(header: &[u8; HEADER_BYTES]) -> Result<Self, RecordError> {
        let u32_at = |at: usize| u32::from_le_bytes(array_at(header, at));
        let u64_at = |at: usize| u64::from_le_bytes(array_at(header, at));
        let (checked, _) = header.split_at(CHECK_AT);
        let (found, expected) = (crc32c::crc32c(checked), u32_at(CHECK_AT));
        if found != expected {
            return Err(RecordError::Header { found, expected });
        }
        let [version, kind] = array_at(header, 0);
        let id = LogId::new(Term::new(u64_at(TERM_AT)), LogIndex::new(u64_at(INDEX_AT)));
        let check = match version {
            RECORD_VERSION => Some(expected),
            first_format::WIDENED_VERSION => first_format::chain_check(header),
            _ => None,
        };
        let Some(check) = check.filter(|_| kind <= KIND_RESTORATION) else {
            return Err(RecordError::Unknown { id, version, kind });
        };
        Ok(Self {
            version,
            kind,
            length: u32_at(LENGTH_AT) as usize,
            id,
            command_version: u16::from_le_bytes(array_at(header, COMMAND_VERSION_AT)),
            time: ClusterTime::from_micros(u64_at(TIME_AT)),
            committed: LogIndex::new(u64_at(COMMITTED_AT)),
            previous: u32_at(PREVIOUS_AT),
            payload_check: u32_at(PAYLOAD_CHECK_AT),
            check,
        })
    }

    pub(super) fn payload(&self, payload: Bytes) -> Result<Payload, RecordError> {
        match self.kind {
            KIND_BLANK if payload.is_empty() => Ok(Payload::Blank),
            KIND_COMMAND => Ok(Payload::Command(payload)),
            KIND_MEMBERSHIP => {
                let id = self.id;
                let membership = match self.version {
                    RECORD_VERSION => Membership::decode(&payload),
                    _ => Membership::decode_first_format(&payload, id),
                };
                let membership =
                    membership.map_err(|source| RecordError::Membership { id, source })?;
                Ok(Payload::Membership {
                    membership: Arc::new(membership),
                    encoded: payload,
                })
            }
            KIND_RESTORATION => {
                let part = Restoration::decode(&payload);
                let part = part.ok_or(RecordError::Restoration { id: self.id })?;
                Ok(Payload::Restoration {
                    part: Arc::new(part),
                    encoded: payload,
                })
            }
            kind => Err(RecordError::Unknown {
                id: self.id,
                version: self.version,
                kind,
            }),
        }
    }
}

#[expect(
    clippy::indexing_slicing,
    reason = "called with constant offsets inside the header"
)]
fn array_at<const N: usize>(header: &[u8; HEADER_BYTES], at: usize) -> [u8; N] {
    let mut bytes = [0; N];
    bytes.copy_from_slice(&header[at..at + N]);
    bytes
}
