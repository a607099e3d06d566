//! The backup of a state that is about to be lost. It is due whatever the interval has already.

use std::io;

use super::{Archive, Source};
use crate::backup::name::REPLACED;

/// An undo replaces a state too, and a repeated restore does so again. Neither may push the wanted state out.
const REPLACED_KEEP_MIN: usize = 4;

impl Archive {
    /// The same archive for the states that restores have replaced. Their names say so.
    pub(crate) fn of_replaced_states(self) -> Self {
        Self {
            prefix: format!("{}_{REPLACED}", self.prefix),
            keep: self.keep.max(REPLACED_KEEP_MIN),
            ..self
        }
    }

    /// Returns the location of a verified backup of `source`. Writes it unless there is one.
    pub(crate) async fn back_up_now(&mut self, now: u64, source: Source) -> io::Result<String> {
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
