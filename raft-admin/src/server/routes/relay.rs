//! Relays a request to the host that its `raft-relay-to` header names, for a client that cannot
//! reach that host itself.
//!
//! Unlike `?node=`, this applies to every route that needs a permission.

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use raft_core::id::NodeId;

use super::forward::{Hops, pass_on};
use super::parameters::{invalid, parse};
use crate::api::{Problem, RELAY_TO};
use crate::server::host_state::HostApi;

/// The extension of a request that names a host.
#[derive(Clone)]
struct Destination {
    api: HostApi,
    host: String,
    /// With the query, and relative to the admin API.
    path: String,
}

/// Records the destination. It must run before the routes of a group strip their prefix from the
/// path.
pub(super) async fn note_destination(
    State(api): State<HostApi>,
    mut request: Request,
    next: Next,
) -> Response {
    // A forwarded request has its destination already.
    if let Some(host) = request.headers_mut().remove(RELAY_TO)
        && Hops::of(request.headers()).is_direct()
        && let Some(path) = request.uri().path_and_query()
    {
        let destination = Destination {
            api,
            host: String::from_utf8_lossy(host.as_bytes()).into_owned(),
            path: path.to_string(),
        };
        request.extensions_mut().insert(destination);
    }
    next.run(request).await
}

/// Relays the request. It must run after the permission check, because the request continues with
/// this host's credentials.
pub(super) async fn to_destination(mut request: Request, next: Next) -> Result<Response, Problem> {
    let Some(Destination { api, host, path }) = request.extensions_mut().remove() else {
        return Ok(next.run(request).await);
    };
    let host = parse(RELAY_TO, &host, "the id of a host")?;
    if host == api.id.get() {
        return Ok(next.run(request).await);
    }

    // Allow only plain paths. A proxy between the hosts could normalize any other into a route that
    // needs a greater permission.
    let is_plain = path
        .chars()
        .take_while(|it| *it != '?')
        .all(|it| it.is_ascii_alphanumeric() || matches!(it, '/' | '-'));
    if !is_plain {
        return Err(invalid("each id in the path must be a number"));
    }

    let url = api.url_of_host(host).ok_or_else(|| {
        Problem::unavailable(&format!(
            "host {} does not know the URL of host {host}: see `status`",
            api.id
        ))
    })?;
    Ok(pass_on(&api, request, NodeId::new(host), None, &(url + &path)).await)
}
