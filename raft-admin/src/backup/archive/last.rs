//! Backs up a state that is about to be destroyed or overwritten, whether or not the current
//! interval already has a backup.

use std::io;

use super::{Archive, StateToSave};
use crate::backup::name::REPLACED;

/// The minimum number of replaced states to keep. Undoing or repeating a restore replaces a state
/// too, which must not push out the one that the operator wants back.
const REPLACED_KEEP_MIN: usize = 4;

impl Archive {
    /// Turns this into the archive of the states that restores have replaced, whose file names have
    /// their own prefix.
    pub(crate) fn of_replaced_states(self) -> Self {
        Self {
            prefix: format!("{}_{REPLACED}", self.prefix),
            keep: self.keep.max(REPLACED_KEEP_MIN),
            ..self
        }
    }

    /// Returns the location of a verified backup of `source`. Writes it unless there is one.
    pub(crate) async fn back_up_now(
        &mut self,
        now: u64,
        source: StateToSave,
    ) -> io::Result<String> {
        let files = self.list().await.unwrap_or_default();
        let index = source.header.backup.snapshot.id().index.get();
        let mut names = self.usable(&files, now);
        names.retain(|name| name.index == index);

        match self.find_state(names, &source.header).await {
            Some(name) => Ok(self.location(&name.with(&self.prefix))),
            None => self.write(now, source, &files).await,
        }
    }
}
