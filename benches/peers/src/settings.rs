//! The settings of both versions of openraft.

/// The largest group.
pub(crate) const NODES_MAX: usize = 7;
/// How many entries one message may have. Larger than the defaults, which slow many writers down.
pub(crate) const BATCH_ENTRIES_MAX: u64 = 4096;
/// A node takes a snapshot, and so shortens its log, after so many entries.
pub(crate) const SNAPSHOT_ENTRIES: u64 = 50_000;
/// How many entries the log keeps then, for followers that are behind.
pub(crate) const KEPT_ENTRIES: u64 = 10_000;
