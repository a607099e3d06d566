//! Keeps the body of a request until its handler reads it.
//!
//! Within `h2`, each unread frame costs a few hundred bytes, and keeps a whole read buffer in
//! memory. So the frames are copied out and joined as they arrive. The stream's flow-control window
//! opens only when the handler reads.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use axum::body::HttpBody;
use bytes::Bytes;
use h2::{FlowControl, Reason, RecvStream};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::body::DISCARD_WITHIN;

/// Frames are joined up to this size. Larger parts would count against the memory budget.
const JOIN_BYTES: usize = 16 << 10;

/// The handler's end of a body.
pub(super) struct Received {
    inbox: Arc<Mutex<Inbox>>,
    window: FlowControl,
    /// The rest of the `Content-Length`, which `h2` enforces.
    left: Option<u64>,
}

/// The connection's end of a body.
pub(super) struct Collector {
    inbox: Arc<Mutex<Inbox>>,
    stream: RecvStream,
    /// False for gRPC, whose clients expect a reset after an early response.
    discards: bool,
}

#[derive(Default)]
struct Inbox {
    parts: VecDeque<Vec<u8>>,
    /// Set when no more parts will arrive.
    end: Option<Result<(), h2::Error>>,
    /// Whether the handler has dropped the body.
    is_abandoned: bool,
    handler: Option<Waker>,
    collector: Option<Waker>,
}

/// The two ends of a body. It needs no collector if it has arrived whole.
pub(super) fn receive(
    mut stream: RecvStream,
    length: Option<u64>,
    discards: bool,
) -> (Received, Option<Collector>) {
    let inbox = Arc::default();
    let body = Received {
        inbox: Arc::clone(&inbox),
        window: stream.flow_control().clone(),
        left: length,
    };

    let mut collector = Collector {
        inbox,
        stream,
        discards,
    };
    let collected = collector.poll_collect(&mut Context::from_waker(Waker::noop()));
    (body, collected.is_pending().then_some(collector))
}

impl Collector {
    /// Collects the body, and discards the rest of a rejected one for a while. After a reset, curl
    /// 7 reports a stream error instead of the response.
    pub(super) async fn run(mut self, rejections: Arc<Semaphore>) {
        poll_fn(|context| self.poll_collect(context)).await;

        let has_rest = self.inbox.lock().end.is_none();
        if has_rest
            && self.discards
            && let Ok(_permit) = rejections.try_acquire()
        {
            let _ = timeout(DISCARD_WITHIN, self.discard()).await;
        }
    }

    /// Becomes ready when the body has ended, or its handler has dropped it.
    fn poll_collect(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let mut inbox = self.inbox.lock();
        while inbox.end.is_none() && !inbox.is_abandoned {
            match self.stream.poll_data(context) {
                Poll::Ready(Some(Ok(frame))) => inbox.push(&frame),
                Poll::Ready(Some(Err(error))) => inbox.end = Some(Err(error)),
                Poll::Ready(None) => inbox.end = Some(Ok(())),
                Poll::Pending => {
                    inbox.collector = Some(context.waker().clone());
                    return Poll::Pending;
                }
            }
            wake(&mut inbox.handler);
        }
        Poll::Ready(())
    }

    async fn discard(&mut self) {
        while let Some(Ok(frame)) = self.stream.data().await {
            // A failure of the stream ends the next read.
            let _ = self.stream.flow_control().release_capacity(frame.len());
        }
    }
}

impl Drop for Collector {
    /// The connection may end before the body.
    fn drop(&mut self) {
        let mut inbox = self.inbox.lock();
        inbox.end.get_or_insert_with(|| Err(Reason::CANCEL.into()));
        wake(&mut inbox.handler);
    }
}

impl HttpBody for Received {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let next = self.inbox.lock().poll_part(context)?;
        next.map(|part| {
            let part = part?;

            // If the stream has failed, a later read tells.
            let _ = self.window.release_capacity(part.len());
            self.left = self.left.map(|left| left.saturating_sub(part.len() as u64));
            Some(Ok(Frame::data(part.into())))
        })
    }

    fn is_end_stream(&self) -> bool {
        let inbox = self.inbox.lock();
        inbox.parts.is_empty() && matches!(inbox.end, Some(Ok(())))
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}

impl Drop for Received {
    fn drop(&mut self) {
        let mut inbox = self.inbox.lock();
        inbox.is_abandoned = true;
        wake(&mut inbox.collector);

        let unread = inbox.parts.drain(..).map(|part| part.len()).sum();
        if unread > 0 {
            // A stream that has failed needs no window.
            let _ = self.window.release_capacity(unread);
        }
    }
}

impl Inbox {
    fn push(&mut self, frame: &[u8]) {
        match self.parts.back_mut() {
            Some(last) if last.len() + frame.len() <= JOIN_BYTES => last.extend_from_slice(frame),
            Some(_) | None => self.parts.push_back(frame.to_vec()),
        }
    }

    fn poll_part(&mut self, context: &Context<'_>) -> Poll<Option<Result<Vec<u8>, h2::Error>>> {
        if let Some(part) = self.parts.pop_front() {
            return Poll::Ready(Some(Ok(part)));
        }

        match &mut self.end {
            Some(Ok(())) => Poll::Ready(None),
            Some(Err(error)) => {
                // A further read must not take the body for complete.
                let error = std::mem::replace(error, Reason::STREAM_CLOSED.into());
                Poll::Ready(Some(Err(error)))
            }
            None => {
                self.handler = Some(context.waker().clone());
                Poll::Pending
            }
        }
    }
}

fn wake(waiting: &mut Option<Waker>) {
    if let Some(waker) = waiting.take() {
        waker.wake();
    }
}
