//! Receives a snapshot. It answers the offer with the bytes that it already has, so that a broken
//! transfer resumes. A blocking thread writes the chunks, while the connection's task reports
//! progress to the sender.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::id::{GroupId, NodeId};
use raft_core::snapshot::ContentDigest;
use raft_core::transport::{Inbox, IncomingSnapshot, SnapshotReceiver};
use raft_core::wire::{Frame, FrameKind, RefusalReason, SnapshotOffer, WholeSnapshot};
use tokio::sync::{SemaphorePermit, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, interval, timeout};

use crate::connection::handshake::no_replica;
use crate::connection::{Connection, LinkError};
use crate::context::Context;

/// The largest number of chunks that wait for the disk.
const CHUNKS_AHEAD: usize = 4;

/// The input of the writing thread.
enum Part {
    Chunk(Frame),
    /// The snapshot was sent completely. Without this, it stays unfinished.
    End,
}

/// The outcome of a stream, for the sender. `Ok` also if the snapshot was not needed.
type Outcome = Result<Received, String>;

/// The result of a stream.
#[derive(PartialEq)]
enum Received {
    Durable,
    Unneeded,
}

/// One snapshot being received.
struct Receiving<'a, 'b> {
    context: &'a Context,
    link: &'a mut Connection<'b>,
    /// The number of bytes that the writing thread has written.
    written: Arc<AtomicU64>,
    told: u64,
}

/// Receives one snapshot from `peer`, and tells it the outcome. If the first frame is a whole
/// snapshot, returns it for [`receive_whole`] instead.
pub(crate) async fn receive(
    context: &Context,
    link: &mut Connection<'_>,
    peer: NodeId,
) -> Result<Option<Frame>, LinkError> {
    // The offer follows the hello at once. If its length is corrupt, both ends would wait for
    // `idle_timeout`.
    let within = context.config.handshake_timeout.0;
    let Ok(frame) = timeout(within, link.next_frame()).await else {
        let text = format!("no snapshot offer within {within:?}");
        return Err(LinkError::refused(RefusalReason::TimedOut, &text));
    };
    let frame = frame?;
    if frame.kind() == FrameKind::WholeSnapshot {
        return Ok(Some(frame));
    }
    let offer = frame.snapshot_offer()?;
    let _turn = turn(context).await?;
    let (description, group) = (offer.meta.to_string(), link.local.group);
    let outcome = Receiving::new(context, link).run(peer, offer).await?;
    note(context, (peer, group), &description, &outcome);
    link.out.put_snapshot_outcome(group, &outcome.map(|_| ()))?;
    link.finish().await;
    Ok(None)
}

/// Receives whole snapshots from a host, beginning with the one in `frame`, until the connection
/// ends.
pub(crate) async fn receive_whole(
    context: &Context,
    link: &mut Connection<'_>,
    peer: NodeId,
    mut frame: Frame,
) -> Result<(), LinkError> {
    loop {
        let (group, whole) = (frame.group(), frame.whole_snapshot()?);
        let description = whole.offer.meta.to_string();
        let replica = context.replica(group);
        let outcome = match replica.filter(|(local, _)| local.epoch == whole.epoch) {
            Some((_, inbox)) => {
                let _turn = turn(context).await?;
                let writing = tokio::task::spawn_blocking(move || write_whole(&inbox, peer, whole));
                Receiving::new(context, link).wait(writing).await?
            }
            None => Err(format!(
                "host {} runs no replica of group {group} in recovery epoch {}",
                context.local.node, whole.epoch
            )),
        };
        note(context, (peer, group), &description, &outcome);
        link.out.put_snapshot_outcome(group, &outcome.map(|_| ()))?;
        link.flush().await?;
        frame = link.next_frame().await?;
    }
}

/// Takes a permit to receive one more snapshot.
async fn turn(context: &Context) -> Result<SemaphorePermit<'_>, LinkError> {
    let (turns, config) = (&context.snapshots.incoming, &context.config);
    let turn = match context.is_host {
        // Wait for a permit. Several hosts may have thousands of snapshots for this one, so it is
        // normal that all are taken.
        true => timeout(config.handshake_timeout.0, turns.acquire())
            .await
            .ok()
            .and_then(Result::ok),
        false => turns.try_acquire().ok(),
    };
    turn.ok_or_else(|| {
        let most = config.snapshot_streams_max;
        let text = format!("{most} snapshots are being received here, snapshot_streams_max");
        LinkError::refused(RefusalReason::TooManyConnections, &text)
    })
}

/// Counts and logs an outcome.
fn note(context: &Context, (peer, group): (NodeId, GroupId), description: &str, outcome: &Outcome) {
    let node = context.local.node;
    match outcome {
        Ok(Received::Durable) => {
            context.counters.snapshots_received.add(1);
            log_transfer!(info, context, group, %node, %peer, "received {description}");
        }
        Ok(Received::Unneeded) => {
            log_transfer!(info, context, group, %node, %peer, "{description} is not needed");
        }
        Err(reason) => {
            log_transfer!(warn, context, group, %node, %peer, "failed to receive {description}: {reason}");
        }
    }
}

impl<'a, 'b> Receiving<'a, 'b> {
    fn new(context: &'a Context, link: &'a mut Connection<'b>) -> Self {
        Self {
            context,
            link,
            written: Arc::default(),
            told: 0,
        }
    }

    async fn run(&mut self, peer: NodeId, offer: SnapshotOffer) -> Result<Outcome, LinkError> {
        let local = self.link.local;
        let replica = self.context.replica(local.group);
        let Some((_, inbox)) = replica.filter(|(now, _)| now.epoch == local.epoch) else {
            return Err(no_replica(self.context, local.group));
        };
        let mark = offer.mark();
        // This verifies the bytes that were kept, which may take a while.
        let opening = tokio::task::spawn_blocking(move || {
            let receiver = inbox.receive_snapshot(peer, offer.term, offer.meta);
            receiver.map_err(io::Error::other)
        });
        let incoming = match self.wait(opening).await? {
            Ok(SnapshotReceiver::Wanted(incoming)) => incoming,
            Ok(SnapshotReceiver::Unneeded) => return Ok(Ok(Received::Unneeded)),
            Err(reason) => return Ok(Err(reason)),
        };
        self.begin(incoming.kept()).await?;
        let (sender, parts) = mpsc::channel(CHUNKS_AHEAD);
        let written = Arc::clone(&self.written);
        let writing = tokio::task::spawn_blocking(move || write(incoming, mark, parts, &written));
        self.pass_on(sender).await?;
        self.wait(writing).await
    }

    /// Answers the offer.
    async fn begin(&mut self, kept: ContentDigest) -> Result<(), LinkError> {
        if kept.size > 0 {
            self.context.counters.snapshots_resumed.add(1);
        }
        self.written.store(kept.size, Ordering::Relaxed);
        self.told = kept.size;
        self.tell(kept).await
    }

    async fn tell(&mut self, kept: ContentDigest) -> Result<(), LinkError> {
        let group = self.link.local.group;
        self.link.out.put_snapshot_kept(group, kept)?;
        self.link.flush().await
    }

    /// Passes the chunks to the writing thread, until the end or until that thread has given up.
    async fn pass_on(&mut self, parts: mpsc::Sender<Part>) -> Result<(), LinkError> {
        loop {
            let frame = self.link.next_frame().await?;
            let part = match frame.kind() {
                FrameKind::SnapshotChunk => Part::Chunk(frame),
                FrameKind::SnapshotEnd => Part::End,
                FrameKind::Ping => continue,
                FrameKind::Refusal => return Err(LinkError::RefusedByPeer(frame.refusal()?)),
                kind => return Err(LinkError::unexpected(kind)),
            };
            let over = matches!(part, Part::End);
            let busy = self.link.progress.busy();
            if parts.send(part).await.is_err() || over {
                return Ok(());
            }
            drop(busy);
            self.tell_progress().await?;
        }
    }

    /// Tells the sender that the stream moves.
    async fn tell_progress(&mut self) -> Result<(), LinkError> {
        let size = self.written.load(Ordering::Relaxed);
        if size <= self.told {
            return Ok(());
        }
        self.told = size;
        // The sender uses the checksum only in the first answer.
        self.tell(ContentDigest { size, checksum: 0 }).await
    }

    /// Waits for the blocking thread, and meanwhile shows the sender that this node is alive.
    async fn wait<T>(
        &mut self,
        mut work: JoinHandle<io::Result<T>>,
    ) -> Result<Result<T, String>, LinkError> {
        let _busy = self.link.progress.busy();
        let mut ticks = interval(self.context.config.keepalive.0);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                done = &mut work => return Ok(match done {
                    Ok(done) => done.map_err(|error| error.to_string()),
                    Err(error) => Err(error.to_string()),
                }),
                _ = ticks.tick() => {
                    self.link.out.put_ping(self.link.local.group);
                    self.link.flush().await?;
                }
            }
        }
    }
}

/// Verifies and writes a whole snapshot. Blocks.
fn write_whole(inbox: &Inbox, peer: NodeId, whole: WholeSnapshot) -> io::Result<Received> {
    let receiver = inbox.receive_snapshot(peer, whole.offer.term, whole.offer.meta);
    match receiver.map_err(io::Error::other)? {
        SnapshotReceiver::Unneeded => Ok(Received::Unneeded),
        SnapshotReceiver::Wanted(mut incoming) => {
            incoming.take(0, &whole.data)?;
            incoming.finish().map(|()| Received::Durable)
        }
    }
}

/// Verifies and writes the chunks. Blocks. If it ends early, the next stream continues with the
/// bytes that have arrived.
fn write(
    mut incoming: IncomingSnapshot,
    mark: u32,
    mut parts: mpsc::Receiver<Part>,
    written: &AtomicU64,
) -> io::Result<Received> {
    while let Some(part) = parts.blocking_recv() {
        if !incoming.is_wanted()? {
            incoming.discard();
            return Ok(Received::Unneeded);
        }
        let frame = match part {
            Part::Chunk(frame) => frame,
            Part::End => return incoming.finish().map(|()| Received::Durable),
        };
        let chunk = frame.snapshot_chunk().map_err(io::Error::other)?;
        if chunk.offer != mark {
            let text = "a chunk of another snapshot, or of another leader's term";
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        incoming.take(chunk.offset, &chunk.data)?;
        incoming.skip_held()?;
        written.store(incoming.kept().size, Ordering::Relaxed);
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
