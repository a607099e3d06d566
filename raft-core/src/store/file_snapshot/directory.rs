//! The state of the snapshot directory that the store and its sinks share. Sharing it keeps the
//! directory locked as long as any snapshot is being written.

use std::path::Path;

use parking_lot::{Mutex, MutexGuard};

use super::files::Files;
use super::partial::Partial;
use crate::id::LogId;
use crate::store::StoreError;
use crate::store::support::directory::publish;

/// The finished snapshots, and the one that is being received.
#[derive(Debug)]
pub(super) struct Directory {
    pub(super) files: Files,
    /// The snapshot that is being received, or whose transfer was interrupted.
    partial: Mutex<Option<Partial>>,
}

impl Directory {
    pub(super) fn new(files: Files) -> Self {
        let partial = Mutex::default();
        Self { files, partial }
    }

    /// Makes a finished snapshot visible, and removes a partly received one that it makes obsolete.
    pub(super) fn publish(&self, aside: &Path, id: LogId) -> Result<(), StoreError> {
        publish(aside, &self.files.finished_path(id))?;
        let overtaken = |partial: &mut Partial| partial.meta.id().index <= id.index;
        if let Some(partial) = self.partial().take_if(overtaken) {
            partial.discard();
        }
        Ok(())
    }

    pub(super) fn partial(&self) -> MutexGuard<'_, Option<Partial>> {
        self.partial.lock()
    }
}
