//! Sends a snapshot (InstallSnapshot) on a connection of its own.
//!
//! The sender offers the snapshot, and the receiver answers with the part that it already has. A
//! blocking thread reads the rest, which is sent in chunks within the rate limit. Between hosts, a
//! small snapshot is one frame on a reused connection.

use std::io::{self, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use raft_core::Identity;
use raft_core::id::{NodeId, Term};
use raft_core::membership::Peer;
use raft_core::snapshot::ContentDigest;
use raft_core::transport::{Inbox, OutboundSnapshot, SnapshotPart};
use raft_core::wire::{
    Frame, FrameKind, FrameLimits, Lane, SnapshotChunk, SnapshotOffer, WholeSnapshot,
};
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use crate::connection::{Connection, LinkError, Origin, Progress};
use crate::context::Context;
use crate::context::spare_streams::{Job, Transfer};

/// The number of parts that are read ahead of the connection.
const PARTS_AHEAD: usize = 4;
/// The time that a connection waits for the next small snapshot.
const SPARE_FOR: Duration = Duration::from_secs(1);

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
    /// The number of bytes that the receiver has confirmed. The reading thread skips those that it
    /// has not read yet.
    confirmed: Arc<AtomicU64>,
}

/// Sends a snapshot of the replica `local`, and tells its inbox the outcome.
pub(crate) async fn send(
    context: Arc<Context>,
    (local, inbox): (Identity, Inbox),
    mut to: Peer,
    snapshot: OutboundSnapshot,
) {
    let context = &*context;
    let Ok(turn) = Arc::clone(&context.snapshots.outgoing)
        .acquire_owned()
        .await
    else {
        return; // The semaphore is never closed.
    };

    let seeks = context.is_host.then_some(local.group);
    if to.address.is_empty() {
        let contact = context.contacts.locating(to.id, seeks);
        to.address = contact.other_than("").unwrap_or_default();
    }

    // At a low rate a chunk is smaller, so that the receiver is not kept waiting.
    let chunk_bytes = context
        .config
        .paced_chunk_bytes(context.snapshots.pace.rate());
    let is_small = snapshot.meta.size <= chunk_bytes.min(WholeSnapshot::BYTES_MAX).into();
    let (term, last) = (snapshot.term, snapshot.meta.id());
    let transfer = Transfer {
        local,
        inbox,
        to,
        term,
        last,
    };
    let job = Job {
        transfer,
        snapshot,
        turn,
    };

    let job = match is_small {
        true => context.spare_streams.hand_over(job),
        false => Some(job),
    };
    let Some(job) = job else {
        return;
    };

    let peer = (job.transfer.to.id, job.transfer.to.address.as_str());
    let outcome = match context
        .dial(Origin { local, seeks }, peer, Lane::Snapshot)
        .await
    {
        Ok(mut link) => {
            link.set_limits(FrameLimits::of_tail(0));
            let _open = context.counters.outbound_open.raise();
            if is_small && link.joins_hosts {
                return send_small_ones(context, &mut link, job).await;
            }
            stream(context, &mut link, &job.transfer, job.snapshot).await
        }
        Err(error) => {
            drop(job.snapshot);
            Err(error)
        }
    };

    drop(job.turn);
    report(context, job.transfer, outcome).await;
}

/// Counts and logs the outcome, and tells it to the replica.
async fn report(context: &Context, transfer: Transfer, outcome: Result<(), LinkError>) {
    let Transfer {
        local,
        inbox,
        to,
        term,
        last,
    } = transfer;
    match &outcome {
        Ok(()) => context.counters.snapshots_sent.add(1),
        Err(error) => {
            let (node, peer) = (local.node, to.id);
            log_transfer!(warn, context, local.group, %node, %peer, address = to.address, "failed to send snapshot {last}: {error}");
        }
    }
    let outcome = outcome.map_err(|error| error.to_string());
    // A node that has stopped needs no outcome.
    let _ = inbox.snapshot_sent(to.id, term, last, outcome).await;
}

/// Sends a snapshot as one frame, and then the small ones for the same host that follow soon.
async fn send_small_ones(context: &Context, link: &mut Connection<'_>, mut job: Job) {
    let renewed = link.renewals.clone().due();
    let stale = stale(context, job.transfer.to.id, link.progress.clone());
    tokio::pin!(renewed, stale);
    loop {
        let outcome = tokio::select! {
            // Checked first, or an endless series of snapshots would outlast the certificates.
            biased;
            () = &mut renewed => Err(LinkError::Renewed),
            sent = send_whole(context, link, job.transfer.local, job.snapshot) => sent,
            () = &mut stale => Err(LinkError::Stale),
        };
        if let Err(error) = &outcome
            && !matches!(error, LinkError::Snapshot(_))
        {
            link.conclude(error).await;
            drop(job.turn);
            return report(context, job.transfer, outcome).await;
        }

        // Offered first, so that the snapshot which gets the turn finds the connection.
        let mut next = context.spare_streams.offer(&job.transfer.to);
        drop(job.turn);
        report(context, job.transfer, outcome).await;

        let handed = tokio::select! {
            biased;
            handed = &mut next => handed.ok(),
            // The receiver sends nothing now, unless it ends the connection.
            _ = link.next_frame() => None,
            () = &mut renewed => None,
            () = sleep(SPARE_FOR) => None,
        };
        let Some(handed) = handed else {
            next.close();
            if let Ok(late) = next.try_recv() {
                drop((late.snapshot, late.turn));
                report(context, late.transfer, Err(LinkError::Closed)).await;
            }
            return link.finish().await;
        };
        job = handed;
    }
}

/// After [`LinkError::Snapshot`] the connection can still be used.
async fn send_whole(
    context: &Context,
    link: &mut Connection<'_>,
    local: Identity,
    snapshot: OutboundSnapshot,
) -> Result<(), LinkError> {
    let OutboundSnapshot { term, meta, data } = snapshot;
    // One byte more, so that the reader reaches its end, where it verifies the bytes.
    let mut data = data.take(meta.size + 1);
    let reading = tokio::task::spawn_blocking(move || {
        let mut bytes = Vec::new();
        data.read_to_end(&mut bytes).map(|_| bytes)
    });
    let read = reading
        .await
        .unwrap_or_else(|error| Err(io::Error::other(error)));
    let bytes = read.map_err(|error| LinkError::Snapshot(error.to_string()))?;
    context.snapshots.pace.pass(bytes.len() as u64).await;
    let whole = WholeSnapshot::new(local.epoch, SnapshotOffer { term, meta }, bytes.into());
    link.out.put_whole_snapshot(local.group, whole)?;
    link.flush().await?;
    match answer(context, link).await? {
        Answer::Ended(ended) => ended,
        Answer::ContentDigest(_) => Err(LinkError::unexpected(FrameKind::SnapshotKept)),
    }
}

/// Sends a snapshot in chunks.
async fn stream(
    context: &Context,
    link: &mut Connection<'_>,
    transfer: &Transfer,
    snapshot: OutboundSnapshot,
) -> Result<(), LinkError> {
    let mut sending = Sending {
        context,
        inbox: &transfer.inbox,
        to: &transfer.to,
        link: &mut *link,
        term: snapshot.term,
        confirmed: Arc::default(),
    };

    let renewed = sending.link.renewals.clone().due();
    let stale = stale(context, transfer.to.id, sending.link.progress.clone());
    let run = async {
        tokio::select! {
            sent = sending.run(snapshot) => sent,
            // The next attempt continues after the bytes that have arrived.
            () = renewed => Err(LinkError::Renewed),
            () = stale => Err(LinkError::Stale),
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

/// Waits until the peer answers only connections that are newer than this one, as when its pod has
/// moved. On a slow link the snapshot itself may have silenced the control lane, so a transfer
/// continues as long as the receiver confirms progress.
async fn stale(context: &Context, peer: NodeId, progress: Progress) {
    let contact = context.contacts.of(peer);
    let grace = context.config.answer_timeout.0.saturating_mul(2);
    progress.stale(&contact, grace).await;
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
        let kept = match answer(self.context, self.link).await? {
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
            match answer(self.context, self.link).await? {
                Answer::ContentDigest(kept) => self.confirm(kept),
                Answer::Ended(ended) => return ended,
            }
        }
    }

    /// The size of a chunk at the current rate.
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

/// Waits for the receiver's next message. A busy receiver sends keepalives.
async fn answer(context: &Context, link: &mut Connection<'_>) -> Result<Answer, LinkError> {
    loop {
        let frame = timeout(context.config.idle_timeout.0, link.next_frame()).await;
        let frame = frame.map_err(|_| LinkError::TimedOut("the receiver's answer"))??;
        if let Some(answer) = answer_in(&frame)? {
            return Ok(answer);
        }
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

/// Takes up to `bytes_max` bytes from the start of a part. `None` if it is empty. It was read in
/// the size of a chunk, which is smaller now if the rate was lowered since.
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
