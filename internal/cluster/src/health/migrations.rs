//! Reports the databases whose migration has failed or was edited, with one line for each reason.

use std::collections::{BTreeMap, BTreeSet};

use raft_base::printable;

use super::group::Health;
use crate::api::migrations::LISTED_MAX;
use crate::api::{HostReport, MigrationFailure, NodeReport, NodeView};

/// Adds the failures of the nodes that answer to the health of their group.
pub(super) fn add_migration_failures(health: &mut Health, nodes: &[NodeView]) {
    for reason in distinct(nodes, |report| report.migration_failure.as_deref()) {
        health.degrade(trouble("the database", reason));
    }
}

/// Adds a warning for each edited migration of the nodes that answer.
pub(super) fn add_edited_migrations(health: &mut Health, nodes: &[NodeView]) {
    for migration in distinct(nodes, |report| report.edited_migration.as_deref()) {
        health.troubles.push(warning("the database", migration));
    }
}

/// The failures on all hosts.
pub(super) fn troubles(hosts: &[&HostReport]) -> Vec<String> {
    let failures = hosts.iter().flat_map(|host| &host.migration_failures);
    let mut troubles = lines(failures, trouble);
    troubles.extend(hosts.iter().copied().filter_map(fault_of_host));
    troubles
}

/// Describes a host whose program has failed to migrate every database that it has tried, with the
/// fix.
pub(super) fn fault_of_host(host: &HostReport) -> Option<String> {
    let reason = &host.migration_failures.first()?.reason;
    host.migrates_no_database.then(|| {
        format!(
            "host {} cannot migrate any database that it has tried ({}): upgrade no further host. Start the former program there, or \
             one with a corrected script. If only those databases are at fault, send that host a request for a different one",
            host.id,
            printable::line(reason)
        )
    })
}

/// The edited migrations on all hosts.
pub(super) fn warnings(hosts: &[&HostReport]) -> Vec<String> {
    lines(
        hosts.iter().flat_map(|host| &host.edited_migrations),
        warning,
    )
}

fn distinct(nodes: &[NodeView], reason_of: fn(&NodeReport) -> Option<&str>) -> BTreeSet<&str> {
    let reports = nodes.iter().flat_map(|node| &node.report);
    reports.filter_map(reason_of).collect()
}

fn lines<'a>(
    failures: impl Iterator<Item = &'a MigrationFailure>,
    line: fn(&str, &str) -> String,
) -> Vec<String> {
    let mut by_reason: BTreeMap<&str, Vec<&MigrationFailure>> = BTreeMap::new();
    for failure in failures {
        by_reason.entry(&failure.reason).or_default().push(failure);
    }

    by_reason
        .iter()
        .take(LISTED_MAX)
        .map(|(reason, failures)| line(&named_groups(failures), reason))
        .collect()
}

/// Names the affected groups. Several hosts count the same group, so the total is exact only if all
/// ids are listed.
fn named_groups(failures: &[&MigrationFailure]) -> String {
    let ids: BTreeSet<&u64> = failures
        .iter()
        .flat_map(|failure| &failure.first_groups)
        .collect();
    let count = failures
        .iter()
        .map(|failure| failure.groups)
        .fold(ids.len(), usize::max);

    let listed: Vec<String> = ids
        .into_iter()
        .take(LISTED_MAX)
        .map(u64::to_string)
        .collect();
    let listed = listed.join(", ");
    match count {
        1 => format!("group {listed}"),
        2..=LISTED_MAX => format!("groups {listed}"),
        _ => format!("at least {count} groups, such as {listed}"),
    }
}

fn trouble(subject: &str, reason: &str) -> String {
    format!(
        "commands and queries are rejected by {subject} ({}): correct the rows or the script, and send a request to try again",
        printable::line(reason)
    )
}

fn warning(subject: &str, migration: &str) -> String {
    format!(
        "warning: {} was edited after {subject} had applied it, and does not run again: if the edit matters there, add a migration",
        printable::line(migration)
    )
}

#[cfg(test)]
mod tests {
    use raft_core::id::GroupId;

    use super::*;
    use crate::api::migrations::MigrationFailures;

    #[test]
    fn each_reason_is_one_bounded_line_for_all_hosts() {
        let hosts = [1, 2].map(|id| {
            let failures = MigrationFailures::default();
            failures.set(GroupId::new(id), Some("few\n".into()));
            for group in 10..110 {
                failures.set(GroupId::new(group), Some("many".into()));
            }

            HostReport {
                migration_failures: failures.report(),
                ..HostReport::default()
            }
        });

        let [few, many] = <[String; 2]>::try_from(troubles(&hosts.each_ref())).unwrap();
        assert!(few.contains("by groups 1, 2 (few\\n)"), "{few}");
        assert!(
            many.contains("at least 100 groups, such as 10, 11, 12, 13, 14, 15, 16, 17 (many)"),
            "{many}"
        );
    }
}
