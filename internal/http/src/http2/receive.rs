//! Converts an HTTP/2 request into the form that handlers know from HTTP/1.1.

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::{CONTENT_LENGTH, COOKIE, HOST};
use axum::http::{HeaderMap, HeaderValue};
use h2::RecvStream;

use super::inbox::{Collector, receive};
use crate::caller::HOPS;
use crate::grpc::has_messages;

/// The request with its authority in `Host`, and its cookies in one line (RFC 9113, sections 8.3.1
/// and 8.2.3).
pub(super) fn request_of(request: Request<RecvStream>) -> (Request, Option<Collector>) {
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
        return (Request::from_parts(head, Body::empty()), None);
    }
    let length = head.headers.get(CONTENT_LENGTH);
    let length = length.and_then(|length| length.to_str().ok()?.parse().ok());
    let discards = !has_messages(&head.headers);
    let (body, collector) = receive(stream, length, discards);
    (Request::from_parts(head, Body::new(body)), collector)
}

fn join_cookies(headers: &mut HeaderMap) {
    let lines = Vec::from_iter(headers.get_all(COOKIE).iter().map(HeaderValue::as_bytes));
    if lines.len() > 1
        && let Ok(joined) = HeaderValue::try_from(lines.join(b"; ".as_slice()))
    {
        headers.insert(COOKIE, joined);
    }
}
