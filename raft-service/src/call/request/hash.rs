//! Hashes an HTTP request, to tell a client's retry from a different request with the same idempotency key.
//!
//! Comparing the commands is not enough, because a handler may put the time or a random ID into its command. All nodes
//! and releases must compute the same hash.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::Request;
use axum::http::HeaderMap;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64, xxh3_64_with_seed};

/// The hash of a request's method, path, query and headers, and of as much of its body as the handler has read.
#[derive(Clone)]
pub(super) struct RequestHash(Arc<Mutex<Xxh3Default>>);

/// Hashes a body as it passes, so that an upload is not buffered.
struct HashedBody {
    body: Body,
    hash: RequestHash,
}

impl RequestHash {
    pub(super) fn attach(request: &mut Request) -> Self {
        let hash = Self(Arc::new(Mutex::new(hasher_of(request))));
        *request.body_mut() = Body::new(HashedBody {
            body: std::mem::take(request.body_mut()),
            hash: hash.clone(),
        });
        hash
    }

    pub(super) fn value(&self) -> u64 {
        self.0.lock().digest()
    }

    fn update(&self, data: &[u8]) {
        self.0.lock().update(data);
    }
}

impl http_body::Body for HashedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let next = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &next
            && let Some(data) = frame.data_ref()
        {
            self.hash.update(data);
        }
        Poll::Ready(next)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// A hasher that has taken everything before the body.
fn hasher_of(request: &Request) -> Xxh3Default {
    let uri = request.uri();
    let mut hasher = Xxh3Default::new();
    for part in [
        request.method().as_str(),
        uri.path(),
        uri.query().unwrap_or_default(),
    ] {
        hasher.update(part.as_bytes());
        hasher.update(b"\n");
    }

    hasher.update(&hash_of_headers(request.headers()).to_le_bytes());
    hasher
}

/// Does not depend on the order of the headers.
fn hash_of_headers(headers: &HeaderMap) -> u64 {
    headers
        .iter()
        .filter(|(name, _)| !varies_between_attempts(name.as_str()))
        .map(|(name, value)| xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_ref())))
        .fold(0, u64::wrapping_add)
}

/// Whether a header describes the connection, the route through proxies, or a trace.
///
/// Any other header may name the user or change the command. Ignoring one of those could acknowledge a write that was
/// never applied, which is worse than rejecting a retry. The `sender` module hashes the site that `Host` and the
/// forwarding headers name.
fn varies_between_attempts(name: &str) -> bool {
    const PREFIXES: [&str; 4] = ["raft-", "x-b3-", "x-datadog-", "x-envoy-"];
    const NAMES: [&str; 33] = [
        "b3",
        "baggage",
        "cf-ray",
        "connection",
        "content-length",
        "date",
        "expect",
        "forwarded",
        "grpc-previous-rpc-attempts",
        "grpc-tags-bin",
        "grpc-timeout",
        "grpc-trace-bin",
        "host",
        "http2-settings",
        "keep-alive",
        "prefer",
        "proxy-connection",
        "sentry-trace",
        "te",
        "traceparent",
        "tracestate",
        "transfer-encoding",
        "upgrade",
        "via",
        "x-amzn-trace-id",
        "x-cloud-trace-context",
        "x-forwarded-for",
        "x-forwarded-host",
        "x-forwarded-port",
        "x-forwarded-proto",
        "x-forwarded-server",
        "x-real-ip",
        "x-request-id",
    ];
    NAMES.contains(&name) || PREFIXES.iter().any(|prefix| name.starts_with(prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_retry_of_a_grpc_call_has_the_same_hash() {
        let mut retry = HeaderMap::new();
        retry.insert("grpc-timeout", "950m".parse().unwrap());
        retry.insert("grpc-previous-rpc-attempts", 1.into());
        assert_eq!(hash_of_headers(&retry), 0);
    }

    #[test]
    fn the_stored_hash_has_the_headers_of_the_client_and_none_of_a_proxy() {
        let request = Request::post("/a?b")
            .header("x-user", "ann")
            .header("x-forwarded-server", "edge-1");
        let hash = RequestHash::attach(&mut request.body(Body::empty()).unwrap());
        hash.update(b"tea");

        let headers = xxh3_64_with_seed(b"ann", xxh3_64(b"x-user")).to_le_bytes();
        let hashed = [b"POST\n/a\nb\n", &headers[..], b"tea"].concat();
        assert_eq!(hash.value(), xxh3_64(&hashed));
    }
}
