//! Keeps a replica from installing a snapshot of a forked history. The inbox checks each snapshot
//! as it arrives, so the replica gives it a summary of its own history, the *lineage*, and handles
//! the snapshots that the inbox rejects.

use crate::id::Term;
use crate::replica::Replica;
use crate::replica::api::error::StopReason;
use crate::report::Fault;
use crate::snapshot::SnapshotMeta;
use crate::snapshot::lineage::{Lineage, Objection};

impl Replica {
    /// The current lineage, if the inbox needs an update. New entries from the current leader need
    /// none, because that leader's snapshots continue them.
    #[inline]
    pub(crate) fn take_lineage(&mut self) -> Option<Lineage> {
        std::mem::take(&mut self.has_new_lineage).then(|| self.raft.lineage())
    }

    /// Whether a leader has offered a snapshot that [leaves this replica out](Objection::LeftOut) since the last call.
    pub(crate) fn take_left_out(&mut self) -> bool {
        std::mem::take(&mut self.is_left_out)
    }

    /// Handles a snapshot that the inbox has rejected. The inbox's lineage may have been outdated,
    /// so the snapshot is checked again.
    #[cold]
    pub(super) fn on_snapshot_rejected(&mut self, term: Term, meta: &SnapshotMeta) {
        self.has_new_lineage = true;
        if term < self.raft.leadership().term {
            return;
        }

        match self.raft.lineage().objection(&meta.header) {
            Some(Objection::Fork { ours, theirs }) => {
                self.stop_for(StopReason::Fault(Fault::CommittedConflict {
                    term,
                    ours,
                    theirs,
                }));
            }
            Some(Objection::LeftOut) => self.is_left_out = true,
            None => {} // The sender's next attempt succeeds.
        }
    }
}
