//! The 503 responses with which the server rejects a request before any handler has seen it. A
//! header says so, which tells the sender that a retry at a different node is safe.

use axum::http::HeaderName;
use axum::http::header::RETRY_AFTER;
use axum::response::{IntoResponse as _, Response};
use raft_base::Problem;

/// The response header which says that no handler has seen the request, so that it is safe to send
/// to a different host.
pub const UNHANDLED: HeaderName = HeaderName::from_static("raft-unhandled");

/// The response to a request for which the server has no slot.
pub(crate) fn full() -> Response {
    unhandled(
        "all connections of this node are in use: retry with backoff, use a different node, or raise connections_max",
    )
}

/// The response to a request that the server sheds, because its handlers are far behind.
pub(crate) fn busy() -> Response {
    unhandled(
        "the handlers of this node are overloaded: retry with backoff, or use a different node",
    )
}

/// The response on a connection that is still open only for a peer.
#[cfg(feature = "http2")]
pub(crate) fn stopping() -> Response {
    unhandled("this node is stopping: use a different node")
}

fn unhandled(text: &str) -> Response {
    let headers = [(UNHANDLED, "true"), (RETRY_AFTER, "1")];
    (headers, Problem::unavailable(&text)).into_response()
}
