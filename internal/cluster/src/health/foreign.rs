//! Separates the nodes of clusters that have the same name, but were bootstrapped separately: a
//! split brain.
//!
//! Nothing shows which cluster has the right data. Their terms, logs and recovery epochs are
//! unrelated, and either may be the larger one. So nothing here ranks them.

use std::collections::BTreeMap;

use crate::api::NodeView;

/// The bootstrap id of a node that answers. The last known id of a silent node may be that of a disk which has been replaced since.
pub(crate) fn cluster_of(node: &NodeView) -> Option<&str> {
    node.report.as_ref()?.bootstrap_id.as_deref()
}

/// The nodes that answer, by their bootstrap ids. `None` unless there are several.
pub(crate) fn clusters(nodes: &[NodeView]) -> Option<BTreeMap<&str, Vec<&NodeView>>> {
    let mut clusters = BTreeMap::<_, Vec<_>>::new();
    for node in nodes {
        if let Some(bootstrap_id) = cluster_of(node) {
            clusters.entry(bootstrap_id).or_default().push(node);
        }
    }

    (clusters.len() > 1).then_some(clusters)
}

/// The nodes from the perspective of the cluster `bootstrap_id`, for a question about `node`.
///
/// Nodes of other clusters count as silent at once, although the leader may have heard from their
/// former disks a moment ago. If `node` is one of them, its view is omitted, so that the cluster
/// knows it only if it is a member.
pub(super) fn seen_by(nodes: &[NodeView], bootstrap_id: &str, node: u64) -> Vec<NodeView> {
    let (own, foreign): (Vec<_>, Vec<_>) = nodes
        .iter()
        .cloned()
        .partition(|view| cluster_of(view).is_none_or(|found| found == bootstrap_id));

    let silent = foreign
        .into_iter()
        .filter(|view| view.id != node)
        .map(|view| NodeView {
            id: view.id,
            url: Some(view.url.unwrap_or_default()),
            ..NodeView::default()
        });
    own.into_iter().chain(silent).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::NodeReport;
    use crate::api::samples::{follower, leader, leader_with, views};
    use crate::health::{ClusterReport, HealthState};

    /// Each report comes with the bootstrap id of its node.
    fn survey(reports: &[(NodeReport, &str)]) -> ClusterReport {
        let identified = reports.iter().map(|(report, bootstrap_id)| NodeReport {
            bootstrap_id: Some((*bootstrap_id).to_owned()),
            ..report.clone()
        });
        ClusterReport::new(views(&Vec::from_iter(identified)))
    }

    /// Node 3, which leads a cluster of its own.
    fn alone(term: u64) -> NodeReport {
        let mut report = leader_with(&[]);
        report.id = 3;
        report.members[0].id = 3;
        report.voter_sets = vec![vec![3]];
        report.term = term;
        report
    }

    #[test]
    fn neither_of_two_clusters_wins_whatever_their_terms() {
        let mut first = leader([0, 9_000]);
        first.term = 5;

        for term in [2, 5, 9] {
            let cluster = survey(&[(first.clone(), "a"), (follower(2), "a"), (alone(term), "b")]);

            assert_eq!(cluster.health.state, HealthState::Unavailable);
            assert_eq!(cluster.newest(), None);
            let [trouble] = cluster.health.troubles.as_slice() else {
                panic!("{}", cluster.health);
            };
            assert!(
                trouble.contains("bootstrap id a on node 1, node 2; bootstrap id b on node 3"),
                "{trouble}"
            );
        }
    }

    #[test]
    fn two_clusters_are_found_although_their_nodes_have_the_same_ids() {
        let cluster = survey(&[
            (leader([0, 0]), "a"),
            (leader([0, 0]), "a"),
            (leader([0, 0]), "b"),
        ]);

        assert_eq!(cluster.health.state, HealthState::Unavailable);
        let bootstrap_ids = Vec::from_iter(cluster.nodes.iter().map(cluster_of));
        assert_eq!(bootstrap_ids, [Some("a"), Some("b")]);
    }

    #[test]
    fn a_silent_node_and_one_without_a_bootstrap_id_are_of_no_second_cluster() {
        let mut nodes = views(&[leader([0, 0]), follower(2), follower(3)]);
        nodes[2].report = None;
        nodes[2].bootstrap_id = Some("b".into());
        nodes[0].report.as_mut().unwrap().bootstrap_id = Some("a".into());

        assert_eq!(clusters(&nodes), None);
    }

    #[test]
    fn a_node_with_a_foreign_disk_can_be_stopped_and_no_node_that_either_cluster_needs() {
        let safe_to_stop = |third: NodeReport| {
            let cluster = survey(&[(leader([0, 0]), "a"), (follower(2), "a"), (third, "b")]);
            [1, 2, 3].map(|node| cluster.can_stop(node).safe)
        };

        assert_eq!(safe_to_stop(follower(3)), [false, false, true]);
        assert_eq!(safe_to_stop(alone(9)), [false, false, false]);
    }
}
