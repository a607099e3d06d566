//! Applies committed entries in order. Adjacent commands reach the state machine in one call.

use bytes::Bytes;

use super::{Applier, failed};
use crate::consensus::Gathered;
use crate::entry::Entry;
use crate::entry::kind::EntryKind;
use crate::id::LogId;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::Progress;
use crate::report::Fault;
use crate::state_machine::{Committed, StateMachineError};

impl Applier {
    /// Skips entries that the machine has applied already. Used if the stores were rebuilt under a machine
    /// that has applied everything through `kept`.
    pub(crate) fn pass_over(&mut self, kept: Option<LogId>) {
        self.kept = kept;
    }

    /// Applies `entries`. Commands are only collected in `batch`, until the next `flush`.
    pub(super) fn take(
        &mut self,
        entries: &[Entry],
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        for entry in entries {
            if self.is_overtaken {
                return Ok(());
            }
            if !entry.follows(self.position.last) {
                let (next, applied) = (entry.id(), self.position.last.id);
                return Err(StopReason::Fault(Fault::OutOfOrder { next, applied }));
            }
            self.must_know(entry.command_version(), entry.id())?;

            match self.gathering.take(entry) {
                Gathered::Other => self.take_one(entry, entries, progress)?,
                Gathered::Part => {
                    self.pass(entry, "", progress)?;
                    self.spool(entry, progress)?;
                }
                Gathered::Incomplete(reason) => self.pass(entry, reason, progress)?,
                // The end of a restore that the state machine has already applied is skipped,
                // unless it makes the log jump to a later index: a jump always needs its snapshot
                // (see `consensus/snapshot/jump.rs`).
                Gathered::Whole(_) if entry.landing().is_none() && self.has_kept(entry)? => {
                    self.pass(entry, "", progress)?;
                }
                Gathered::Whole(backup) => {
                    self.flush(progress)?;
                    self.replace(entry, &backup, progress)?;
                }
            }

            self.drop_stale_spool();
            self.freeze_delayed(progress)?;
        }

        self.end_beginning_if_passed();
        Ok(())
    }

    /// Applies `entry`, which is one of `entries` and is not part of a backup restore.
    fn take_one(
        &mut self,
        entry: &Entry,
        entries: &[Entry],
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        self.position.advance(entry);
        progress.through = Some(entry.id());
        match EntryKind::of(entry) {
            EntryKind::Blank | EntryKind::Restore(_) | EntryKind::Unknown => {}
            EntryKind::Command(_) | EntryKind::FirstState(_) if self.has_kept(entry)? => {
                self.changed_at = entry.index();
            }
            EntryKind::FirstState(part) => {
                self.changed_at = entry.index();
                self.take_first_state(&part, entry, progress)?;
            }
            EntryKind::Command(command) => {
                let (id, time, mut command) = (entry.id(), entry.time(), command.clone());
                if entry.is_of_first_format() {
                    command = self.call(|machine| Ok(machine.upgrade_first_format(command)))?;
                }
                if self.batch.is_empty() {
                    // Allocate little: the buffer is kept, and most groups of a host apply one
                    // command at a time.
                    self.batch.reserve_exact(1);
                }
                self.batch.push(Committed { id, time, command });
            }
            EntryKind::Membership(_) => {
                self.flush(progress)?;
                self.tell_membership()?;
            }
            EntryKind::Verification(step) => {
                self.pass(entry, "", progress)?;
                self.take_verification(step, entry, entries, progress)?;
            }
        }
        Ok(())
    }

    /// Advances past an entry that changes no state, and answers its proposer with `response`. For
    /// a part of a backup restore, a non-empty `response` says why the restore cannot complete.
    fn pass(
        &mut self,
        entry: &Entry,
        response: &'static str,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        self.flush(progress)?;
        self.position.advance(entry);
        progress.through = Some(entry.id());
        let response = Bytes::from_static(response.as_bytes());
        progress.responses.push((entry.id(), response));
        Ok(())
    }

    /// Whether the state machine had already applied this entry before the log was lost. Fails if
    /// it had applied a different entry at that index.
    fn has_kept(&mut self, entry: &Entry) -> Result<bool, StopReason> {
        let Some(kept) = self.kept else {
            return Ok(false);
        };
        if entry.index() == kept.index && entry.id() != kept {
            let text = format!("it has applied {kept}, and the group has {}", entry.id());
            return Err(failed(StateMachineError::new(text)));
        }
        Ok(entry.index() <= kept.index)
    }

    /// Applies the collected commands.
    pub(super) fn flush(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        let (Some(first), Some(last)) = (self.batch.first(), self.batch.last()) else {
            return Ok(());
        };
        self.changed_at = last.id.index;
        let first = progress
            .commands
            .as_ref()
            .map_or(first.id.index, |earlier| *earlier.start());
        progress.commands = Some(first..=last.id.index);

        let mut batch = std::mem::take(&mut self.batch);
        let responses = self
            .call(|machine| machine.apply(&batch))
            .inspect_err(|_| progress.through = batch.first().map(entry_before))?;
        if responses.len() != batch.len() {
            let text = format!(
                "apply returned {} responses to {} commands; it must return one for each",
                responses.len(),
                batch.len()
            );
            return Err(failed(StateMachineError::new(text)));
        }
        let ids = batch.drain(..).map(|committed| committed.id);
        progress.responses.extend(ids.zip(responses));
        self.batch = batch;
        Ok(())
    }
}

/// The position before a command. It has the command's term, which is committed and so supersedes every earlier one too.
fn entry_before(command: &Committed) -> LogId {
    LogId::new(command.id.term, command.id.index.previous())
}
