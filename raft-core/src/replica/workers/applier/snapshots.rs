//! Freezes the state for a snapshot, and restores the state machine from one.

use std::sync::Arc;

use super::{Applier, Position, open};
use crate::consensus::Gathering;
use crate::id::LogId;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::{Frozen, Progress};
use crate::replica::workers::load_progress::SnapshotLoad;
use crate::snapshot::{SnapshotHeader, SnapshotMeta};
use crate::state_machine::{Fuse, SnapshotView, StateMachine};

impl Applier {
    /// Replaces the machine's state by a snapshot from this node's store. May block.
    ///
    /// # Errors
    /// The reason to stop: the snapshot or the machine has failed.
    pub fn restore(&mut self, meta: &SnapshotMeta) -> Result<LogId, StopReason> {
        self.must_know(meta.header.command_version, meta.id())?;
        self.enter_group(&meta.header.membership)?;
        let store = Arc::clone(&self.snapshots);
        let unreadable = |error| StopReason::Store(Arc::new(error));
        // A state machine on disk that ignored the corruption would keep a partial state
        // permanently. A checkpoint verifies itself.
        if !self.has_directory && self.is_on_disk()? {
            open(store.as_ref(), meta, true).map_err(unreadable)?;
        }
        let (meta, data) = store.open(meta.id()).map_err(unreadable)?;

        let mut data = SnapshotLoad::begin(self.group, &meta, data);
        let restored =
            self.call(|machine| Fuse::new(&mut data).lend(|from| machine.restore(&meta, from)));
        // The state machine may have failed because its snapshot is corrupt.
        restored.map_err(|reason| match open(store.as_ref(), &meta, true) {
            Err(error) if error.is_damage() => StopReason::Store(Arc::new(error)),
            Ok(()) | Err(_) => reason,
        })?;
        data.end();

        self.kept = None;
        self.beginning = None;
        self.changed_at = meta.id().index;
        self.position = Position::after(&meta.header);
        // Only a placeholder, which holds no data and is never loaded, can end in the middle of a
        // backup restore. So no restore is in progress now.
        self.gathering = Gathering::default();
        self.drop_stale_spool();
        self.is_overtaken = false;
        self.tell_membership()?;
        Ok(meta.id())
    }

    /// Whether snapshots must wait: during a backup restore, until the leader's snapshot that has
    /// overtaken one is loaded, or between two parts of the first state.
    pub fn holds_snapshots_up(&self) -> bool {
        self.is_overtaken || self.gathering.is_open() || self.is_within_first_state()
    }

    /// Freezes the state for the requested snapshot, if there is one and it need not wait any
    /// longer.
    pub(super) fn freeze_delayed(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        if self.is_delayed
            && !self.holds_snapshots_up()
            && self.position.last.id.index >= self.first_snapshot
        {
            self.flush(progress)?;
            self.is_delayed = false;
            progress.frozen.push(self.freeze()?);
        }
        Ok(())
    }

    fn freeze(&mut self) -> Result<Option<Frozen>, StopReason> {
        let Some(header) = self.prepare_snapshot()? else {
            return Ok(None);
        };
        if self.is_for_purge
            && let Some(view) = self.view_for_purge(&header)?
        {
            return Ok(Some((header, view)));
        }
        let view = match self.call(StateMachine::snapshot)? {
            view if view.is_placeholder() => {
                SnapshotView::declined("only snapshot_for_purge may return a placeholder")
            }
            view => view,
        };
        Ok(Some((header, view)))
    }

    /// Tells the state machine its position, and returns the header for a snapshot there. `None` if
    /// no membership is applied yet, or if the machine is ahead of that position.
    pub(super) fn prepare_snapshot(&mut self) -> Result<Option<SnapshotHeader>, StopReason> {
        let Some(header) = self.position.header().filter(|_| !self.is_ahead()) else {
            return Ok(None);
        };
        self.call(|machine| machine.advance_to(header.last.id))?;
        Ok(Some(header))
    }

    /// Freezes the state for a snapshot that only serves to purge the log. A durable state machine
    /// may return a *placeholder*, which records just its position. `None` if it does so but
    /// reports a different last entry than `at`, because it could not restart from that
    /// placeholder.
    pub(super) fn view_for_purge(
        &mut self,
        at: &SnapshotHeader,
    ) -> Result<Option<SnapshotView>, StopReason> {
        let view = self.call(StateMachine::snapshot_for_purge)?;
        let is_usable = !view.is_placeholder()
            || self.call(|machine| Ok(machine.last_applied()))? == Some(at.last.id);
        Ok(is_usable.then_some(view))
    }
}
