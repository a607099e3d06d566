//! Reports the leaders whose groups get no scheduled backups, on lone nodes as on hosts.

use serde::{Deserialize, Serialize};

use super::cluster::ClusterReport;
use super::engines::with_trouble;

/// The state of a lone node's backup schedule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
#[non_exhaustive]
pub enum Backups {
    /// The node has no schedule.
    Unscheduled,
    /// Its last backup has failed, or the next one is overdue.
    Lacking,
    /// It has a schedule, and no problem is known. This includes the states that later releases add.
    #[serde(other)]
    Current,
}

/// Adds the problem with the leader's backups to the health of its group. `state_of` is `None` for a node that does not tell.
pub fn add_backup_troubles(
    mut report: ClusterReport,
    state_of: impl Fn(u64) -> Option<Backups>,
) -> ClusterReport {
    let Some(id) = report.leader().map(|leader| leader.id) else {
        return report;
    };
    let is_expected = report
        .nodes
        .iter()
        .filter_map(|node| state_of(node.id))
        .any(|state| state != Backups::Unscheduled);

    match state_of(id) {
        Some(Backups::Lacking) => with_trouble(report, lacking("node", id, "the group")),
        Some(Backups::Unscheduled) if is_expected => {
            // The rollout of the section waits for a healthy group after each restart, and comes to the leader last.
            let warning = format!("warning: {}", unscheduled("node", id, "the group"));
            report.health.troubles.push(warning);
            report
        }
        Some(Backups::Unscheduled | Backups::Current) | None => report,
    }
}

/// `noun` is "node" or "host".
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
    use super::Backups::{Current, Lacking, Unscheduled};
    use super::*;
    use crate::api::samples::{follower, leader, views};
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
            let report = ClusterReport::new(views(&[leader([0, 0]), follower(2), follower(3)]));
            let state_of = |id| if id == 1 { of_leader } else { of_others };

            let health = add_backup_troubles(report, state_of).health;
            assert_eq!(
                (health.state, health.troubles.len()),
                (state, lines),
                "{of_leader:?}, {of_others:?}"
            );
        }
    }
}
