//! Encodes a cluster directory's group id, so that two ids alone show which directory supersedes
//! the other, and whether they belong to the same cluster.
//!
//! ```text
//! | 0xd (4 bits) | generation (12) | age (32) | host (16) |
//! ```
//!
//! The age counts down with the date of the cluster's bootstrap, so the older of two clusters has the greater id. A rebuild
//! raises the generation and keeps the age.

use std::ops::Range;

use raft_core::id::GroupId;

use crate::group_name::mix;

const FIRST_ID: u64 = 0xd << 60;
const GENERATION: u64 = 1 << 48;
const HOST_BITS: u32 = 16;
const AGE_MASK: u64 = 0xffff_ffff << HOST_BITS;

/// The range of ids in which a tombstone (the record of a deleted replica) is taken to be a
/// directory's, because a tombstone has no label. A program may use any id for its own groups, so
/// the range is narrow, and omits the round number at its start.
pub(crate) const OF_TOMBSTONES: Range<GroupId> =
    GroupId::new(FIRST_ID + (1 << 32))..GroupId::new(FIRST_ID + 32 * GENERATION);

/// The id for a new cluster. `date` is in seconds since 1970.
pub(crate) fn first(date: u64, host: u64) -> GroupId {
    let age = u64::from(u32::MAX).saturating_sub(date);
    GroupId::new(FIRST_ID | age << HOST_BITS | short_hash(host))
}

/// The id of the directory that replaces `former`.
pub(crate) fn successor(former: GroupId, date: u64, host: u64) -> GroupId {
    let next = former.get().saturating_add(GENERATION) >> HOST_BITS << HOST_BITS;
    // Mix in the date, because a host that has lost its disk may rebuild the same directory twice.
    GroupId::new(next | short_hash(mix(host) ^ date))
}

/// Whether both directories descend from the same bootstrap.
pub(crate) fn are_related(one: GroupId, other: GroupId) -> bool {
    one == other || (is_rebuilt(one.max(other)) && one.get() & AGE_MASK == other.get() & AGE_MASK)
}

/// The time of the cluster's bootstrap, in seconds since 1970.
pub(crate) fn date_of(id: GroupId) -> u64 {
    let age = (id.get() & AGE_MASK) >> HOST_BITS;
    u64::from(u32::MAX) - age
}

pub(crate) fn is_rebuilt(id: GroupId) -> bool {
    id.get() >= FIRST_ID + GENERATION
}

fn short_hash(value: u64) -> u64 {
    mix(value) >> (u64::BITS - HOST_BITS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rebuild_stays_in_its_cluster_and_a_second_bootstrap_does_not() {
        let original = first(1_800_000_000, 1);
        let rebuilt = successor(original, 1_900_000_000, 2);

        assert!(rebuilt > original && are_related(original, rebuilt));
        assert!(OF_TOMBSTONES.contains(&original) && OF_TOMBSTONES.contains(&rebuilt));
        assert!(!are_related(original, first(1_800_000_000, 2)));
        assert!(!are_related(rebuilt, first(1_800_000_001, 1)));
    }
}
