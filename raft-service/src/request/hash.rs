//! The hash by which a client's retry is recognised. All nodes and releases must compute the same one.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName};
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use parking_lot::Mutex;
use raft_admin::server::OlderPeers;
use xxhash_rust::xxh3::{Xxh3Default, xxh3_64, xxh3_64_with_seed};

/// The hash of a request's method, path, query and headers, and of as much of its body as the handler has read.
#[derive(Clone)]
pub(super) struct RequestHash(Arc<Mutex<Hashers>>);

struct Hashers {
    /// Its hash is stored with the key.
    stored: Xxh3Default,
    /// Its hash may have been stored by a different node. `None` if all releases agree about this request.
    alternative: Option<Box<Xxh3Default>>,
}

/// Hashes a body as it passes, so that an upload is not buffered.
struct HashedBody {
    body: Body,
    hash: RequestHash,
}

/// Traefik's name for its own machine. Releases up to 0.1.6 include it in the hash.
const FORWARDED_SERVER: HeaderName = HeaderName::from_static("x-forwarded-server");

impl RequestHash {
    pub(super) fn attach(request: &mut Request, older_peers: &OlderPeers) -> Self {
        let headers = request.headers();
        let current = hasher_of(request, varies_between_attempts);
        let former = headers.contains_key(FORWARDED_SERVER).then(|| {
            hasher_of(request, |name| {
                FORWARDED_SERVER != name && varies_between_attempts(name)
            })
        });

        let hashers = match former {
            // The retry may go to an older node, which tries only its own hash.
            Some(former) if older_peers.are_running() => Hashers {
                stored: former,
                alternative: Some(Box::new(current)),
            },
            former => Hashers {
                stored: current,
                alternative: former.map(Box::new),
            },
        };

        let hash = Self(Arc::new(Mutex::new(hashers)));
        *request.body_mut() = Body::new(HashedBody {
            body: std::mem::take(request.body_mut()),
            hash: hash.clone(),
        });
        hash
    }

    pub(super) fn stored(&self) -> u64 {
        self.0.lock().stored.digest()
    }

    pub(super) fn alternative(&self) -> Option<u64> {
        self.0
            .lock()
            .alternative
            .as_deref()
            .map(Xxh3Default::digest)
    }

    fn update(&self, data: &[u8]) {
        let mut hashers = self.0.lock();
        hashers.stored.update(data);
        if let Some(alternative) = &mut hashers.alternative {
            alternative.update(data);
        }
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
fn hasher_of(request: &Request, is_ignored: fn(&str) -> bool) -> Xxh3Default {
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

    hasher.update(&hash_of_headers(request.headers(), is_ignored).to_le_bytes());
    hasher
}

/// Does not depend on the order of the headers.
fn hash_of_headers(headers: &HeaderMap, is_ignored: fn(&str) -> bool) -> u64 {
    headers
        .iter()
        .filter(|(name, _)| !is_ignored(name.as_str()))
        .map(|(name, value)| xxh3_64_with_seed(value.as_bytes(), xxh3_64(name.as_ref())))
        .fold(0, u64::wrapping_add)
}

/// Whether a header describes the connection, the route through proxies, or a trace.
///
/// Any other header may name the user or change the command. Ignoring such a one would acknowledge a write that was never applied,
/// which is worse than rejecting a retry. `asker.rs` takes the site from those that name it.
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
        assert_eq!(hash_of_headers(&retry, varies_between_attempts), 0);
    }

    #[test]
    fn a_request_through_traefik_also_has_the_hash_of_earlier_releases() {
        let request = Request::post("/a").header(FORWARDED_SERVER, "edge-1");
        let mut request = request.body(Body::empty()).unwrap();
        let hash = RequestHash::attach(&mut request, &OlderPeers::default());
        hash.update(b"tea");

        let with_headers =
            |sum: u64| xxh3_64(&[b"POST\n/a\n\n", &sum.to_le_bytes()[..], b"tea"].concat());
        let of_server = xxh3_64_with_seed(b"edge-1", xxh3_64(b"x-forwarded-server"));
        assert_eq!(hash.stored(), with_headers(0));
        assert_eq!(hash.alternative(), Some(with_headers(of_server)));
    }
}
