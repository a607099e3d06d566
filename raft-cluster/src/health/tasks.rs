//! Reports the nodes and hosts on which a background task has lately panicked.

use super::cluster::ClusterReport;
use super::engines::with_trouble;
use crate::printable;

/// The kind of the event that tells of such a panic.
pub const TASK_PANICKED: &str = "task_panicked";

/// Adds the panics on the nodes that answer to the health of their group.
pub fn add_task_panics<'a>(
    report: ClusterReport,
    panic_of: impl Fn(u64) -> Option<&'a str>,
) -> ClusterReport {
    let troubles: Vec<String> = report
        .nodes
        .iter()
        .filter(|node| node.report.is_some())
        .filter_map(|node| Some(trouble("node", node.id, panic_of(node.id)?)))
        .collect();
    troubles.into_iter().fold(report, with_trouble)
}

/// `noun` is "node" or "host".
pub(super) fn trouble(noun: &str, id: u64, panic: &str) -> String {
    format!(
        "{noun} {id} has had to restart a background task ({}): read the {noun}'s log, and report the bug",
        printable::line(panic)
    )
}
