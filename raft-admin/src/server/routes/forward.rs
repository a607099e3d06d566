//! Passes requests on to the leader, or to the node that a request names.

use std::convert::Infallible;

use axum::body::Body;
use axum::extract::{FromRequestParts, Request, State};
use axum::http::header::CONTENT_TYPE;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode, Uri};
use axum::middleware::Next;
use axum::response::{IntoResponse as _, Response};
use raft_core::id::NodeId;
use serde::Serialize;

use crate::api::Problem;
use crate::server::state::Api;

/// How many nodes have passed a request on, in a header.
#[derive(Clone, Copy)]
pub(super) struct Hops(u8);

const HEADER: HeaderName = HeaderName::from_static("raft-hops");
/// To the leader, and to its successor if the leader has to hand over first.
const HOPS_MAX: u8 = 2;

/// Passes the request on if another node leads.
pub(super) async fn to_leader(State(api): State<Api>, request: Request, next: Next) -> Response {
    let leader = api.node.watch().borrow().leader;
    match leader.and_then(|leader| Hops::of(&request).url(&api, leader, request.uri().path())) {
        Some(url) => pass_on(&api, request, leader, &url).await,
        // This node leads, or its answer says what it knows about the leader.
        None => next.run(request).await,
    }
}

/// Passes the request on if its query names another node: `?node=3`.
pub(super) async fn to_named(State(api): State<Api>, request: Request, next: Next) -> Response {
    let named = match named_node(request.uri()) {
        Ok(Some(named)) if named != api.node.id() => named,
        Ok(_) => return next.run(request).await,
        Err(problem) => return problem.into_response(),
    };
    match Hops::of(&request).url(&api, named, request.uri().path()) {
        Some(url) => pass_on(&api, request, None, &url).await,
        None => {
            let text = "the URL of that node's admin API is not known here";
            Problem::new(StatusCode::NOT_FOUND, "refused", &text).into_response()
        }
    }
}

/// The node that the query names. `None` if it names none.
pub(super) fn named_node(uri: &Uri) -> Result<Option<NodeId>, Problem> {
    let mut pairs = uri.query().unwrap_or_default().split('&');
    let named = pairs.find_map(|pair| pair.strip_prefix("node="));
    let named = named.map(|node| node.parse().map(NodeId::new)).transpose();
    named.map_err(|_| {
        Problem::new(
            StatusCode::BAD_REQUEST,
            "refused",
            &"write the id of a node: ?node=3",
        )
    })
}

async fn pass_on(api: &Api, mut request: Request, leader: Option<NodeId>, url: &str) -> Response {
    let next = Hops::of(&request).next();
    match url.parse() {
        Ok(url) => *request.uri_mut() = url,
        Err(_) => {
            let text = format!("{url} is not the URL of an admin API");
            return Problem::not_leader(leader, &text).into_response();
        }
    }
    request.headers_mut().insert(HEADER, next);
    api.pass_on(request).await.into_response()
}

impl Hops {
    fn of(request: &Request) -> Self {
        Self::in_headers(request.headers())
    }

    fn in_headers(headers: &HeaderMap) -> Self {
        let value = headers.get(HEADER).and_then(|value| value.to_str().ok());
        // A header that nobody can read ends the chain.
        Self(value.map_or(0, |value| value.parse().unwrap_or(HOPS_MAX)))
    }

    fn next(self) -> HeaderValue {
        u16::from(self.0).saturating_add(1).into()
    }

    /// The URL of `path` at `node`. `None` if that is this node, if its URL is not known, or if the request was
    /// passed on too often.
    fn url(self, api: &Api, node: NodeId, path: &str) -> Option<String> {
        let may_pass = self.0 < HOPS_MAX && node != api.node.id();
        let url = api.directory.url(node.get()).filter(|_| may_pass)?;
        let path = path.rsplit('/').next()?;
        Some(format!("{url}/{path}"))
    }

    /// Passes a request on that was read already. `None` if it cannot be.
    pub(super) async fn pass_on_json(
        self,
        api: &Api,
        node: NodeId,
        path: &str,
        body: &impl Serialize,
    ) -> Option<Result<Response, Problem>> {
        let url = self.url(api, node, path)?;
        let request = Request::post(url).header(HEADER, self.next());
        let request = request.header(CONTENT_TYPE, "application/json");
        let body = Body::from(serde_json::to_vec(body).ok()?);
        Some(api.pass_on(request.body(body).ok()?).await)
    }
}

impl<S: Sync> FromRequestParts<S> for Hops {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::in_headers(&parts.headers))
    }
}
