//! The snapshot store of a receiving node in the transport tests. It can pause at a chosen byte,
//! fail at one, or discard the data, so that a test can simulate a slow or full disk and send huge
//! snapshots.

use std::io::{self, Read, Write};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use raft_core::id::{LogId, LogIndex};
use raft_core::memory::MemoryStores;
use raft_core::snapshot::{ContentDigest, SnapshotHeader, SnapshotMeta};
use raft_core::store::{SnapshotRead, SnapshotSink, SnapshotStore, StoreError};
use tokio::sync::watch;

use super::sending::TestSnapshot;
use super::throttle::{Gate, Throttle};

/// A snapshot store that receives snapshots. A clone is another handle to the same store.
#[derive(Clone)]
pub(super) struct ReceivedSnapshots {
    /// Stores the snapshots. `None` if they are discarded.
    kept: Option<Arc<dyn SnapshotStore>>,
    /// The descriptions of the complete snapshots.
    finished: Arc<Mutex<Vec<SnapshotMeta>>>,
    /// The number of snapshots that are being written.
    open: Arc<watch::Sender<usize>>,
    gate: Gate,
    fails_at: Option<u64>,
}

/// Writes one snapshot.
struct Sink {
    snapshot_store: ReceivedSnapshots,
    header: SnapshotHeader,
    kept: Option<Box<dyn SnapshotSink>>,
    began: ContentDigest,
    arrived: ContentDigest,
    _open: Open,
}

/// Counts a [`Sink`] for as long as it exists.
struct Open(Arc<watch::Sender<usize>>);

impl ReceivedSnapshots {
    /// A store that keeps snapshots in memory. It pauses after `open_to` bytes of each snapshot
    /// until the throttle is moved on.
    pub(super) fn keeping(open_to: u64) -> (Self, Throttle) {
        let (throttle, gate) = Throttle::new(open_to);
        let snapshot_store = Self {
            kept: Some(MemoryStores::new().open().snapshots),
            finished: Arc::default(),
            open: Arc::new(watch::Sender::new(0)),
            gate,
            fails_at: None,
        };
        (snapshot_store, throttle)
    }

    /// A store that discards every byte.
    pub(super) fn forgetting(open_to: u64) -> (Self, Throttle) {
        let (mut snapshot_store, throttle) = Self::keeping(open_to);
        snapshot_store.kept = None;
        (snapshot_store, throttle)
    }

    /// A store that fails after this many bytes.
    pub(super) fn failing_at(fails_at: u64) -> (Self, Throttle) {
        let (snapshot_store, throttle) = Self::keeping(u64::MAX);
        let fails_at = Some(fails_at);
        (
            Self {
                fails_at,
                ..snapshot_store
            },
            throttle,
        )
    }

    /// Waits until no snapshot is being written.
    pub(super) async fn idle(&self) {
        let mut open = self.open.subscribe();
        let idle = open.wait_for(|open| *open == 0).await;
        drop(idle.expect("the shelf holds the other end"));
    }

    /// The complete snapshots.
    pub(super) fn finished(&self) -> Vec<SnapshotMeta> {
        self.lock().clone()
    }

    /// Panics with `otherwise` if the store has a complete snapshot.
    #[track_caller]
    pub(super) fn assert_empty(&self, otherwise: &str) {
        assert_eq!(self.finished(), [], "{otherwise}");
    }

    /// Panics unless the store has `state`, byte for byte.
    pub(super) fn assert_holds(&self, state: TestSnapshot) {
        let meta = state.meta();
        let finished = self.finished();
        assert!(
            finished.contains(&meta),
            "expected {meta}, found {finished:?}"
        );
        let Some(kept) = &self.kept else {
            return;
        };
        let (_, mut data) = kept.open(meta.id()).expect("open what was finished");
        let mut bytes = Vec::new();
        data.read_to_end(&mut bytes)
            .expect("read what was finished");
        let mut expected = vec![0; bytes.len()];
        state.fill(0, &mut expected);
        assert_eq!(bytes.len() as u64, state.size, "{meta} has another size");
        assert!(
            bytes == expected,
            "{meta} differs from the bytes that were sent"
        );
    }

    fn sink(&self, header: &SnapshotHeader, kept: Option<Box<dyn SnapshotSink>>) -> Box<Sink> {
        let began = kept
            .as_ref()
            .map_or(ContentDigest::NOTHING, |sink| sink.kept());
        Box::new(Sink {
            snapshot_store: self.clone(),
            header: header.clone(),
            kept,
            began,
            arrived: began,
            _open: Open::new(&self.open),
        })
    }

    fn lock(&self) -> MutexGuard<'_, Vec<SnapshotMeta>> {
        self.finished.lock()
    }
}

impl Open {
    fn new(open: &Arc<watch::Sender<usize>>) -> Self {
        open.send_modify(|open| *open += 1);
        Self(Arc::clone(open))
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        self.0.send_modify(|open| *open -= 1);
    }
}

impl SnapshotStore for ReceivedSnapshots {
    fn list(&self) -> Result<Vec<SnapshotMeta>, StoreError> {
        Ok(self.finished())
    }

    fn create(&self, header: &SnapshotHeader) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let kept = self.kept.as_ref().map(|kept| kept.create(header));
        Ok(self.sink(header, kept.transpose()?))
    }

    fn receive(&self, meta: &SnapshotMeta) -> Result<Box<dyn SnapshotSink>, StoreError> {
        let kept = self.kept.as_ref().map(|kept| kept.receive(meta));
        Ok(self.sink(&meta.header, kept.transpose()?))
    }

    fn open(&self, last: LogId) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), StoreError> {
        match &self.kept {
            Some(kept) => kept.open(last),
            None => Err(StoreError::Misuse {
                place: "a store that forgets".into(),
                detail: format!("snapshot {last} was not kept"),
            }),
        }
    }

    fn retain(&self, _: usize, _: LogIndex) -> Result<(), StoreError> {
        Ok(())
    }
}

impl Write for Sink {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self
            .snapshot_store
            .fails_at
            .is_some_and(|at| self.arrived.size >= at)
        {
            return Err(io::Error::other("the device is full"));
        }
        let open = self.snapshot_store.gate.pass(self.arrived.size);
        let count = usize::try_from(open).unwrap_or(usize::MAX).min(bytes.len());
        let (now, _) = bytes.split_at(count);
        let written = match &mut self.kept {
            Some(kept) => kept.write(now)?,
            None => count,
        };
        let (now, _) = now.split_at(written);
        self.arrived.add(now);
        self.snapshot_store.gate.note(self.arrived.size);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl SnapshotSink for Sink {
    fn kept(&self) -> ContentDigest {
        self.began
    }

    fn finish(self: Box<Self>) -> Result<SnapshotMeta, StoreError> {
        let Self {
            snapshot_store,
            header,
            kept,
            arrived,
            ..
        } = *self;
        let meta = match kept {
            Some(kept) => kept.finish()?,
            None => SnapshotMeta {
                header,
                size: arrived.size,
                checksum: arrived.checksum,
            },
        };
        snapshot_store.lock().push(meta.clone());
        Ok(meta)
    }

    fn discard(self: Box<Self>) {
        if let Some(kept) = self.kept {
            kept.discard();
        }
    }
}
