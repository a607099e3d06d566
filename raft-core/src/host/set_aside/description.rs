//! The metadata file of a replica's copy: what the copy contains, and the checksums of its other
//! parts.
//!
//! ```text
//!  0            8         9           9+n     13+n
//!  | "raftcopy" | version | value (n) | crc32c |
//! ```
//!
//! The value is a [`Description`], encoded by [`crate::codec`]. The checksum is little-endian, and
//! covers everything before it.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::id::{ChainLink, GroupId, LogId};
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::{StableKey, StoreError};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::host) struct Description {
    pub(super) group: GroupId,
    /// The catalog record that the replica had.
    pub(super) record: Bytes,
    pub(super) cause: String,
    /// The time of the copy, in seconds since 1970. `None` in memory.
    pub(super) made_at: Option<u64>,
    pub(super) contents: CopyContents,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct CopyContents {
    /// The stable records, by the names of their keys.
    pub(super) records: BTreeMap<String, Vec<u8>>,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// The entry after which the log begins.
    pub(super) purged: ChainLink,
    /// The end of the entries that follow `purged` without a gap.
    pub(super) intact: ChainLink,
    /// The last entry that the replica had.
    pub(super) last: ChainLink,
    /// If the copy has the part `state` (a snapshot of the state machine): the last entry applied
    /// to it, and its digest.
    pub(super) state: Option<(LogId, ContentDigest)>,
    /// The first corruption that has left the copy incomplete, as text. `None` if the copy is
    /// complete.
    pub(super) loss: Option<String>,
}

const MAGIC: &[u8] = b"raftcopy";
const VERSION: u8 = 1;
const WHAT: &str = "the description of a copy";
/// Enough for a catalog record, a membership and the stable records of the largest size.
pub(super) const DESCRIPTION_BYTES_MAX: usize = 8 << 20;

impl Description {
    pub(super) fn encode(&self) -> Result<Vec<u8>, StoreError> {
        let value = codec::encode_within(WHAT, self, DESCRIPTION_BYTES_MAX);
        let value = value.map_err(|error| StoreError::misuse(WHAT, &error))?;
        let mut stored = [MAGIC, &[VERSION], &value].concat();
        stored.extend(crc32c::crc32c(&stored).to_le_bytes());
        Ok(stored)
    }

    pub(super) fn decode(place: &str, stored: &[u8]) -> Result<Self, StoreError> {
        let intact = stored
            .split_last_chunk()
            .filter(|(checked, sum)| **sum == crc32c::crc32c(checked).to_le_bytes());
        match intact.and_then(|(checked, _)| checked.strip_prefix(MAGIC)) {
            Some([VERSION, value @ ..]) => codec::decode_large(WHAT, value)
                .map_err(|error| StoreError::damaged(place, WHAT, &error)),
            Some([version, ..]) => Err(StoreError::Format {
                place: place.to_owned(),
                found: version.to_string(),
                known: VERSION.to_string(),
            }),
            Some([]) | None => Err(StoreError::damaged(place, WHAT, &"its checksum fails")),
        }
    }
}

impl CopyContents {
    pub(super) fn stable_records(&self) -> BTreeMap<StableKey, Vec<u8>> {
        let stored = |key: StableKey| Some((key, self.records.get(key.name())?.clone()));
        StableKey::ALL.into_iter().filter_map(stored).collect()
    }

    /// Whether the log begins with the first entry, or continues the snapshot.
    pub(super) fn has_base(&self) -> bool {
        self.snapshot.is_some() || self.purged == ChainLink::ORIGIN
    }
}

/// The text of an error, without the advice that applies only to a node's own directory.
pub(super) fn without_advice(error: &StoreError) -> String {
    match error {
        StoreError::Damaged {
            place,
            what,
            detail,
        } => format!("{place}: corrupt at {what}: {detail}"),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn corruption_of_any_byte_is_told_from_a_newer_version() {
        let description = Description {
            group: GroupId::new(7),
            record: Bytes::from_static(b"record"),
            cause: "discarded".into(),
            made_at: Some(1),
            contents: CopyContents::default(),
        };
        let stored = description.encode().unwrap();
        let decode = |bytes: &[u8]| Description::decode("test", bytes);
        assert_eq!(decode(&stored).unwrap(), description);
        for at in 0..stored.len() {
            let mut changed = stored.clone();
            changed[at] ^= 2;
            assert!(decode(&changed).unwrap_err().is_damage(), "{at}");
            assert!(decode(&stored[..at]).unwrap_err().is_damage(), "{at}");
        }
        let mut newer = [MAGIC, &[VERSION + 1]].concat();
        newer.extend(crc32c::crc32c(&newer).to_le_bytes());
        assert!(matches!(decode(&newer), Err(StoreError::Format { .. })));
    }
}
