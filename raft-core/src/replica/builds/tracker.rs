//! One replica's part of the build ledger. Tracks its *foreign* entries, which were in the log when
//! the current build first started, and the commands that a new build would replay.

use std::sync::Arc;

use super::ledger::BuildLedger;
use crate::entry::build_id::BuildId;
use crate::id::{GroupId, LogIndex};
use crate::replica::api::error::StopReason;

/// Keeps a replica's part of the ledger current.
#[derive(Debug)]
pub struct BuildTracker {
    ledger: Arc<BuildLedger>,
    group: GroupId,
    foreign_through: Option<LogIndex>,
    is_on_disk: bool,
    /// The last applied command, if only memory has its effect.
    unsaved_command: Option<LogIndex>,
    /// Set if the replica lacks its state, and could rebuild it only by replaying foreign commands.
    /// Stopping with this reason triggers that rebuild.
    pub(crate) local_rebuild: Option<Box<StopReason>>,
}

impl BuildTracker {
    /// The tracker of a replica that starts with a log through `log_end`.
    pub(crate) fn open(ledger: Arc<BuildLedger>, group: GroupId, log_end: LogIndex) -> Box<Self> {
        Box::new(Self {
            foreign_through: ledger.open_record(group, log_end).foreign_through,
            ledger,
            group,
            is_on_disk: false,
            unsaved_command: None,
            local_rebuild: None,
        })
    }

    /// The replica has opened its state machine.
    pub(crate) fn begin(&mut self, is_on_disk: bool) {
        self.is_on_disk = is_on_disk;
    }

    pub(crate) fn build(&self) -> BuildId {
        self.ledger.build()
    }

    /// The last foreign entry, or zero. The initial membership alone does not count.
    pub(crate) fn foreign_through(&self) -> LogIndex {
        self.foreign_through
            .filter(|index| *index > LogIndex::FIRST)
            .unwrap_or_default()
    }

    /// The state machine has applied commands, the last of them at this index.
    pub(crate) fn note_applied(&mut self, last: LogIndex) {
        if !self.is_on_disk && self.unsaved_command.replace(last).is_none() {
            self.ledger.set_needs_snapshot(self.group, true);
        }
    }

    /// The replica has a snapshot that ends with the entry `through`.
    pub(crate) fn note_snapshot(&mut self, through: LogIndex) {
        if self
            .unsaved_command
            .take_if(|last| *last <= through)
            .is_some()
        {
            self.ledger.set_needs_snapshot(self.group, false);
        }
    }

    /// The replica has stopped.
    pub(crate) fn close(&self) {
        self.ledger.set_needs_snapshot(self.group, false);
    }
}
