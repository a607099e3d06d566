//! A temporary copy of a store's files, for read-only access to a store that writes when it opens.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use raft_core::id::{LogId, LogIndex};
use raft_core::internal::stores::read_what_is_left;
use raft_core::snapshot::{SnapshotHeader, SnapshotMeta};
use raft_core::store::{
    SnapshotRead, SnapshotSink, SnapshotStore, StoreError, Stores, reject_other_store,
};
use tempfile::TempDir;

use super::files::{StoreFiles, content_of, is_snapshot, place};
use super::rebuild::is_interrupted;

const COPY: &str = "copy the store to the temporary directory (TMPDIR)";

/// The copy is removed when the last clone is dropped.
#[derive(Clone)]
pub(super) struct ScratchCopy {
    folder: Arc<TempDir>,
    original: PathBuf,
}

impl ScratchCopy {
    /// The caller keeps nodes out of the directory.
    pub(super) fn of(files: &StoreFiles) -> Result<Self, StoreError> {
        // The copy would lack the files that show a different store, and look corrupt.
        if !files.has_own_file()? {
            reject_other_store(&files.directory, "")?;
        }

        let mut builder = tempfile::Builder::new();
        builder.prefix("raft-copy-");
        #[cfg(unix)]
        builder.permissions(std::os::unix::fs::PermissionsExt::from_mode(0o700));
        let folder = builder
            .tempdir()
            .map_err(StoreError::io(place(&files.directory), COPY))?;

        for name in files.data()? {
            copy(&files.directory.join(&name), &folder.path().join(&name))?;
        }
        Ok(Self {
            folder: Arc::new(folder),
            original: files.directory.clone(),
        })
    }

    /// Calls `open` with the folder of the copy. Its errors name the original files.
    pub(super) fn open<T>(
        &self,
        open: impl FnOnce(&Path) -> Result<T, StoreError>,
    ) -> Result<T, StoreError> {
        if is_interrupted(&self.original)? {
            let detail = "its rebuild was interrupted, and continues at the next start";
            return Err(StoreError::damaged(
                place(&self.original),
                "the store",
                &detail,
            ));
        }
        open(self.folder.path()).map_err(|error| self.name_original(error))
    }

    pub(super) fn name_original(&self, mut error: StoreError) -> StoreError {
        if let StoreError::Damaged { place: named, .. }
        | StoreError::Format { place: named, .. }
        | StoreError::Misuse { place: named, .. } = &mut error
        {
            *named = named.replace(&place(self.folder.path()), &place(&self.original));
        }
        error
    }

    /// Keeps the copy for as long as the snapshots of `stores`, which a recovery uses after it has
    /// closed the log.
    pub(super) fn keep_for(&self, stores: Stores) -> Stores {
        let snapshots = Arc::new(CopiedSnapshots {
            store: stores.snapshots,
            copy: self.clone(),
        });
        Stores {
            snapshots,
            ..stores
        }
    }
}

/// Follows symbolic links, so that no write to the copy reaches the original.
fn copy(from: &Path, to: &Path) -> Result<(), StoreError> {
    let failed = || StoreError::io(place(from), COPY);
    if from.is_dir() {
        fs::create_dir(to).map_err(failed())?;
        return content_of(from)?
            .iter()
            .try_for_each(|name| copy(&from.join(name), &to.join(name)));
    }

    // A finished snapshot never changes, so a hard link is as good as a copy.
    if is_snapshot(from) && fs::hard_link(from, to).is_ok() {
        return Ok(());
    }

    // Unlike `fs::copy`, this makes a writable copy of a read-only file.
    let mut target = fs::File::create(to).map_err(failed())?;
    let copied =
        fs::File::open(from).and_then(|mut source| std::io::copy(&mut source, &mut target));
    if copied.is_err() {
        // The file may have bad sectors.
        fs::write(to, read_what_is_left(from)?).map_err(failed())?;
    }
    Ok(())
}

struct CopiedSnapshots {
    store: Arc<dyn SnapshotStore>,
    copy: ScratchCopy,
}

impl SnapshotStore for CopiedSnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        self.store.list()
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        let errors = self.store.damaged()?;
        Ok(errors
            .into_iter()
            .map(|error| self.copy.name_original(error))
            .collect())
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        self.store.create(header)
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        self.store
            .open(last)
            .map_err(|error| self.copy.name_original(error))
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        self.store.retain(keep, through)
    }
}
