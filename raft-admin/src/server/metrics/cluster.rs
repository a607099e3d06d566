//! The metrics of the whole cluster, from this host's copy of the directory.

use super::catalog::{Metric, Value, flag, gauge, metric, number};
use crate::api::name;
use crate::cluster::{DirectoryReport, DirectoryState, HostState};
use crate::health::has_unclear_zones;

/// A host without a directory only says that it is not ready.
pub(super) fn measure(report: &DirectoryReport) -> Vec<Metric> {
    let is_ready = gauge(
        "raft_cluster_directory_is_ready",
        "Whether groups can be created by name, and moved.",
        flag(report.state == DirectoryState::Ready),
    );
    if report.state == DirectoryState::Absent {
        return vec![is_ready];
    }

    let count = |count: usize| number(count as u64);
    let states = [
        HostState::Joining,
        HostState::Active,
        HostState::Leaving,
        HostState::Retired,
    ];
    let hosts = states.map(|state| {
        let hosts = report.hosts.iter().filter(|host| host.state == state);
        (
            vec![("state", name(state))],
            Value::Gauge(count(hosts.count())),
        )
    });

    let zones = report.zones.iter().map(|zone| {
        (
            vec![("zone", zone.name.clone())],
            Value::Gauge(count(zone.at_risk.count)),
        )
    });
    let silent = report.hosts.iter().filter(|host| host.is_silent);
    let waiting = report.waits.iter().map(|wait| wait.groups);

    vec![
        is_ready,
        gauge(
            "raft_cluster_zones_are_unclear",
            "Whether a host lacks a zone while others have one, or a zone has several spellings.",
            flag(has_unclear_zones(&report.hosts)),
        ),
        metric(
            "raft_cluster_hosts",
            "The hosts in each state.",
            hosts.into(),
        ),
        gauge(
            "raft_cluster_hosts_silent",
            "Hosts that are not retired, and with which this host has no link.",
            count(silent.count()),
        ),
        gauge(
            "raft_cluster_groups",
            "The groups that exist.",
            count(report.groups),
        ),
        gauge(
            "raft_cluster_groups_creating",
            "Groups that are being created.",
            count(report.creating.count),
        ),
        gauge(
            "raft_cluster_groups_unreachable",
            "Groups in which too many voters are silent or lack their replica.",
            count(report.unreachable.count),
        ),
        gauge(
            "raft_cluster_groups_under_replicated",
            "Groups with a quorum, and fewer working voters than they should have.",
            count(report.under_replicated.count),
        ),
        gauge(
            "raft_cluster_groups_in_conflict",
            "Groups whose id or name a different group has too.",
            count(report.conflicts.count),
        ),
        metric(
            "raft_cluster_groups_needing_zone",
            "Groups that would lose their quorum with a zone.",
            zones.collect(),
        ),
        gauge(
            "raft_cluster_moves",
            "Groups that are not on the hosts where they belong.",
            count(report.moves),
        ),
        gauge(
            "raft_cluster_moves_waiting",
            "Those of them whose move waits for more than its turn.",
            count(waiting.sum()),
        ),
    ]
}
