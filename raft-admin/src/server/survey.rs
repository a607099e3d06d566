//! Collects the reports of all nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;

use super::directory::Location;
use super::state::Shared;
use crate::api::NodeView;
use crate::health::ClusterReport;

/// The time that each node has to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

pub(super) async fn own_view(api: &Shared) -> NodeView {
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
pub(super) async fn survey(api: &Shared) -> ClusterReport {
    let own = own_view(api).await;
    let members = own.report.iter().flat_map(|report| &report.members);
    let mut ids: BTreeSet<u64> = members.map(|member| member.id).collect();
    ids.extend(api.directory.nodes());
    ids.remove(&own.id);
    let others = join_all(ids.into_iter().map(|id| view_of(api, id))).await;
    let nodes = others.into_iter().chain([own]).collect();
    ClusterReport::new(nodes)
}

async fn view_of(api: &Shared, id: u64) -> NodeView {
    let url = api.directory.url(id);
    let asked = match &url {
        Some(url) => {
            let node = Location::from(url.clone());
            api.ask_for_view(id, &node, ANSWER_WITHIN).await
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
