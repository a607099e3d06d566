//! Reports the state, the events and the settings of this node, and the state of the whole group.

use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::http::Uri;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::stream::poll_fn;
use raft_cluster::internal::previous_release::mark_clusters;
use serde::Serialize;

use super::forward::named_node;
use super::placement::HostedGroup;
use crate::actions::WithMessage;
use crate::actions::offers::{GroupKind, Offer, offers};
use crate::api::{NodeReport, NodeView, Problem, SettingReport, SettingsReport, now};
use crate::health::StopVerdict;
use crate::health::overview::Overview;
use crate::http::Streams;
use crate::server::events::RecentEvents;
use crate::server::history::{History, HistoryReport};
use crate::server::replica::ReplicaApi;
use crate::server::survey::{own_view, survey};

/// The response to `GET /cluster`.
#[derive(Serialize)]
pub(super) struct ClusterResponse {
    #[serde(flatten)]
    overview: Overview,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<HostedGroup>,
    actions: Vec<Offer>,
}

pub(super) async fn status(api: ReplicaApi) -> Result<Json<NodeReport>, Problem> {
    let report = api.report().await?;
    Ok(Json(NodeReport {
        unfit: !api.node.is_fit_to_serve(),
        ..report
    }))
}

pub(super) async fn history(api: ReplicaApi) -> Json<HistoryReport> {
    let none = History::default();
    Json(api.lone().map_or(&none, |it| &it.history).report())
}

pub(super) async fn settings(api: ReplicaApi) -> Json<SettingsReport> {
    let node = &api.node;
    let config = node.config();
    let values = serde_json::to_value(&config).unwrap_or_default();
    let settings = config.settings().into_iter().map(|setting| SettingReport {
        value: values.get(setting.name).cloned().unwrap_or_default(),
        name: setting.name.to_owned(),
        needs_restart: setting.needs_restart,
    });
    Json(SettingsReport {
        node: node.id().get(),
        settings: settings.collect(),
    })
}

pub(super) async fn events(
    api: ReplicaApi,
    streams: Streams,
) -> Result<impl IntoResponse, Problem> {
    let stream = streams.begin();
    let stream = stream.map_err(|error| Problem::unavailable(&error))?;
    let recent = match api.lone() {
        Some(admin) => Arc::clone(&admin.recent),
        None => RecentEvents::of(&api.node, Some(api.node.identity().group.get())),
    };
    let mut lines = recent.follow(stream);
    let lines = poll_fn(move |context| lines.poll_recv(context));
    let headers = [(CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(lines)))
}

/// Reports this node alone.
pub(super) async fn own(api: ReplicaApi) -> Json<NodeView> {
    // Read this before the report, so that the report shows the effect of any command that has
    // released its reservation.
    let reserved = api.reservations.contains(api.node.identity().group);
    let view = own_view(&api).await;
    Json(NodeView {
        reserved,
        now: Some(now()),
        ..view
    })
}

pub(super) async fn cluster(api: ReplicaApi) -> Json<ClusterResponse> {
    let mut report = survey(&api).await;
    mark_clusters(&mut report.nodes);

    let group = HostedGroup::of(&api).await;
    let kind = group.as_ref().map_or(GroupKind::Lone, HostedGroup::kind);
    Json(ClusterResponse {
        overview: Overview::new(&report),
        group,
        actions: offers(&report, kind),
    })
}

/// Tells whether the node that the query names is safe to stop, or else this one.
pub(super) async fn can_stop(
    api: ReplicaApi,
    uri: Uri,
) -> Result<Json<WithMessage<StopVerdict>>, Problem> {
    let node = named_node(&uri)?.unwrap_or(api.node.id());
    let result = survey(&api).await.can_stop(node.get());
    let message = result.to_string();
    Ok(Json(WithMessage { result, message }))
}
