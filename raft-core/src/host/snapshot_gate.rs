//! Cuts the transport off from a replica's snapshot store when the replica stops.
//!
//! A snapshot may still be arriving then. It must neither keep its store and its state directory
//! open nor write to them, because the group may be started again, or be deleted and created again.
//! So the transport reaches the store only through a [`SnapshotGate`], which the replica closes.

use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::{fmt, io};

use parking_lot::{Mutex, RwLock};

use crate::id::{LogId, LogIndex};
use crate::replica::workers::loan::stopped;
use crate::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};

/// A snapshot store that fails every call once it is closed.
pub struct SnapshotGate(Arc<Gate>);

/// Closes a gate when it is dropped, so also if a start fails after the transport has been given
/// the gate.
pub(super) struct GateGuard(pub(super) Arc<SnapshotGate>);

struct Gate {
    store: RwLock<Option<Arc<dyn SnapshotStore>>>,
    sinks: Mutex<Vec<Weak<Slot>>>,
}

/// `None` once the sink has ended, or the gate is closed.
type Slot = Mutex<Option<Box<dyn SnapshotSink>>>;

struct GatedSink {
    gate: Arc<Gate>,
    sink: Arc<Slot>,
}

impl SnapshotGate {
    pub(super) fn around(store: Arc<dyn SnapshotStore>) -> Arc<Self> {
        Arc::new(Self(Arc::new(Gate {
            store: RwLock::new(Some(store)),
            sinks: Mutex::default(),
        })))
    }

    /// Waits for the calls in progress, and drops the store and its sinks. A sink may hold the
    /// store's lock, and changes files when it is dropped.
    pub fn close(&self) {
        let mut store = self.0.store.write();
        for sink in self.0.sinks.lock().drain(..).filter_map(|it| it.upgrade()) {
            *sink.lock() = None;
        }
        *store = None;
    }

    fn gated(&self, sink: Box<dyn SnapshotSink>) -> Box<dyn SnapshotSink> {
        let (gate, sink) = (Arc::clone(&self.0), Arc::new(Mutex::new(Some(sink))));
        let mut sinks = self.0.sinks.lock();
        sinks.retain(|sink| sink.strong_count() > 0);
        sinks.push(Arc::downgrade(&sink));
        Box::new(GatedSink { gate, sink })
    }
}

impl Drop for GateGuard {
    fn drop(&mut self) {
        self.0.close();
    }
}

impl GatedSink {
    fn with<T>(&self, call: impl FnOnce(&mut dyn SnapshotSink) -> io::Result<T>) -> io::Result<T> {
        let called = pass(&self.gate, |_| match self.sink.lock().as_mut() {
            Some(sink) => call(sink.as_mut()),
            None => Err(io::Error::other(stopped())),
        });
        called.map_err(io::Error::other)?
    }

    fn end<T>(&self, call: impl FnOnce(Box<dyn SnapshotSink>) -> T) -> Result<T, StoreError> {
        pass(&self.gate, |_| self.sink.lock().take().map(call))?.ok_or_else(stopped)
    }
}

/// Makes a call, unless the gate is closed. The gate stays open meanwhile.
fn pass<T>(gate: &Gate, call: impl FnOnce(&dyn SnapshotStore) -> T) -> Result<T, StoreError> {
    let store = gate.store.read();
    Ok(call(store.as_deref().ok_or_else(stopped)?))
}

impl SnapshotStore for SnapshotGate {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        pass(&self.0, SnapshotStore::list)?
    }

    fn damaged(&self) -> Result<Vec<StoreError>, StoreError> {
        pass(&self.0, SnapshotStore::damaged)?
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        pass(&self.0, |store| Ok(self.gated(store.create(header)?)))?
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        pass(&self.0, |store| Ok(self.gated(store.receive(meta)?)))?
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        pass(&self.0, |store| store.open(last))?
    }

    fn free_bytes(&self) -> Result<Option<u64>, StoreError> {
        pass(&self.0, SnapshotStore::free_bytes)?
    }

    fn stored_bytes(&self) -> Result<Option<u64>, StoreError> {
        pass(&self.0, SnapshotStore::stored_bytes)?
    }

    fn data_directory(&self) -> Option<PathBuf> {
        pass(&self.0, SnapshotStore::data_directory).ok()?
    }

    fn remove_snapshot(&self, meta: &SnapshotMeta) -> Result<(), StoreError> {
        pass(&self.0, |store| store.remove_snapshot(meta))?
    }

    fn retain(&self, keep: usize, through: LogIndex) -> Result<(), StoreError> {
        pass(&self.0, |store| store.retain(keep, through))?
    }
}

impl io::Write for GatedSink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.with(|sink| sink.write(bytes))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.with(|sink| sink.flush())
    }
}

impl SnapshotSink for GatedSink {
    fn kept(&self) -> ContentDigest {
        let sink = self.sink.lock();
        sink.as_ref()
            .map_or(ContentDigest::NOTHING, |sink| sink.kept())
    }

    fn skip_held(&mut self) -> io::Result<Option<ContentDigest>> {
        self.with(|sink| sink.skip_held())
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        self.end(SnapshotSink::finish)?
    }

    fn discard(self: Box<Self>) {
        // Does nothing once the gate is closed, because the partial snapshot on the disk may then
        // belong to a later replica.
        let _ = self.end(SnapshotSink::discard);
    }
}

impl Drop for GatedSink {
    /// Drops the sink inside the gate, so that a close waits for the drop.
    fn drop(&mut self) {
        let _ = self.end(drop);
    }
}

impl fmt::Debug for SnapshotGate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SnapshotGate").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;
    use crate::memory::MemoryStores;
    use crate::memory::fixtures::{header, link, meta_of};
    use crate::store::FileSnapshotStore;

    #[test]
    fn a_closed_gate_drops_the_store_and_fails_every_call() {
        let store = MemoryStores::new().open().snapshots;
        let gate = SnapshotGate::around(Arc::clone(&store));
        let last = link(1, 5, 0);
        let mut sink = gate.create(&header(last)).unwrap();
        sink.write_all(b"state").unwrap();
        let meta = sink.finish().unwrap();
        gate.close();
        assert_eq!(Arc::strong_count(&store), 1);
        assert!(gate.list().is_err() && gate.open(last.id).is_err());
        assert!(gate.create(&header(last)).is_err() && gate.receive(&meta).is_err());
        assert!(gate.retain(0, LogIndex::new(9)).is_err());
        assert_eq!(store.list().unwrap(), [meta]);
    }

    #[test]
    fn a_snapshot_that_was_arriving_when_the_gate_closed_is_never_stored() {
        let store = MemoryStores::new().open().snapshots;
        let gate = SnapshotGate::around(Arc::clone(&store));
        let mut sink = gate.receive(&meta_of(link(1, 5, 0), b"state")).unwrap();
        sink.write_all(b"state").unwrap();
        gate.close();
        assert!(sink.write(b"more").is_err() && sink.flush().is_err());
        assert!(sink.finish().is_err());
        assert_eq!(store.list().unwrap(), []);
    }

    #[test]
    fn a_sink_that_outlasts_its_replica_neither_locks_nor_changes_the_store() {
        let directory = tempfile::tempdir().unwrap();
        let open = || FileSnapshotStore::open(directory.path()).unwrap();
        let header = header(link(1, 5, 0));
        let gate = SnapshotGate::around(Arc::new(open()));
        let old = gate.create(&header).unwrap();
        gate.close();
        let new = open().create(&header).unwrap();
        drop(old);
        new.finish().unwrap();
    }
}
