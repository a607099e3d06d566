//! Gives the request of a stream the form that handlers know from HTTP/1.1.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, COOKIE, HOST};
use axum::http::{HeaderMap, HeaderValue};
use bytes::Bytes;
use h2::RecvStream;
use hyper::body::{Frame, SizeHint};
use tokio::runtime::Handle;
use tokio::sync::Semaphore;
use tokio::time::timeout;

use crate::http::body::DISCARD_WITHIN;
use crate::http::capacity::HOPS;
use crate::http::grpc::has_messages;

/// The request with its authority in `Host`, and its cookies in one line (RFC 9113, sections 8.3.1 and 8.2.3).
pub(super) fn request_of(request: Request<RecvStream>, rejections: &Arc<Semaphore>) -> Request {
    let (mut head, stream) = request.into_parts();

    // A forwarded request has the client's `Host`, and the authority of this node.
    let is_forwarded = head.headers.contains_key(HOPS) && head.headers.contains_key(HOST);
    if !is_forwarded
        && let Some(authority) = head.uri.authority()
        && let Ok(host) = HeaderValue::from_str(authority.as_str())
    {
        head.headers.insert(HOST, host);
    }
    if let Some(path) = head.uri.path_and_query() {
        head.uri = path.clone().into();
    }
    join_cookies(&mut head.headers);

    if stream.is_end_stream() {
        return Request::from_parts(head, Body::empty());
    }
    let length = head.headers.get(CONTENT_LENGTH);
    let left = length.and_then(|length| length.to_str().ok()?.parse().ok());
    let body = Received {
        stream: Some(stream),
        left,
        rejections: (!has_messages(&head.headers)).then(|| Arc::clone(rejections)),
    };
    Request::from_parts(head, Body::new(body))
}

fn join_cookies(headers: &mut HeaderMap) {
    let lines = Vec::from_iter(headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes));
    if lines.len() > 1
        && let Ok(joined) = HeaderValue::try_from(lines.join(b"; ".as_slice()))
    {
        headers.insert(COOKIE, joined);
    }
}

struct Received {
    /// `None` only during the drop.
    stream: Option<RecvStream>,
    /// `None` for gRPC, whose clients expect a reset after an early response.
    rejections: Option<Arc<Semaphore>>,
    /// The rest of the `Content-Length`, which `h2` enforces.
    left: Option<u64>,
}

impl HttpBody for Received {
    type Data = Bytes;
    type Error = h2::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, h2::Error>>> {
        let Some(stream) = &mut self.stream else {
            return Poll::Ready(None);
        };
        let Some(part) = ready!(stream.poll_data(context)?) else {
            return Poll::Ready(None);
        };

        stream.flow_control().release_capacity(part.len())?;
        self.left = self.left.map(|left| left.saturating_sub(part.len() as u64));
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.stream.as_ref().is_none_or(RecvStream::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        self.left.map(SizeHint::with_exact).unwrap_or_default()
    }
}

impl Drop for Received {
    /// Discards the rest of a rejected body for a while. After a reset, curl 7 reports a stream error instead of the response.
    fn drop(&mut self) {
        if let Some(mut stream) = self.stream.take().filter(|it| !it.is_end_stream())
            && let Some(Ok(permit)) = self.rejections.take().map(Semaphore::try_acquire_owned)
            && let Ok(runtime) = Handle::try_current()
        {
            runtime.spawn(timeout(DISCARD_WITHIN, async move {
                while let Some(Ok(part)) = stream.data().await {
                    // A failure of the stream ends the next read.
                    let _ = stream.flow_control().release_capacity(part.len());
                }
                drop(permit);
            }));
        }
    }
}
