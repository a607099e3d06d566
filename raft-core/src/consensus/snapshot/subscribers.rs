//! Keeps an old enough snapshot for subscribers, so that they can read the trailing entries of the
//! log.
//!
//! With sessions, a subscription needs a session table to filter out retries, so it must begin at a
//! snapshot, or at the start of the log. Shutdowns and backups take snapshots at any time, so the
//! newest two may be only a few entries apart. Therefore a new snapshot replaces one that is still
//! among the trailing entries, and the snapshot before that stays.
//!
//! ```text
//!  previous            | trailing entries
//!     v                |      superseded   new
//!  ---+----------------+----------+---------+
//!     stays, with its log         goes
//! ```

use crate::consensus::Raft;
use crate::consensus::state::NodeState;
use crate::consensus::state::snapshot_cost::SnapshotCost;
use crate::consensus::stored_state::Recovery;
use crate::id::{LogId, LogIndex};

impl NodeState {
    /// Whether the previous snapshot (or the empty state, if there is none) stays when a new
    /// snapshot ends at `end`. The new snapshot then replaces the current newest one instead.
    pub(super) fn keeps_previous(&self, end: LogIndex) -> bool {
        let (compaction, config) = (&self.compaction, &self.config);
        let previous = compaction.previous.unwrap_or_default().index;
        let is_usable = compaction.has_sessions
            && config.snapshots_retained > 1
            && previous >= self.log.base().id.index.max(compaction.restored_at);
        if !is_usable || end <= self.snapshot_end() {
            return is_usable;
        }

        let trailing_after =
            self.log
                .purge_end(end, config.trailing_entries, config.trailing_bytes);
        if self.snapshot_end() <= trailing_after {
            return false;
        }

        // If snapshots keep coming early, the previous one would stay indefinitely, and so would
        // its log. So drop it once the log that only it needs is large enough to trigger a regular
        // snapshot.
        let size = match compaction.cost.room.copies_nothing {
            true => 0,
            false => compaction.snapshot_bytes,
        };
        let needed_through = trailing_after.max(previous);
        let entries = needed_through.distance_from(previous);
        let bytes = self.log.bytes_between(previous, needed_through);
        !SnapshotCost::of_size(size).is_due(config, self.id, entries, bytes)
    }
}

impl Raft {
    /// The last index of the older snapshot that must be kept for subscribers when the newest
    /// snapshot ends at `newest`, even if there are snapshots between the two.
    pub(crate) fn spared_snapshot(&self, newest: LogIndex) -> Option<LogIndex> {
        let previous = self.state.compaction.previous?;
        self.state.keeps_previous(newest).then_some(previous.index)
    }

    /// Records that a backup has replaced the state at this index.
    pub(crate) fn note_restore(&mut self, at: LogIndex) {
        self.state.compaction.restored_at = at;
    }
}

impl Recovery {
    /// The oldest stored snapshot before the node's own from which a subscription can reach the
    /// log's end. `None` if there is none, or if a subscription can begin with the empty state.
    pub(super) fn oldest_replay_start(&self) -> Option<LogId> {
        let own = self.snapshot.as_ref()?.id().index;
        let first = self.log.base().id.index.max(self.restored_at);
        let stored = self.stored_snapshots.iter().copied();
        stored
            .filter(|id| first > LogIndex::ZERO && (first..own).contains(&id.index))
            .min_by_key(|id| id.index)
    }
}
