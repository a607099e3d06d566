//! Delays the rejections on a connection that is far behind, until it has caught up.
//!
//! A client that got each rejection at once could send its next request at once, and so keep the
//! connection behind permanently. Without responses it reaches its limit of streams, and the
//! connection catches up. By then most clients of an old backlog have given up, and need no
//! response.

use std::task::{Context, Waker};

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use bytes::Bytes;
use h2::server::SendResponse;

/// Requests whose clients have left are removed after this many additions. The limit of streams
/// bounds the others.
const PRUNE_EVERY: usize = 256;

#[derive(Default)]
pub(super) struct HeldRejections {
    requests: Vec<(Request, SendResponse<Bytes>)>,
    added: usize,
}

impl HeldRejections {
    pub(super) fn hold(&mut self, request: &Request, reply: SendResponse<Bytes>) {
        // These decide the form of a rejection. A header's own bytes would keep a whole read buffer
        // in memory.
        let mut kept = Request::new(Body::empty());
        *kept.method_mut() = request.method().clone();
        let kind = request.headers().get(CONTENT_TYPE);
        if let Some(Ok(kind)) = kind.map(|kind| kind.as_bytes().try_into()) {
            kept.headers_mut().insert(CONTENT_TYPE, kind);
        }
        *kept.version_mut() = request.version();
        self.requests.push((kept, reply));

        self.added += 1;
        if self.added.is_multiple_of(PRUNE_EVERY) {
            self.prune();
        }
    }

    /// The requests whose clients still wait.
    pub(super) fn release(&mut self) -> Vec<(Request, SendResponse<Bytes>)> {
        self.prune();
        std::mem::take(&mut self.requests)
    }

    fn prune(&mut self) {
        let mut context = Context::from_waker(Waker::noop());
        self.requests
            .retain_mut(|(_, reply)| reply.poll_reset(&mut context).is_pending());
    }
}
