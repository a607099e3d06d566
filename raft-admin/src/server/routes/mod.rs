//! The routes of the admin API, each with the permission that it needs.

mod backup;
mod can_stop_host;
mod changes;
mod copies;
mod directory;
mod filter;
mod forward;
mod groups;
mod host;
mod loss;
mod one_cluster;
mod openapi;
mod order;
mod page;
mod parameters;
mod placement;
mod probes;
mod relay;
mod reports;
mod restore_preview;
mod restores;
mod search;
mod to_replica;
mod untyped;
mod verify;

use std::sync::Arc;

use axum::http::header::CONTENT_TYPE;
use axum::routing::MethodRouter;
use axum::{Extension, Router};
use raft_http::access::{Access, Right};

use self::untyped::{get, middleware, middleware_with, post};
use super::endpoint::{Endpoint, admit_older_node, learn_server};
use super::host_state::HostApi;
use super::metrics::prometheus;
use super::replica::{Addressed, ReplicaApi};
use super::tasks::announce;
use crate::api::Problem;
use crate::http::{Retry, without_entity_tags};

pub(super) use copies::expire_copies;
pub use openapi::OPENAPI;
pub(super) use to_replica::{ReplicaFinder, name_leader, open_envelope};

pub(super) fn of_node(api: ReplicaApi, access: &Access) -> Router {
    let endpoint = Arc::clone(&api.endpoint);
    of_group(&endpoint, access, post(announce::answer))
        .layer(Extension::<Addressed>(Ok(api)))
        .layer(middleware_with(endpoint, learn_server))
}

pub(super) fn of_host(api: HostApi, access: &Access) -> Router {
    let endpoint = Arc::clone(&api.endpoint);
    let to_named = || middleware_with(Arc::clone(&endpoint), forward::to_named_host);

    let read = Router::new()
        .route("/host", get(host::status))
        .route("/groups", get(groups::list))
        .route("/copies", get(copies::list))
        .route("/history", get(host::history))
        .route("/usage", get(host::usage))
        .route("/metrics", get(prometheus::metrics_of_host))
        .route_layer(to_named())
        .merge(directory::read())
        .merge(restores::read())
        .route("/hosts", get(host::all))
        .route("/can-stop", get(can_stop_host::can_stop))
        .route("/search", get(search::search));

    let operate = Router::new()
        .route("/drain", post(host::drain))
        .route("/resume", post(host::resume))
        .route("/rebalance", post(host::rebalance))
        .route("/groups", post(groups::create))
        .route("/groups/{group}/restart", post(groups::restart))
        .route("/groups/{group}/destroy", post(groups::destroy))
        .route("/groups/{group}/discard", post(groups::discard))
        .route("/groups/{group}/bring-back", post(copies::bring_back))
        .route("/groups/{group}/drop-copy", post(copies::drop_copy))
        .route_layer(to_named())
        .merge(directory::operate())
        .merge(restores::operate())
        .route("/hosts/rebalance", post(host::rebalance_all))
        .route("/nodes", post(announce::answer_as_host));

    let open = Router::new()
        .route("/openapi.json", get(openapi::of_host))
        .route("/healthz", get(host::is_running))
        .route("/readyz", get(host::is_ready))
        .merge(page::routes(page::OF_HOST));

    let announced = post(announce::answer_as_host).with_state(Arc::clone(&api));
    let of_group = of_group(&endpoint, access, announced)
        .layer(middleware_with(Arc::clone(&api), groups::find_replica));

    (guarded(&endpoint, access, read, operate).merge(open))
        .with_state(Arc::clone(&api))
        .nest("/groups/{group}", of_group)
        .layer(middleware_with(api, relay::note_destination))
        .layer(middleware_with(endpoint, learn_server))
}

/// Adds the admin API's middleware to a service's further guarded routes, so that it recognizes
/// their clients in the same way.
pub(super) fn added_to_host(api: &HostApi, guarded: Router) -> Router {
    guarded
        .route_layer(middleware_with(Arc::clone(&api.endpoint), admit_older_node))
        .route_layer(middleware_with(Arc::clone(&api.endpoint), learn_server))
}

/// The routes of one group, for requests that are [`Addressed`] to a replica. `announced` answers an announcement.
fn of_group(endpoint: &Arc<Endpoint>, access: &Access, announced: MethodRouter) -> Router {
    let read = Router::new()
        .route("/cluster", get(reports::cluster))
        .route("/can-stop", get(reports::can_stop))
        .route("/node", get(reports::own))
        .route("/events", get(reports::events));

    let to_named = || middleware_with((), forward::to_named);
    let read_any = Router::new()
        .route("/status", get(reports::status))
        .route("/metrics", get(prometheus::metrics))
        .route("/history", get(reports::history))
        .route("/settings", get(reports::settings))
        .route_layer(to_named());

    let to_leader = || middleware_with((), forward::to_leader);
    let retried = Router::new()
        .route("/members", post(changes::members))
        .route("/transfer", post(changes::transfer))
        .route("/verify", post(verify::verify))
        .route("/dismiss-healings", post(verify::dismiss_healings))
        .route("/check-restore", post(backup::check_restore))
        .route_layer(to_leader())
        .route("/backup", get(backup::backup))
        .route_layer(middleware_with((), forward::retry));
    let uploads = Router::new()
        .route("/restore", post(backup::restore))
        .route_layer(to_leader())
        .route_layer(middleware_with((), forward::await_leader));
    let of_leader = retried
        .merge(uploads)
        .route_layer(middleware_with((), one_cluster::require))
        .route_layer(middleware(Retry::as_preferred));

    let of_any = Router::new()
        .route("/snapshot", post(backup::snapshot))
        .route("/settings", post(changes::settings))
        .route_layer(to_named());
    let operate = Router::new()
        .route("/found", post(changes::bootstrap))
        .route("/preview-restore", post(restore_preview::preview))
        .route("/nodes", announced);

    let openapi = ([(CONTENT_TYPE, "application/json")], OPENAPI);
    let open = Router::new()
        .route("/openapi.json", get(openapi))
        .route("/healthz", get(probes::is_running))
        .route("/readyz", get(probes::is_ready));

    let operate = operate.merge(of_any).merge(of_leader);
    let guarded = guarded(endpoint, access, read.merge(read_any), operate);
    guarded.merge(open).merge(page::routes(page::OF_GROUP))
}

fn guarded<S>(
    endpoint: &Arc<Endpoint>,
    access: &Access,
    read: Router<S>,
    operate: Router<S>,
) -> Router<S>
where
    S: Clone + Send + Sync + 'static,
{
    let guard = |routes, right| access.guard(without_entity_tags(routes), right);
    let read = read.route_layer(middleware(relay::to_destination));
    let operate = operate
        .route_layer(middleware(relay::to_destination))
        .route_layer(middleware(parameters::reject_unused));
    let operate = guard(operate, Right::Operate)
        .route_layer(middleware_with(Arc::clone(endpoint), admit_older_node));
    let both = guard(read, Right::Read).merge(operate);
    both.layer(middleware(async |request, next| {
        Problem::complete(next.run(request).await).await
    }))
}
