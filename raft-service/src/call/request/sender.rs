//! Hashes who sent a request, and to which site.
//!
//! Two clients or tenants may send the same request with the same idempotency key, and the second must not get the
//! first one's response. So the client's certificate and the requested host name are part of the request's hash. All
//! nodes and releases must compute the same value.
//!
//! Tokens and cookies are ordinary headers, so the hash of the request has them already.

use std::net::Ipv4Addr;

use axum::extract::Request;
use axum::http::header::{FORWARDED, HOST};
use axum::http::{HeaderMap, HeaderName};
use raft_http::ClientCertificate;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");

/// The hash of the site and the client's certificate. `None` if the request has neither.
///
/// The address of a node is not a site, because a retry may go to a different node.
pub(super) fn hash_of(request: &Request, is_node: impl Fn(&str) -> bool) -> Option<u64> {
    let site = authority_of(request).filter(|authority| {
        let name = name_in_address(authority);
        !is_of_any_node(name) && !is_node(name)
    });
    let of_site = site.map(|site| xxh3_64_with_seed(&site.as_bytes().to_ascii_lowercase(), 0));

    // The certificate of a node belongs to the host that has forwarded the request.
    let certificate = request.extensions().get::<ClientCertificate>();
    let Some(client) = certificate.filter(|certificate| certificate.node.is_none()) else {
        return of_site;
    };
    let add = |hash, name: &String| xxh3_64_with_seed(name.as_bytes(), hash);
    Some(client.names.iter().fold(of_site.unwrap_or(0), add))
}

/// The host name in `HOST`, `HOST:PORT` or a URL.
pub(crate) fn name_in_address(address: &str) -> &str {
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    rest.split([':', '/']).next().unwrap_or(rest)
}

/// The host and the port for which the client has asked, before any proxy.
fn authority_of(request: &Request) -> Option<&str> {
    let headers = request.headers();
    let stated_by_proxy = first_value(headers, &FORWARDED_HOST).or_else(|| {
        let mut pairs = first_value(headers, &FORWARDED)?.split(';');
        pairs.find_map(|pair| {
            let (name, value) = pair.trim().split_once('=')?;
            let is_host = name.eq_ignore_ascii_case("host");
            is_host.then(|| value.trim_matches('"'))
        })
    });

    stated_by_proxy
        .or_else(|| first_value(headers, &HOST))
        .or_else(|| Some(request.uri().authority()?.as_str()))
}

/// Each further proxy appends a value.
fn first_value<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    let values = std::str::from_utf8(headers.get(name)?.as_bytes()).ok()?;
    let first = values.split(',').next()?.trim();
    (!first.is_empty()).then_some(first)
}

/// Whether the name may be that of a node, whatever the configuration says. Any IP address may, because a node does not
/// know which ones are translated to its own.
fn is_of_any_node(name: &str) -> bool {
    let is_ipv6 = name.starts_with('[');
    is_ipv6 || name.parse::<Ipv4Addr>().is_ok() || name.eq_ignore_ascii_case("localhost")
}

#[cfg(test)]
mod tests {
    use axum::body::Body;

    use super::*;

    fn hash(uri: &str, headers: &[(&str, &str)]) -> Option<u64> {
        let mut request = Request::post(uri);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        hash_of(&request, |name| name == "node-1.internal")
    }

    #[test]
    fn a_site_has_one_hash_by_every_route() {
        let acme = Some(xxh3_64_with_seed(b"acme.example", 0));
        let upstream = ("host", "upstream");
        let forwarded = "for=192.0.2.1; Host=\"acme.example\", host=inner";

        assert_eq!(hash("/", &[("host", "ACME.example")]), acme);
        assert_eq!(hash("https://acme.example/", &[]), acme);
        assert_eq!(hash("/", &[upstream, ("forwarded", forwarded)]), acme);
        let chain = ("x-forwarded-host", "acme.example, inner");
        assert_eq!(hash("/", &[upstream, chain]), acme);
    }

    #[test]
    fn the_address_of_a_node_is_not_a_site() {
        for address in [
            "node-1.internal:8001",
            "10.0.0.1:8001",
            "[fd00::1]:8001",
            "localhost",
            "",
        ] {
            assert_eq!(hash("/", &[("host", address)]), None, "{address}");
        }
    }
}
