//! The routes of the admin API, each with the permission that it needs.

mod backup;
mod changes;
mod forward;
mod page;
mod probes;
mod reports;

use axum::Router;
use axum::http::header::CONTENT_TYPE;
use axum::middleware::{from_fn, from_fn_with_state, map_response};
use axum::routing::{get, post};

use super::access::{Access, Right};
use super::metrics::prometheus;
use super::state::{Api, learn_server};
use super::tasks::announce;
use crate::api::Problem;
use crate::http::{Retry, without_entity_tags};

/// The OpenAPI 3.1 document of the admin API, as JSON. Its paths are relative to the place where the API is mounted.
pub const OPENAPI: &str = include_str!("openapi.json");

pub(super) fn all(api: Api, access: &Access) -> Router {
    let read = Router::new()
        .route("/status", get(reports::status))
        .route("/cluster", get(reports::cluster))
        .route("/can-stop", get(reports::can_stop))
        .route("/node", get(reports::own))
        .route("/events", get(reports::events))
        .route("/metrics", get(prometheus::metrics));
    let to_named = || from_fn_with_state(api.clone(), forward::to_named);
    let read_any = Router::new()
        .route("/history", get(reports::history))
        .route("/settings", get(reports::settings))
        .route_layer(to_named());
    let to_leader = || from_fn_with_state(api.clone(), forward::to_leader);
    let retried = Router::new()
        .route("/members", post(changes::members))
        .route("/transfer", post(changes::transfer))
        .route_layer(to_leader())
        .route("/backup", get(backup::backup))
        .route_layer(from_fn_with_state(api.clone(), forward::retry));
    let uploads = Router::new()
        .route("/restore", post(backup::restore))
        .route_layer(to_leader())
        .route_layer(from_fn_with_state(api.clone(), forward::await_leader));
    let of_leader = retried
        .merge(uploads)
        .route_layer(from_fn(Retry::as_preferred));
    let of_any = Router::new()
        .route("/snapshot", post(backup::snapshot))
        .route("/settings", post(changes::settings))
        .route_layer(to_named());
    let operate = Router::new()
        .route("/found", post(changes::found))
        .route("/nodes", post(announce::answer));
    let openapi = ([(CONTENT_TYPE, "application/json")], OPENAPI);
    let open = Router::new()
        .route("/openapi.json", get(openapi))
        .route("/healthz", get(probes::is_running))
        .route("/readyz", get(probes::is_ready));
    let guard = |routes, right| access.guard(without_entity_tags(routes), right);
    let read = guard(read.merge(read_any), Right::Read);
    let operate = guard(operate.merge(of_any).merge(of_leader), Right::Operate);
    let guarded = read.merge(operate).layer(map_response(Problem::complete));
    let all = guarded.merge(open).merge(page::routes());
    all.layer(from_fn_with_state(api.clone(), learn_server))
        .with_state(api)
}
