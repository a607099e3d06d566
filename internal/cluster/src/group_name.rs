//! Derives the id of a group from its name.
//!
//! Names must survive the loss of the directory. So a name is stored as the group's label, and the
//! group's id is taken from a range that a hash of the name selects. An id and a label, as in any
//! catalog or backup, then show by themselves that the group is named. These functions are part of
//! the stored format.

use std::ops::RangeInclusive;

use raft_core::id::GroupId;

/// The ids of names begin here, far from those that people choose. They end below 2^53, so JavaScript reads them exactly.
const FIRST_ID: u64 = 1 << 52;
const HASH_BITS: u32 = 36;
/// A name's range has 2 to this power ids. Each creation of the name takes the next one.
const ATTEMPT_BITS: u32 = 16;

/// The ids that a group of this name can have. Different names may share a range.
pub fn ids_of(name: &str) -> RangeInclusive<u64> {
    let hash = name
        .bytes()
        .fold(0, |hash, byte| mix(hash ^ u64::from(byte)));
    let first = FIRST_ID + (hash >> (u64::BITS - HASH_BITS) << ATTEMPT_BITS);
    first..=first + (1 << ATTEMPT_BITS) - 1
}

/// Whether the group was created with its label as its name.
pub fn is_name_of(group: GroupId, label: &str) -> bool {
    !label.is_empty() && ids_of(label).contains(&group.get())
}

/// Whether this id is in the range of any name.
pub fn may_be_named(id: u64) -> bool {
    (FIRST_ID..FIRST_ID + (1 << (HASH_BITS + ATTEMPT_BITS))).contains(&id)
}

/// One step of SplitMix64: each bit of the result depends on every bit of `value`.
pub(crate) fn mix(value: u64) -> u64 {
    let value = value.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let value = (value ^ (value >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let value = (value ^ (value >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    value ^ (value >> 31)
}
