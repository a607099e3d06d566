//! Rebuilds the core's state from a node's disk at its start, and checks that the snapshot and the
//! log fit together.

use std::sync::Arc;

use bytes::Bytes;

use super::state::log_view::LogView;
use super::state::memberships::Memberships;
use super::state::{Integrity, Jump, OwnFirstState};
use crate::config::Config;
use crate::entry::kind::{EntryKind, VerificationEntry};
use crate::entry::{Entry, Findings, OutlinedEntry, Payload};
use crate::hard_state::HardState;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::{ChainLink, LogId, LogIndex, RecoveryEpoch};
use crate::report::RecoveryError;
use crate::restoration::Restoration;
use crate::snapshot::SnapshotMeta;
use crate::time::ClusterTime;

/// Collects the stored data in order, and checks that the parts fit together.
///
/// Begin with [`Recovery::new`], and pass every entry that the log store has to
/// [`Recovery::replay`], in order.
///
/// The newest snapshot may end after the log, or at an index where the log has a different entry.
/// This happens if the node stopped while it was installing a snapshot from its leader. In that
/// case first purge the stored log through the last entry of the snapshot.
#[derive(Clone, Debug)]
pub struct Recovery {
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<SnapshotMeta>,
    pub(super) log: LogView,
    pub(super) memberships: Memberships,
    pub(super) jump: Option<Jump>,
    /// The last entries of all stored snapshots.
    pub(crate) stored_snapshots: Vec<LogId>,
    /// The last entry in the log that ends the restore of a backup, or zero.
    pub(super) restored_at: LogIndex,
    /// The index through which everything was committed, according to the entries.
    pub(super) committed: LogIndex,
    pub(super) former: Option<FormerIncarnations>,
    pub(super) epoch: RecoveryEpoch,
    pub(super) findings: Option<Box<Findings>>,
    /// The last entry in the log that may change the state machine's data, or zero.
    changed_at: LogIndex,
    pub(crate) integrity: Integrity,
    pub(super) first_state: Option<Box<OwnFirstState>>,
    /// The last entry with a non-final part of the group's initial state, or `LogId::ORIGIN`
    /// (`first_state`).
    unfinished_state: LogId,
    /// If the log is larger than this many bytes, no entries are cached in memory.
    cached_log_bytes_max: u64,
}

impl Recovery {
    /// Begins with term and vote, the newest readable snapshot, and the end of the purged part.
    ///
    /// # Errors
    /// [`RecoveryError::SnapshotMissing`] if no snapshot covers the purged part.
    pub fn new(
        config: &Config,
        hard_state: HardState,
        snapshot: Option<SnapshotMeta>,
        purged: ChainLink,
    ) -> Result<Self, RecoveryError> {
        let covered = snapshot.as_ref().map(SnapshotMeta::id);
        if purged.id.index > covered.map_or(LogIndex::ZERO, |last| last.index) {
            return Err(RecoveryError::SnapshotMissing {
                purged: purged.id,
                snapshot: covered,
            });
        }

        let header = snapshot.as_ref().map(|meta| &meta.header);
        let time = header.map_or(ClusterTime::ZERO, |header| header.time);
        // The log may still have entries that the snapshot replaces, with older memberships.
        // `replay` skips those.
        let base = header.map(|header| (header.membership_at, Arc::clone(&header.membership)));
        let mut log = LogView::new(purged, time, config.cached_bytes_max);
        log.set_base_version(header.map_or(0, |header| header.command_version));

        Ok(Self {
            hard_state,
            snapshot,
            log,
            memberships: Memberships::new(base),
            committed: LogIndex::ZERO,
            jump: None,
            stored_snapshots: Vec::new(),
            restored_at: LogIndex::ZERO,
            former: None,
            findings: None,
            changed_at: LogIndex::ZERO,
            integrity: Integrity::Intact,
            first_state: None,
            unfinished_state: LogId::ORIGIN,
            epoch: RecoveryEpoch::default(),
            cached_log_bytes_max: u64::MAX,
        })
    }

    /// Sets the former incarnations of the node, if its stores record any because they were rebuilt
    /// or were empty.
    #[must_use]
    pub fn after(mut self, former: Option<FormerIncarnations>) -> Self {
        self.former = former;
        self
    }

    /// Sets the recovery epoch of the stores. Default: zero.
    #[must_use]
    pub fn of_epoch(mut self, epoch: RecoveryEpoch) -> Self {
        self.epoch = epoch;
        self
    }

    /// Caches no entries if the log is larger than `log_bytes_max`. Even the last few entries could
    /// pin a whole read buffer of the store.
    pub(crate) fn caching_only_up_to(mut self, log_bytes_max: u64) -> Self {
        self.cached_log_bytes_max = log_bytes_max;
        self
    }

    /// Adds the next entry of the stored log.
    ///
    /// # Errors
    /// [`RecoveryError::BrokenChain`] if it does not follow the last one,
    /// [`RecoveryError::SnapshotConflict`] if it contradicts the snapshot.
    pub fn replay(&mut self, entry: Entry) -> Result<(), RecoveryError> {
        let previous = self.log.last();
        if !entry.follows(previous) {
            return Err(RecoveryError::BrokenChain {
                previous,
                found: entry.id(),
            });
        }
        if let Some(snapshot) = self.snapshot.as_ref().map(|meta| meta.header.last)
            && snapshot.id.index == entry.index()
            && snapshot != entry.link()
        {
            return Err(RecoveryError::SnapshotConflict {
                snapshot,
                log: entry.link(),
            });
        }

        if let Payload::Membership { membership, .. } = entry.payload()
            && entry.index() > self.memberships.current_at().index
        {
            self.memberships.push(entry.id(), Arc::clone(membership));
        }
        self.jump = Jump::of(&entry).or(self.jump);
        if let Some(Restoration::End { .. }) = entry.payload().as_restoration() {
            self.restored_at = entry.index();
        }
        match EntryKind::of(&entry) {
            // Findings of a verification describe the state at a committed entry. So they are true
            // even if the entry that carries them is never committed.
            EntryKind::Verification(VerificationEntry::Findings(findings)) => {
                findings.update(&mut self.findings);
            }
            EntryKind::Command(_) | EntryKind::Restore(_) => self.changed_at = entry.index(),
            EntryKind::FirstState(part) if !part.is_last() => self.unfinished_state = entry.id(),
            EntryKind::FirstState(_) => {} // It leaves the members equal.
            EntryKind::Blank
            | EntryKind::Membership(_)
            | EntryKind::Verification(VerificationEntry::Digest { .. })
            | EntryKind::Unknown => {} // They change no state.
        }

        let through = entry.index();
        // An entry's commit index can only cover earlier entries. Cap it, in case it is corrupt.
        let committed = entry.committed().min(through.previous());
        self.committed = self.committed.max(committed);
        self.log.append([entry].into());
        // The entry was read from the disk, so it is durable, and may leave the memory again.
        self.log.set_durable(through);
        if self.log.bytes() > self.cached_log_bytes_max {
            self.log.evict_through(through);
        }
        Ok(())
    }

    /// Adds the next entries of the stored log by checksum and size only, without reading them. The
    /// entry before them must have been replayed, and the entry after them must be replayed next:
    /// its checksum chain proves that these checksums belong to this log.
    pub(crate) fn skip(&mut self, entries: &[OutlinedEntry]) {
        self.log.append_outlined(entries);
        if !entries.is_empty() {
            self.changed_at = self.log.last().id.index;
        }
    }

    /// The last entry that may change the state machine's data, unless the log has the findings of
    /// a verification that compared all members at that entry or later.
    pub(crate) fn uncompared_change(&self) -> Option<LogIndex> {
        let complete = self
            .findings
            .as_deref()
            .filter(|findings| findings.is_complete());
        let compared_at = complete.map_or(LogIndex::ZERO, |findings| findings.at);
        (self.changed_at > compared_at).then_some(self.changed_at)
    }

    /// Sets the initial state that this node appends as a leader if the log lacks one
    /// (`first_state`). Call it after the last entry was replayed.
    pub(crate) fn offer_first_state(&mut self, snapshot: Bytes) {
        self.first_state = Some(Box::new(OwnFirstState {
            snapshot,
            unfinished: self.unfinished_state,
        }));
    }

    /// The index through which everything is known to be committed. Each entry contains the commit
    /// index of its leader at the time when it was created, and a snapshot contains only committed
    /// entries.
    pub fn committed(&self) -> LogIndex {
        let snapshot = self.snapshot.as_ref().map(|meta| meta.id().index);
        self.committed.max(snapshot.unwrap_or_default())
    }

    /// The last entry that was replayed, or the last purged one.
    pub fn last(&self) -> ChainLink {
        self.log.last()
    }
}
