//! Middleware that lets a client send an admin request to any node.
//!
//! It forwards the request to the leader or to the node that `?node=` names, and retries it through
//! an election. A header counts the hops, so that nodes with stale views cannot forward in a
//! circle.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{FromRequest as _, FromRequestParts, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use raft_core::id::NodeId;
use raft_core::node::{ReadError, ReadMode};
use serde::Serialize;

use super::parameters::value;
use crate::api::Problem;
use crate::http::{HOPS, Retry};
use crate::server::endpoint::Endpoint;
use crate::server::replica::ReplicaApi;

/// The number of nodes that have forwarded a request, from its header.
#[derive(Clone, Copy, Default)]
pub(super) struct Hops(u8);

/// One hop to the leader, and one to its successor if the leader has to hand over first.
const HOPS_MAX: u8 = 2;
const PROBLEM_BYTES_MAX: usize = 1 << 20;

/// Retries a request for as long as it fails without effect for lack of a ready leader.
pub(super) async fn retry(api: ReplicaApi, request: Request, next: Next) -> Response {
    let retry = Hops::of(request.headers()).retry();
    let (head, body) = request.into_parts();
    let body = match Bytes::from_request(Request::from_parts(head.clone(), body), &()).await {
        Ok(body) => body,
        Err(rejection) => return rejection.into_response(),
    };
    loop {
        let attempt = Request::from_parts(head.clone(), body.clone().into());
        let answer = next.clone().run(attempt).await;
        if answer.status().is_success() {
            return answer;
        }
        // An extractor's rejection may quote the whole request.
        let (answer, text) = Problem::complete(answer).await.into_parts();
        let Ok(text) = to_bytes(text, PROBLEM_BYTES_MAX).await else {
            let text = "the leader's response was interrupted: see `status`";
            return Problem::new(StatusCode::BAD_GATEWAY, "unknown", &text).into_response();
        };
        let problem = serde_json::from_slice(&text);
        if !(problem.is_ok_and(|it| may_succeed_later(&api, &it)) && retry.pause().await) {
            return Response::from_parts(answer, text.into());
        }
    }
}

/// Delays a request until a leader confirms a read. This replaces [`retry`] for an upload, which
/// can be sent only once.
pub(super) async fn await_leader(api: ReplicaApi, request: Request, next: Next) -> Response {
    let retry = Hops::of(request.headers()).retry();
    while !retry.left().is_zero()
        && let Err(ReadError::NotLeader { .. } | ReadError::TimedOut) =
            api.node.read_barrier(ReadMode::Linearizable).await
        && retry.pause().await
    {}
    next.run(request).await
}

/// Whether nothing was done, and the same request to this node may succeed soon.
fn may_succeed_later(api: &ReplicaApi, problem: &Problem) -> bool {
    // Only the client can go to a leader whose URL is not known here.
    let reaches = |leader| leader == api.node.id().get() || api.url(leader).is_some();
    match problem.code.as_str() {
        "not_leader" => problem.leader.is_none_or(reaches),
        code => code == "unavailable",
    }
}

/// Forwards the request if another node leads.
pub(super) async fn to_leader(api: ReplicaApi, request: Request, next: Next) -> Response {
    let leader = api.node.watch().borrow().leader;
    let hops = Hops::of(request.headers());
    let url = leader.and_then(|leader| hops.url(&api, leader, &route_of(request.uri())));
    match leader.zip(url) {
        Some((node, url)) => pass_on(&api, request, node, leader, &url).await,
        // This node leads, or its answer says what it knows about the leader.
        None => next.run(request).await,
    }
}

/// Forwards the request if its query names another node: `?node=3`.
pub(super) async fn to_named(api: ReplicaApi, request: Request, next: Next) -> Response {
    let path = route_of(request.uri());
    to_node(&api, |node| url_at(&api, node, &path), request, next).await
}

/// As [`to_named`], for the routes of a host.
pub(super) async fn to_named_host(
    State(endpoint): State<Arc<Endpoint>>,
    request: Request,
    next: Next,
) -> Response {
    let path = request.uri().path_and_query().map(ToString::to_string);
    let url = |node: NodeId| Some(endpoint.urls.url(node.get())? + &path?);
    to_node(&endpoint, url, request, next).await
}

async fn to_node(
    endpoint: &Endpoint,
    url: impl FnOnce(NodeId) -> Option<String>,
    request: Request,
    next: Next,
) -> Response {
    let named = match named_node(request.uri()) {
        Ok(Some(named)) if named != endpoint.id => named,
        Ok(_) => return next.run(request).await,
        Err(problem) => return problem.into_response(),
    };
    match url(named).filter(|_| Hops::of(request.headers()).may_pass()) {
        Some(url) => pass_on(endpoint, request, named, None, &url).await,
        None => {
            let text = "the URL of that node's admin API is not known here";
            Problem::new(StatusCode::NOT_FOUND, "refused", &text).into_response()
        }
    }
}

/// The URL of the group's route `path` at `node`, if it is known.
fn url_at(api: &ReplicaApi, node: NodeId, path: &str) -> Option<String> {
    let url = api.url(node.get())?;
    Some(format!("{url}/{path}"))
}

/// The node that the query names. `None` if it names none.
pub(super) fn named_node(uri: &Uri) -> Result<Option<NodeId>, Problem> {
    let named = value(uri, "node", "the id of a node: ?node=3")?;
    Ok(named.map(NodeId::new))
}

/// The last segment of the path, with the query.
pub(super) fn route_of(uri: &Uri) -> String {
    let route = uri.path().rsplit('/').next().unwrap_or_default();
    match uri.query() {
        Some(query) => format!("{route}?{query}"),
        None => route.to_owned(),
    }
}

pub(super) async fn pass_on(
    api: &Endpoint,
    mut request: Request,
    to: NodeId,
    leader: Option<NodeId>,
    url: &str,
) -> Response {
    let next = Hops::of(request.headers()).next();
    match url.parse() {
        Ok(url) => *request.uri_mut() = url,
        Err(_) => {
            let text = format!("{url} is not the URL of an admin API");
            return Problem::not_leader(leader, &text).into_response();
        }
    }
    request.headers_mut().insert(HOPS, next);
    api.pass_on(to, request).await.into_response()
}

impl Hops {
    pub(super) fn of(headers: &HeaderMap) -> Self {
        let value = headers.get(HOPS).and_then(|value| value.to_str().ok());
        // An unreadable header stops further forwarding.
        Self(value.map_or(0, |value| value.parse().unwrap_or(HOPS_MAX)))
    }

    /// Only the node that the client has contacted retries, so that the timeouts do not add up.
    fn retry(self) -> Retry {
        Retry::within(if self.is_direct() {
            Retry::TIMEOUT
        } else {
            Duration::ZERO
        })
    }

    /// Whether the request comes from a client, and not from a node.
    pub(super) fn is_direct(self) -> bool {
        self.0 == 0
    }

    pub(super) fn may_pass(self) -> bool {
        self.0 < HOPS_MAX
    }

    pub(super) fn next(self) -> HeaderValue {
        u16::from(self.0).saturating_add(1).into()
    }

    /// The URL of `path` at `node`. `None` if that is this node, if its URL is not known, or if the
    /// request was forwarded too often.
    fn url(self, api: &ReplicaApi, node: NodeId, path: &str) -> Option<String> {
        let may_pass = self.may_pass() && node != api.node.id();
        url_at(api, node, path).filter(|_| may_pass)
    }

    /// Forwards a request whose body was already parsed. `None` if it cannot be forwarded.
    pub(super) async fn pass_on_json(
        self,
        api: &ReplicaApi,
        node: NodeId,
        path: &str,
        body: &impl Serialize,
    ) -> Option<Result<Response, Problem>> {
        let url = self.url(api, node, path)?;
        let request = Request::post(url).header(HOPS, self.next());
        let request = request.header(CONTENT_TYPE, "application/json");
        let body = Body::from(serde_json::to_vec(body).ok()?);
        Some(api.pass_on(node, request.body(body).ok()?).await)
    }
}

impl<S: Sync> FromRequestParts<S> for Hops {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::of(&parts.headers))
    }
}
