//! Classifies a request as a health probe, a request from within the cluster, or a client's. A full
//! server serves the first two before the last (see `capacity`).

use axum::extract::Request;
use axum::http::HeaderName;

/// The request header that counts the nodes which have forwarded a request.
pub const HOPS: HeaderName = HeaderName::from_static("raft-hops");

/// Who the sender of a request claims to be. The claim is not verified, because it affects only the
/// order of service.
#[derive(Clone, Copy)]
pub(crate) enum Caller {
    Probe,
    /// A different node, or an operator.
    Cluster,
    Client,
}

impl Caller {
    pub(crate) fn of<B>(request: &Request<B>) -> Self {
        let path = request.uri().path();
        let is_probe = path.ends_with("/healthz") || path.ends_with("/readyz");

        if is_probe && request.method().is_safe() {
            Self::Probe
        } else if path.starts_with("/raft/") || request.headers().contains_key(HOPS) {
            Self::Cluster
        } else {
            Self::Client
        }
    }
}
