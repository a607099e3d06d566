//! Combines the views of a group's nodes into the one report that `raftctl status` and the web UI
//! show.

use raft_base::erased::sort_by_key;
use serde::{Deserialize, Serialize};

use super::backups::add_backup_troubles;
use super::engines::compare_engines;
use super::foreign::{cluster_of, clusters};
use super::group::Health;
use super::migrations::{add_edited_migrations, add_migration_failures};
use super::strangers;
use super::tasks::add_task_panics;
use super::verdict::{StopVerdict, newest_report};
use crate::api::{NodeReport, NodeView};

/// The views of a group's nodes, and the health that follows from them.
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

    /// The report with the most current view of the group. `None` if no node answers, or if the
    /// nodes belong to separately bootstrapped clusters.
    pub fn newest(&self) -> Option<&NodeReport> {
        newest_report(&self.nodes)
    }

    /// Whether the group keeps its quorum if this node is stopped now.
    pub fn can_stop(&self, node: u64) -> StopVerdict {
        StopVerdict::of(&self.nodes, node)
    }

    /// Merges the views of nodes. Among several views of one node, it prefers one with a report,
    /// and then the highest recovery epoch. Nodes of different clusters stay separate, even if they
    /// have the same id.
    pub fn new(views: Vec<NodeView>) -> Self {
        let members = newest_report(&views)
            .map(|report| report.members.clone())
            .unwrap_or_default();

        let warnings = strangers::warnings("node", views.iter().flat_map(|view| &view.strangers));

        let mut nodes: Vec<NodeView> = Vec::new();
        let missing = members.iter().map(|member| NodeView {
            id: member.id,
            error: Some("this node has not announced the URL of its admin API".into()),
            ..NodeView::default()
        });
        let is_split = clusters(&views).is_some();
        let rank = |view: &NodeView| {
            let epoch = view.report.as_ref().map(|report| report.recovery_epoch);
            // Prefer a view that has the version, because not every node remembers that of an
            // unreachable node.
            (
                is_split && cluster_of(view).is_some(),
                epoch,
                view.version.is_some(),
            )
        };
        for view in views.into_iter().chain(missing) {
            match nodes.iter_mut().find(|node| is_same_node(node, &view)) {
                Some(node) if rank(&view) > rank(node) => *node = view,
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
        if clusters(&nodes).is_none() {
            nodes.retain(|node| node.report.is_some() || is_member(node));
        }
        sort_by_key(&mut nodes, |node| node.id);

        let mut health = Health::of(&nodes);
        compare_engines(&mut health, &nodes);
        add_migration_failures(&mut health, &nodes);
        add_backup_troubles(&mut health, &nodes);
        add_task_panics(&mut health, &nodes);
        add_edited_migrations(&mut health, &nodes);
        // These warnings are about strangers: nodes of a different cluster with the same name (see
        // `strangers`). If the operator has asked one directly, it is already reported as a second
        // cluster.
        if !is_split {
            health.troubles.extend(warnings);
        }
        Self { health, nodes }
    }
}

fn is_same_node(first: &NodeView, second: &NodeView) -> bool {
    let bootstrap_ids = cluster_of(first).zip(cluster_of(second));
    first.id == second.id && bootstrap_ids.is_none_or(|(own, other)| own == other)
}
