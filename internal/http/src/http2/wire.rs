//! Reads and writes the frames of one connection, so that no stream can block or end the others.
//!
//! A proxy may put Raft and many clients on one connection. They share three limits of `h2`:
//! - The connection's window. It is as large as possible, so only each stream's own window holds its sender back.
//! - The budget for small frames that are unread, beyond which `h2` ends the connection. So the connection is read in turns,
//!   between which the frames are collected.
//! - The numbers of failed and cancelled streams, beyond which `h2` ends the connection. They are off, because the turns and
//!   [`Traffic`] bound the memory of such streams.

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
use h2::server::{Builder, SendResponse};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, BufWriter, ReadBuf};
use tokio::sync::Semaphore;
use tokio::task::coop::has_budget_remaining;

use super::receive::request_of;
use super::traffic::Traffic;
use super::turns::Turns;
use crate::limits::HttpLimits;
use crate::socket::{Stream, WriteLimit};

/// The bytes of one request that may wait for its handler. Each request has a place, so `connections_max` bounds their sum.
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
    pub(super) traffic: Arc<Traffic>,
    /// One for each request whose body is still arriving.
    collectors: FuturesUnordered<BoxFuture<'static, ()>>,
    rejections: Arc<Semaphore>,
}

/// A stream whose reads pause at the end of a turn.
///
/// It offers no vectored writes, with which `h2` makes a system call for each body of 256 bytes or more. Without them, `h2`
/// collects those below 1 KiB.
pub(super) struct InTurns {
    stream: WriteLimit,
    turns: Arc<Turns>,
    traffic: Arc<Traffic>,
}

type Accepted = Result<Option<(Request, SendResponse<Bytes>)>, h2::Error>;

impl<'a> Wire<'a> {
    pub(super) async fn handshake(
        stream: &'a mut InTurns,
        limits: &HttpLimits,
        rejections: Arc<Semaphore>,
    ) -> Result<Self, h2::Error> {
        let turns = Arc::clone(&stream.turns);
        let traffic = Arc::clone(&stream.traffic);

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
            traffic,
            collectors: FuturesUnordered::new(),
            rejections,
        })
    }

    /// Runs the connection until its next request. `None` at its end. A `waker` takes the place of the task's own.
    pub(super) async fn accept(&mut self, waker: Option<&Waker>) -> Accepted {
        poll_fn(|own| self.poll_accept(&mut Context::from_waker(waker.unwrap_or(own.waker()))))
            .await
    }

    fn poll_accept(&mut self, context: &mut Context<'_>) -> Poll<Accepted> {
        let accepted = self.frames.poll_accept(context);
        self.traffic.end_poll(context);
        while let Poll::Ready(Some(())) = self.collectors.poll_next_unpin(context) {}

        // Until then, there are streams without a collector.
        if accepted.is_pending() {
            self.turns.begin_unless_paused();
        }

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
    pub(super) fn new(stream: Box<dyn Stream>, limits: &HttpLimits) -> Self {
        let stream = BufWriter::with_capacity(WRITE_BUFFER_BYTES, stream);
        Self {
            stream: WriteLimit::new(Box::new(stream), limits.unread_timeout.0),
            turns: Arc::new(Turns::new()),
            traffic: Arc::new(Traffic::new()),
        }
    }

    /// Drops what the client sends until it closes the connection.
    pub(super) async fn discard_rest(&mut self) {
        let mut buffer = vec![0; 4096];
        while let Ok(length @ 1..) = self.stream.read(&mut buffer).await {
            self.traffic.note_read(buffer.split_at(length).0);
        }
    }
}

impl AsyncRead for InTurns {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.traffic.poll_room());
        ready!(self.turns.poll_room(context));

        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        // A task that has used up its budget gets `Pending` from a full socket too.
        self.turns
            .set_drained(polled.is_pending() && has_budget_remaining());
        ready!(polled)?;

        let (_, read) = buffer.filled().split_at(before);
        self.turns.count(read.len());
        self.traffic.note_read(read);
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
        self.traffic.note_write(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let flushed = Pin::new(&mut self.stream).poll_flush(context);
        self.traffic.note_write(flushed)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
