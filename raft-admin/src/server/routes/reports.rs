//! Reports the state, the events and the settings of this node, and the state of the whole group.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::body::Body;
use axum::extract::State;
use axum::http::Method;
use axum::http::header::CONTENT_TYPE;
use axum::response::IntoResponse;
use futures_util::future::join_all;
use futures_util::stream::poll_fn;
use raft_core::node::Node;

use crate::api::{NodeReport, NodeView, Problem, SettingReport, SettingsReport};
use crate::health::ClusterReport;
use crate::http::Streams;
use crate::server::directory::Location;
use crate::server::state::{Api, Shared};

/// The time that each node has to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

pub(super) async fn status(State(api): State<Api>) -> Result<Json<NodeReport>, Problem> {
    Ok(Json(api.report().await?))
}

pub(super) async fn settings(State(node): State<Node>) -> Json<SettingsReport> {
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
    State(api): State<Api>,
    streams: Streams,
) -> Result<impl IntoResponse, Problem> {
    let stream = streams.begin();
    let stream = stream.map_err(|error| Problem::unavailable(&error))?;
    let mut lines = api.recent.follow(stream);
    let lines = poll_fn(move |context| lines.poll_recv(context));
    let headers = [(CONTENT_TYPE, "application/x-ndjson")];
    Ok((headers, Body::from_stream(lines)))
}

/// Reports this node alone.
pub(super) async fn own(State(api): State<Api>) -> Json<NodeView> {
    Json(own_view(&api).await)
}

async fn own_view(api: &Shared) -> NodeView {
    let id = api.node.id().get();
    let (report, error) = match api.report().await {
        Ok(report) => (Some(report), None),
        Err(reason) => (None, Some(format!("the node has stopped: {reason}"))),
    };
    NodeView {
        id,
        address: api.node.local_address().unwrap_or_default().to_owned(),
        url: api.directory.url(id),
        report,
        error,
        events: api.recent.all(),
    }
}

/// Asks all nodes at the same time.
pub(super) async fn cluster(State(api): State<Api>) -> Json<ClusterReport> {
    let own = own_view(&api).await;
    let members = own.report.iter().flat_map(|report| &report.members);
    let mut ids: BTreeSet<u64> = members.map(|member| member.id).collect();
    ids.extend(api.directory.nodes());
    ids.remove(&own.id);
    let others = join_all(ids.into_iter().map(|id| view_of(&api, id))).await;
    let nodes = others.into_iter().chain([own]).collect();
    Json(ClusterReport::new(nodes))
}

async fn view_of(api: &Shared, id: u64) -> NodeView {
    let url = api.directory.url(id);
    let asked = match &url {
        Some(url) => {
            let node = Location::from(url.clone());
            api.ask::<NodeView>(&node, (Method::GET, "/node"), &(), ANSWER_WITHIN)
                .await
        }
        None => Err("this node has not announced the URL of its admin API".into()),
    };
    match asked {
        Ok(view) if view.id == id => view,
        Ok(view) => NodeView {
            error: Some(format!("node {} answers at its URL", view.id)),
            id,
            url,
            ..NodeView::default()
        },
        Err(error) => NodeView {
            error: Some(error),
            id,
            url,
            ..NodeView::default()
        },
    }
}
