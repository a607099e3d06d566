//! Reports members that apply commands with different engines, such as two versions of SQLite,
//! because their states may diverge.
//!
//! A member that reports no engine is not compared.

use std::collections::BTreeMap;

use raft_base::printable;

use super::group::Health;
use crate::api::{HostReport, NodeView};

/// Degrades the group's health if the nodes that answer run different engines.
pub(super) fn compare_engines(health: &mut Health, nodes: &[NodeView]) {
    let engines = nodes
        .iter()
        .filter_map(|node| Some((node.id, node.report.as_ref()?.engine.as_deref()?)));
    if let Some(trouble) = difference("node", engines) {
        health.degrade(trouble);
    }
}

/// Describes the difference between the engines of `all` hosts. Returns `None` unless `host` is the
/// first of them, so that the problem is listed once.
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
    use crate::health::{ClusterReport, HealthState};

    #[test]
    fn a_different_engine_degrades_a_group_and_an_unknown_one_does_not() {
        let health_with = |third: Option<&str>| {
            let mut reports = [leader([0, 0]), follower(2), follower(3)];
            let engines = [Some("SQLite 3.1"), Some("SQLite 3.1"), third];
            for (report, engine) in reports.iter_mut().zip(engines) {
                report.engine = engine.map(str::to_owned);
            }
            ClusterReport::new(views(&reports)).health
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
