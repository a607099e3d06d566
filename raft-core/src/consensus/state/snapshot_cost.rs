//! Keeps the work for snapshots proportional to the bytes logged, so that a large state is not
//! rewritten for every few entries (thesis §5.1.2).
//!
//! The cost of the next snapshot is the size of the last one that this node has written to purge
//! its log. A snapshot found at startup, a received one or a backup says nothing about that cost. A
//! durable state machine may purge with a *placeholder*, a snapshot that records only its log
//! position.

use std::hash::{Hash, Hasher};

use crate::config::{Config, Threshold};
use crate::id::NodeId;

/// The least space that one durable write takes in the log, however small its entries are.
const SECTOR_BYTES: u64 = 4 << 10;

/// The cost of the next snapshot. Safety does not depend on it, so the model check ignores it.
#[derive(Clone, Debug, Default)]
pub(crate) struct SnapshotCost {
    /// The expected size of the next snapshot, in bytes. Zero if unknown.
    bytes: u64,
    /// The number of durable writes (fsyncs, not Raft commits) since the last snapshot.
    commits: u32,
    /// Whether the snapshot in progress is taken to purge the log, so that its size becomes the new
    /// estimate.
    is_measuring: bool,
    pub(crate) room: DiskRoom,
}

/// The facts by which a node decides whether its disk needs a snapshot (`snapshot::room`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskRoom {
    /// The free space when entries were last applied. `None` if it is not watched.
    pub(crate) free_bytes: Option<u64>,
    /// Whether the state machine keeps its state on disk.
    pub(crate) is_on_disk: bool,
    /// Whether the state machine's snapshots are placeholders or checkpoints, which take no extra
    /// space.
    pub(crate) copies_nothing: bool,
    /// Whether the newest snapshot was taken to purge the log, so that the next one would not be
    /// smaller.
    pub(crate) is_newest_minimal: bool,
    /// Whether the snapshot in progress is taken because space is short.
    pub(crate) is_being_made: bool,
    /// The number of snapshots that have failed in a row.
    pub(crate) failures: u8,
    /// Whether the snapshot timer is set to retry the last failed snapshot.
    pub(crate) awaits_retry: bool,
}

impl SnapshotCost {
    /// The cost of a snapshot of this many bytes.
    pub(crate) fn of_size(bytes: u64) -> Self {
        Self {
            bytes,
            ..Self::default()
        }
    }

    /// Whether node `id` should take a snapshot, after it has applied this much since the last one.
    #[inline]
    pub(crate) fn is_due(&self, config: &Config, id: NodeId, entries: u64, bytes: u64) -> bool {
        let reaches = |amount, threshold| match threshold {
            Threshold::Auto { minimum } => {
                // The first comparison is only a cheap shortcut: the second one implies it.
                amount >= minimum / 2
                    && amount >= part_of(id, minimum)
                    && self.is_covered(id, bytes)
            }
            Threshold::Exact(limit) => amount >= limit,
        };

        reaches(entries, config.entries_threshold()) || reaches(bytes, config.bytes_threshold())
    }

    /// Whether enough was logged since the last snapshot to justify the cost of the next one.
    fn is_covered(&self, id: NodeId, bytes: u64) -> bool {
        let logged = bytes.max(u64::from(self.commits) * SECTOR_BYTES);
        logged >= part_of(id, self.bytes)
    }

    pub(crate) fn note_commit(&mut self) {
        self.commits = self.commits.saturating_add(1);
    }

    /// The snapshot that begins now is taken to purge the log.
    pub(crate) fn measure(&mut self) {
        self.is_measuring = true;
    }

    /// The node has a new snapshot of `size` bytes.
    pub(crate) fn note_snapshot(&mut self, size: u64) {
        self.commits = 0;
        if std::mem::take(&mut self.is_measuring) || size < self.bytes {
            self.bytes = size;
        }
    }

    /// Forgets the cost estimate, so that the thresholds alone decide about the next snapshot.
    pub(crate) fn forget(&mut self) {
        *self = Self {
            room: self.room,
            ..Self::default()
        };
    }
}

/// Between 60 and 100 % of `amount`, depending on `id`. This staggers the thresholds of members
/// with consecutive IDs, so that a quorum rarely writes and checks snapshots at the same time
/// (rule 312).
fn part_of(id: NodeId, amount: u64) -> u64 {
    amount - amount / 10 * (4 - id.get() % 5)
}

impl Hash for SnapshotCost {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;
    const NODE: NodeId = NodeId::new(4);

    fn measured(size: u64) -> SnapshotCost {
        let mut cost = SnapshotCost::default();
        cost.measure();
        cost.note_snapshot(size);
        cost
    }

    #[test]
    fn by_default_each_member_waits_for_a_different_part_of_its_last_snapshot() {
        let cost = measured(1_000 * MIB);
        let config = Config::default();
        for (id, mib) in [(1, 700), (2, 800), (3, 900), (4, 1_000), (5, 600)] {
            assert!(!cost.is_due(&config, NodeId::new(id), u64::MAX, mib * MIB - 1));
            assert!(cost.is_due(&config, NodeId::new(id), 1, mib * MIB));
        }
        assert!(!measured(MIB).is_due(&config, NODE, 99_998, 254 * MIB));
    }

    #[test]
    fn by_default_the_first_snapshots_of_the_members_are_at_different_entries() {
        let unknown = SnapshotCost::default();
        let config = Config::default();

        for (id, entries) in [(1, 70_002), (2, 80_001), (3, 90_000), (4, 99_999)] {
            assert!(!unknown.is_due(&config, NodeId::new(id), entries - 1, MIB));
            assert!(unknown.is_due(&config, NodeId::new(id), entries, MIB));
        }
    }

    #[test]
    fn a_threshold_that_was_set_is_exact() {
        let cost = measured(1_000 * MIB);
        let by_entries = Config {
            snapshot_entries: 100_000,
            ..Config::default()
        };
        assert!(cost.is_due(&by_entries, NODE, 100_000, MIB));
        let by_bytes = Config {
            snapshot_bytes: 256 * MIB,
            ..Config::default()
        };
        assert!(cost.is_due(&by_bytes, NODE, 1, 256 * MIB));
    }

    #[test]
    fn a_small_commit_counts_as_a_whole_sector() {
        let mut cost = measured(10 * SECTOR_BYTES);
        for _ in 0..10 {
            assert!(!cost.is_due(&Config::default(), NODE, u64::MAX, 1));
            cost.note_commit();
        }
        assert!(cost.is_due(&Config::default(), NODE, u64::MAX, 1));
    }

    #[test]
    fn a_backup_can_only_lower_the_cost() {
        let mut cost = measured(MIB);
        cost.note_snapshot(1_000 * MIB);
        assert_eq!(cost.bytes, MIB);
        cost.note_snapshot(1);
        assert_eq!(cost.bytes, 1);
    }
}
