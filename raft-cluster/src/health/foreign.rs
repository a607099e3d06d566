//! Names the nodes whose data is of a different cluster with the same name. The leader only sees that they are silent.

use crate::api::{NodeReport, NodeView};

/// The beginning of such a node's obstacle. The released report types have no room for a field.
const FOREIGN: &str = "its disk is of a different cluster";

/// Gives an obstacle to each node whose bootstrap id differs from that of the node that knows most.
pub fn mark_foreign_disks<'a>(
    nodes: &mut [NodeView],
    bootstrap_id_of: impl Fn(u64) -> Option<&'a str>,
) {
    let bootstrap_id = |report: &NodeReport| bootstrap_id_of(report.id);
    let newest = nodes
        .iter()
        .flat_map(|it| &it.report)
        .max_by_key(|it| it.authority());
    let Some((node, expected)) = newest.and_then(|it| Some((it.id, bootstrap_id(it)?))) else {
        return;
    };

    for report in nodes.iter_mut().flat_map(|it| &mut it.report) {
        if let Some(found) = bootstrap_id(report).filter(|it| *it != expected) {
            report.obstacle = Some(crate::printable::line(&format!(
                "{FOREIGN} than that of node {node}, such as an earlier one with the same name (bootstrap id {found}, not \
                 {expected}): check which volumes are mounted"
            )));
        }
    }
}

/// The obstacle of a node that was marked.
pub(super) fn foreign_disk(report: &NodeReport) -> Option<&str> {
    report
        .obstacle
        .as_deref()
        .filter(|it| it.starts_with(FOREIGN))
}
