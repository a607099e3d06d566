//! The reports of all nodes, and the health that follows from them.

use serde::{Deserialize, Serialize};

use super::group::Health;
use crate::api::{NodeReport, NodeView};

/// The group, as far as its nodes answer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterReport {
    /// The health of the group.
    pub health: Health,
    /// All members, and the nodes that may become members, by id.
    pub nodes: Vec<NodeView>,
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
            error: Some("this node has not announced the URL of its admin API".into()),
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
