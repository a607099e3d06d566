//! Reads and writes the frames of one connection, so that no stream can block or end the others.
//!
//! A proxy may put Raft and many clients on one connection. They share three limits of `h2`:
//! - The connection's window. It is as large as possible, so only each stream's own window holds
//!   its sender back.
//! - The budget for small frames that are unread, beyond which `h2` ends the connection. So the
//!   connection is read in turns, between which the frames are collected.
//! - The numbers of failed and cancelled streams, beyond which `h2` ends the connection. They are
//!   off, because the [turns](super::turns) bound the time and the memory that such streams take.

use std::future::poll_fn;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use axum::extract::Request;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use h2::Reason;
use h2::server::{Builder, SendResponse};
use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};
use tokio::sync::Semaphore;
use tokio::task::coop::has_budget_remaining;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::receive::request_of;
use super::turns::Turns;
use crate::limits::HttpLimits;
use crate::socket::{Socket, WriteLimit};

/// The bytes of one request that may wait for its handler. Each request has a slot, so
/// `connections_max` bounds their sum.
const STREAM_WINDOW: u32 = 1 << 20;
/// The maximum of HTTP/2 (RFC 9113, section 6.9.1).
const CONNECTION_WINDOW: u32 = u32::MAX / 2;
/// `h2` charges up to 256 bytes for a frame of 10. The frames of one turn stay well below this.
const SMALL_FRAMES_BUDGET: usize = 32 << 20;
const FRAME_BYTES_MAX: u32 = 128 << 10;
const HEADER_BYTES_MAX: u32 = 64 << 10;
const SEND_BUFFER_BYTES: usize = 128 << 10;
/// Joins a frame of the usual size with its header.
const WRITE_BUFFER_BYTES: usize = 32 << 10;
/// Clients assume this many streams until they know the limit.
const STREAMS_MIN: usize = 100;

pub(super) struct Wire<'a> {
    pub(super) frames: h2::server::Connection<&'a mut InTurns, Bytes>,
    pub(super) turns: Arc<Turns>,
    /// One for each request whose body is still arriving.
    collectors: FuturesUnordered<BoxFuture<'static, ()>>,
    rejections: Arc<Semaphore>,
}

/// A stream whose reads pause at the end of a turn.
///
/// It offers no vectored writes, with which `h2` makes a system call for each body of 256 bytes or
/// more. Without them, `h2` collects those below 1 KiB.
pub(super) struct InTurns {
    stream: BufWriter<WriteLimit>,
    turns: Arc<Turns>,
    pub(super) heard_at: Instant,
}

type Accepted = Result<Option<(Request, SendResponse<Bytes>)>, h2::Error>;

impl<'a> Wire<'a> {
    pub(super) async fn handshake(
        stream: &'a mut InTurns,
        limits: &HttpLimits,
        rejections: Arc<Semaphore>,
    ) -> Result<Self, h2::Error> {
        let turns = Arc::clone(&stream.turns);

        let streams_max = limits.connections_max.max(STREAMS_MIN);
        let frames = Builder::new()
            .initial_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .data_frame_budget(SMALL_FRAMES_BUDGET)
            .max_frame_size(FRAME_BYTES_MAX)
            .max_header_list_size(HEADER_BYTES_MAX)
            .max_send_buffer_size(SEND_BUFFER_BYTES)
            .max_concurrent_streams(streams_max.try_into().unwrap_or(u32::MAX))
            .max_pending_accept_reset_streams(usize::MAX)
            .max_local_error_reset_streams(None)
            .handshake(stream)
            .await?;

        Ok(Self {
            frames,
            turns,
            collectors: FuturesUnordered::new(),
            rejections,
        })
    }

    /// Runs the connection until its next request. `None` at its end. A `waker` takes the place of
    /// the task's own.
    pub(super) async fn accept(&mut self, waker: Option<&Waker>) -> Accepted {
        loop {
            let turn = poll_fn(|own| {
                match self.poll_accept(&mut Context::from_waker(waker.unwrap_or(own.waker()))) {
                    // Only now does each stream have its collector.
                    Poll::Pending if self.turns.is_next_due() => Poll::Ready(None),
                    polled => polled.map(Some),
                }
            });
            if let Some(accepted) = turn.await {
                return accepted;
            }

            // The runtime must look at the other sockets. `h2` wakes its own task for a reset,
            // which cuts the first wait short.
            yield_now().await;
            yield_now().await;
            self.turns.begin_next();
        }
    }

    /// Writes the rest of the output, and then the last GOAWAY. An idle client may never
    /// acknowledge the first one.
    pub(super) async fn finish(mut self) -> Result<(), h2::Error> {
        let turns = Arc::clone(&self.turns);
        let mut is_written = false;
        loop {
            // The socket wakes the task for `accept`.
            let written = poll_fn(|_| match turns.is_output_blocked() {
                true => Poll::Pending,
                false => Poll::Ready(()),
            });
            tokio::select! {
                biased;
                accepted = self.accept(None) => match accepted? {
                    Some((_, mut reply)) => reply.send_reset(Reason::REFUSED_STREAM),
                    None => return Ok(()),
                },
                () = written, if !is_written => {
                    is_written = true;
                    self.frames.abrupt_shutdown(Reason::NO_ERROR);
                }
            }
        }
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<Accepted> {
        let accepted = self.frames.poll_accept(context);
        self.turns.end_poll();
        while let Poll::Ready(Some(())) = self.collectors.poll_next_unpin(context) {}

        let Some((request, reply)) = ready!(accepted).transpose()? else {
            return Poll::Ready(Ok(None));
        };
        let (request, collector) = request_of(request);
        if let Some(collector) = collector {
            let collected = collector.run(Arc::clone(&self.rejections));
            self.collectors.push(Box::pin(collected));
        }
        Poll::Ready(Ok(Some((request, reply))))
    }
}

impl InTurns {
    pub(super) fn new(stream: Box<dyn Socket>, limits: &HttpLimits) -> Self {
        let stream = WriteLimit::new(stream, limits.unread_timeout.0);
        Self {
            stream: BufWriter::with_capacity(WRITE_BUFFER_BYTES, stream),
            turns: Arc::new(Turns::new()),
            heard_at: Instant::now(),
        }
    }

    pub(super) fn into_socket(self) -> Box<dyn Socket> {
        self.stream.into_inner().stream
    }
}

impl AsyncRead for InTurns {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        // `Wire::accept` or the backlog begins the next turn.
        let Some(room) = self.turns.room() else {
            return Poll::Pending;
        };

        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(room.min(buffer.remaining())));
        let polled = Pin::new(&mut self.stream).poll_read(context, &mut part);
        // A task that has used up its budget gets `Pending` from a full socket too.
        self.turns
            .set_drained(polled.is_pending() && has_budget_remaining());
        ready!(polled)?;

        self.turns.note_read(part.filled());
        self.heard_at = Instant::now();
        let length = part.filled().len();
        buffer.advance(length);
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for InTurns {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.turns.set_output_blocked(written.is_pending());
        written
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.turns.set_output_blocked(flushed.is_pending());
        flushed
    }

    /// The socket is [closed](super::closing) after `h2` has ended.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.poll_flush(context)
    }
}
