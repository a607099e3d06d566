//! The small records that a store on a database keeps beside its entries: one of the whole store,
//! and two of each group.
//!
//! | name | value |
//! |---|---|
//! | [`STORE`] | the version of the database's layout, and the number of commits |
//! | [`log_name`] | the last purged link and the last link |
//! | [`stable_name`] | all stable records |
//!
//! Each value is followed by a crc32c over its name and its bytes. So every read notices a value
//! that was altered, or stored under a different name. All records exist from the creation of the
//! store on, so a missing one is corruption and never "not yet set". Numbers are little-endian.

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};

use crate::codec;
use crate::id::{ChainLink, GroupId, LogId, LogIndex, Term};
use crate::store::{LogBounds, StoreError};

/// Stable records by the names of their keys.
pub type StableRecords = BTreeMap<String, Vec<u8>>;

/// The name of the whole store's record.
pub const STORE: &str = "store";

/// The name of the record of a group's log.
pub fn log_name(group: GroupId) -> String {
    Name::of_log(group).as_str().to_owned()
}

/// The name of the record of a group's stable values.
pub fn stable_name(group: GroupId) -> String {
    Name::of_stable(group).as_str().to_owned()
}

/// A record's name: a prefix and the group's ID in 20 digits. A host needs one for each write, so
/// it is kept on the stack.
struct Name<const BYTES: usize>([u8; BYTES]);

impl Name<24> {
    fn of_log(group: GroupId) -> Self {
        Self::new(*b"log/00000000000000000000", group)
    }
}

impl Name<27> {
    fn of_stable(group: GroupId) -> Self {
        Self::new(*b"stable/00000000000000000000", group)
    }
}

impl<const BYTES: usize> Name<BYTES> {
    fn new(mut name: [u8; BYTES], group: GroupId) -> Self {
        let mut rest = group.get();
        for digit in name.iter_mut().rev() {
            if rest == 0 {
                break;
            }
            *digit += (rest % 10) as u8;
            rest /= 10;
        }
        Self(name)
    }

    fn as_str(&self) -> &str {
        str::from_utf8(&self.0).expect("it is ASCII")
    }
}

/// Unwraps the record that the database has under `name`.
///
/// # Errors
/// [`StoreError::Damaged`] if it has none.
pub fn present<T>(place: &str, name: &str, stored: Option<T>) -> Result<T, StoreError> {
    stored.ok_or_else(|| StoreError::damaged(place, name, &"the record is missing"))
}

/// The value of [`STORE`], with its checksum.
pub fn encode_store(version: u32, commits: u64) -> Vec<u8> {
    let mut value = version.to_le_bytes().to_vec();
    value.extend_from_slice(&commits.to_le_bytes());
    seal(STORE, value)
}

/// The number of commits in the value of [`STORE`].
///
/// # Errors
/// [`StoreError::Damaged`], and [`StoreError::Format`] if the intact record has a different version
/// than `known`.
pub fn decode_store(place: &str, known: u32, sealed: &[u8]) -> Result<u64, StoreError> {
    let mut rest = unseal(place, STORE, sealed)?;
    let version = rest.try_get_u32_le().unwrap_or(0);
    if version != known {
        return Err(StoreError::Format {
            place: place.to_owned(),
            found: version.to_string(),
            known: known.to_string(),
        });
    }
    let commits = rest.try_into().map_err(|_| wrong_size(place, STORE))?;
    Ok(u64::from_le_bytes(commits))
}

/// The value of [`log_name`], with its checksum.
pub fn encode_log(group: GroupId, bounds: LogBounds) -> Vec<u8> {
    let mut value = Vec::with_capacity(LOG_BYTES);
    put_log(&mut value, group, bounds);
    value
}

/// Appends the bytes of [`encode_log`].
pub(crate) fn put_log(out: &mut Vec<u8>, group: GroupId, bounds: LogBounds) {
    let start = out.len();
    put_link(out, bounds.purged);
    put_link(out, bounds.last);

    let value = out.get(start..).unwrap_or_default();
    let check = checksum(Name::of_log(group).as_str(), value);
    out.put_u32_le(check);
}

/// The size of a log record: two `ChainLink`s and the checksum.
const LOG_BYTES: usize = 44;

/// The bounds of the log, from the value of [`log_name`].
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn decode_log(place: &str, group: GroupId, sealed: &[u8]) -> Result<LogBounds, StoreError> {
    let name = Name::of_log(group);
    let name = name.as_str();
    let mut rest = unseal(place, name, sealed)?;
    let (Some(purged), Some(last), []) = (take_link(&mut rest), take_link(&mut rest), rest) else {
        return Err(wrong_size(place, name));
    };
    // A log's range ends with the index after its last entry, so that index must not overflow.
    let has_end = last.id.index < last.id.index.next();
    if has_end && (purged == last || purged.id.index < last.id.index) {
        return Ok(LogBounds { purged, last });
    }
    let detail = format!("no log begins after {purged} and ends with {last}");
    Err(StoreError::damaged(place, name, &detail))
}

/// The value of [`stable_name`], with its checksum.
///
/// # Errors
/// [`StoreError::Misuse`] if the records are too large to encode.
pub fn encode_stable(
    place: &str,
    group: GroupId,
    records: &StableRecords,
) -> Result<Vec<u8>, StoreError> {
    let value = codec::encode("stable records", records);
    let value = value.map_err(|error| StoreError::misuse(place, &error))?;
    Ok(seal(Name::of_stable(group).as_str(), value))
}

/// The stable records, from the value of [`stable_name`].
///
/// # Errors
/// [`StoreError::Damaged`].
pub fn decode_stable(
    place: &str,
    group: GroupId,
    sealed: &[u8],
) -> Result<StableRecords, StoreError> {
    let values = stable_values(place, group, sealed)?.into_iter();
    Ok(values
        .map(|(name, value)| (name.to_owned(), value.to_vec()))
        .collect())
}

/// As [`decode_stable`], without copying the records.
pub(crate) fn stable_values<'a>(
    place: &str,
    group: GroupId,
    sealed: &'a [u8],
) -> Result<BTreeMap<&'a str, &'a [u8]>, StoreError> {
    let name = Name::of_stable(group);
    let value = unseal(place, name.as_str(), sealed)?;
    codec::decode_borrowed("stable records", value)
        .map_err(|error| StoreError::damaged(place, name.as_str(), &error))
}

/// Appends the checksum to a value.
pub(crate) fn seal(name: &str, mut value: Vec<u8>) -> Vec<u8> {
    let check = checksum(name, &value);
    value.extend_from_slice(&check.to_le_bytes());
    value
}

/// Verifies a value and removes its checksum.
pub(crate) fn unseal<'a>(
    place: &str,
    name: &str,
    sealed: &'a [u8],
) -> Result<&'a [u8], StoreError> {
    let Some((value, expected)) = sealed.split_last_chunk() else {
        let detail = "the record is truncated";
        return Err(StoreError::damaged(place, name, &detail));
    };
    let (found, expected) = (checksum(name, value), u32::from_le_bytes(*expected));
    if found == expected {
        return Ok(value);
    }
    let detail = format!("checksum {found:08x}, expected {expected:08x}");
    Err(StoreError::damaged(place, name, &detail))
}

fn checksum(name: &str, value: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(name.as_bytes()), value)
}

fn wrong_size(place: &str, name: &str) -> StoreError {
    StoreError::damaged(place, name, &"the record has the wrong size")
}

/// Appends a link: its index, term and checksum.
pub(super) fn put_link(out: &mut Vec<u8>, link: ChainLink) {
    out.put_u64_le(link.id.index.get());
    out.put_u64_le(link.id.term.get());
    out.put_u32_le(link.checksum);
}

/// Takes a link from the front of `bytes`.
pub(super) fn take_link(bytes: &mut &[u8]) -> Option<ChainLink> {
    let index = LogIndex::new(bytes.try_get_u64_le().ok()?);
    let id = LogId::new(Term::new(bytes.try_get_u64_le().ok()?), index);
    let checksum = bytes.try_get_u32_le().ok()?;
    Some(ChainLink { id, checksum })
}

#[cfg(test)]
mod records_tests {
    use super::*;

    fn link(index: u64) -> ChainLink {
        crate::memory::fixtures::link(5, index, 0x0102_0304)
    }

    #[test]
    fn bounds_that_no_log_can_have_are_corruption() {
        let mut other = link(7);
        other.checksum ^= 1;
        let mut greatest = link(7);
        greatest.id.index = LogIndex::new(u64::MAX);
        for last in [link(6), other, greatest] {
            let (group, purged) = (GroupId::new(3), link(7));
            let sealed = encode_log(group, LogBounds { purged, last });
            let read = decode_log("file", group, &sealed);
            assert!(read.unwrap_err().is_damage(), "{last}");
        }
    }

    #[test]
    fn a_record_under_another_name_or_with_a_flipped_bit_is_corruption() {
        let bounds = LogBounds::default();
        let sealed = encode_log(GroupId::new(3), bounds);
        let other = decode_log("file", GroupId::new(4), &sealed);
        assert!(other.unwrap_err().is_damage());
        for bit in 0..sealed.len() * 8 {
            let mut flipped = sealed.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            let read = decode_log("file", GroupId::new(3), &flipped);
            assert!(read.unwrap_err().is_damage());
        }
        for length in 0..sealed.len() {
            let read = decode_log("file", GroupId::new(3), &sealed[..length]);
            assert!(read.unwrap_err().is_damage());
        }
    }

    #[test]
    fn a_record_that_is_not_there_is_corruption() {
        let missing = present::<()>("file", STORE, None);
        assert!(missing.unwrap_err().is_damage());
    }

    #[test]
    fn another_version_is_not_corruption() {
        let read = decode_store("file", 1, &encode_store(2, 0));
        assert!(matches!(read, Err(StoreError::Format { .. })));
    }

    #[test]
    fn the_format_is_pinned() {
        let mut store = vec![1, 0, 0, 0];
        store.extend_from_slice(&77_u64.to_le_bytes());
        let check = crc32c::crc32c(&[b"store", &store[..]].concat());
        store.extend_from_slice(&check.to_le_bytes());
        assert_eq!(encode_store(1, 77), store);
        assert_eq!(log_name(GroupId::new(3)), "log/00000000000000000003");
        assert_eq!(stable_name(GroupId::new(3)), "stable/00000000000000000003");
        for id in [0, 10, 1_234_567_890, u64::MAX] {
            assert_eq!(log_name(GroupId::new(id)), format!("log/{id:020}"));
        }
        let bounds = LogBounds {
            purged: link(7),
            last: link(900),
        };
        let log = encode_log(GroupId::new(3), bounds);
        assert_eq!(log.len(), 2 * 20 + 4);
        assert_eq!(log[..8], 7_u64.to_le_bytes());
        assert_eq!(log[28..36], 5_u64.to_le_bytes());
        assert_eq!(log[36..40], 0x0102_0304_u32.to_le_bytes());
    }
}
