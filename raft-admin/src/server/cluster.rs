//! All nodes of the group in one answer.

use std::collections::BTreeSet;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use axum::http::Method;
use futures_util::future::join_all;
use serde::{Deserialize, Serialize};

use super::events::EventReport;
use super::location::Location;
use super::state::{Api, Shared};
use super::status::NodeReport;
use crate::health::Health;

/// The group, as far as its nodes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReport {
    /// The health of the group.
    pub health: Health,
    /// All members, and the nodes that may become members, by id.
    pub nodes: Vec<NodeView>,
}

/// One node of the group.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeView {
    /// The node.
    pub id: u64,
    /// The address where the other nodes reach it. Empty if it is not known.
    pub address: String,
    /// The URL of its admin API. `None` if it has told none.
    pub url: Option<String>,
    /// The state of the node. `None` if it does not answer.
    pub report: Option<NodeReport>,
    /// The reason why there is no report.
    pub error: Option<String>,
    /// The node's last events, the latest last.
    pub events: Vec<EventReport>,
}

/// The time that each node has to answer.
pub(super) const ANSWER_WITHIN: Duration = Duration::from_millis(1_500);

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
        None => Err("this node has not told the URL of its admin API".into()),
    };
    match asked {
        Ok(view) if view.id == id => view,
        Ok(view) => NodeView {
            error: Some(format!("node {} answers in its place", view.id)),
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

impl ClusterReport {
    /// The report of the leader, if it has answered.
    pub fn leader(&self) -> Option<&NodeReport> {
        let newest = self.newest()?;
        (newest.role == "leader").then_some(newest)
    }

    /// The report of the node that knows most about the group.
    pub fn newest(&self) -> Option<&NodeReport> {
        let reports = self.nodes.iter().filter_map(|node| node.report.as_ref());
        reports.max_by_key(|report| report.authority())
    }

    /// Puts the views of nodes together. If there are several of one node, the one with a report counts.
    pub fn new(views: Vec<NodeView>) -> Self {
        let reports: Vec<NodeReport> = views
            .iter()
            .filter_map(|view| view.report.clone())
            .collect();
        let newest = reports.iter().max_by_key(|report| report.authority());
        let members = newest
            .map(|report| report.members.as_slice())
            .unwrap_or_default();
        let mut nodes: Vec<NodeView> = Vec::new();
        let missing = members.iter().map(|member| NodeView {
            id: member.id,
            error: Some("this node has not told the URL of its admin API".into()),
            ..NodeView::default()
        });
        for view in views.into_iter().chain(missing) {
            match nodes.iter_mut().find(|node| node.id == view.id) {
                Some(node) if node.report.is_none() && view.report.is_some() => *node = view,
                Some(_) => {}
                None => nodes.push(view),
            }
        }
        for node in &mut nodes {
            if let Some(member) = members.iter().find(|member| member.id == node.id) {
                node.address.clone_from(&member.address);
            }
        }
        // A node that was removed and stopped is no longer of interest.
        let is_member = |node: &NodeView| members.iter().any(|member| member.id == node.id);
        nodes.retain(|node| node.report.is_some() || is_member(node));
        nodes.sort_by_key(|node| node.id);
        let health = Health::of(&nodes);
        Self { health, nodes }
    }
}
