//! The IDs and counters of the protocol. Each has a type of its own, so that one cannot be passed
//! for another.

use std::fmt;

use serde::{Deserialize, Serialize};

/// Identifies a node within its cluster. Never reused for a different machine (see
/// [`Incarnation`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct NodeId(u64);

/// Identifies one Raft group. Several groups may share a process, its connections and its stores.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct GroupId(u64);

/// Identifies a cluster. Nodes reject peers and stores with a different cluster ID.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterId(u128);

/// Distinguishes a node from its earlier self, with the same ID and a disk that was lost.
///
/// A node that has lost its disk has forgotten its votes and its entries, so it must not count as
/// the same voter.
///
/// So a node picks a random incarnation when its stores are first used, and keeps it there. The
/// group records one incarnation of each voter ([`crate::membership::Member::incarnation`]); only
/// that incarnation may vote.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Incarnation(u64);

/// The bootstrap ID: distinguishes groups that were bootstrapped separately with the same members.
///
/// The first leader draws it at random and writes it into its first entry; every later
/// [membership](crate::membership::Membership::founding) holds it. Nodes ignore messages with a
/// different bootstrap ID, which prevents split brain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
#[doc(alias = "BootstrapId")]
pub struct FoundingId(u64);

/// Identifies the latest [recovery](crate::recover) of a group from the loss of its quorum. Zero if
/// there was none. Nodes of different epochs reject each other, which keeps members from before the
/// recovery out of the group.
///
/// The number is the [first term](RecoveryEpoch::first_term) of the recovered group. It is chosen
/// at random above all earlier terms, so that two independent recoveries of one group differ.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct RecoveryEpoch(u64);

/// A period with at most one leader (thesis §3.3). Zero is before the first election.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct Term(u64);

/// A position in the log. The first entry has index one; zero is the position before it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
#[serde(transparent)]
pub struct LogIndex(u64);

/// Identifies an entry: no two different entries of a group have the same term and index (log
/// matching, thesis §3.5).
///
/// The order is the one that elections use: first by term, then by index (thesis §3.6.1).
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct LogId {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The position of the entry.
    pub index: LogIndex,
}

/// An entry's ID together with the checksum of its record.
///
/// Every record contains the checksum of its predecessor, so equal links mean that the logs are
/// equal through that entry. A log keeps the link of its last purged entry.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct ChainLink {
    /// Which entry.
    pub id: LogId,
    /// The checksum of the entry's record.
    pub checksum: u32,
}

macro_rules! number {
    ($name:ident, $inner:ty) => {
        impl $name {
            /// Wraps the number.
            pub const fn new(value: $inner) -> Self {
                Self(value)
            }

            /// The number itself.
            pub const fn get(self) -> $inner {
                self.0
            }
        }

        impl From<$inner> for $name {
            fn from(value: $inner) -> Self {
                Self(value)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

number!(NodeId, u64);
number!(GroupId, u64);
number!(Incarnation, u64);
number!(FoundingId, u64);
number!(RecoveryEpoch, u64);
number!(Term, u64);
number!(LogIndex, u64);

impl ClusterId {
    /// Wraps the number.
    pub const fn new(value: u128) -> Self {
        Self(value)
    }

    /// Derives an id from a name, always the same one (FNV-1a, 128 bits).
    pub const fn from_name(name: &str) -> Self {
        let bytes = name.as_bytes();
        let mut hash: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
        let mut at = 0;
        while at < bytes.len() {
            #[expect(clippy::indexing_slicing, reason = "`at` is below the length")]
            let byte = bytes[at];
            hash ^= byte as u128;
            hash = hash.wrapping_mul(0x0000_0000_0100_0000_0000_0000_0000_013b);
            at += 1;
        }
        Self(hash)
    }

    /// The number itself.
    pub const fn get(self) -> u128 {
        self.0
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:032x}", self.0)
    }
}

impl RecoveryEpoch {
    /// The term of the first entry after the recovery. Every entry of an earlier term was appended
    /// before it.
    pub const fn first_term(self) -> Term {
        Term(self.0)
    }
}

impl Term {
    /// Before the first election.
    pub const ZERO: Self = Self(0);

    /// The following term. Saturates at the largest term.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl LogIndex {
    /// The position before the first entry.
    pub const ZERO: Self = Self(0);
    /// The first entry.
    pub const FIRST: Self = Self(1);

    /// The following position.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The position before this one; zero stays zero.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// The position `count` entries further.
    #[must_use]
    pub const fn plus(self, count: u64) -> Self {
        Self(self.0.saturating_add(count))
    }

    /// The position `count` entries back; stops at zero.
    #[must_use]
    pub const fn minus(self, count: u64) -> Self {
        Self(self.0.saturating_sub(count))
    }

    /// How many entries lie after `earlier`, up to and including this one.
    pub const fn distance_from(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl LogId {
    /// The position before the first entry.
    pub const ORIGIN: Self = Self::new(Term::ZERO, LogIndex::ZERO);

    /// The ID of the entry at `index` in `term`.
    pub const fn new(term: Term, index: LogIndex) -> Self {
        Self { term, index }
    }

    /// Whether this entry is so far after `other` that even the committed part of its log must
    /// extend beyond `other`. No log has more than [`UNCOMMITTED_MAX`] uncommitted entries.
    pub(crate) fn is_far_ahead_of(self, other: Self) -> bool {
        self.index.distance_from(other.index) > UNCOMMITTED_MAX
    }

    /// Whether a log that ends with this entry is at least as up-to-date as one that ends with
    /// `other`. This differs from `>=` only after a restore has made a log jump to a much later
    /// index, which can lower its last term (`consensus/snapshot/jump.rs`).
    pub(crate) fn covers(self, other: Self) -> bool {
        self.is_far_ahead_of(other) || (self >= other && !other.is_far_ahead_of(self))
    }
}

/// An upper bound on the number of uncommitted entries in a log: their checksums and sizes alone
/// would take 16 GiB of memory. The jump of a restore skips at least twice as many indexes, so this
/// number is part of the format.
pub(crate) const UNCOMMITTED_MAX: u64 = 1 << 31;

impl fmt::Display for LogId {
    /// Index, then term: `17.3` is entry 17 of term 3, as in the thesis' figures.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.index, self.term)
    }
}

impl ChainLink {
    /// The position before the first entry.
    pub const ORIGIN: Self = Self {
        id: LogId::ORIGIN,
        checksum: 0,
    };
}

impl fmt::Display for ChainLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{:08x}", self.id, self.checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_ids_order_by_term_before_index() {
        let long = LogId::new(Term::new(2), LogIndex::new(90));
        let recent = LogId::new(Term::new(3), LogIndex::new(4));
        assert!(recent > long);
        assert!(LogId::new(Term::new(3), LogIndex::new(5)) > recent);
    }

    #[test]
    fn a_cluster_id_from_a_name_is_stable() {
        assert_eq!(
            ClusterId::from_name("").get(),
            0x6c62_272e_07bb_0142_62b8_2175_6295_c58d
        );
        assert_ne!(ClusterId::from_name("a"), ClusterId::from_name("b"));
    }
}
