//! One connection to a peer: reads and writes frames with timeouts, and tells the other end why it
//! closes.
//!
//! `dial` and `handshake` set a connection up, and `duplicates` guards against two processes with
//! one identity.

mod dial;
mod duplicates;
mod error;
pub(crate) mod handshake;

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{self, Poll, Waker};
use std::time::Duration;

use bytes::{Buf, BytesMut};
use raft_core::Identity;
use raft_core::id::GroupId;
use raft_core::wire::{
    Frame, FrameKind, FrameLimits, HANDSHAKE_LIMITS, OutBuffer, Refusal, RefusalReason,
};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep, timeout};

pub(crate) use self::dial::Origin;
pub use self::error::CallCut;
pub(crate) use self::error::LinkError;
use crate::context::Context;
use crate::context::contacts::Contact;
use crate::streams::renewal::CredentialExpiry;
use crate::streams::{ByteStream, Established, PeerIdentity};

/// A stream of frames over any byte stream.
pub(crate) struct Connection<'a> {
    stream: Box<dyn ByteStream>,
    /// The identity that the other end has proved before its first frame.
    pub(crate) proof: PeerIdentity,
    /// Tells when the connection has to be replaced.
    pub(crate) renewals: CredentialExpiry,
    /// The identity of this end in the handshake.
    pub(crate) local: Identity,
    /// Whether both ends are hosts. Otherwise the connection serves only the group of `local`.
    pub(crate) joins_hosts: bool,
    /// Whether it was made at a fallback address, instead of the one that was asked for.
    pub(crate) is_detour: bool,
    read: BytesMut,
    limits: FrameLimits,
    context: &'a Context,
    /// The frames that [`Connection::flush`] will write.
    pub(crate) out: OutBuffer,
    pub(crate) progress: Progress,
}

/// Counts the reads of a connection, so that [`Progress::idle`] can detect a dead one. Clones
/// belong to the same connection.
#[derive(Clone, Debug, Default)]
pub(crate) struct Progress(Arc<Moves>);

#[derive(Debug, Default)]
struct Moves {
    reads: AtomicU64,
    /// The value of `reads` at the last [`Connection::ping`].
    reads_at_ping: AtomicU64,
    /// Whether this node keeps the other end waiting.
    busy: AtomicBool,
}

/// A guard. See [`Progress::busy`].
#[derive(Debug)]
pub(crate) struct Busy(Arc<Moves>);

/// The room for the next read, unless a frame announces more.
const READ_BYTES: usize = 64 << 10;
/// If less room than this is left, a new read buffer is allocated.
const READ_BYTES_MIN: usize = 4 << 10;
/// The time that a refused peer gets to read the reason.
const LINGER: Duration = Duration::from_millis(500);

impl<'a> Connection<'a> {
    /// A connection before the handshake. It accepts only small frames.
    pub(crate) fn new(context: &'a Context, established: Established) -> Self {
        Self {
            stream: established.stream,
            proof: established.proof,
            renewals: established.renewals,
            local: context.identity(),
            joins_hosts: false,
            is_detour: false,
            read: BytesMut::new(),
            limits: HANDSHAKE_LIMITS,
            context,
            out: OutBuffer::new(),
            progress: Progress::default(),
        }
    }

    /// On a connection between a host and a lone node: the group of that node.
    pub(crate) fn lone_group(&self) -> Option<GroupId> {
        (self.context.is_host && !self.joins_hosts).then_some(self.local.group)
    }

    /// Whether this lone node has joined a later recovery epoch since the handshake.
    pub(crate) fn is_of_former_epoch(&self) -> bool {
        !self.context.is_host && self.local.epoch != self.context.identity().epoch
    }

    /// Accepts frames up to these limits from now on.
    pub(crate) fn set_limits(&mut self, limits: FrameLimits) {
        self.limits = limits;
    }

    /// Reads the next frame. The future may be dropped while it waits, and the function called
    /// again.
    pub(crate) async fn next_frame(&mut self) -> Result<Frame, LinkError> {
        loop {
            if let Some(frame) = self.buffered_frame()? {
                return Ok(frame);
            }
            self.fill().await?;
        }
    }

    /// Tells the other end that its bytes arrive.
    pub(crate) async fn ping(&mut self) -> Result<(), LinkError> {
        let moves = &self.progress.0;
        let reads = moves.reads.load(Ordering::Relaxed);
        moves.reads_at_ping.store(reads, Ordering::Relaxed);

        self.out.put_ping(self.local.group);
        self.flush().await
    }

    pub(crate) fn has_read_since_ping(&self) -> bool {
        let moves = &self.progress.0;
        moves.reads.load(Ordering::Relaxed) != moves.reads_at_ping.load(Ordering::Relaxed)
    }

    /// Waits until there are bytes that no frame has taken yet.
    pub(crate) async fn input(&mut self) -> Result<(), LinkError> {
        match self.read.is_empty() {
            true => self.fill().await,
            false => Ok(()),
        }
    }

    async fn fill(&mut self) -> Result<(), LinkError> {
        if self.read.capacity() - self.read.len() < READ_BYTES_MIN {
            self.read.reserve(READ_BYTES);
        }
        let read = match self.stream.read_buf(&mut self.read).await {
            // TLS distinguishes these two ends of a stream; for frames they are the same.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            read => read?,
        };
        if read == 0 {
            return Err(LinkError::Closed);
        }
        self.context.counters.bytes_received.add(read);
        self.progress.0.reads.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// The next frame, if it was read from the stream already.
    pub(crate) fn buffered_frame(&mut self) -> Result<Option<Frame>, LinkError> {
        while let Some(frame) = Frame::take(&mut self.read, self.limits)? {
            match frame.kind() {
                FrameKind::Envelope | FrameKind::HostMessage | FrameKind::WholeSnapshot
                    if !self.joins_hosts => {}
                FrameKind::Unknown => {}
                _ => return Ok(Some(frame)),
            }
            self.context.counters.unknown.add(1);
        }
        Ok(None)
    }

    /// A frame that has already arrived, if there is one.
    pub(crate) async fn frame_at_hand(&mut self) -> Result<Option<Frame>, LinkError> {
        tokio::select! {
            biased;
            frame = self.next_frame() => frame.map(Some),
            () = std::future::ready(()) => Ok(None),
        }
    }

    /// Writes everything in `out`. If that fails because the other end has closed the connection,
    /// the error is the last refusal that it sent.
    pub(crate) async fn flush(&mut self) -> Result<(), LinkError> {
        match self.write_out().await {
            Err(error @ (LinkError::Io(_) | LinkError::Closed)) => {
                let refusal = self.last_refusal().await;
                Err(refusal.map_or(error, LinkError::RefusedByPeer))
            }
            written => written,
        }
    }

    /// The refusal that arrived before the connection ended and was not read yet. The runtime may
    /// not know of it at this moment, so this waits for the end of the connection, but not for
    /// long.
    async fn last_refusal(&mut self) -> Option<Refusal> {
        let refusal = async {
            loop {
                match self.next_frame().await {
                    Ok(frame) if frame.kind() == FrameKind::Refusal => {
                        return frame.refusal().ok();
                    }
                    Ok(_) => {}
                    Err(_) => return None,
                }
            }
        };
        timeout(LINGER, refusal).await.ok().flatten()
    }

    async fn write_out(&mut self) -> Result<(), LinkError> {
        let write_timeout = self.context.config.write_timeout.0;
        while self.out.has_remaining() {
            let write = self.stream.write_buf(&mut self.out);
            match timeout(write_timeout, write).await {
                Err(_) => return Err(LinkError::TimedOut("a write")),
                Ok(Ok(0)) => return Err(LinkError::Closed),
                Ok(written) => self.context.counters.bytes_sent.add(written?),
            }
        }
        // A stream with encryption may have accepted data that it has not passed on yet.
        match timeout(write_timeout, self.stream.flush()).await {
            Err(_) => Err(LinkError::TimedOut("a write")),
            Ok(flushed) => Ok(flushed?),
        }
    }

    /// Ends the connection after `error`. Tells the other end why, if it is at fault or this node
    /// stops, and counts refusals.
    pub(crate) async fn conclude(&mut self, error: &LinkError) {
        let context = self.context;
        if let Some(text) = error.other_epoch()
            && context.epoch_warnings.is_first(text)
        {
            tracing::warn!(node = %context.local.node, "a peer is in a different recovery epoch: {text}");
        }
        if let LinkError::RefusedByPeer(refusal) = error
            && !error.is_stop()
        {
            context.counters.refused_by_peer(refusal);
        }
        if let LinkError::Io(error) = error {
            context.counters.auth_failure(error);
        }
        if let Some(refusal) = error.refusal() {
            self.refuse(self.local.group, refusal).await;
        }
        // A node closes its inbox before it stops its transport, so a message may arrive in
        // between.
        if matches!(error, LinkError::Stopped) {
            self.announce_stop();
            self.finish().await;
        }
    }

    fn announce_stop(&mut self) {
        let refusal = Refusal::new(RefusalReason::Stopped, "the node has stopped");
        self.out.put_refusal(self.local.group, &refusal);
    }

    /// Sends the reason and gives the other end a moment to read it. If the connection were closed
    /// with unread bytes in the receive buffer, the system would discard the reason.
    pub(crate) async fn refuse(&mut self, group: GroupId, refusal: &Refusal) {
        self.context.counters.refused(refusal);
        self.out.put_refusal(group, refusal);
        self.finish().await;
    }

    /// Writes the remaining frames, then reads and discards data until the other end closes, but
    /// only for a moment.
    pub(crate) async fn finish(&mut self) {
        let closing = async {
            self.flush().await?;
            self.stream.shutdown().await?;
            loop {
                self.read.clear();
                self.read.reserve(READ_BYTES_MIN);
                if self.stream.read_buf(&mut self.read).await? == 0 {
                    return Ok::<(), LinkError>(());
                }
            }
        };
        // The connection is over in any case.
        let _ = timeout(LINGER, closing).await;
    }
}

impl Progress {
    /// While the returned guard exists, this node is responsible for the silence, and
    /// [`Self::idle`] does not end.
    pub(crate) fn busy(&self) -> Busy {
        self.0.busy.store(true, Ordering::Relaxed);
        Busy(Arc::clone(&self.0))
    }

    /// Returns when `contact` has found connections of this age stale, and then nothing was read
    /// for `grace`.
    pub(crate) async fn stale(&self, contact: &Contact, grace: Duration) {
        loop {
            contact.is_stale(Instant::now()).await;

            let before = self.0.reads.load(Ordering::Relaxed);
            sleep(grace).await;
            if self.0.reads.load(Ordering::Relaxed) == before {
                return;
            }
        }
    }

    /// Returns when nothing was read for a time between one and two times `idle`.
    pub(crate) async fn idle(&self, idle: Duration) {
        let mut ticks = interval(idle);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        ticks.tick().await;
        loop {
            let before = self.0.reads.load(Ordering::Relaxed);
            ticks.tick().await;
            let silent = self.0.reads.load(Ordering::Relaxed) == before;
            if silent && !self.0.busy.load(Ordering::Relaxed) {
                return;
            }
        }
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        self.0.busy.store(false, Ordering::Relaxed);
    }
}

impl Drop for Connection<'_> {
    /// Tells the other end that this node stops, if that is possible without waiting.
    fn drop(&mut self) {
        if !self.context.tasks.are_stopped() || self.out.has_remaining() {
            return;
        }
        self.announce_stop();
        let mut nobody = task::Context::from_waker(Waker::noop());
        let mut stream = Pin::new(&mut self.stream);
        while self.out.has_remaining() {
            match stream.as_mut().poll_write(&mut nobody, self.out.chunk()) {
                Poll::Ready(Ok(written @ 1..)) => self.out.advance(written),
                Poll::Ready(_) | Poll::Pending => return,
            }
        }
        // Also closes the stream in order. If that is not possible at once, the end of the
        // connection is enough.
        let _ = stream.as_mut().poll_shutdown(&mut nobody);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_stale_connection_is_given_up_only_if_nothing_is_read() {
        let (progress, contact) = (Progress::default(), Contact::default());
        let (began, grace) = (Instant::now(), Duration::from_secs(1));
        let events = async {
            sleep(10 * grace).await;
            contact.was_silent_since(Instant::now());
            sleep(grace / 2).await;
            progress.0.reads.fetch_add(1, Ordering::Relaxed);

            sleep(10 * grace).await;
            contact.was_silent_since(Instant::now());
        };

        tokio::join!(progress.stale(&contact, grace), events);
        assert_eq!(began.elapsed(), Duration::from_millis(21_500));
    }
}
