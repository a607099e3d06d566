//! Extracts the credentials from a request.
//!
//! A rule may be replaced while a response streams, and must then judge the request again. So
//! everything that a rule looks at is copied into a [`Proof`], which outlives the request.

use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};

use axum::extract::{ConnectInfo, Request};
use axum::http::header::{AUTHORIZATION, HOST, HeaderName};
use axum::http::{HeaderValue, Uri};

use crate::ClientCertificate;
use crate::local::{self, KnownLocalOperator};
use crate::server_state::{ServerAddress, TakesSecret};

/// The parts of a request that a rule judges.
///
/// It shares no header with the request. That would keep a whole read buffer in memory until the
/// response has ended.
#[derive(Clone)]
pub(super) struct Proof {
    pub(super) from: Option<SocketAddr>,
    /// `None` with a server of a different kind.
    pub(super) to: Option<SocketAddr>,
    /// Whether the URL has an IP address or `localhost`. Set only over loopback.
    pub(super) has_local_name: bool,
    pub(super) is_proxied: bool,
    /// Whether the client has the local token, or needs none.
    pub(super) is_local_operator: bool,
    /// Never the local token, which clients send unasked, after any other one.
    pub(super) authorization: Option<HeaderValue>,
    pub(super) certificate: Option<ClientCertificate>,
    pub(super) server_takes_secret: bool,
}

impl Proof {
    pub(super) fn of(request: &Request) -> Self {
        let (headers, extensions) = (request.headers(), request.extensions());
        let is_forwarding = |name: &str| {
            matches!(name, "forwarded" | "via" | "x-real-ip") || name.starts_with("x-forwarded-")
        };
        let authorizations = || headers.get_all(AUTHORIZATION).iter();
        let authorization = authorizations().find(|line| !is_local_token(line));

        let mut proof = Self {
            from: extensions.get().map(|ConnectInfo(from)| *from),
            to: extensions.get().map(|ServerAddress(to)| *to),
            has_local_name: false,
            is_proxied: headers.keys().map(HeaderName::as_str).any(is_forwarding),
            is_local_operator: authorizations().any(is_local_token)
                || extensions.get::<KnownLocalOperator>().is_some(),
            authorization: authorization.and_then(|line| line.as_bytes().try_into().ok()),
            certificate: extensions.get().cloned(),
            server_takes_secret: extensions.get::<TakesSecret>().is_some(),
        };
        proof.has_local_name =
            proof.is_over_loopback() && host_of(request).is_some_and(|host| is_local_name(&host));
        proof
    }

    /// The client's address alone proves nothing, because a sidecar connects from a loopback
    /// address to that of its pod.
    pub(super) fn is_over_loopback(&self) -> bool {
        let Some(from) = self.from.map(|from| from.ip().to_canonical()) else {
            return false;
        };

        match self.to {
            Some(to) => from.is_loopback() && to.ip().to_canonical().is_loopback(),
            None => from.is_loopback() && from != SIDECAR,
        }
    }
}

/// Whether a request comes from this machine, and not through a proxy.
#[doc(hidden)]
pub fn is_local(request: &Request) -> bool {
    let proof = Proof::of(request);
    proof.is_over_loopback() && !proof.is_proxied
}

/// Removes the local token of this process from a request, and returns whether it was there.
#[doc(hidden)]
pub fn take_local_token(request: &mut Request) -> bool {
    let headers = request.headers_mut();
    if !headers.get_all(AUTHORIZATION).iter().any(is_local_token) {
        return false;
    }

    let lines = headers.get_all(AUTHORIZATION).iter();
    let others: Vec<_> = lines
        .filter(|line| !is_local_token(line))
        .cloned()
        .collect();
    headers.remove(AUTHORIZATION);
    headers.extend(others.into_iter().map(|line| (AUTHORIZATION, line)));
    true
}

fn is_local_token(authorization: &HeaderValue) -> bool {
    let given = bearer(Some(authorization));
    given.is_some_and(|given| local::own_token().is_some_and(|own| is_same(given, own.as_bytes())))
}

pub(super) fn bearer(authorization: Option<&HeaderValue>) -> Option<&[u8]> {
    let (scheme, token) = authorization?
        .as_bytes()
        .split_at_checked("Bearer ".len())?;
    scheme
        .eq_ignore_ascii_case(b"Bearer ")
        .then(|| token.trim_ascii())
}

/// Compares the whole token, so that the time does not depend on how much of it is right. An empty
/// token is never valid.
pub(super) fn is_same(given: &[u8], token: &[u8]) -> bool {
    let differences = given.iter().zip(token).fold(0, |all, (a, b)| all | (a ^ b));
    !token.is_empty() && given.len() == token.len() && differences == 0
}

/// Whether a `Host` header has an IP address or `localhost`.
fn is_local_name(header: &HeaderValue) -> bool {
    // The usual ones need no URL, whose parser allocates.
    let text = header.to_str().unwrap_or_default();
    if text.parse::<SocketAddrV4>().is_ok() || text.parse::<Ipv4Addr>().is_ok() {
        return true;
    }

    let url = url(Some(header));
    let host = url.as_ref().and_then(Uri::host).unwrap_or_default();
    is_address(host) || host.eq_ignore_ascii_case("localhost")
}

fn is_address(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']);
    address.parse::<std::net::IpAddr>().is_ok()
}

/// A server of a different kind leaves the host of an HTTP/2 request in its URL.
pub(super) fn host_of(request: &Request) -> Option<HeaderValue> {
    match request.headers().get(HOST) {
        Some(host) => Some(host.clone()),
        None => request.uri().authority()?.as_str().parse().ok(),
    }
}

pub(super) fn url(header: Option<&HeaderValue>) -> Option<Uri> {
    header?.to_str().ok()?.parse().ok()
}

/// The address from which Istio's sidecar passes on the connections of remote clients.
const SIDECAR: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);
