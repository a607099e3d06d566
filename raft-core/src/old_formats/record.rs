//! Reads records of format 1, and gives their entries a record of the current size.
//!
//! ```text
//!  0   1   2       4        8       16       24       32        36        40        44
//!  | 1 | k | zero  | length | index |  term  |  time  | previous| payload | check   | payload ...
//! ```
//!
//! Such an entry keeps this `check` as its place in the checksum chain. A member cannot compute a
//! new chain, because it has purged the beginning of its log, and each member has purged a
//! different part. So the records stay in their stores as they are, until a snapshot replaces them.
//!
//! To send such an entry, or to store it again, a node writes a record of format 3. It has the
//! layout of format 2, with zeros for `needs` and `committed`. The reader computes the `check` of
//! format 1 from its fields.

use crate::entry::layout::{CHECK_AT, COMMITTED_AT, PREVIOUS_AT};
use crate::entry::{Entry, HEADER_BYTES, RecordError};

/// The version of a stored record with the short header.
const VERSION: u8 = 1;
/// The version of a record with the current header and the chain checksum of format 1.
const WIDENED_VERSION: u8 = 3;

/// The bytes that format 1 lacks: the commit index.
const LACKING_BYTES: usize = PREVIOUS_AT - COMMITTED_AT;
/// The size of a header of format 1.
pub(crate) const SHORT_HEADER_BYTES: usize = HEADER_BYTES - LACKING_BYTES;

/// The size that the stored `record` has with the current header.
pub(crate) fn current_size(record: &[u8]) -> usize {
    match record.first() {
        Some(&VERSION) => record.len() + LACKING_BYTES,
        Some(_) | None => record.len(),
    }
}

impl Entry {
    /// The version of a stored record with the short header.
    pub(crate) const FIRST_FORMAT: u8 = VERSION;

    /// Verifies the header of a record of format 1. Returns it in format 3, and the payload.
    pub(crate) fn widen_first_format(
        record: &[u8],
    ) -> Result<([u8; HEADER_BYTES], &[u8]), RecordError> {
        let Some((short, payload)) = record.split_first_chunk::<SHORT_HEADER_BYTES>() else {
            return Err(RecordError::Short {
                have: record.len(),
                need: SHORT_HEADER_BYTES,
            });
        };
        let [checked @ .., a, b, c, d] = short;
        let (found, expected) = (
            crc32c::crc32c(checked),
            u32::from_le_bytes([*a, *b, *c, *d]),
        );
        if found != expected {
            return Err(RecordError::Header { found, expected });
        }
        let (before, after) = short.split_at(COMMITTED_AT);
        let mut header = [0; HEADER_BYTES];
        header.copy_from_slice(&[before, &[0; LACKING_BYTES], after].concat());
        Ok((seal(header), payload))
    }

    /// The chain checksum of the entry with this header of format 3. `None` for a different
    /// version, or if a field that format 1 lacks is not zero, because the chain would not cover
    /// that field.
    #[cold]
    #[inline(never)]
    pub(crate) fn first_format_chain_check(header: &[u8; HEADER_BYTES]) -> Option<u32> {
        let [WIDENED_VERSION, kind, 0, 0, rest @ ..] = header else {
            return None;
        };
        let (before, rest) = rest.split_at(COMMITTED_AT - 4);
        let (committed, rest) = rest.split_at(LACKING_BYTES);
        let (after, _) = rest.split_at(CHECK_AT - PREVIOUS_AT);
        let check = crc32c::crc32c(&[&[VERSION, *kind, 0, 0], before, after].concat());
        (committed == [0; LACKING_BYTES]).then_some(check)
    }
}

/// Gives a header the version and the check of format 3.
fn seal(mut header: [u8; HEADER_BYTES]) -> [u8; HEADER_BYTES] {
    let [version, ..] = &mut header;
    *version = WIDENED_VERSION;
    let (checked, check) = header.split_at_mut(CHECK_AT);
    check.copy_from_slice(&crc32c::crc32c(checked).to_le_bytes());
    header
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::entry::{Payload, Proposal, RECORD_VERSION};
    use crate::id::{LogId, LogIndex, Term};
    use crate::time::ClusterTime;

    /// Entry 9 of term 2, after an entry with the checksum 77.
    fn stored(kind: u8, payload: &[u8]) -> Vec<u8> {
        let mut record = vec![1, kind, 0, 0];
        record.extend(u32::try_from(payload.len()).unwrap().to_le_bytes());
        record.extend([9_u64, 2, 500].iter().flat_map(|n| n.to_le_bytes()));
        record.extend(77_u32.to_le_bytes());
        record.extend(crc32c::crc32c(payload).to_le_bytes());
        record.extend(crc32c::crc32c(&record).to_le_bytes());
        [&record, payload].concat()
    }

    #[test]
    fn an_entry_keeps_its_checksum_when_it_is_sent_and_stored_again() {
        for record in [stored(1, b"command"), stored(0, b"")] {
            let entry = Entry::decode(&record.clone().into()).unwrap();
            assert_eq!(entry.id(), LogId::new(Term::new(2), LogIndex::new(9)));
            assert_eq!(entry.time(), ClusterTime::from_micros(500));
            assert_eq!(entry.previous_checksum(), 77);
            assert_eq!(entry.link().checksum.to_le_bytes(), record[40..44]);

            let mut again = Vec::new();
            entry.encode_into(&mut again);
            let pinned = [&[3], &record[1..32], &[0; 8], &record[32..40]].concat();
            assert_eq!(again[..48], pinned);
            assert_eq!(again.len(), current_size(&record));
            assert_eq!(Entry::take(&mut again.clone().into()).unwrap(), entry);
            assert_eq!(Entry::decode(&again.into()).unwrap(), entry);

            let blank = Proposal::new(Payload::Blank);
            let next = Entry::new(entry.link(), entry.term(), entry.time(), blank);
            assert!(next.follows(entry.link()));
            assert_eq!(next.header()[0], RECORD_VERSION);
        }
    }

    #[test]
    fn every_flipped_bit_and_every_cut_is_corruption() {
        let intact = stored(1, b"command");
        let flipped = (0..intact.len() * 8).map(|bit| {
            let mut record = intact.clone();
            record[bit / 8] ^= 1 << (bit % 8);
            record
        });
        let cut = (0..intact.len()).map(|length| intact[..length].to_vec());
        for record in flipped.chain(cut) {
            let error = Entry::decode(&record.into()).unwrap_err();
            assert!(!matches!(error, RecordError::Unknown { .. }), "{error}");
        }
    }

    #[test]
    fn a_field_outside_the_chain_is_rejected() {
        let entry = Entry::decode(&stored(0, b"").into()).unwrap();
        for at in [2, COMMITTED_AT] {
            let mut header = entry.header();
            header[at] = 1;
            let check = crc32c::crc32c(&header[..CHECK_AT]);
            header[CHECK_AT..].copy_from_slice(&check.to_le_bytes());
            let read = Entry::from_parts(&header, Bytes::new());
            assert!(matches!(read, Err(RecordError::Unknown { .. })));
        }
    }
}
