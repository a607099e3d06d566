//! Saves a copy of a diverged state before a healing replaces it, because it may hold data that the
//! operator wants back. Also freezes the state for the digests that check a healing.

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
    /// The first comparison of the group's current report. Only copies of that report are ever deleted.
    pub since: LogIndex,
    /// The copies that the report names, which stay.
    pub spared: Vec<String>,
}

/// The folder in the data directory.
const FOLDER: &str = "replaced";

impl Applier {
    /// Freezes the whole state, with its position. That fails within a restore, which is about to replace it anyway.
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
            // The next attempt overwrites a file that stays.
            let _ = fs::remove_file(&aside);
            return Err(error);
        }

        // The content names the file, so no copy takes the place of a different one.
        let prefix = format!("g{}.diverged-{}.", group.get(), self.since);
        let copy = folder.join(format!("{prefix}{checksum:08x}"));
        publish(&aside, &copy).map_err(StateMachineError::new)?;

        // Only the names count, because the data directory may have moved.
        let kept = self.spared.iter().map(Path::new).chain([copy.as_path()]);
        let kept = Vec::from_iter(kept.filter_map(Path::file_name));
        for file in fs::read_dir(&folder).into_iter().flatten().flatten() {
            let name = file.file_name();
            if name.to_string_lossy().starts_with(&prefix) && !kept.contains(&name.as_os_str()) {
                tracing::warn!(%group, copy = %file.path().display(), "removing a copy, because a member keeps only its first and its latest ones");
                // The next copy removes a file that stays.
                let _ = fs::remove_file(file.path());
            }
        }
        Ok(copy.display().to_string())
    }
}
