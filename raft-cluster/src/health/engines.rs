//! Finds members that apply commands with different engines, such as two versions of SQLite.
//!
//! A member that names no engine is not compared.

use std::collections::BTreeMap;

use super::advice::{Health, HealthState};
use super::cluster::ClusterReport;
use crate::api::HostReport;
use crate::printable;

/// Adds a difference between the nodes that answer to the health of their group.
pub fn compare_engines<'a>(
    report: ClusterReport,
    engine_of: impl Fn(u64) -> Option<&'a str>,
) -> ClusterReport {
    let engines = report
        .nodes
        .iter()
        .filter(|node| node.report.is_some())
        .filter_map(|node| Some((node.id, engine_of(node.id)?)));
    let Some(trouble) = difference("node", engines) else {
        return report;
    };

    with_trouble(report, trouble)
}

/// Adds a problem that degrades the group, but does not change the number of failures that it tolerates.
pub(super) fn with_trouble(mut report: ClusterReport, trouble: String) -> ClusterReport {
    report.health.troubles.push(trouble);
    if report.health.state == HealthState::Healthy {
        report.health = Health::new(
            HealthState::Degraded,
            report.health.tolerance,
            report.health.troubles,
        );
    }
    report
}

/// The difference between `all` hosts. It is listed once, with the first of them.
pub(super) fn of_engines(host: &HostReport, all: &[&HostReport]) -> Option<String> {
    if all.first()?.id != host.id {
        return None;
    }

    let engines = all
        .iter()
        .filter_map(|host| Some((host.id, host.engine.as_deref()?)));
    difference("host", engines)
}

fn difference<'a>(noun: &str, engines: impl Iterator<Item = (u64, &'a str)>) -> Option<String> {
    let mut members: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for (id, engine) in engines {
        members.entry(engine).or_default().push(id.to_string());
    }
    if members.len() < 2 {
        return None;
    }

    let each: Vec<String> = members
        .iter()
        .map(|(engine, ids)| {
            let plural = if ids.len() == 1 { "" } else { "s" };
            format!(
                "{} on {noun}{plural} {}",
                printable::line(engine),
                ids.join(", ")
            )
        })
        .collect();
    Some(format!(
        "the {noun}s run different engines ({}), so a command may have different results: run the same build on all of \
         them, and then use `verify`",
        each.join("; ")
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views};

    #[test]
    fn a_different_engine_degrades_a_group_and_an_unknown_one_does_not() {
        let health_with = |third: Option<&str>| {
            let report = ClusterReport::new(views(&[leader([0, 0]), follower(2), follower(3)]));
            compare_engines(
                report,
                |id| if id == 3 { third } else { Some("SQLite 3.1") },
            )
            .health
        };
        assert_eq!(health_with(None).state, HealthState::Healthy);
        assert_eq!(health_with(Some("SQLite 3.1")).state, HealthState::Healthy);

        let health = health_with(Some("SQLite 3.2"));
        assert_eq!((health.state, health.tolerance), (HealthState::Degraded, 1));
        assert!(health.troubles[0].contains("(SQLite 3.1 on nodes 1, 2; SQLite 3.2 on node 3)"));
    }

    #[test]
    fn a_difference_between_hosts_is_listed_once() {
        let hosts = [1, 2].map(|id| HostReport {
            id,
            engine: Some(format!("SQLite 3.{id}")),
            ..HostReport::default()
        });

        let [first, second] = hosts
            .each_ref()
            .map(|host| of_engines(host, &hosts.each_ref()));
        assert!(first.unwrap().contains("SQLite 3.2 on host 2"));
        assert_eq!(second, None);
    }
}
