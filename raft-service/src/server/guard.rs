//! The layers around the routes of every application.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response_with_state};
use axum::response::{IntoResponse as _, Response};
use raft_admin::http::Retry;
use raft_admin::server::{Access, Fence, Problem};

use crate::replica::Replica;
use crate::service::{Permission, permission_by_method};

impl Replica {
    /// Adds the layers that a [`Service`](crate::Service) puts around its routes, for an HTTP server of your own. They
    /// check the permission, limit the body, reject requests to a removed node, turn errors into a [`Problem`], and add
    /// the headers `raft-epoch` and `raft-role`. Without `access`, anybody may use the routes.
    pub fn guard(&self, routes: Router, access: Option<Access>) -> Router {
        self.guard_with(routes, access, Arc::new(permission_by_method))
    }

    pub(super) fn guard_with(
        &self,
        routes: Router,
        access: Option<Access>,
        permission: Permission,
    ) -> Router {
        routes
            .layer(from_fn(Retry::as_preferred))
            .layer(from_fn_with_state(self.clone(), refuse_if_removed))
            .layer(from_fn_with_state(self.clone(), limit))
            .layer(from_fn_with_state((access, permission), check))
            .layer(map_response_with_state(self.clone(), complete))
    }
}

/// Rejects a request without the permission that it needs.
async fn check(
    State((access, permission)): State<(Option<Access>, Permission)>,
    request: Request,
    next: Next,
) -> Response {
    match access.zip(permission(&request)) {
        Some((access, right)) => access.admit(right, request, next).await,
        None => next.run(request).await,
    }
}

/// Limits the body of a request. One that declares a larger length is rejected before it is read.
async fn limit(State(replica): State<Replica>, mut request: Request, next: Next) -> Response {
    // An encoding such as JSON makes a body larger than its command.
    let bytes_max = replica.node().config().entry_bytes_max.max(BODY_BYTES_MIN) * 2;
    let too_large = || {
        let text = format!(
            "the request body exceeds the limit of {bytes_max} bytes: split it, or raise entry_bytes_max on every node"
        );
        Problem::new(StatusCode::PAYLOAD_TOO_LARGE, "refused", &text).into_response()
    };
    let length = request.headers().get(CONTENT_LENGTH);
    let length: Option<u64> = length.and_then(|length| length.to_str().ok()?.parse().ok());
    if length > Some(bytes_max as u64) {
        return too_large();
    }
    DefaultBodyLimit::max(bytes_max).apply(&mut request);
    let answer = next.run(request).await;
    // The rejection of an extractor is plain text that does not name the limit.
    let is_problem = answer
        .headers()
        .get(CONTENT_TYPE)
        .is_some_and(|it| it == "application/json");
    match answer.status() {
        StatusCode::PAYLOAD_TOO_LARGE if length.is_none() && !is_problem => too_large(),
        _ => answer,
    }
}

/// Adds the headers that every answer has.
async fn complete(State(replica): State<Replica>, answer: Response) -> Response {
    let node = replica.node();
    let mut answer = Problem::complete(answer).await;
    let headers = answer.headers_mut();
    headers.insert("raft-epoch", node.identity().epoch.get().into());
    let role = node.watch().borrow().role;
    headers.insert("raft-role", HeaderValue::from_static(role.as_str()));
    answer
}

/// Rejects writes on a node that a recovery has given up. Reads go on, since it may hold the only copy of some writes.
pub(super) async fn refuse_writes_if_fenced(
    State(fence): State<Fence>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if !request.method().is_safe() {
        fence.check()?;
    }
    Ok(next.run(request).await)
}

/// Refuses all requests if this node was removed from the cluster. Clients then ask another node at once.
async fn refuse_if_removed(
    State(replica): State<Replica>,
    request: Request,
    next: Next,
) -> Response {
    let node = replica.node();
    // A removed node soon hears no leader. As long as it does, it can answer.
    if node.watch().borrow().leader.is_none()
        && let Ok(status) = node.status().await
        && !status.raft.membership.members().is_empty() // Otherwise it waits to be added.
        && !status.raft.membership.contains(node.id())
    {
        let text = format!(
            "node {} was removed from the cluster: ask a different node",
            node.id()
        );
        return Problem::unavailable(&text).into_response();
    }
    next.run(request).await
}

const BODY_BYTES_MIN: usize = 1 << 20;
