//! Describes split brains: two clusters with one name, and two groups with one id or name.

use std::collections::{BTreeMap, BTreeSet};

use raft_base::printable;

use super::foreign::clusters;
use crate::api::directory::DirectoryReport;
use crate::api::{HostReport, HostView, NodeView};

/// Describes the split brain and its fix, if the nodes that answer belong to several clusters.
pub fn two_clusters(nodes: &[NodeView]) -> Option<String> {
    // Name each node's URL too, because both clusters may have the same node ids.
    let name = |node: &&NodeView| match &node.url {
        Some(url) => format!("node {} ({})", node.id, printable::line(url)),
        None => format!("node {}", node.id),
    };
    let sides: Vec<String> = clusters(nodes)?
        .iter()
        .map(|(bootstrap_id, members)| {
            let members = Vec::from_iter(members.iter().map(name)).join(", ");
            format!("bootstrap id {bootstrap_id} on {members}")
        })
        .collect();

    let remedy = match nodes.iter().find_map(|node| node.group) {
        Some(group) => format!(
            "discard each replica of the other (raftctl discard-group {group} --host ID, with --accept-loss if the other has \
             a leader). The hosts keep copies"
        ),
        None => "stop all nodes of the other. Then move their data directories aside, with any database outside them, and start \
                 them. One whose `peers` lists only itself needs `join`. Keep the old data"
            .to_owned(),
    };
    Some(format!(
        "the nodes are of different clusters, which were bootstrapped separately ({}): check that these are the nodes and the \
         volumes that you mean. If so, decide which cluster has the data that you need, and {remedy}, because both clusters may \
         have acknowledged writes (docs/reference/rare-failures.md#two-clusters-of-one-name)",
        sides.join("; ")
    ))
}

/// The id of a host's cluster directory, whether or not that is ready.
pub(super) fn held_directory(host: &HostReport) -> Option<u64> {
    host.directory.or(host.unready_directory)
}

/// The problem and its remedy, if these hosts have different cluster directories, or one of them knows of a second.
pub fn second_cluster(hosts: &[HostView]) -> Option<String> {
    let reports = || hosts.iter().flat_map(|host| &host.report);
    if let Some(told) = reports().find_map(|it| it.second_cluster.as_deref()) {
        return Some(printable::line(told));
    }

    // A directory that is not ready may be about to merge into a different one. It counts only if
    // the operator has named both a stranger (a host of a different cluster, see `strangers`) and
    // the host that found it.
    let mut counted = Vec::from_iter(reports().filter(|report| report.directory.is_some()));
    for finder in hosts {
        let is_found = |id| finder.strangers.iter().any(|stranger| stranger.id == id);
        for stranger in reports().filter(|report| is_found(report.id)) {
            counted.push(stranger);
            counted.extend(&finder.report);
        }
    }

    let mut by_directory = BTreeMap::<u64, BTreeSet<u64>>::new();
    for report in counted {
        if let Some(directory) = held_directory(report) {
            by_directory.entry(directory).or_default().insert(report.id);
        }
    }

    let clusters = Vec::from_iter(by_directory.values().rev().map(listed));
    (clusters.len() > 1).then(|| {
        format!(
            "there are several cluster directories, on hosts {}: check --nodes. If these hosts are meant to be one cluster, stop \
             those of the wrong one, correct their `join` or `[peers]`, and move their data directories aside",
            clusters.join(" and on hosts ")
        )
    })
}

/// The advice for the groups that the directory reports as conflicts.
pub(super) fn remedy_for_groups(directory: &DirectoryReport) -> String {
    if directory.rival_hosts.is_empty() {
        return "these have lost their name to the other group. `destroy-group --superseded --dry-run` lists their ids. Save \
                any data that you need with `backup FOLDER --groups IDS`, and use `destroy-group --superseded`"
            .to_owned();
    }
    format!(
        "the wrong replicas are on host {}, where `groups --host ID` marks them. Set them aside with `discard-group --rivals --host ID`",
        listed(&directory.rival_hosts)
    )
}

fn listed(hosts: &BTreeSet<u64>) -> String {
    Vec::from_iter(hosts.iter().map(u64::to_string)).join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::HostReport;
    use crate::health::hosts::HostsReport;

    #[test]
    fn two_ready_directories_fail_the_status_although_their_hosts_share_an_id() {
        let host = |id, directory| HostView {
            id,
            report: Some(HostReport {
                id,
                directory,
                ..HostReport::default()
            }),
            ..HostView::default()
        };
        let mut hosts = vec![host(1, Some(9)), host(2, Some(9)), host(3, None)];
        assert_eq!(second_cluster(&hosts), None);

        hosts.push(host(1, Some(8)));
        let health = HostsReport::new(hosts, None).health;
        assert!(!health.is_available());
        assert!(
            health.troubles[0].contains("on hosts 1, 2 and on hosts 1:"),
            "{health}"
        );
    }
}
