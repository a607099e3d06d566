//! Lets several forwarding attempts share one request body.
//!
//! A body is streamed, so it can normally be read only once. This keeps its first bytes, so that a
//! request can be retried on another host unless the failed attempt has read more than those.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, Bytes, HttpBody};
use futures_util::future::{BoxFuture, FutureExt as _};
use hyper::body::{Frame, SizeHint};
use parking_lot::Mutex;

/// A body cannot be lent again once more than this was read.
const KEPT_BYTES_MAX: usize = 64 << 10;

#[derive(Clone)]
pub(super) struct Loan(Arc<Mutex<BodySource>>);

struct BodySource {
    /// The part that no attempt has read.
    rest: Body,
    /// The part that was already read. `None` if it was too large to keep.
    beginning: Option<Vec<u8>>,
    /// The number of the only attempt that may read.
    attempt: u64,
    has_failed: bool,
}

struct Borrowed {
    loan: Loan,
    attempt: u64,
    /// Nothing is read before this is ready.
    start: Option<BoxFuture<'static, ()>>,
    /// The bytes that earlier attempts have read, and this one has not.
    replay: Bytes,
}

impl Loan {
    pub(super) fn new(body: Body) -> Self {
        Self(Arc::new(Mutex::new(BodySource {
            rest: body,
            beginning: Some(Vec::new()),
            attempt: 0,
            has_failed: false,
        })))
    }

    /// Returns the whole body for a new attempt, and cuts off the previous one. Nothing is read
    /// before `start` completes. `None` if too much was already read.
    pub(super) fn lend(&self, start: Option<BoxFuture<'static, ()>>) -> Option<Body> {
        let mut source = self.0.lock();
        source.attempt += 1;

        Some(Body::new(Borrowed {
            loan: self.clone(),
            attempt: source.attempt,
            start,
            replay: source.beginning.clone()?.into(),
        }))
    }

    /// Whether the client has failed to deliver the body.
    pub(super) fn has_failed(&self) -> bool {
        self.0.lock().has_failed
    }
}

impl BodySource {
    fn keep(&mut self, frame: &Frame<Bytes>) {
        match (&mut self.beginning, frame.data_ref()) {
            (Some(kept), Some(data)) if kept.len() + data.len() <= KEPT_BYTES_MAX => {
                kept.extend_from_slice(data);
            }
            _ => self.beginning = None,
        }
    }
}

impl HttpBody for Borrowed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if let Some(start) = &mut self.start {
            ready!(start.poll_unpin(context));
            self.start = None;
        }
        if !self.replay.is_empty() {
            let replay = std::mem::take(&mut self.replay);
            return Poll::Ready(Some(Ok(Frame::data(replay))));
        }

        let mut source = self.loan.0.lock();
        if source.attempt != self.attempt {
            let error = axum::Error::new("the body was sent to a different host");
            return Poll::Ready(Some(Err(error)));
        }

        let next = ready!(Pin::new(&mut source.rest).poll_frame(context));
        match &next {
            Some(Ok(frame)) => source.keep(frame),
            Some(Err(_)) => {
                source.has_failed = true;
                source.beginning = None;
            }
            // A stream must not be polled after its end.
            None => source.rest = Body::empty(),
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.size_hint().exact() == Some(0)
    }

    fn size_hint(&self) -> SizeHint {
        let source = self.loan.0.lock();
        match source.rest.size_hint().exact() {
            Some(rest) if source.attempt == self.attempt => {
                SizeHint::with_exact(rest.saturating_add(self.replay.len() as u64))
            }
            Some(_) | None => SizeHint::default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;
    use futures_util::StreamExt as _;
    use futures_util::stream::iter;

    use super::*;

    #[tokio::test]
    async fn each_attempt_gets_the_whole_body_and_the_previous_one_fails() {
        let parts = ["va", "lue"].map(Ok::<_, axum::Error>);
        let loan = Loan::new(Body::from_stream(iter(parts)));
        let mut first = loan.lend(None).unwrap().into_data_stream();
        assert_eq!(first.next().await.unwrap().unwrap(), "va");

        for _ in 0..2 {
            let body = loan.lend(None).unwrap();
            assert_eq!(to_bytes(body, 5).await.unwrap(), "value");
        }
        assert!(!first.is_end_stream());
        assert!(first.next().await.unwrap().is_err());
    }

    #[tokio::test]
    async fn a_large_body_is_lent_again_only_while_it_is_unread() {
        let loan = Loan::new(Body::from(vec![0; KEPT_BYTES_MAX + 1]));
        drop(loan.lend(None));

        let read = to_bytes(loan.lend(None).unwrap(), usize::MAX).await;
        assert_eq!(read.unwrap().len(), KEPT_BYTES_MAX + 1);
        assert!(loan.lend(None).is_none());
    }
}
