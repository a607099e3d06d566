//! Saves a copy of a diverged state before the leader's snapshot replaces it (a *healing*, see
//! `handlers/healing.rs`), because it may hold data that the operator wants back. Also freezes the
//! state for the digests that check a healing.

use std::fs::{self, File};
use std::io::BufWriter;
use std::path::{self, Path};

use super::Applier;
use crate::id::{GroupId, LogIndex};
use crate::replica::api::error::StopReason;
use crate::replica::workers::jobs::Progress;
use crate::replica::workers::snapshot_worker::SnapshotKeeper;
use crate::snapshot::Digesting;
use crate::state_machine::{SnapshotView, StateMachine, StateMachineError};
use crate::store::{create_directory, publish};

/// A frozen state that is to be stored outside the snapshots.
#[derive(Debug)]
#[non_exhaustive]
pub struct CopyOrder {
    /// The state.
    pub view: SnapshotView,
    /// The index of the first comparison in the group's current report of healings. It is part of
    /// the file name, and only copies with the same index are ever deleted.
    pub since: LogIndex,
    /// The paths of the earlier copies that the report names. They are not deleted.
    pub spared: Vec<String>,
}

/// The folder in the data directory.
const FOLDER: &str = "replaced";

impl Applier {
    /// Freezes the whole state for a copy, with its last index. While a backup is being restored,
    /// which is about to replace the state anyway, the view is one that fails.
    #[cold]
    pub(super) fn freeze_copy(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        self.flush(progress)?;

        let view = if !self.holds_snapshots_up() && self.prepare_snapshot()?.is_some() {
            self.call(StateMachine::snapshot)?
        } else {
            SnapshotView::declined("a backup is being restored")
        };
        let copy = (self.position.last.id.index, view);
        progress.verification.get_or_insert_default().copy = Some(Box::new(copy));
        Ok(())
    }

    /// Freezes the state for a digest, right after it was frozen for a snapshot or restored from one.
    #[cold]
    pub(super) fn digest_snapshot(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        self.flush(progress)?;

        let mut job = self.digest_job(self.position.last.id)?;
        job.is_of_snapshot = true;
        progress.verification.get_or_insert_default().of_snapshot = Some(Box::new(job));
        Ok(())
    }

    /// Reports whether the state machine implements `digest_view`.
    #[cold]
    pub(super) fn probe_digest(&mut self, progress: &mut Progress) -> Result<(), StopReason> {
        let job = self.digest_job(self.position.last.id)?;
        let has_digest = !matches!(job.view, Ok(None));
        progress.verification.get_or_insert_default().has_digest = Some(has_digest);
        Ok(())
    }
}

impl CopyOrder {
    /// Stores the state durably, and returns the file's absolute path. Blocks.
    pub(crate) fn keep(
        self,
        keeper: &SnapshotKeeper<'_>,
        data_directory: Option<&Path>,
        group: GroupId,
    ) -> Result<String, StateMachineError> {
        let data_directory = data_directory
            .ok_or_else(|| StateMachineError::new("its snapshot store has no data directory"))?;
        let folder = path::absolute(data_directory.join(FOLDER))?;
        create_directory(&folder).map_err(StateMachineError::new)?;

        let aside = folder.join(format!("g{}.diverged.tmp", group.get()));
        let mut out = Digesting::new(BufWriter::new(File::create(&aside)?));
        let written = keeper.write_copy(self.view, &mut out);
        let checksum = out.digest.checksum;
        drop(out);
        if let Err(error) = written {
            // If the removal fails, the next attempt overwrites the file.
            let _ = fs::remove_file(&aside);
            return Err(error);
        }

        // The name contains the checksum, so a copy never overwrites one with different content.
        let prefix = format!("g{}.diverged-{}.", group.get(), self.since);
        let copy = folder.join(format!("{prefix}{checksum:08x}"));
        publish(&aside, &copy).map_err(StateMachineError::new)?;

        // Compare only the file names, because the data directory may have moved.
        let kept = self.spared.iter().map(Path::new).chain([copy.as_path()]);
        let kept = Vec::from_iter(kept.filter_map(Path::file_name));
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let name = file.file_name();
            if name.to_string_lossy().starts_with(&prefix) && !kept.contains(&name.as_os_str()) {
                tracing::warn!(%group, copy = %file.path().display(), "removing a copy, because a member keeps only its first and its latest ones");
                // If the removal fails, it is tried again after the next copy.
                let _ = fs::remove_file(file.path());
            }
        }
        Ok(copy.display().to_string())
    }
}
