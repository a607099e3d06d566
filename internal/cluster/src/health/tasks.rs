//! Reports the nodes and hosts on which a background task has recently panicked.

use raft_base::printable;

use super::group::Health;
use crate::api::NodeView;

/// The event kind for a panic in a background task.
pub const TASK_PANICKED: &str = "task_panicked";

/// Adds the panics on the nodes that answer to the health of their group.
pub(super) fn add_task_panics(health: &mut Health, nodes: &[NodeView]) {
    for node in nodes.iter().filter(|node| node.report.is_some()) {
        if let Some(panic) = &node.task_panic {
            health.degrade(trouble("node", node.id, panic));
        }
    }
}

/// The message for one panic. `noun` is "node" or "host".
pub(super) fn trouble(noun: &str, id: u64, panic: &str) -> String {
    format!(
        "{noun} {id} has had to restart a background task ({}): read the {noun}'s log, and report the bug",
        printable::line(panic)
    )
}
