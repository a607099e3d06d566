//! The headers that concern only one connection, and that a proxy does not forward (RFC 9110, section 7.6.1).

use axum::http::header::{CONNECTION, CONTENT_LENGTH, HOST, TE, TRANSFER_ENCODING, UPGRADE};
use axum::http::{HeaderMap, HeaderName, HeaderValue};

const ALWAYS: [HeaderName; 5] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    TE,
    UPGRADE,
];

/// The headers that `Connection` may not remove: the message's target and its framing. Hyper frames
/// the body again as they say.
const NEVER: [HeaderName; 3] = [HOST, CONTENT_LENGTH, TRANSFER_ENCODING];

/// Removes these headers, and returns them.
pub(super) fn remove(headers: &mut HeaderMap) -> HeaderMap {
    let named: Vec<HeaderName> = elements(headers, &CONNECTION)
        .filter_map(|name| name.parse().ok())
        .filter(|name| !NEVER.contains(name))
        .collect();

    let mut removed = HeaderMap::new();
    for name in named.into_iter().chain(ALWAYS) {
        for value in headers.get_all(&name) {
            removed.append(&name, value.clone());
        }
        headers.remove(name);
    }
    removed
}

/// Adds the headers that ask the next host for the connection features that this proxy passes
/// through: upgrades and trailers.
pub(super) fn renew(headers: &mut HeaderMap, of_client: &HeaderMap, can_upgrade: bool) {
    let lists = |name, wanted| elements(of_client, &name).any(|it| it.eq_ignore_ascii_case(wanted));

    if can_upgrade {
        headers.append(CONNECTION, HeaderValue::from_name(UPGRADE));
        for protocols in of_client.get_all(UPGRADE) {
            headers.append(UPGRADE, protocols.clone());
        }
    }
    if lists(TE, "trailers") {
        headers.append(CONNECTION, HeaderValue::from_name(TE));
        headers.insert(TE, HeaderValue::from_static("trailers"));
    }
}

/// The elements of a header that is a comma-separated list.
fn elements<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> impl Iterator<Item = &'a str> + use<'a> {
    headers
        .get_all(name)
        .into_iter()
        .filter_map(|line| line.to_str().ok())
        .flat_map(|line| line.split(','))
        .map(str::trim)
}
