//! Skips the backup of a group that has not changed. Most groups of a host are idle.

use std::io;

use super::{Archive, Source};

impl Archive {
    /// As [`Archive::back_up`], but writes nothing if the newest backup has the group's current state. `committed` is the
    /// group's commit index.
    pub(crate) async fn back_up_changes(
        &mut self,
        now: u64,
        committed: u64,
        source: impl Future<Output = io::Result<Source>>,
    ) -> io::Result<Option<String>> {
        // The list is read even if nothing has changed, because a lifecycle rule may have deleted the only backup.
        let names = self.names(&self.list().await?);
        let mut usable = (names.into_iter()).filter(|it| it.epoch == self.author.epoch);
        let newest = usable.find(|name| name.time / self.every <= now / self.every);
        let Some(name) = newest.filter(|name| name.index == committed) else {
            return self.back_up(now, source).await;
        };
        if self.verified == Some(name) {
            return Ok(None);
        }
        // A group that was created again after a disaster has a different state at the same index.
        let (stored, source) = (self.own_header(name).await?, source.await?);
        let is_same = stored.is_some_and(|it| it.backup.snapshot == source.header.backup.snapshot);
        if is_same && self.verify(name).await?.is_ok() {
            return Ok(None);
        }
        self.back_up(now, async { Ok(source) }).await
    }
}
