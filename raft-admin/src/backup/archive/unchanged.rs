//! Skips the backup of a group that has not changed, because most groups of a host are idle.

use std::io;

use super::{Archive, StateToSave};
use crate::backup::file::Header;
use crate::backup::name::Name;

impl Archive {
    /// As [`Archive::back_up`], but writes nothing if a backup has the group's current state. `committed` is the
    /// group's commit index.
    pub(crate) async fn back_up_changes(
        &mut self,
        now: u64,
        committed: u64,
        source: impl Future<Output = io::Result<StateToSave>>,
    ) -> io::Result<Option<String>> {
        // List the files even if nothing has changed, because a lifecycle rule may have deleted the
        // only backup.
        let files = self.list().await.unwrap_or_default();
        let mut names = self.usable(&files, now);
        names.retain(|name| name.index == committed);
        if names.is_empty() {
            return self.back_up(now, source).await;
        }
        if self.verified.is_some_and(|name| names.contains(&name)) {
            return Ok(None);
        }
        let source = source.await?;
        if self.find_state(names, &source.header).await.is_some() {
            return Ok(None);
        }
        self.back_up(now, async { Ok(source) }).await
    }

    /// The first of these backups that is intact, and has the state that `wanted` describes.
    pub(super) async fn find_state(&mut self, names: Vec<Name>, wanted: &Header) -> Option<Name> {
        for name in names {
            if let Ok(Some(stored)) = self.own_header(name).await
                && stored.backup.snapshot == wanted.backup.snapshot
                && self.is_intact(name).await
            {
                return Some(name);
            }
        }
        None
    }
}
