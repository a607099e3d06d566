//! The HTTP API of one node. [`crate::api`] describes it.

use std::sync::Arc;

use axum::extract::{DefaultBodyLimit, Request, State};
use axum::http::{HeaderValue, StatusCode};
use axum::middleware::{Next, from_fn_with_state, map_response_with_state};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use bytes::Bytes;
use raft_admin::server::{Access, Problem, Right};
use raft_core::codec;
use raft_core::node::{Applied, ProposeOptions, ReadMode};
use raft_core::sessions::machine_command;

use super::service::{Service, WRITE_TIMEOUT, failed};
use super::{changes, reads};
use crate::api::{CommandAnswer, DigestReport, EPOCH, ROLE, split_commands};

impl Service {
    /// The API. Without `access`, anybody may use it.
    pub fn router(self: &Arc<Self>, access: Option<Access>) -> Router {
        let service = Arc::clone(self);
        Router::new()
            .route("/kv", get(reads::list).post(changes::change_all))
            .route(
                "/kv/{*key}",
                get(reads::get).put(changes::put).delete(changes::delete),
            )
            .route("/digest", get(digest))
            .route("/commands", post(propose))
            .layer(from_fn_with_state(Arc::clone(&service), refuse_if_removed))
            .layer(from_fn_with_state(Arc::clone(&service), limit))
            .layer(from_fn_with_state(access, check))
            .layer(map_response_with_state(Arc::clone(&service), complete))
            .with_state(service)
    }
}

/// Refuses a request without the right to read, or to make changes.
async fn check(State(access): State<Option<Access>>, request: Request, next: Next) -> Response {
    let right = match request.method().is_safe() {
        true => Right::Read,
        false => Right::Write,
    };
    match access.map_or(Ok(()), |access| access.check(right, &request)) {
        Ok(()) => next.run(request).await,
        Err(problem) => problem.into_response(),
    }
}

/// Limits the body of a request.
async fn limit(State(service): State<Arc<Service>>, mut request: Request, next: Next) -> Response {
    // The node refuses a larger entry, and says which setting to change.
    let bytes_max = service.node().config().entry_bytes_max.max(BODY_BYTES_MIN) * 2;
    DefaultBodyLimit::max(bytes_max).apply(&mut request);
    next.run(request).await
}

/// Adds the headers that every answer has.
async fn complete(State(service): State<Arc<Service>>, answer: Response) -> Response {
    let node = service.node();
    let mut answer = Problem::complete(answer).await;
    let headers = answer.headers_mut();
    headers.insert(EPOCH, node.identity().epoch.get().into());
    let role = node.watch().borrow().role;
    headers.insert(ROLE, HeaderValue::from_static(role.as_str()));
    answer
}

/// Refuses all requests if this node was removed from the cluster. Clients then ask another node at once.
async fn refuse_if_removed(
    State(service): State<Arc<Service>>,
    request: Request,
    next: Next,
) -> Response {
    let node = service.node();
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

/// Proposes commands as clients have encoded them.
async fn propose(State(service): State<Arc<Service>>, body: Bytes) -> Result<Vec<u8>, Problem> {
    let refused = |text: &str| Problem::new(StatusCode::BAD_REQUEST, "refused", &text);
    let commands = split_commands(body)
        .ok_or_else(|| refused("the request body is not a list of commands"))?;
    // In the log it would stop every node.
    if let Some(unknown) = commands.iter().find_map(|one| machine_command(one).err()) {
        return Err(refused(&format!("{unknown}: upgrade the servers")));
    }
    let options = ProposeOptions::new().forward().deadline(WRITE_TIMEOUT);
    let applied = service.node().propose_many_with(commands, options).await;
    let answers = applied.into_iter().map(|one| match one {
        Ok(Applied { id, response }) => Ok((id, response)),
        Err(error) => Err(error.into()),
    });
    let answers: Vec<CommandAnswer> = answers.collect();
    codec::encode("answers", &answers).map_err(|error| failed(&error))
}

async fn digest(State(service): State<Arc<Service>>) -> Result<Json<DigestReport>, Problem> {
    service.node().read_barrier(ReadMode::Linearizable).await?;
    let (id, state) = (service.node().id().get(), service.state.clone());
    let digest = tokio::task::spawn_blocking(move || {
        let state = state.read();
        DigestReport {
            id,
            applied: state.applied().index.get(),
            keys: state.len() as u64,
            digest: format!("{:032x}", state.digest()),
        }
    });
    digest.await.map(Json).map_err(|error| failed(&error))
}

const BODY_BYTES_MIN: usize = 1 << 20;
