//! Sends a snapshot: reads it on a separate thread, and writes it to a connection of its own.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use raft_core::Identity;
use raft_core::id::Term;
use raft_core::membership::Peer;
use raft_core::snapshot::ContentDigest;
use raft_core::transport::{Inbox, OutboundSnapshot, SnapshotPart};
use raft_core::wire::{Frame, FrameKind, FrameLimits, Lane, SnapshotChunk, SnapshotOffer};
use tokio::sync::mpsc;
use tokio::time::timeout;

use crate::connection::{Connection, LinkError, Origin};
use crate::context::Context;

/// The number of parts that are read ahead of the connection.
const PARTS_AHEAD: usize = 4;

/// A message of the receiver.
enum Answer {
    /// The part of the snapshot that the receiver has.
    ContentDigest(ContentDigest),
    /// The transfer is over.
    Ended(Result<(), LinkError>),
}

/// One snapshot being sent.
struct Sending<'a, 'b> {
    context: &'a Context,
    /// The inbox of the sending replica.
    inbox: &'a Inbox,
    to: &'a Peer,
    link: &'a mut Connection<'b>,
    term: Term,
    /// The number of bytes that the receiver has confirmed. The reading thread skips those that it has not read yet.
    confirmed: Arc<AtomicU64>,
}

/// Sends a snapshot of the replica `local`, and tells its inbox the outcome.
pub(crate) async fn send(
    context: Arc<Context>,
    (local, inbox): (Identity, Inbox),
    to: Peer,
    snapshot: OutboundSnapshot,
) {
    let (term, last) = (snapshot.term, snapshot.meta.id());
    let outcome = match stream(&context, (local, &inbox), &to, snapshot).await {
        Ok(()) => {
            context.counters.snapshots_sent.add(1);
            Ok(())
        }
        Err(error) => {
            let (node, peer) = (context.local.node, to.id);
            log_transfer!(warn, context, local.group, %node, %peer, address = to.address, "failed to send snapshot {last}: {error}");
            Err(error.to_string())
        }
    };
    // A node that has stopped needs no outcome.
    let _ = inbox.snapshot_sent(to.id, term, last, outcome).await;
}

async fn stream(
    context: &Context,
    (local, inbox): (Identity, &Inbox),
    to: &Peer,
    snapshot: OutboundSnapshot,
) -> Result<(), LinkError> {
    let turn = context.snapshots.outgoing.acquire().await;
    let _turn = turn.map_err(|_| LinkError::Stopped)?;
    let seeks = context.is_host.then_some(local.group);
    let address = match to.address.is_empty() {
        true => context
            .contacts
            .locating(to.id, seeks)
            .other_than("")
            .unwrap_or_default(),
        false => to.address.clone(),
    };
    let peer = (to.id, address.as_str());
    let mut link = context
        .dial(Origin { local, seeks }, peer, Lane::Snapshot)
        .await?;
    link.set_limits(FrameLimits::of_tail(0));
    let _open = context.counters.outbound_open.raise();
    let mut sending = Sending {
        context,
        inbox,
        to,
        link: &mut link,
        term: snapshot.term,
        confirmed: Arc::default(),
    };
    let renewed = sending.link.renewals.clone().due();
    let run = async {
        tokio::select! {
            sent = sending.run(snapshot) => sent,
            // The next attempt continues after the bytes that have arrived.
            () = renewed => Err(LinkError::Renewed),
        }
    };
    let sent = match run.await {
        // The connection may have ended because the receiver has already sent its outcome.
        Err(LinkError::Io(error)) => match sending.ended_already().await {
            Ok(Some(ended)) => ended,
            Ok(None) | Err(_) => Err(LinkError::Io(error)),
        },
        other => other,
    };
    if let Err(error) = &sent {
        link.conclude(error).await;
    }
    sent
}

impl Sending<'_, '_> {
    async fn run(&mut self, snapshot: OutboundSnapshot) -> Result<(), LinkError> {
        let group = self.link.local.group;
        let offer = SnapshotOffer {
            term: snapshot.term,
            meta: snapshot.meta.clone(),
        };
        self.link.out.put_snapshot_offer(group, &offer)?;
        self.link.flush().await?;
        let kept = match self.answer().await? {
            Answer::ContentDigest(kept) => kept,
            Answer::Ended(ended) => return ended,
        };
        self.note_kept(&offer, kept);
        let chunk_bytes = self.chunk_bytes();
        let (sender, mut parts) = mpsc::channel(PARTS_AHEAD);
        // Ends when it has read everything, or when the receiver of the channel is dropped.
        let confirmed = Arc::clone(&self.confirmed);
        tokio::task::spawn_blocking(move || {
            if let Err(error) = read_parts(snapshot, kept, chunk_bytes, &confirmed, &sender) {
                // Fails only if the sending task has ended.
                let _ = sender.blocking_send(Err(error));
            }
        });
        let mark = offer.mark();
        while let Some(part) = parts.recv().await {
            let mut part = part?;
            while let Some(SnapshotPart { offset, data }) =
                take_piece(&mut part, self.chunk_bytes())
            {
                self.context.snapshots.pace.pass(data.len() as u64).await;
                let chunk = SnapshotChunk {
                    offer: mark,
                    offset,
                    data,
                };
                self.link.out.put_snapshot_chunk(group, chunk)?;
                self.link.flush().await?;
                if let Some(ended) = self.ended_already().await? {
                    return ended;
                }
            }
        }
        self.link.out.put_snapshot_end(group);
        self.link.flush().await?;
        loop {
            match self.answer().await? {
                Answer::ContentDigest(kept) => self.confirm(kept),
                Answer::Ended(ended) => return ended,
            }
        }
    }

    /// The size of a chunk at the present rate.
    fn chunk_bytes(&self) -> u32 {
        let rate = self.context.snapshots.pace.rate();
        self.context.config.paced_chunk_bytes(rate)
    }

    /// Records that the receiver continues with bytes from an earlier connection.
    fn note_kept(&mut self, offer: &SnapshotOffer, kept: ContentDigest) {
        self.confirmed.store(kept.size, Ordering::Relaxed);
        if kept.size > 0 {
            self.context.counters.snapshots_resumed.add(1);
            let (node, peer) = (self.context.local.node, self.to.id);
            log_transfer!(info, self.context, self.link.local.group, %node, %peer, "resuming {} at byte {}", offer.meta, kept.size);
        }
    }

    /// Records that the receiver has more than before, and so is alive.
    fn confirm(&mut self, kept: ContentDigest) {
        if kept.size > self.confirmed.fetch_max(kept.size, Ordering::Relaxed) {
            self.inbox
                .snapshot_progressed(self.to.id, self.term, kept.size);
        }
    }

    /// Waits for the receiver's next message. A busy receiver sends signs of life.
    async fn answer(&mut self) -> Result<Answer, LinkError> {
        let idle_timeout = self.context.config.idle_timeout.0;
        loop {
            let frame = timeout(idle_timeout, self.link.next_frame()).await;
            let frame = frame.map_err(|_| LinkError::TimedOut("the receiver's answer"))??;
            if let Some(answer) = answer_in(&frame)? {
                return Ok(answer);
            }
        }
    }

    /// The outcome of the transfer, if the receiver has sent it already.
    async fn ended_already(&mut self) -> Result<Option<Result<(), LinkError>>, LinkError> {
        while let Some(answer) = self.answer_at_hand().await? {
            match answer {
                Answer::ContentDigest(kept) => self.confirm(kept),
                Answer::Ended(ended) => return Ok(Some(ended)),
            }
        }
        Ok(None)
    }

    /// The receiver's next message, if it has arrived already.
    async fn answer_at_hand(&mut self) -> Result<Option<Answer>, LinkError> {
        while let Some(frame) = self.link.frame_at_hand().await? {
            if let Some(answer) = answer_in(&frame)? {
                return Ok(Some(answer));
            }
        }
        Ok(None)
    }
}

/// Reads the part of the snapshot that the receiver lacks. Blocks.
fn read_parts(
    snapshot: OutboundSnapshot,
    kept: ContentDigest,
    chunk_bytes: u32,
    confirmed: &AtomicU64,
    parts: &mpsc::Sender<io::Result<SnapshotPart>>,
) -> io::Result<()> {
    let mut rest = snapshot.parts(kept, chunk_bytes)?;
    // Ends early if the sending task has ended.
    while let Some(part) = rest.next()
        && parts.blocking_send(Ok(part?)).is_ok()
    {
        rest.skip_to(confirmed.load(Ordering::Relaxed))?;
    }
    Ok(())
}

/// Takes up to `bytes_max` bytes from the start of a part. `None` if it is empty. It was read in the size of a
/// chunk, which is smaller now if the rate was lowered since.
fn take_piece(part: &mut SnapshotPart, bytes_max: u32) -> Option<SnapshotPart> {
    let bytes = part.data.len().min(bytes_max as usize);
    let (offset, data) = (part.offset, part.data.split_to(bytes));
    part.offset += data.len() as u64;
    (!data.is_empty()).then_some(SnapshotPart { offset, data })
}

/// The message of the receiver in a frame, if there is one.
fn answer_in(frame: &Frame) -> Result<Option<Answer>, LinkError> {
    Ok(match frame.kind() {
        FrameKind::Ping => None,
        FrameKind::SnapshotKept => Some(Answer::ContentDigest(frame.snapshot_kept()?)),
        FrameKind::SnapshotOutcome => {
            let outcome = frame.snapshot_outcome()?;
            Some(Answer::Ended(outcome.map_err(LinkError::Snapshot)))
        }
        FrameKind::Refusal => {
            let refusal = LinkError::RefusedByPeer(frame.refusal()?);
            Some(Answer::Ended(Err(refusal)))
        }
        kind => return Err(LinkError::unexpected(kind)),
    })
}
