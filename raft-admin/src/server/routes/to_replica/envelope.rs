//! Carries the facts about a client's connection, such as its address and certificate, to the host
//! that handles its forwarded request.
//!
//! The handler there must check permissions as if the client had connected directly. The facts
//! travel as an *envelope*: JSON in a second line of the header `raft-hops`. A host replaces all
//! lines of that header when it forwards, so it never passes on a client's forgery under its own
//! certificate.

use std::net::SocketAddr;

use axum::extract::{ConnectInfo, OriginalUri, Request};
use axum::http::header::{HOST, VIA};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Uri, Version};
use hyper::upgrade::OnUpgrade;
use raft_core::id::{ClusterId, NodeId};
use raft_http::access::{Access, is_local, take_local_token};
use raft_transport_stream::tls::NodeName;
use serde::{Deserialize, Serialize};

use super::hop_by_hop;
use crate::http::{AsLocalOperator, ClientCertificate, HOPS, KnownLocalOperator, ServerAddress};
use crate::server::routes::forward::Hops;

/// The request extension that replaces the header `raft-hops` on arrival.
#[derive(Clone, Copy, Default)]
pub(super) struct Arrival {
    pub(super) hops: Hops,
    /// False if the sender is a client.
    pub(super) had_envelope: bool,
}

/// The facts about a client's connection. Unknown fields are ignored, so that later releases can
/// add some.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Envelope {
    address: Option<SocketAddr>,
    /// The address to which the client has connected.
    server_address: Option<SocketAddr>,
    certificate: Option<Certificate>,
    /// Whether the client has shown the local token of the first host.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_local_operator: bool,
    version: String,
    /// The scheme and the authority, if the request's target has them, as it does in HTTP/2.
    origin: Option<String>,
    lacks_host: bool,
    hop_by_hop: Vec<(String, String)>,
}

#[derive(Serialize, Deserialize)]
struct Certificate {
    names: Vec<String>,
    node: Option<NodeId>,
    cluster: Option<ClusterId>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    holds_secret: bool,
}

const VERSIONS: [(Version, &str); 4] = [
    (Version::HTTP_10, "1.0"),
    (Version::HTTP_11, "1.1"),
    (Version::HTTP_2, "2"),
    (Version::HTTP_3, "3"),
];

/// Adds the envelope to a client's request for the next host. The request keeps the client's token,
/// and never gets this host's, because a handler could reveal it.
pub(super) fn seal(request: &mut Request, hops: Hops) {
    if let Some(OriginalUri(original)) = request.extensions_mut().remove() {
        *request.uri_mut() = original;
    }
    let is_local = is_local(request);
    let can_upgrade = request.extensions().get::<OnUpgrade>().is_some();
    let authority = request.uri().authority();
    let host = authority.and_then(|it| HeaderValue::from_str(it.as_str()).ok());

    let of_connection = hop_by_hop::remove(request.headers_mut());
    let mut envelope = Envelope::of(request, &of_connection);
    // The local token is valid only here. The next host accepts its own token instead, or the
    // envelope of a host with a certificate.
    envelope.is_local_operator |= take_local_token(request) && is_local;
    if envelope.is_local_operator {
        request.extensions_mut().insert(AsLocalOperator::default());
    }

    let headers = request.headers_mut();
    hop_by_hop::renew(headers, &of_connection, can_upgrade);
    // Set `Host`, or the next host's address would be taken for the name that the client has asked
    // for.
    headers
        .entry(HOST)
        .or_insert(host.unwrap_or(HeaderValue::from_static("")));
    // With `Via`, a local client would lose its permissions at a host that cannot read the envelope.
    if !is_local && let Ok(via) = envelope.via().try_into() {
        headers.append(VIA, via);
    }

    headers.insert(HOPS, hops.next());
    let json = serde_json::to_string(&envelope).expect("an envelope has no map");
    if let Ok(line) = json.try_into() {
        headers.append(HOPS, line);
    }
}

/// Reverses [`seal`]. The envelope is trusted only if the request comes from a host of `cluster`.
pub(crate) fn open(request: &mut Request, access: &Access, cluster: ClusterId) {
    if !request.headers().contains_key(HOPS) {
        return;
    }

    let line = request.headers().get_all(HOPS).iter().nth(1);
    let envelope = line.and_then(|line| serde_json::from_slice::<Envelope>(line.as_bytes()).ok());
    let arrival = Arrival {
        hops: Hops::of(request.headers()),
        had_envelope: envelope.is_some(),
    };
    request.headers_mut().remove(HOPS);
    request.extensions_mut().insert(arrival);

    let Some(mut envelope) = envelope else {
        return;
    };
    remove_last_via(request.headers_mut(), &envelope.via());

    let certificate = request.extensions().get::<ClientCertificate>();
    let sender = certificate.and_then(|certificate| certificate.node);
    if sender.is_some_and(|node| node.is_in(cluster)) {
        envelope.restore(request);
    } else if is_local(request) && access.trusts_local_clients() {
        // Only a certificate can vouch for credentials.
        envelope.certificate = None;
        envelope.is_local_operator = false;
        envelope.restore(request);
    }
}

fn remove_last_via(headers: &mut HeaderMap, expected: &str) {
    let mut lines: Vec<HeaderValue> = headers.get_all(VIA).iter().cloned().collect();
    if lines.pop().is_some_and(|last| last == expected) {
        headers.remove(VIA);
        headers.extend(lines.into_iter().map(|line| (VIA, line)));
    }
}

impl Envelope {
    fn of(request: &Request, of_connection: &HeaderMap) -> Self {
        let extensions = request.extensions();
        let version = VERSIONS
            .iter()
            .find(|(version, _)| *version == request.version())
            .map_or("1.1", |(_, text)| text);
        let origin = request.uri().scheme().zip(request.uri().authority());
        let hop_by_hop = of_connection
            .iter()
            .filter_map(|(name, value)| {
                let value = std::str::from_utf8(value.as_bytes()).ok()?;
                Some((name.to_string(), value.to_owned()))
            })
            .collect();

        Self {
            address: extensions.get().map(|ConnectInfo(address)| *address),
            server_address: extensions.get::<ServerAddress>().copied().map(Into::into),
            certificate: extensions.get().map(Certificate::of),
            is_local_operator: extensions.get::<KnownLocalOperator>().is_some(),
            version: version.to_owned(),
            origin: origin.map(|(scheme, authority)| format!("{scheme}://{authority}")),
            lacks_host: !request.headers().contains_key(HOST),
            hop_by_hop,
        }
    }

    fn via(&self) -> String {
        format!("{} raft", self.version)
    }

    fn restore(self, request: &mut Request) {
        let extensions = request.extensions_mut();
        if let Some(address) = self.address {
            extensions.insert(ConnectInfo(address));
        }
        extensions.remove::<ServerAddress>();
        if let Some(address) = self.server_address {
            extensions.insert(ServerAddress::from(address));
        }
        extensions.remove::<ClientCertificate>();
        if let Some(certificate) = self.certificate {
            extensions.insert(certificate.into_extension());
        }
        if self.is_local_operator {
            extensions.insert(KnownLocalOperator::default());
        }

        if let Some((version, _)) = VERSIONS.iter().find(|(_, text)| *text == self.version) {
            *request.version_mut() = *version;
        }
        if let Some(origin) = &self.origin {
            make_absolute(request.uri_mut(), origin);
            if let Some(OriginalUri(original)) = request.extensions_mut().get_mut() {
                make_absolute(original, origin);
            }
        }

        let headers = request.headers_mut();
        if self.lacks_host {
            headers.remove(HOST);
        }
        hop_by_hop::remove(headers);
        for (name, value) in self.hop_by_hop {
            if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), value.try_into()) {
                // It fails only for thousands of headers, which no client can have sent.
                let _ = headers.try_append(name, value);
            }
        }
    }
}

fn make_absolute(uri: &mut Uri, origin: &str) {
    if let Some(path) = uri.path_and_query()
        && let Ok(absolute) = format!("{origin}{path}").parse()
    {
        *uri = absolute;
    }
}

impl Certificate {
    fn of(certificate: &ClientCertificate) -> Self {
        Self {
            names: certificate.names.clone(),
            node: certificate.node.map(|name| name.node),
            cluster: certificate.node.and_then(|name| name.cluster),
            holds_secret: certificate.holds_secret,
        }
    }

    fn into_extension(self) -> ClientCertificate {
        let cluster = self.cluster;

        let mut certificate = ClientCertificate::default();
        certificate.names = self.names;
        certificate.holds_secret = self.holds_secret;
        certificate.node = self.node.map(|node| NodeName { node, cluster });
        certificate
    }
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    const CLIENT: &str = "192.0.2.1:1";

    fn connect(request: &mut Request, address: &str, certificate: Option<ClientCertificate>) {
        let extensions = request.extensions_mut();
        extensions.clear();
        extensions.insert(ConnectInfo::<SocketAddr>(address.parse().unwrap()));
        if let Some(certificate) = certificate {
            extensions.insert(certificate);
        }
    }

    fn certificate(name: &str, node_of: Option<&str>) -> Option<ClientCertificate> {
        let certificate = Certificate {
            names: vec![name.to_owned()],
            node: node_of.map(|_| NodeId::new(1)),
            cluster: node_of.map(ClusterId::from_name),
            holds_secret: false,
        };
        Some(certificate.into_extension())
    }

    fn sealed(address: &str) -> Request {
        let mut request = Request::get("/")
            .header("connection", "x-hop, host")
            .header("x-hop", "1")
            .header("host", "acme.test")
            .body(Body::empty())
            .unwrap();
        connect(&mut request, address, certificate("alice", None));
        seal(&mut request, Hops::default());
        request
    }

    #[test]
    fn the_next_host_gets_the_target_and_via_but_no_header_of_the_connection() {
        let request = sealed(CLIENT);
        let headers = request.headers();
        assert_eq!(headers["host"], "acme.test");
        assert_eq!(headers["via"], "1.1 raft");
        assert_eq!(headers["raft-hops"], "1");
        assert_eq!(headers.keys_len(), 3, "{headers:?}");

        assert!(is_local(&sealed("127.0.0.1:1")));
    }

    #[test]
    fn only_a_host_of_the_cluster_is_believed() {
        let seen = |access: &Access, address, certificate, header: &'static str| {
            let mut request = sealed(CLIENT);
            connect(&mut request, address, certificate);
            request.headers_mut().append(header, 1.into());
            open(&mut request, access, ClusterId::from_name("orders"));

            let seen = Envelope::of(&request, &HeaderMap::new());
            let names = seen.certificate.map(|it| it.names.concat());
            format!("{} {}", seen.address.unwrap(), names.unwrap_or_default())
        };

        let remote = |certificate| seen(&Access::Loopback, "192.0.2.2:2", certificate, "age");
        assert_eq!(
            remote(certificate("node", Some("orders"))),
            "192.0.2.1:1 alice"
        );
        assert_eq!(
            remote(certificate("node", Some("others"))),
            "192.0.2.2:2 node"
        );
        assert_eq!(remote(certificate("bob", None)), "192.0.2.2:2 bob");
        assert_eq!(remote(None), "192.0.2.2:2 ");

        let local = |access, header| seen(&access, "127.0.0.1:2", None, header);
        assert_eq!(local(Access::Loopback, "age"), "192.0.2.1:1 ");
        assert_eq!(local(Access::Loopback, "via"), "127.0.0.1:2 ");
        assert_eq!(local(Access::Loopback, "x-real-ip"), "127.0.0.1:2 ");
        assert_eq!(local(Access::Any(Vec::new()), "age"), "127.0.0.1:2 ");
    }

    #[test]
    fn only_a_certificate_vouches_for_a_local_operator() {
        for (sender, expected) in [(certificate("node", Some("orders")), true), (None, false)] {
            let mut request = Request::default();
            connect(&mut request, "127.0.0.1:9", None);
            request
                .extensions_mut()
                .insert(KnownLocalOperator::default());
            seal(&mut request, Hops::default());
            assert!(request.extensions().get::<AsLocalOperator>().is_some());

            connect(&mut request, "127.0.0.1:2", sender);
            open(
                &mut request,
                &Access::Loopback,
                ClusterId::from_name("orders"),
            );

            let is_operator = request.extensions().get::<KnownLocalOperator>().is_some();
            assert_eq!(is_operator, expected);
        }
    }

    #[test]
    fn a_forwarded_client_is_as_local_as_it_was_at_the_first_host() {
        let at = |request: &mut Request, server: &str| {
            let server = ServerAddress::from(server.parse::<SocketAddr>().unwrap());
            request.extensions_mut().insert(server);
        };

        for (first, next, expected) in [
            (Some("127.0.0.1:1"), "192.0.2.2:1", true),
            (None, "192.0.2.2:1", true),
            (Some("192.0.2.1:1"), "127.0.0.1:1", false),
        ] {
            let mut request = Request::default();
            connect(&mut request, "127.0.0.1:9", None);
            if let Some(first) = first {
                at(&mut request, first);
            }
            seal(&mut request, Hops::default());

            connect(&mut request, next, certificate("node", Some("orders")));
            at(&mut request, next);
            open(
                &mut request,
                &Access::Loopback,
                ClusterId::from_name("orders"),
            );

            assert_eq!(is_local(&request), expected, "{first:?}");
        }
    }
}
