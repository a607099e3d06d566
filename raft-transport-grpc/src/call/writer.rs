//! The write half of a call: wraps written bytes in gRPC messages, and queues them for an HTTP
//! body. The queue is bounded, which gives the writer backpressure.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use bytes::{BufMut, Bytes, BytesMut};
use http::HeaderMap;
use http_body::{Body, Frame};
use parking_lot::Mutex;
use raft_transport_stream::CallCut;
use tokio::io::AsyncWrite;
use tonic::Code;

use super::{PREFIX_BYTES, STATUS};

/// The body of a response of [`RaftService`](crate::RaftService).
#[derive(Debug)]
pub struct CallBody {
    /// `None` at the end of the body.
    queue: Option<Arc<Mutex<Queue>>>,
}

/// Fills a [`CallBody`]. As with a socket, written bytes need no flush, and are still sent after a
/// drop.
pub(crate) struct Writer {
    queue: Arc<Mutex<Queue>>,
    _guard: Box<dyn Send>,
}

#[derive(Debug, Default)]
struct Queue {
    chunks: VecDeque<BytesMut>,
    bytes: usize,
    /// The status of the call, once either side has closed the queue.
    end: Option<Code>,
    writer: Option<Waker>,
    body: Option<Waker>,
}

/// The writer waits while this much is queued. It is also the size of the largest message.
const QUEUE_BYTES: usize = 256 << 10;
/// Smaller chunks are joined, because each costs a frame and a system call. Larger ones would be
/// copied again.
const JOIN_BYTES: usize = 16 << 10;

/// A writer and its body. `guard` is dropped after the writer.
pub(crate) fn pipe(guard: impl Send + 'static) -> (Writer, CallBody) {
    let mut queue = Queue::default();
    // A proxy may hold headers back until the body begins.
    queue.push(&[]);

    let queue = Arc::new(Mutex::new(queue));
    let writer = Writer {
        queue: Arc::clone(&queue),
        _guard: Box::new(guard),
    };
    (writer, CallBody { queue: Some(queue) })
}

impl CallBody {
    pub(crate) fn empty() -> Self {
        Self { queue: None }
    }
}

impl Body for CallBody {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(queue) = &self.queue else {
            return Poll::Ready(None);
        };

        let mut queue = queue.lock();
        if let Some(chunk) = queue.chunks.pop_front() {
            queue.bytes -= chunk.len();
            wake(&mut queue.writer);
            return Poll::Ready(Some(Ok(Frame::data(chunk.freeze()))));
        }
        let Some(code) = queue.end else {
            queue.body = Some(cx.waker().clone());
            return Poll::Pending;
        };

        drop(queue);
        self.queue = None;
        let trailers = HeaderMap::from_iter([(STATUS, i32::from(code).into())]);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.queue.is_none()
    }
}

impl Drop for CallBody {
    fn drop(&mut self) {
        if let Some(queue) = &self.queue {
            queue.lock().close(Code::Cancelled);
        }
    }
}

impl Writer {
    /// A function that ends the body with the status `ABORTED`.
    pub(crate) fn aborter(&self) -> impl FnOnce() + Send + use<> {
        let queue = Arc::clone(&self.queue);
        move || queue.lock().close(Code::Aborted)
    }
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut queue = self.queue.lock();
        if queue.end.is_some() {
            return Poll::Ready(Err(CallCut::error("it takes no more data")));
        }
        if queue.bytes >= QUEUE_BYTES {
            queue.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Ok(queue.push(slices)))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.queue.lock().close(Code::Ok);
        Poll::Ready(Ok(()))
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.queue.lock().close(Code::Ok);
    }
}

impl Queue {
    /// Adds one message, and returns how many of the bytes it has taken.
    fn push(&mut self, slices: &[IoSlice<'_>]) -> usize {
        let offered: usize = slices.iter().map(|slice| slice.len()).sum();
        let length = offered.min(QUEUE_BYTES);

        let is_joined = self
            .chunks
            .back()
            .is_some_and(|last| last.len() < JOIN_BYTES);
        let last = if is_joined {
            self.chunks.pop_back()
        } else {
            None
        };
        let mut chunk = last.unwrap_or_default();
        chunk.reserve(PREFIX_BYTES + length);
        chunk.put_u8(0);
        chunk.put_u32(u32::try_from(length).expect("QUEUE_BYTES is below 4 GiB"));

        let mut left = length;
        for slice in slices {
            let (taken, _) = slice.split_at(left.min(slice.len()));
            chunk.put_slice(taken);
            left -= taken.len();
        }

        self.chunks.push_back(chunk);
        self.bytes += PREFIX_BYTES + length;
        wake(&mut self.body);
        length
    }

    fn close(&mut self, code: Code) {
        self.end.get_or_insert(code);
        wake(&mut self.body);
        wake(&mut self.writer);
    }
}

fn wake(waiting: &mut Option<Waker>) {
    if let Some(waker) = waiting.take() {
        waker.wake();
    }
}
