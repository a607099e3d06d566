//! Writes a frozen state to the snapshot store, and opens snapshots for members. A write may take
//! long, so it runs beside the applier, and gives up if the node stops or the disk runs full.
//!
//! A *placeholder* is a snapshot that records only the position of a durable state machine. It lets
//! the log be purged, but cannot be sent to a member.

use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use super::jobs::Frozen;
use crate::checkpoint::store::NodeSnapshots;
use crate::id::{ChainLink, LogIndex};
use crate::snapshot::{ContentDigest, Digesting, SnapshotMeta};
use crate::state_machine::{Body, SnapshotView, StateMachineError};
use crate::store::{SnapshotRead, SnapshotStore, StoreError};

type Opened = (SnapshotMeta, Box<dyn SnapshotRead>);

/// Stores the views of a state machine, and opens snapshots for members. Every method may block.
#[derive(Debug)]
pub struct SnapshotKeeper<'a> {
    snapshots: &'a NodeSnapshots,
    stopping: &'a AtomicBool,
    free_min: u64,
    has_lacked_room: AtomicBool,
}

impl<'a> SnapshotKeeper<'a> {
    /// A long write is given up when `stopping` is set.
    pub fn new(snapshots: &'a NodeSnapshots, stopping: &'a AtomicBool) -> Self {
        Self {
            snapshots,
            stopping,
            free_min: 0,
            has_lacked_room: AtomicBool::new(false),
        }
    }

    /// A write is also given up before the disk has less than `free_min` bytes left.
    pub(crate) fn leaving(self, free_min: u64) -> Self {
        Self { free_min, ..self }
    }

    /// Whether a write was given up for lack of disk space. The returned error may not show that,
    /// because the state machine may have replaced it.
    pub(crate) fn has_lacked_room(&self) -> bool {
        self.has_lacked_room.load(Ordering::Relaxed)
    }

    /// The description of the snapshot that a view would become. Stores nothing.
    pub(crate) fn measure(
        &self,
        (header, view): Frozen,
    ) -> Result<SnapshotMeta, StateMachineError> {
        if view.scratch_bytes() > 0 {
            self.check_room(view.scratch_bytes())?;
        }

        let mut out = InterruptibleWriter {
            sink: Digesting::new(io::sink()),
            stopping: self.stopping,
        };
        view.write(&mut out)?;

        let ContentDigest { size, checksum } = out.sink.digest;
        Ok(SnapshotMeta {
            header,
            size,
            checksum,
        })
    }

    /// Makes sure that the store has an intact snapshot of the view's entry. A group without writes asks for
    /// the same snapshot at every backup, so a corrupt one must be replaced here. `corrupt` gets its description.
    ///
    /// # Errors
    /// The reason why the view could not be stored.
    pub fn take(
        &self,
        frozen: Frozen,
        corrupt: impl FnOnce(String),
    ) -> Result<SnapshotMeta, StateMachineError> {
        let is_placeholder = frozen.1.is_placeholder();
        match self.verify(frozen.0.last, is_placeholder) {
            Ok(Some(intact)) => return Ok(intact),
            Ok(None) => {}
            Err(detail) => corrupt(detail),
        }
        let last = frozen.0.last.id;
        self.write(frozen).map_err(|error| {
            if error.is_corruption() || error.is_unloadable() {
                error
            } else {
                StateMachineError::new(format!("snapshot {last}: {error}"))
            }
        })
    }

    /// Reads the snapshot of the entry `last` to its end. `None` if there is none, if it is a placeholder and
    /// that is not enough, or if the node stops. The error describes the corruption.
    fn verify(
        &self,
        last: ChainLink,
        placeholder_is_enough: bool,
    ) -> Result<Option<SnapshotMeta>, String> {
        let (meta, mut data) = match self.snapshots.open(last.id) {
            Ok(opened) => opened,
            Err(error) if error.is_damage() => return Err(error.to_string()),
            Err(_) => return Ok(None),
        };
        // If a group has forked, a rival leader may have sent a snapshot of the same index and term.
        if meta.header.last != last {
            return Ok(None);
        }
        if self.snapshots.is_placeholder(&meta).unwrap_or(false) {
            return Ok(placeholder_is_enough.then_some(meta));
        }
        let (sink, stopping) = (io::sink(), self.stopping);
        match io::copy(&mut data, &mut InterruptibleWriter { sink, stopping }) {
            Ok(_) => Ok(Some(meta)),
            Err(_) if stopping.load(Ordering::Relaxed) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Writes a snapshot. If that fails, no data is lost, and the node tries again later.
    fn write(&self, (header, view): Frozen) -> Result<SnapshotMeta, StateMachineError> {
        self.check_files_fit(&view)?;
        let is_stub = match view.body() {
            Body::Checkpoint(checkpoint) => self.snapshots.can_keep(checkpoint),
            Body::Placeholder(_) => true,
            Body::Stream(_) | Body::Declined(_) => false,
        };
        if is_stub {
            let snapshots = self.snapshots;
            return match view.into_parts()? {
                (head, Body::Checkpoint(checkpoint)) => snapshots
                    .store_checkpoint(&header, &head, checkpoint)
                    .map_err(StateMachineError::new),
                (head, Body::Placeholder(spooled)) => snapshots
                    .store_placeholder(&header, &head, spooled)
                    .map_err(StateMachineError::new),
                (_, Body::Stream(_) | Body::Declined(_)) => {
                    Err(StateMachineError::new("it is no stub"))
                }
            };
        }

        let sink = self
            .snapshots
            .create(&header)
            .map_err(StateMachineError::new)?;
        let sink = SpaceLimitedWriter {
            sink,
            keeper: self,
            allowed: MEASURE_BYTES,
        };
        let stopping = self.stopping;
        let mut out = InterruptibleWriter { sink, stopping };

        view.write(&mut out)?;
        out.flush()?;
        out.sink.sink.finish().map_err(StateMachineError::new)
    }

    /// Writes a view to a file beside the store, within the same limits as a snapshot.
    pub(super) fn write_copy(
        &self,
        view: SnapshotView,
        sink: impl Write,
    ) -> Result<(), StateMachineError> {
        self.check_files_fit(&view)?;
        let sink = SpaceLimitedWriter {
            sink,
            keeper: self,
            allowed: MEASURE_BYTES,
        };
        let stopping = self.stopping;
        let mut out = InterruptibleWriter { sink, stopping };

        view.write(&mut out)?;
        Ok(out.flush()?)
    }

    /// Checks the disk space in advance for files that the state machine writes itself, because
    /// they cannot be watched while they grow.
    fn check_files_fit(&self, view: &SnapshotView) -> io::Result<()> {
        let written = match view.body() {
            Body::Checkpoint(checkpoint) => checkpoint.copied_bytes()?,
            Body::Stream(_) | Body::Placeholder(_) | Body::Declined(_) => 0,
        };
        if written.max(view.scratch_bytes()) <= MEASURE_BYTES as u64 {
            return Ok(());
        }
        let file_and_snapshot = view.scratch_bytes().saturating_mul(2);
        self.check_room(file_and_snapshot)
    }

    /// Fails if `bytes` more would leave too little of the disk.
    fn check_room(&self, bytes: u64) -> io::Result<()> {
        if let Ok(Some(free)) = self.snapshots.free_bytes()
            && free.saturating_sub(bytes) < self.free_min
        {
            self.has_lacked_room.store(true, Ordering::Relaxed);
            let text = format!(
                "it would take the disk_reserve, because only {} MiB are left: free some disk space",
                free >> 20
            );
            return Err(io::Error::new(io::ErrorKind::StorageFull, text));
        }
        Ok(())
    }

    /// Opens the newest snapshot. `None` if it is a placeholder.
    ///
    /// # Errors
    /// The reason why no snapshot that reaches this index can be read.
    pub fn newest(&self, reaches: LogIndex) -> Result<Option<Opened>, String> {
        let text = |error: StoreError| error.to_string();
        let list = self.snapshots.list().map_err(text)?;
        match list.first().filter(|meta| meta.id().index >= reaches) {
            Some(newest) if self.snapshots.is_placeholder(newest).map_err(text)? => Ok(None),
            Some(newest) => self.snapshots.open(newest.id()).map(Some).map_err(text),
            None => Err(self.missing(reaches)),
        }
    }

    /// The message about a snapshot that should exist.
    fn missing(&self, reaches: LogIndex) -> String {
        match self
            .snapshots
            .damaged()
            .unwrap_or_default()
            .into_iter()
            .next()
        {
            Some(error) => error.to_string(),
            None => format!(
                "the log begins after entry {reaches}, and no snapshot reaches that entry: was the snapshot \
                 directory emptied?"
            ),
        }
    }
}

/// The free space is measured each time that this much is written. So a smaller snapshot is always taken.
const MEASURE_BYTES: usize = 1 << 20;

/// Writes as long as the disk has room.
struct SpaceLimitedWriter<'a, W> {
    sink: W,
    keeper: &'a SnapshotKeeper<'a>,
    /// The bytes until the next measurement.
    allowed: usize,
}

impl<W: Write> Write for SpaceLimitedWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.allowed == 0 {
            self.keeper.check_room(MEASURE_BYTES as u64)?;
            self.allowed = MEASURE_BYTES;
        }
        let count = self
            .sink
            .write(bytes.get(..self.allowed).unwrap_or(bytes))?;
        self.allowed -= count;
        Ok(count)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

/// Writes until the node stops.
struct InterruptibleWriter<'a, W> {
    sink: W,
    stopping: &'a AtomicBool,
}

impl<W: Write> Write for InterruptibleWriter<'_, W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.stopping.load(Ordering::Relaxed) {
            return Err(io::Error::other("the node is stopping"));
        }
        self.sink.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.sink.flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::id::{LogId, Term};
    use crate::membership::Membership;
    use crate::memory::MemoryStores;
    use crate::snapshot::SnapshotHeader;
    use crate::time::ClusterTime;

    #[test]
    fn a_stored_snapshot_is_reused_only_for_the_same_history() {
        let snapshots = NodeSnapshots::new(MemoryStores::new().open().snapshots, None);
        let stopping = AtomicBool::new(false);
        let keeper = SnapshotKeeper::new(&snapshots, &stopping);
        let id = LogId::new(Term::new(3), LogIndex::new(11));
        let take = |checksum, state: &'static str| {
            let header = SnapshotHeader {
                last: ChainLink { id, checksum },
                time: ClusterTime::ZERO,
                membership: Arc::new(Membership::of_voters([(1, "a")]).unwrap()),
                membership_at: id,
                command_version: 0,
            };
            let view = SnapshotView::of_bytes(state);
            keeper.take((header, view), drop).unwrap();
            let (_, stored) = snapshots.open(id).unwrap();
            io::read_to_string(stored).unwrap()
        };
        assert_eq!(take(1, "rival"), "rival");
        assert_eq!(take(2, "own"), "own");
        assert_eq!(take(2, "not written"), "own");
    }
}
