//! Handles a backup that is being restored through the log. `node/restore/mod.rs` has the steps.
//!
//! As its chunks are applied, they may move to a *spool* outside the log (`workers/spooling.rs`). A
//! *trial* then checks that the backup loads (`workers/trial.rs`), and the last entry of the
//! restore replaces the state machine's data.

use std::sync::Arc;

use bytes::Bytes;

use super::{Applier, failed};
use crate::checkpoint::store::NodeSnapshots;
use crate::checkpoint::stub::Spooled;
use crate::consensus::Backup;
use crate::entry::Entry;
use crate::id::LogIndex;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::{Progress, Replaced};
use crate::replica::workers::replacing::make_snapshot;
use crate::replica::workers::spooling::Spooling;
use crate::replica::workers::trial::{Staged, Trial};
use crate::restoration::{Restoration, Unfinished};
use crate::state_machine::{RestoreCheck, SnapshotView, StateMachineError};
use crate::store::StoreError;

impl Applier {
    /// The state machine's function for checking that a backup loads, if it has one.
    pub(crate) fn restore_check(&mut self) -> Result<Option<RestoreCheck>, StopReason> {
        self.call(|machine| Ok(machine.restore_check()))
    }

    /// Whether the last applied entry is part of a restore that has not ended.
    pub fn is_within_restoration(&self) -> bool {
        self.gathering.is_open()
    }

    /// Enables spooling if the state machine has a checkpoint directory and its own thread. If the
    /// node's snapshot ends in the middle of a restore, `resumed` has that restore and the
    /// snapshot's last index.
    pub(crate) fn spool_into(
        &mut self,
        snapshots: &Arc<NodeSnapshots>,
        resumed: Option<(Spooled, LogIndex)>,
    ) {
        self.has_directory = snapshots.has_directory();
        let spools = self.has_directory && self.may_block();
        self.spools = spools.then(|| Arc::clone(snapshots));
        let resume =
            |(spooled, last)| Box::new(Spooling::resume(Arc::clone(snapshots), &spooled, last));
        // If the machine is past the restore's end, the spool may have become a snapshot.
        self.spooling = resumed
            .map(resume)
            .filter(|spool| spool.is_open(&self.gathering));
    }

    /// Whether a backup in checkpoint format is moved out of the log while it arrives, and so needs
    /// disk space only once.
    pub(crate) fn spools(&self) -> bool {
        self.spools.is_some()
    }

    /// Moves the chunk in `entry`, if it has one, to the spool. May block.
    pub(super) fn spool(
        &mut self,
        entry: &Entry,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let (Some(restore), Some(Restoration::Chunk { offset, data, .. })) =
            (self.gathering.open, entry.payload().as_restoration())
        else {
            return Ok(());
        };

        let begin = |snapshots| Box::new(Spooling::begin(snapshots, restore));
        let spools = self.spools.clone().filter(|_| !self.is_ahead());
        let Some(mut spooling) = self.spooling.take().or_else(|| spools.map(begin)) else {
            return Ok(());
        };

        if let Err(error) = spooling.add(&mut self.log, entry.index(), *offset, data) {
            tracing::debug!(%error, "a chunk of the backup stays in the log for now");
        }

        if data.is_empty() && self.is_delayed && !spooling.has_no_placeholders {
            if let Some(frozen) = spooling.frozen.take() {
                self.is_delayed = false;
                progress.frozen.push(Some(frozen));
            } else if let Some(spooled) = spooling.persist(restore)
                && let Some(header) = self.prepare_snapshot()?
            {
                let view = self.view_for_purge(&header)?;
                let view = view.filter(SnapshotView::is_placeholder);
                spooling.has_no_placeholders = view.is_none();
                spooling.frozen = view.map(|view| (header, view.within(spooled)));
            }
        }

        self.spooling = Some(spooling);
        Ok(())
    }

    /// Removes the spool of a restore that has ended without replacing the state.
    pub(super) fn drop_stale_spool(&mut self) {
        if let Some(stale) = self
            .spooling
            .take_if(|spool| !spool.is_open(&self.gathering))
        {
            stale.give_up();
        }
    }

    /// Prepares the check that the backup of `restore` loads, if that check was requested. Blocks
    /// only if the state machine may block.
    pub(super) fn prepare_trial(
        &mut self,
        restore: Unfinished,
    ) -> Result<Option<Box<Trial>>, StopReason> {
        let Some(request) = self
            .trial
            .take()
            .filter(|request| request.begin == restore.begin)
        else {
            return Ok(None);
        };

        let check = self.restore_check()?;
        // The disk space for switching to the backup, in multiples of its size. Besides the
        // snapshot, a state machine on disk writes a new database, which may pass through the
        // journal of the old one.
        let copies = match (self.has_directory, self.is_on_disk()?) {
            (true, _) => 2,
            (false, true) => 3,
            (false, false) => 1,
        };

        let last = self.position.last.id.index;
        let spooled = match &mut self.spooling {
            Some(spooling) => spooling.staged(&mut self.log, last.next()),
            None => Ok(None),
        };
        let in_log = || Staged {
            data: self.log.chunks(restore, last),
            switch_bytes: restore.expected.size.saturating_mul(copies),
        };

        Ok(Some(Box::new(Trial {
            request: *request,
            staged: spooled.map(|spooled| spooled.unwrap_or_else(in_log)),
            check,
            snapshots: Arc::clone(&self.snapshots),
        })))
    }

    /// The disk space that `restore` still needs, in bytes. The rest of a checkpoint goes to its
    /// spool. Any other backup is completed in the log, and then copied.
    pub(super) fn restore_needs(&self, restore: Unfinished) -> u64 {
        let whole = restore.expected.size;
        let spooled = match &self.spooling {
            Some(spooling) => spooling.lacks(),
            None => self.spools.as_ref().map(|_| whole),
        };
        let rest = whole.saturating_sub(restore.gathered.size);
        spooled.unwrap_or(rest.saturating_add(whole))
    }

    /// Applies `end`, the last entry of a restore: stores `backup` as a snapshot, and loads it into
    /// the state machine. May block.
    pub(super) fn replace(
        &mut self,
        end: &Entry,
        backup: &Backup,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let mut position = self.position.clone();
        position.advance(end);
        position.last = end.landing().unwrap_or(position.last);
        let jumps_after = end.landing().map(|_| self.changed_at);
        let header = position.header().ok_or_else(|| {
            let text = format!("entry {} comes before every membership", end.id());
            failed(StateMachineError::new(text))
        })?;

        let log = &mut self.log;
        let snapshots = self.snapshots.as_ref();
        let spooling = self.spooling.as_mut();
        let spooled = spooling.map(|spool| spool.finish(log, &header, end.index()));
        let made = spooled.and_then(Result::transpose);

        match made.unwrap_or_else(|| make_snapshot(log, snapshots, &header, backup, end.index())) {
            Ok(meta) => {
                self.spooling = None;
                progress.through = Some(self.restore(&meta)?);
                progress.responses.push((end.id(), Bytes::new()));
                let ends_delay = std::mem::take(&mut self.is_delayed);
                progress.replaced.push(Replaced {
                    meta,
                    ends_delay,
                    jumps_after,
                });
                Ok(())
            }
            // A later snapshot from the leader has replaced the chunks in the log, and will be
            // given to the state machine. Until then the machine lacks this backup, and must not
            // apply further entries.
            Err(StoreError::Purged { .. }) => {
                self.is_overtaken = true;
                Ok(())
            }
            Err(error) => Err(StopReason::Store(Arc::new(error))),
        }
    }
}
