//! The layers around the routes of every application.

use std::sync::Arc;

use axum::Router;
use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::header::{CONTENT_LENGTH, CONTENT_TYPE};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn, from_fn_with_state, map_response, map_response_with_state};
use axum::response::{IntoResponse as _, Response};
use raft_admin::http::Retry;
use raft_admin::server::{Access, Fence, Problem, Right};
use raft_core::Node;

use super::tuning::Tuning;
use crate::host::{IS_WRITE, Replicas};
use crate::replica::Replica;
use crate::service::{GroupOf, Parts, Permission, permission_by_method};

impl Replica {
    /// Adds the layers that a [`Service`](crate::Service) puts around its routes, for an HTTP server of your own. They
    /// check the permission, limit the body, reject requests to a removed node and writes to a [fenced](Replica::fence)
    /// one, honour `Prefer: wait`, turn errors into a [`Problem`], and add the headers `raft-epoch` and `raft-role`.
    /// Without `access`, anybody may use the routes.
    pub fn guard(&self, routes: Router, access: Option<Access>) -> Router {
        self.guard_with(routes, access, Arc::new(permission_by_method))
    }

    pub(super) fn guard_with(
        &self,
        routes: Router,
        access: Option<Access>,
        permission: Permission,
    ) -> Router {
        let fenced = (self.fence(), Arc::clone(&permission));
        let node = self.node().clone();
        let entry_bytes_max: EntryBytesMax = Arc::new(move || node.config().entry_bytes_max);
        routes
            .layer(from_fn(Retry::as_preferred))
            .layer(from_fn_with_state(fenced, refuse_writes_if_fenced))
            .layer(from_fn_with_state(self.clone(), refuse_if_removed))
            .layer(from_fn_with_state(entry_bytes_max, limit))
            .layer(from_fn_with_state((access, permission), check))
            .layer(map_response_with_state(self.clone(), complete))
    }
}

/// Returns the current size of the largest command, in bytes.
type EntryBytesMax = Arc<dyn Fn() -> usize + Send + Sync>;

/// As [`Replica::guard`], for a host. It deletes a removed replica, so no layer has to reject the requests to one.
pub(super) fn guard_host(
    mut routes: Router,
    (replicas, tuning): (&Replicas, Arc<Tuning>),
    access: Option<Access>,
    parts: &Parts,
) -> Router {
    let entry_bytes_max: EntryBytesMax = Arc::new(move || tuning.entry_bytes_max());
    routes = routes
        .layer(from_fn(Retry::as_preferred))
        .layer(from_fn_with_state(
            Arc::clone(&parts.permission),
            mark_writes,
        ));
    if let Some(group_of) = &parts.group_of {
        let state = (replicas.clone(), Arc::clone(group_of));
        routes = routes.layer(from_fn_with_state(state, to_replica));
    }
    routes
        .layer(from_fn_with_state(entry_bytes_max, limit))
        .layer(from_fn_with_state(
            (access, Arc::clone(&parts.permission)),
            check,
        ))
        .layer(map_response(Problem::complete))
}

/// Lets [`Replicas::get`] check the fence, because only the handler knows all groups that it uses.
async fn mark_writes(
    State(permission): State<Permission>,
    request: Request,
    next: Next,
) -> Response {
    let is_write = is_write(&permission, &request);
    IS_WRITE.scope(is_write, next.run(request)).await
}

/// Passes a request on if its group runs only on different hosts.
async fn to_replica(
    State((replicas, group_of)): State<(Replicas, GroupOf)>,
    request: Request,
    next: Next,
) -> Response {
    let Some(group) = group_of(&request) else {
        return next.run(request).await;
    };
    let answer = replicas.admin().forward(group, request, next).await;
    match replicas.host().node(group) {
        Some(node) if !answer.headers().contains_key(ROLE) => with_state_of(&node, answer),
        _ => answer,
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
async fn limit(
    State(entry_bytes_max): State<EntryBytesMax>,
    mut request: Request,
    next: Next,
) -> Response {
    // An encoding such as JSON makes a body larger than its command.
    let bytes_max = entry_bytes_max().max(BODY_BYTES_MIN) * 2;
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
    with_state_of(replica.node(), Problem::complete(answer).await)
}

fn with_state_of(node: &Node, mut answer: Response) -> Response {
    let headers = answer.headers_mut();
    headers.insert("raft-epoch", node.identity().epoch.get().into());
    let role = node.watch().borrow().role;
    headers.insert(ROLE, HeaderValue::from_static(role.as_str()));
    answer
}

/// Rejects writes on a node that a recovery has given up. Reads go on, since it may hold the only copy of some writes.
async fn refuse_writes_if_fenced(
    State((fence, permission)): State<(Fence, Permission)>,
    request: Request,
    next: Next,
) -> Result<Response, Problem> {
    if is_write(&permission, &request) {
        fence.check()?;
    }
    Ok(next.run(request).await)
}

fn is_write(permission: &Permission, request: &Request) -> bool {
    // Only its method tells whether a request that needs no permission writes.
    permission(request).or_else(|| permission_by_method(request)) > Some(Right::Read)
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

const ROLE: &str = "raft-role";
const BODY_BYTES_MIN: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use raft_admin::server::{AdminOptions, Tokens, router};
    use raft_core::{EntryMeta, MemoryStores, Network, TypedAdapter};
    use serde_json::json;
    use tower_service::Service as _;

    use super::*;
    use crate::replicated::{InMemory, Replicated};

    #[derive(serde::Serialize, serde::Deserialize)]
    struct Nothing;

    impl Replicated for Nothing {
        type Command = ();
        type Response = ();

        fn apply(&mut self, _: EntryMeta, (): ()) {}
    }

    async fn status(routes: &Router, (method, path): (&str, &str), body: String) -> u16 {
        let request = Request::builder().method(method).uri(path);
        let request = request.header("authorization", "Bearer secret");
        let request = request.header(CONTENT_TYPE, "application/json").body(body);
        let answer = routes.clone().call(request.unwrap()).await;
        answer.unwrap().status().as_u16()
    }

    #[tokio::test]
    async fn a_node_that_was_given_up_rejects_what_needs_the_write_permission() {
        let (stores, machine) = (
            MemoryStores::new().open(),
            TypedAdapter(InMemory::new(Nothing)),
        );
        let node = Node::builder(1, stores, Network::new().transport(1), machine);
        let replica = Replica::new(node.start().await.unwrap());
        let routes = Router::new().fallback(async || ());
        let by_method = replica.guard(routes.clone(), None);
        let needed = |request: &Request| match request.uri().path() {
            "/query" => Some(Right::Read),
            "/draw" => Some(Right::Write),
            _ => None,
        };
        let by_path = replica.guard_with(routes, None, Arc::new(needed));
        assert_eq!(status(&by_method, ("PUT", "/"), String::new()).await, 200);

        let operate = "secret".to_owned();
        let options = AdminOptions::new(Access::Tokens(Tokens {
            operate,
            ..Tokens::default()
        }));
        let admin = router(replica.node().clone(), options.fence(replica.fence()));
        let cluster = replica.node().identity().cluster.to_string();
        let news =
            json!({"from": 2, "cluster": cluster, "group": 0, "known": {}, "recovery_epoch": 7});
        assert_eq!(
            status(&admin, ("POST", "/nodes"), news.to_string()).await,
            200
        );
        let (began, mut looks) = (
            tokio::time::Instant::now(),
            tokio::time::interval(Duration::from_millis(20)),
        );
        while status(&by_method, ("PUT", "/"), String::new()).await != 503 {
            assert!(looks.tick().await < began + Duration::from_secs(60));
        }
        for (request, expected) in [
            (("POST", "/query"), 200),
            (("GET", "/draw"), 503),
            (("GET", "/public"), 200),
            (("POST", "/public"), 503),
        ] {
            assert_eq!(
                status(&by_path, request, String::new()).await,
                expected,
                "{request:?}"
            );
        }
    }
}
