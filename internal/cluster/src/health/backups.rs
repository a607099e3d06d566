//! Reports leaders that take no scheduled backups of their groups, on lone nodes and on hosts.

use super::group::Health;
use super::verdict::newest_report;
use crate::api::{Backups, NodeView};

/// Adds the problem with the leader's backups to the health of its group.
pub(super) fn add_backup_troubles(health: &mut Health, nodes: &[NodeView]) {
    let Some(leader) = newest_report(nodes).filter(|report| report.role == "leader") else {
        return;
    };
    let id = leader.id;
    let is_expected = nodes
        .iter()
        .filter_map(|node| node.backups)
        .any(|state| state != Backups::Unscheduled);

    let view = nodes.iter().find(|node| node.id == id);
    match view.and_then(|view| view.backups) {
        Some(Backups::Lacking) => health.degrade(lacking("node", id, "the group")),
        Some(Backups::Unscheduled) if is_expected => {
            // Only a warning: a rolling restart that adds `[backup]` waits for a healthy group
            // after each node, and reaches the leader last.
            let warning = format!("warning: {}", unscheduled("node", id, "the group"));
            health.troubles.push(warning);
        }
        Some(Backups::Unscheduled | Backups::Current) | None => {}
    }
}

/// The message for a failed or overdue backup. `noun` is "node" or "host".
pub(super) fn lacking(noun: &str, id: u64, groups: &str) -> String {
    format!(
        "{noun} {id} leads {groups} without a recent backup: read the reason in the {noun}'s log"
    )
}

pub(super) fn unscheduled(noun: &str, id: u64, groups: &str) -> String {
    format!(
        "{noun} {id} leads {groups} without scheduled backups: give it the `[backup]` section that other {noun}s have"
    )
}

#[cfg(test)]
mod tests {
    use crate::api::Backups::{Current, Lacking, Unscheduled};
    use crate::api::samples::{follower, leader, views};
    use crate::health::ClusterReport;
    use crate::health::HealthState::{Degraded, Healthy};

    #[test]
    fn only_what_the_leader_tells_about_its_backups_is_a_problem() {
        for (of_leader, of_others, state, lines) in [
            (Some(Lacking), None, Degraded, 1),
            (Some(Current), Some(Lacking), Healthy, 0),
            (Some(Unscheduled), Some(Current), Healthy, 1),
            (Some(Unscheduled), Some(Unscheduled), Healthy, 0),
            (None, Some(Current), Healthy, 0),
        ] {
            let mut nodes = views(&[leader([0, 0]), follower(2), follower(3)]);
            for node in &mut nodes {
                node.backups = if node.id == 1 { of_leader } else { of_others };
            }

            let health = ClusterReport::new(nodes).health;
            assert_eq!(
                (health.state, health.troubles.len()),
                (state, lines),
                "{of_leader:?}, {of_others:?}"
            );
        }
    }
}
