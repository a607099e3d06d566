//! Halts the applier at an entry that this program is too old to understand. The node keeps its log
//! and its vote, and waits for an upgrade (see `handlers/outdated.rs`).
//!
//! The machine may have applied a part of its last batch, and its session table may be ahead of it. So it is never called
//! again: the next start continues from its last snapshot or transaction.

use super::Applier;
use crate::consensus::Gathering;
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::{Job, Progress, UnstoredState};

impl Applier {
    /// Lets the replica wait for an upgrade at an entry that the machine cannot understand. Otherwise it stops there.
    pub fn wait_at_unknown_entries(&mut self) {
        self.may_wait = true;
    }

    /// Whether the applier has halted at an entry that it cannot understand. Its position may then
    /// be ahead of the state machine.
    pub fn is_outdated(&self) -> bool {
        self.unknown_entry.is_some()
    }

    /// Halts if a newer program could perform the job that has failed. Otherwise returns the reason
    /// to stop.
    #[cold]
    pub(crate) fn halt_or_fail(
        &mut self,
        reason: StopReason,
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        let Some(unknown_entry) = unknown_entry(&reason).filter(|_| self.may_wait) else {
            return Err(reason);
        };
        // The position already covers the commands that were collected before the unknown entry, so
        // apply them.
        if let Err(earlier) = self.flush(progress) {
            return self.halt_or_fail(earlier, progress);
        }

        if std::mem::take(&mut self.is_delayed) {
            progress.frozen.push(None);
        }
        self.gathering = Gathering::default();

        progress.verification.get_or_insert_default().unknown_entry = Some(unknown_entry.clone());
        self.unknown_entry = Some(unknown_entry);
        Ok(())
    }

    /// Answers a job that was given before the replica has learnt of the halt.
    #[cold]
    pub(super) fn decline(job: Job, progress: &mut Progress) {
        match job {
            Job::TakeSnapshot | Job::SnapshotForPurge => progress.frozen.push(None),
            Job::FreezeForMember(delivery) => progress.unstored.push(UnstoredState {
                delivery: *delivery,
                views: None,
            }),
            // These need no answer: the replica stops waiting for them when it learns of the halt.
            Job::Apply(_)
            | Job::End(_)
            | Job::Restore(_)
            | Job::LocateState
            | Job::Measure(_)
            | Job::Adopt
            | Job::ProbeDigest
            | Job::FreezeCopy
            | Job::DigestSnapshot
            | Job::PrepareTrial(_) => {}
        }
    }
}

/// A message that names the entry that this program cannot understand, and why. `None` for any
/// other failure.
fn unknown_entry(reason: &StopReason) -> Option<Box<str>> {
    match reason {
        StopReason::ProgramTooOld {
            entry,
            needed,
            known,
        } => Some(
            format!(
                "entry {entry} needs a program with command version {needed}, and this one has version {known}"
            )
            .into(),
        ),
        StopReason::StateMachine(error) => error.not_understood_cause().map(Box::from),
        _ => None,
    }
}
