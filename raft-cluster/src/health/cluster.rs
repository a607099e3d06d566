//! The reports of all nodes, and the health that follows from them.

use serde::{Deserialize, Serialize};

use super::advice::Health;
use super::verdict::StopVerdict;
use crate::api::{NodeReport, NodeView};
use crate::erased::sort_by_key;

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

    /// Whether the group keeps its quorum if this node is stopped now.
    pub fn can_stop(&self, node: u64) -> StopVerdict {
        StopVerdict::of(&self.nodes, node)
    }

    /// Puts the views of nodes together. If there are several of one node, the one with a report counts, and among
    /// those the one with the newest recovery epoch.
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
        let epoch = |view: &NodeView| view.report.as_ref().map(|report| report.recovery_epoch);
        for view in views.into_iter().chain(missing) {
            match nodes.iter_mut().find(|node| node.id == view.id) {
                Some(node) if epoch(&view) > epoch(node) => *node = view,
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
        sort_by_key(&mut nodes, |node| node.id);

        let health = Health::of(&nodes);
        Self { health, nodes }
    }
}
