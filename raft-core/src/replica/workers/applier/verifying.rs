//! Applies the entries of a verification, in which the members compare digests of their states (see
//! `replica/verification/mod.rs`).

use super::Applier;
use crate::entry::Entry;
use crate::entry::kind::{EntryKind, VerificationEntry};
use crate::id::LogId;
use crate::replica::api::error::StopReason;
use crate::replica::verification::digesting::{DigestJob, catching_panic};
use crate::replica::workers::jobs::Progress;

impl Applier {
    /// Applies the `step` in `entry`, which is one of `batch`. The state machine has applied every
    /// command before it.
    #[cold]
    pub(super) fn take_verification(
        &mut self,
        step: VerificationEntry,
        entry: &Entry,
        batch: &[Entry],
        progress: &mut Progress,
    ) -> Result<(), StopReason> {
        match step {
            VerificationEntry::Digest { .. } if self.must_digest(entry, batch) => {
                let job = self.digest_job(entry.id())?;
                progress.verification.get_or_insert_default().job = Some(Box::new(job));
            }
            VerificationEntry::Findings(findings) => {
                let applied = progress.verification.get_or_insert_default();
                findings.update(&mut applied.findings);
                applied.recorded = entry.index();
            }
            VerificationEntry::Digest { .. } => {} // Nobody can use this digest.
        }
        Ok(())
    }

    /// Freezes the state for a digest. `at` is the last applied entry.
    pub(super) fn digest_job(&mut self, at: LogId) -> Result<DigestJob, StopReason> {
        Ok(DigestJob {
            at,
            command_version: self.command_version,
            build: self.build,
            is_of_snapshot: false,
            view: self.call(|machine| Ok(catching_panic(|| machine.digest_view())))?,
        })
    }

    /// Whether the digest at `entry` is needed. A digest reads the whole state, so a replay after a
    /// restart computes none. [`is_over`] cannot detect that case: an idle log ends with its last
    /// verification, and does not show that the findings are committed.
    fn must_digest(&self, entry: &Entry, batch: &[Entry]) -> bool {
        let end = self.log_end_at_start;
        // A later leader may have replaced the last entries of the stored log, so a higher term
        // counts as new too.
        let is_new = entry.index() > end.index || entry.term() > end.term;
        is_new && !self.is_ahead() && !is_over(entry, batch)
    }
}

/// Whether `batch` shows that no leader waits for the digest at `entry`. So a member that catches up skips old digests.
fn is_over(entry: &Entry, batch: &[Entry]) -> bool {
    let first = batch.partition_point(|other| other.index() <= entry.index());
    batch
        .iter()
        .skip(first)
        .any(|later| match EntryKind::of(later) {
            EntryKind::Verification(VerificationEntry::Findings(findings)) => {
                findings.at >= entry.index()
            }
            EntryKind::Verification(VerificationEntry::Digest { .. }) => true,
            _ => later.term() > entry.term(),
        })
}
