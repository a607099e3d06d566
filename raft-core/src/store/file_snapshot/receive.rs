//! Receives a snapshot from another node, in as many attempts as necessary.

use std::io::{self, Write};
use std::sync::Arc;

use super::directory::Directory;
use super::partial::Partial;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::{SnapshotSink, StoreError};

/// One attempt to receive a snapshot. If it is dropped, the next attempt continues with the data
/// that has arrived.
pub(super) struct ReceivingSink {
    directory: Arc<Directory>,
    number: u64,
    kept: ContentDigest,
}

impl ReceivingSink {
    /// Begins an attempt. It takes over the files of an earlier attempt, even one that has not
    /// ended: that attempt's connection must be dead, or the sender would not have begun again.
    pub(super) fn begin(
        directory: Arc<Directory>,
        meta: &SnapshotMeta,
    ) -> Result<Self, StoreError> {
        let number = directory.files.next_number();
        let mut slot = directory.partial();
        let same = |partial: &Partial| partial.meta == *meta && partial.is_usable();
        let partial = match slot.take() {
            Some(mut partial) if same(&partial) => {
                partial.owner = number;
                partial
            }
            Some(other) => {
                other.discard();
                Partial::open(&directory.files, meta, number)?
            }
            None => Partial::open(&directory.files, meta, number)?,
        };

        let kept = partial.kept;
        *slot = Some(partial);
        drop(slot);
        Ok(Self {
            directory,
            number,
            kept,
        })
    }

    /// Uses the files, if this is still the current attempt.
    fn with<T>(&self, act: impl FnOnce(&mut Partial) -> T) -> Option<T> {
        let mut slot = self.directory.partial();
        let own = slot
            .as_mut()
            .filter(|partial| partial.owner == self.number)?;
        Some(act(own))
    }

    /// Takes the files away, if this is still the current attempt.
    fn take(&self) -> Option<Partial> {
        let mut slot = self.directory.partial();
        slot.take_if(|partial| partial.owner == self.number)
    }
}

impl Write for ReceivingSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.with(|partial| partial.write(bytes));
        written.unwrap_or_else(|| Err(taken_over()))?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for ReceivingSink {
    fn kept(&self) -> ContentDigest {
        self.kept
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let Some(mut partial) = self.take() else {
            let place = self.directory.files.place();
            return Err(StoreError::io(place, "finish")(taken_over()));
        };
        let finished = partial.complete();
        let published = finished.and_then(|path| self.directory.publish(&path, partial.meta.id()));
        if let Err(error) = published {
            partial.discard();
            return Err(error);
        }
        partial.remove_marks();
        Ok(partial.meta)
    }

    fn discard(self: Box<Self>) {
        if let Some(partial) = self.take() {
            partial.discard();
        }
    }
}

impl Drop for ReceivingSink {
    fn drop(&mut self) {
        self.with(Partial::pause);
    }
}

fn taken_over() -> io::Error {
    io::Error::other("a later attempt has replaced it")
}
