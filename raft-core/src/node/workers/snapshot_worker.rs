//! The snapshot thread: all work on snapshots that may block.

use std::fmt;
use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::{broadcast, mpsc};

use super::applier::Applier;
use super::completion::Completion;
use super::jobs::{Frozen, Job};
use super::replay_start::ReplayStart;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::membership::Peer;
use crate::node::events::NodeEvent;
use crate::snapshot::{ContentDigest, SnapshotMeta};
use crate::store::{SnapshotRead, SnapshotStore, StoreError};
use crate::transport::{OutboundSnapshot, Transport};

/// A job for the thread.
pub(crate) enum SnapshotJob {
    /// Write out a view, unless the store has an intact snapshot of the same entry.
    Write(Frozen),
    /// Open the newest snapshot and give it to the transport.
    Send {
        to: Peer,
        term: Term,
        /// The snapshot must reach this index.
        reaches: LogIndex,
    },
    /// Replace the state of a machine that belongs to the event loop, and return it.
    Perform(Box<Applier>, Job),
    /// Remove old snapshots, of those that end at `through` or before, except the newest `count`.
    Retain { count: usize, through: LogIndex },
    /// Load the session table for a subscription.
    StartReplay(ReplayStart),
}

/// The resources of the thread.
pub(crate) struct SnapshotWorker {
    pub(crate) snapshots: Arc<dyn SnapshotStore>,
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
            SnapshotJob::Send { to, term, reaches } => worker.send(&to, term, reaches, completions),
            SnapshotJob::Perform(applier, job) => Some(perform(applier, job)),
            SnapshotJob::Retain { count, through } => {
                worker.retain(count, through);
                None
            }
            SnapshotJob::StartReplay(start) => {
                start.perform(worker.snapshots.as_ref(), &worker.stopping);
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
    /// Makes sure that the store has an intact snapshot of the view's entry. A group without writes asks for
    /// the same snapshot at every backup, so a corrupt one must be replaced here.
    fn take(&self, frozen: Frozen) -> Result<SnapshotMeta, String> {
        match self.verify(frozen.0.last.id) {
            Ok(Some(intact)) => return Ok(intact),
            Ok(None) => {}
            Err(detail) => {
                tracing::error!(
                    detail,
                    "the newest snapshot is corrupt, and is replaced by a new one; check this node's disk"
                );
                let to = self.node;
                // Fails if there is no listener.
                let _ = self
                    .events
                    .send(NodeEvent::SnapshotUnreadable { to, detail });
            }
        }
        self.write(frozen)
    }

    /// Reads the snapshot of the entry `last` to its end. `None` if there is none, or if the node stops. The
    /// error describes the corruption.
    fn verify(&self, last: LogId) -> Result<Option<SnapshotMeta>, String> {
        let (meta, mut data) = match self.snapshots.open(last) {
            Ok(opened) => opened,
            Err(error) if error.is_damage() => return Err(error.to_string()),
            Err(_) => return Ok(None),
        };
        let (sink, stopping) = (io::sink(), &*self.stopping);
        match io::copy(&mut data, &mut Interruptible { sink, stopping }) {
            Ok(_) => Ok(Some(meta)),
            Err(_) if stopping.load(Ordering::Relaxed) => Ok(None),
            Err(error) => Err(error.to_string()),
        }
    }

    /// Writes a snapshot. If that fails, no data is lost, and the node tries again later.
    fn write(&self, (header, view): Frozen) -> Result<SnapshotMeta, String> {
        let text = |error: &dyn fmt::Display| format!("snapshot {}: {error}", header.last.id);
        let sink = self.snapshots.create(&header).map_err(|e| text(&e))?;
        let stopping = &self.stopping;
        let mut out = Interruptible { sink, stopping };
        view.write(&mut out).map_err(|e| text(&e))?;
        out.flush().map_err(|e| text(&e))?;
        out.sink.finish().map_err(|e| text(&e))
    }

    fn send(
        &self,
        to: &Peer,
        term: Term,
        reaches: LogIndex,
        completions: &mpsc::UnboundedSender<Completion>,
    ) -> Option<Completion> {
        let to_id = to.id;
        match self.newest(reaches) {
            Ok((meta, data)) => {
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
                self.transport.send_snapshot(to, outbound);
                None
            }
            Err(detail) => Some(Completion::SnapshotUnreadable {
                to: to_id,
                term,
                detail,
            }),
        }
    }

    fn newest(&self, reaches: LogIndex) -> Result<(SnapshotMeta, Box<dyn SnapshotRead>), String> {
        let text = |error: StoreError| error.to_string();
        let list = self.snapshots.list().map_err(text)?;
        match list.first().filter(|meta| meta.id().index >= reaches) {
            Some(newest) => self.snapshots.open(newest.id()).map_err(text),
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

    fn retain(&self, count: usize, through: LogIndex) {
        if let Err(error) = self.snapshots.retain(count, through) {
            tracing::warn!(%error, "failed to remove old snapshots");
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
