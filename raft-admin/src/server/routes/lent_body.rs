//! Lends the body of a request to an attempt to send it. If no connection comes about, the next attempt gets the body, which
//! is therefore never buffered.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use hyper::body::{Frame, SizeHint};

/// Holds a body until somebody begins to read it.
#[derive(Clone)]
pub(super) struct Loan(Arc<Mutex<Option<Body>>>);

struct Borrowed {
    loan: Loan,
    /// The size before the first read, if it is known.
    size: Option<u64>,
    /// `None` before the first read.
    body: Option<Body>,
}

impl Loan {
    /// Replaces `body` with one that has the same content.
    pub(super) fn of(body: &mut Body) -> Self {
        let size = body.size_hint().exact();
        let loan = Self(Arc::new(Mutex::new(Some(std::mem::take(body)))));
        *body = Body::new(Borrowed {
            loan: loan.clone(),
            size,
            body: None,
        });
        loan
    }

    /// The whole body. `None` if the borrower has begun to read it.
    pub(super) fn take(&self) -> Option<Body> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl HttpBody for Borrowed {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        if self.body.is_none() {
            self.body = self.loan.take();
        }
        match &mut self.body {
            Some(body) => Pin::new(body).poll_frame(context),
            None => Poll::Ready(Some(Err(axum::Error::new(
                "the body was sent to a different host",
            )))),
        }
    }

    fn is_end_stream(&self) -> bool {
        self.body
            .as_ref()
            .map_or(self.size == Some(0), Body::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        match &self.body {
            Some(body) => body.size_hint(),
            None => self.size.map(SizeHint::with_exact).unwrap_or_default(),
        }
    }
}

#[cfg(test)]
mod tests {
    use axum::body::to_bytes;

    use super::*;

    #[tokio::test]
    async fn a_body_is_read_by_exactly_one_attempt() {
        let mut first = Body::from("value");
        let mut second = Loan::of(&mut first).take().unwrap();
        let loan = Loan::of(&mut second);
        assert_eq!(second.size_hint().exact(), Some(5));
        assert!(to_bytes(first, 5).await.is_err());
        assert_eq!(to_bytes(second, 5).await.unwrap(), "value");
        assert!(loan.take().is_none());
    }
}
