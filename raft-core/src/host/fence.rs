//! Cuts a stopped replica off from its snapshot store.
//!
//! Handles of the replica, and snapshots that are still arriving, may outlast it. They must neither keep the store open nor
//! write to it, because the group may be started again, or be deleted and created again.

use std::sync::{Arc, PoisonError, RwLock};
use std::{fmt, io};

use crate::id::{LogId, LogIndex};
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

/// A snapshot store that fails every call once it is closed.
pub struct Fence(Arc<Gate>);

type Gate = RwLock<Option<Arc<dyn SnapshotStore>>>;

struct FencedSink {
    gate: Arc<Gate>,
    sink: Box<dyn SnapshotSink>,
}

impl Fence {
    pub(super) fn around(store: Arc<dyn SnapshotStore>) -> Arc<Self> {
        Arc::new(Self(Arc::new(RwLock::new(Some(store)))))
    }

    /// Waits for the calls in progress, and drops the store.
    pub fn close(&self) {
        *self.0.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn fenced(&self, sink: Box<dyn SnapshotSink>) -> Box<dyn SnapshotSink> {
        let gate = Arc::clone(&self.0);
        Box::new(FencedSink { gate, sink })
    }
}

/// Makes a call, unless the fence is closed. The fence stays open meanwhile.
fn pass<T>(gate: &Gate, call: impl FnOnce(&dyn SnapshotStore) -> T) -> Result<T, StoreError> {
    let store = gate.read().unwrap_or_else(PoisonError::into_inner);
    let closed = || StoreError::misuse("the snapshot store", "its replica has stopped");
    Ok(call(store.as_deref().ok_or_else(closed)?))
}

impl SnapshotStore for Fence {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        pass(&self.0, |store| store.list())?
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        pass(&self.0, |store| store.damaged())?
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Ok(self.fenced(pass(&self.0, |store| store.create(header))??))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        Ok(self.fenced(pass(&self.0, |store| store.receive(meta))??))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        pass(&self.0, |store| store.open(last))?
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        pass(&self.0, |store| store.free_bytes())?
    }

    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        pass(&self.0, |store| store.stored_bytes())?
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        pass(&self.0, |store| store.retain(keep, through))?
    }
}

impl io::Write for FencedSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        pass(&self.gate, |_| self.sink.write(bytes)).map_err(io::Error::other)?
    }

    fn flush(&mut self) -> io::Result<()> {
        pass(&self.gate, |_| self.sink.flush()).map_err(io::Error::other)?
    }
}

impl SnapshotSink for FencedSink {
    fn kept(&self) -> ContentDigest {
        self.sink.kept()
    }

    fn skip_held(&mut self) -> io::Result<Option<ContentDigest>> {
        pass(&self.gate, |_| self.sink.skip_held()).map_err(io::Error::other)?
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let Self { gate, sink } = *self;
        pass(&gate, |_| sink.finish())?
    }

    fn discard(self: Box<Self>) {
        let Self { gate, sink } = *self;
        // After the close, the bytes may be those of a later replica.
        let _ = pass(&gate, |_| sink.discard());
    }
}

impl fmt::Debug for Fence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Fence").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::memory::MemoryStores;
    use crate::memory::fixtures::{header, link, meta_of};

    #[test]
    fn a_closed_fence_drops_the_store_and_fails_every_call() {
        let store = MemoryStores::new().open().snapshots;
        let fence = Fence::around(Arc::clone(&store));
        let last = link(1, 5, 0);
        let mut sink = fence.create(&header(last)).unwrap();
        sink.write_all(b"state").unwrap();
        let meta = sink.finish().unwrap();
        fence.close();
        assert_eq!(Arc::strong_count(&store), 1);
        assert!(fence.list().is_err() && fence.open(last.id).is_err());
        assert!(fence.create(&header(last)).is_err() && fence.receive(&meta).is_err());
        assert!(fence.retain(0, LogIndex::new(9)).is_err());
        assert_eq!(store.list().unwrap(), [meta]);
    }

    #[test]
    fn a_snapshot_that_was_arriving_when_the_fence_closed_is_never_stored() {
        let store = MemoryStores::new().open().snapshots;
        let fence = Fence::around(Arc::clone(&store));
        let mut sink = fence.receive(&meta_of(link(1, 5, 0), b"state")).unwrap();
        sink.write_all(b"state").unwrap();
        fence.close();
        assert!(sink.write(b"more").is_err() && sink.flush().is_err());
        assert!(sink.finish().is_err());
        assert_eq!(store.list().unwrap(), []);
    }
}
