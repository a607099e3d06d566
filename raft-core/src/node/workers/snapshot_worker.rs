//! The snapshot thread: all work on snapshots that may block.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{broadcast, mpsc};

use super::applier::Applier;
use super::completion::Completion;
use super::jobs::{Delivery, Frozen, Job};
use super::replay_start::ReplayStart;
use crate::checkpoint::store::NodeSnapshots;
use crate::id::{LogId, LogIndex, NodeId};
use crate::node::events::NodeEvent;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::state_machine::Body;
use crate::store::{SnapshotRead, SnapshotStore, StoreError};
use crate::transport::{OutboundSnapshot, Transport};

/// A job for the thread.
pub(crate) enum SnapshotJob {
    /// Write out a view, unless the store has an intact snapshot of the same entry.
    Write(Frozen),
    /// Open the newest snapshot and give it to the transport.
    Send(Delivery),
    /// Replace the state of a machine that belongs to the event loop, and return it.
    Perform(Box<Applier>, Job),
    /// Remove old snapshots, of those that end at `through` or before, except the newest `count`.
    Retain { count: usize, through: LogIndex },
    /// Load the session table for a subscription.
    StartReplay(ReplayStart),
}

type Opened = (SnapshotMeta, Box<dyn SnapshotRead>);

/// The resources of the thread.
pub(crate) struct SnapshotWorker {
    pub(crate) snapshots: Arc<NodeSnapshots>,
    pub(crate) transport: Arc<dyn Transport>,
    /// Set when the node stops. A long write is then given up.
    pub(crate) stopping: Arc<AtomicBool>,
    pub(crate) node: NodeId,
    pub(crate) events: broadcast::Sender<NodeEvent>,
}

/// The snapshot thread: one job after the other.
pub(crate) fn run(
    worker: &SnapshotWorker,
    mut queue: mpsc::UnboundedReceiver<SnapshotJob>,
    completions: &mpsc::UnboundedSender<Completion>,
) {
    while let Some(job) = queue.blocking_recv() {
        let completion = match job {
            SnapshotJob::Write(frozen) => Some(Completion::SnapshotWritten(worker.take(frozen))),
            SnapshotJob::Send(delivery) => worker.send(delivery, completions),
            SnapshotJob::Perform(applier, job) => Some(perform(applier, job)),
            SnapshotJob::Retain { count, through } => {
                worker.retain(count, through);
                None
            }
            SnapshotJob::StartReplay(start) => {
                start.perform(&worker.snapshots, &worker.stopping);
                None
            }
        };
        if let Some(completion) = completion {
            // If the event loop has ended, the queue ends as well.
            let _ = completions.send(completion);
        }
    }
}

impl SnapshotWorker {
    fn keeper(&self) -> SnapshotKeeper<'_> {
        SnapshotKeeper::new(&self.snapshots, &self.stopping)
    }

    fn take(&self, frozen: Frozen) -> Result<SnapshotMeta, String> {
        self.keeper().take(frozen, |detail| {
            tracing::error!(
                detail,
                "the newest snapshot is corrupt, and is replaced by a new one; check this node's disk"
            );
            let to = self.node;
            // Fails if there is no listener.
            let _ = self
                .events
                .send(NodeEvent::SnapshotUnreadable { to, detail });
        })
    }

    fn send(
        &self,
        delivery: Delivery,
        completions: &mpsc::UnboundedSender<Completion>,
    ) -> Option<Completion> {
        let (to_id, term) = (delivery.to.id, delivery.term);
        match self.keeper().newest(delivery.reaches) {
            Ok(None) => Some(Completion::StateWanted(delivery)),
            Ok(Some((meta, data))) => {
                tracing::info!(to = %to_id, %meta, "sending a snapshot");
                let completions = completions.clone();
                let unreadable = move |detail| {
                    // Fails if the event loop has ended.
                    let _ = completions.send(Completion::SnapshotUnreadable {
                        to: to_id,
                        term,
                        detail,
                    });
                };
                let data = Box::new(Watched {
                    data,
                    unreadable,
                    goes_on: false,
                });
                let outbound = OutboundSnapshot { term, meta, data };
                self.transport.send_snapshot(&delivery.to, outbound);
                None
            }
            Err(detail) => Some(Completion::SnapshotUnreadable {
                to: to_id,
                term,
                detail,
            }),
        }
    }

    fn retain(&self, count: usize, through: LogIndex) {
        if let Err(error) = self.snapshots.retain(count, through) {
            tracing::warn!(%error, "failed to remove old snapshots");
        }
    }
}

/// Stores the views of a state machine, and opens snapshots for members. Every method may block.
#[derive(Debug)]
pub struct SnapshotKeeper<'a> {
    snapshots: &'a NodeSnapshots,
    stopping: &'a AtomicBool,
}

impl<'a> SnapshotKeeper<'a> {
    /// A long write is given up when `stopping` is set.
    pub fn new(snapshots: &'a NodeSnapshots, stopping: &'a AtomicBool) -> Self {
        Self {
            snapshots,
            stopping,
        }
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
    ) -> Result<SnapshotMeta, String> {
        let is_placeholder = frozen.1.is_placeholder();
        match self.verify(frozen.0.last.id, is_placeholder) {
            Ok(Some(intact)) => return Ok(intact),
            Ok(None) => {}
            Err(detail) => corrupt(detail),
        }
        self.write(frozen)
    }

    /// Reads the snapshot of the entry `last` to its end. `None` if there is none, if it is a placeholder and
    /// that is not enough, or if the node stops. The error describes the corruption.
    fn verify(
        &self,
        last: LogId,
        placeholder_is_enough: bool,
    ) -> Result<Option<SnapshotMeta>, String> {
        let (meta, mut data) = match self.snapshots.open(last) {
            Ok(opened) => opened,
            Err(error) if error.is_damage() => return Err(error.to_string()),
            Err(_) => return Ok(None),
        };
        if self.snapshots.is_placeholder(&meta).unwrap_or(false) {
            return Ok(placeholder_is_enough.then_some(meta));
        }
        let (sink, stopping) = (io::sink(), self.stopping);
        match io::copy(&mut data, &mut Interruptible { sink, stopping }) {
            Ok(_) => Ok(Some(meta)),
            Err(_) if stopping.load(Ordering::Relaxed) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Writes a snapshot. If that fails, no data is lost, and the node tries again later.
    fn write(&self, (header, view): Frozen) -> Result<SnapshotMeta, String> {
        let text = |error: &dyn fmt::Display| format!("snapshot {}: {error}", header.last.id);
        let is_stub = match view.body() {
            Body::Checkpoint(checkpoint) => self.snapshots.can_keep(checkpoint),
            Body::Placeholder(_) => true,
            Body::Stream(_) | Body::Declined(_) => false,
        };
        if is_stub {
            let snapshots = self.snapshots;
            return match view.into_parts().map_err(|e| text(&e))? {
                (head, Body::Checkpoint(checkpoint)) => snapshots
                    .store_checkpoint(&header, &head, checkpoint)
                    .map_err(|e| text(&e)),
                (head, Body::Placeholder(spooled)) => snapshots
                    .store_placeholder(&header, &head, spooled)
                    .map_err(|e| text(&e)),
                (_, Body::Stream(_) | Body::Declined(_)) => Err(text(&"it is no stub")),
            };
        }
        let sink = self.snapshots.create(&header).map_err(|e| text(&e))?;
        let stopping = self.stopping;
        let mut out = Interruptible { sink, stopping };
        view.write(&mut out).map_err(|e| text(&e))?;
        out.flush().map_err(|e| text(&e))?;
        out.sink.finish().map_err(|e| text(&e))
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

fn perform(mut applier: Box<Applier>, job: Job) -> Completion {
    match applier.perform([job]) {
        Ok(progress) => Completion::Performed(applier, progress),
        Err(reason) => Completion::Failed(reason),
    }
}

/// Reads for a transport, and tells the node if reading fails, because a transport cannot distinguish a
/// damaged file from a broken connection.
struct Watched<F> {
    data: Box<dyn SnapshotRead>,
    unreadable: F,
    /// Whether the receiver has the first part. If the rest does not fit, the receiver's part may be wrong,
    /// and the snapshot is read again.
    goes_on: bool,
}

impl<F: Fn(String)> io::Read for Watched<F> {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        self.data.read(bytes).inspect_err(|error| {
            let may_be_theirs = self.goes_on && error.kind() == io::ErrorKind::InvalidData;
            if error.kind() != io::ErrorKind::Interrupted && !may_be_theirs {
                (self.unreadable)(error.to_string());
            }
        })
    }
}

impl<F: Fn(String) + Send> SnapshotRead for Watched<F> {
    fn start_after(&mut self, kept: ContentDigest) -> io::Result<bool> {
        let moved = self.data.start_after(kept)?;
        if moved {
            self.goes_on = kept.size > 0;
        }
        Ok(moved)
    }

    fn skip_to(&mut self, offset: u64) -> io::Result<bool> {
        self.data.skip_to(offset)
    }
}

/// Writes until the node stops.
struct Interruptible<'a, W> {
    sink: W,
    stopping: &'a AtomicBool,
}

impl<W: Write> Write for Interruptible<'_, W> {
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
