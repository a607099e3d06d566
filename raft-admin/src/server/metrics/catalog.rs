//! Defines the metrics of a node.
//!
//! [`prometheus`](super::prometheus) and the facade both publish this one list, so they cannot
//! differ. The metrics that only a host has are in [`host`](super::host).

use std::time::Duration;

use raft_core::node::{Histogram, Latencies, Status, StopReason};

use crate::api::{NodeReport, ProgressReport};
use crate::health::{ClusterReport, Fault, Verdict, days_of_old_certificate};
use crate::server::endpoint::Endpoint;
use crate::server::replica::ReplicaApi;
use crate::server::state::BackupMeter;
use crate::server::survey::recent_survey;

/// A metric of a node.
#[derive(Clone, Debug)]
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    /// One value, or one for each member. Empty if the node does not know the value.
    pub(super) samples: Vec<(Labels, Value)>,
}

/// The names and values of a sample's labels, apart from `node` and `group`.
pub(super) type Labels = Vec<(&'static str, String)>;

#[derive(Clone, Debug)]
pub(super) enum Value {
    Gauge(f64),
    /// It begins at zero when the node starts.
    Counter(u64),
    Histogram(Histogram),
}

/// The current metrics of a node.
pub(super) async fn measure(api: &ReplicaApi) -> Result<Vec<Metric>, StopReason> {
    let status = api.node.status().await?;
    let report = api.report_of(&status);

    // Only the other nodes know whether their disks are full or stalled.
    let group = match report.role == "leader" {
        true => api.while_running(recent_survey(api)).await,
        false => None,
    };

    let all = [
        vec![info(api)],
        of_leadership(&status, &report),
        of_log(&status, &report),
        of_waiting(&status, &report),
        vec![gauge(
            "raft_is_rebuilding",
            "Whether the node is repairing corrupt data from its peers.",
            flag(report.rebuilding.is_some()),
        )],
        vec![gauge(
            "raft_digest_is_faulty",
            "Whether the state machine's digest is known to be faulty, so that nothing is healed.",
            flag(report.has_faulty_digest),
        )],
        of_disk(
            report.disk_is_full,
            report.disk_free,
            api.stored_bytes().await,
        ),
        of_tls(api),
        of_connections(status.peer_connections, api.clients()),
        of_streams(api),
        of_sessions(&status),
        of_counters(&status),
        of_latencies(&status.latencies),
        of_members(&report),
        group.as_ref().map(of_verdict).unwrap_or_default(),
        of_backups(
            &api.lone()
                .map(|it| it.backups.borrow().clone())
                .unwrap_or_default(),
        ),
    ];
    Ok(all.concat())
}

fn of_leadership(status: &Status, report: &NodeReport) -> Vec<Metric> {
    vec![
        gauge(
            "raft_is_leader",
            "Whether this node leads.",
            flag(report.role == "leader"),
        ),
        gauge(
            "raft_has_leader",
            "Whether this node knows a leader.",
            flag(report.leader.is_some()),
        ),
        gauge("raft_term", "The term of this node.", number(report.term)),
        counter(
            "raft_leader_changes_total",
            "How often this node has learnt of a new leader.",
            status.counters.leader_changes,
        ),
    ]
}

fn of_log(status: &Status, report: &NodeReport) -> Vec<Metric> {
    vec![
        gauge(
            "raft_last_index",
            "The last entry of the log.",
            number(report.last),
        ),
        gauge(
            "raft_durable_index",
            "The last entry that is on the disk.",
            number(report.durable),
        ),
        gauge(
            "raft_committed_index",
            "The last entry known to be committed.",
            number(report.committed),
        ),
        gauge(
            "raft_applied_index",
            "The last entry that the state machine has applied.",
            number(report.applied),
        ),
        gauge(
            "raft_purged_index",
            "The last entry that the log no longer has.",
            number(report.purged),
        ),
        gauge(
            "raft_snapshot_index",
            "The last entry of the newest snapshot.",
            number(report.snapshot.unwrap_or(0)),
        ),
        gauge(
            "raft_snapshot_age_seconds",
            "How much older the newest snapshot is than the state of this node, in the time of the group.",
            status.snapshot_age.map(|age| age.as_secs_f64()),
        ),
    ]
}

fn of_waiting(status: &Status, report: &NodeReport) -> Vec<Metric> {
    vec![
        gauge(
            "raft_disk_waits_seconds",
            "How long the oldest write has been waiting for the disk.",
            seconds(report.disk_waits),
        ),
        gauge(
            "raft_apply_lag_seconds",
            "How long the oldest committed entry has been waiting for the state machine.",
            seconds(report.apply_lag),
        ),
        gauge(
            "raft_proposals_waiting",
            "Proposals of this node that wait to be applied, in the log or before it.",
            number(status.proposals_waiting as u64),
        ),
        gauge(
            "raft_reads_waiting",
            "Reads that wait.",
            number(status.raft.reads_waiting as u64),
        ),
    ]
}

pub(super) fn of_disk(
    is_full: bool,
    free_bytes: Option<u64>,
    stored_bytes: Option<u64>,
) -> Vec<Metric> {
    vec![
        gauge(
            "raft_disk_is_full",
            "Whether the free space on the disk of the node is below its reserve.",
            flag(is_full),
        ),
        gauge(
            "raft_disk_free_bytes",
            "The free space on the disk.",
            free_bytes.map(number),
        ),
        gauge(
            "raft_store_bytes",
            "The size of the node's files: the log, the snapshots, and corrupt files that were set aside.",
            stored_bytes.map(number),
        ),
    ]
}

pub(super) fn of_tls(api: &Endpoint) -> Vec<Metric> {
    let certificate = api.certificate();
    vec![
        gauge(
            "raft_tls_files_are_rejected",
            "Whether the TLS files have changed and cannot be used.",
            certificate.map(|_| flag(api.tls_rejection().is_some())),
        ),
        gauge(
            "raft_certificate_expiry_timestamp_seconds",
            "The time until which the certificate of the node's API and all CAs above it are valid.",
            certificate.map(|(_, end)| number(end)),
        ),
        gauge(
            "raft_certificate_expires_soon",
            "Whether the certificate of the node's API is due for renewal.",
            certificate.map(|_| flag(days_of_old_certificate(certificate).is_some())),
        ),
    ]
}

pub(super) fn of_streams(endpoint: &Endpoint) -> Vec<Metric> {
    let Some(streams) = endpoint.streams() else {
        return Vec::new();
    };

    vec![
        gauge(
            "raft_client_streams",
            "Open streams of the HTTP server, such as watches and streaming gRPC calls.",
            number(streams.open),
        ),
        counter(
            "raft_client_streams_rejected_total",
            "Streams that were rejected or ended because their limit was reached.",
            streams.rejected,
        ),
    ]
}

pub(super) fn of_connections(peers: Option<u64>, clients: Option<u64>) -> Vec<Metric> {
    vec![
        gauge(
            "raft_client_connections",
            "Open connections to the HTTP server of this node.",
            clients.map(number),
        ),
        gauge(
            "raft_peer_connections",
            "Open connections between this node and the others, in both directions.",
            peers.map(number),
        ),
    ]
}

fn of_sessions(status: &Status) -> Vec<Metric> {
    let usage = status.sessions;
    vec![
        gauge(
            "raft_sessions",
            "Open client sessions.",
            usage.map(|usage| number(usage.sessions)),
        ),
        gauge(
            "raft_named_requests",
            "Named requests that are remembered, so that a retry is idempotent.",
            usage.map(|usage| number(usage.named_requests)),
        ),
        gauge(
            "raft_named_requests_bytes",
            "The size of the table of named requests.",
            usage.map(|usage| number(usage.named_bytes)),
        ),
    ]
}

fn of_counters(status: &Status) -> Vec<Metric> {
    let counters = &status.counters;

    vec![
        counter(
            "raft_messages_sent_total",
            "Messages given to the transport.",
            counters.messages_sent,
        ),
        counter(
            "raft_entries_applied_total",
            "Entries given to the state machine.",
            counters.entries_applied,
        ),
        counter(
            "raft_proposals_accepted_total",
            "Proposals put into the log.",
            counters.proposals_accepted,
        ),
        counter(
            "raft_proposals_refused_total",
            "Proposals rejected.",
            counters.proposals_refused,
        ),
        counter(
            "raft_proposals_forwarded_total",
            "Proposals sent to the leader.",
            counters.proposals_forwarded,
        ),
        counter(
            "raft_proposals_failed_total",
            "Proposals whose callers were told that the outcome is unknown.",
            counters.proposals_failed,
        ),
        counter(
            "raft_messages_invalid_total",
            "Messages dropped as invalid.",
            status.raft.dropped,
        ),
        counter(
            "raft_snapshots_failed_total",
            "Snapshots that could not be taken.",
            counters.snapshots_failed,
        ),
        counter(
            "raft_duplicate_nodes_total",
            "Reports of a second process that claims to be a running member.",
            counters.duplicate_nodes,
        ),
    ]
}

/// The metrics that only a leader has.
fn of_members(report: &NodeReport) -> Vec<Metric> {
    let members = report.members.iter().filter(|_| report.role == "leader");
    let known = members.filter_map(|member| Some((member.id, member.progress.as_ref()?)));
    let lag = |progress: &ProgressReport| number(report.last.saturating_sub(progress.matched));
    let healed_at = |id| {
        let latest = report.healed.iter().rfind(|healed| healed.node.get() == id);
        Value::Gauge(number(latest.map_or(0, |healed| healed.index.get())))
    };

    vec![
        per_member(
            "raft_member_healed_index",
            "The entry at which the state of a member has last differed and was healed. 0 if no healing is reported.",
            known.clone().map(|(id, _)| (id, healed_at(id))),
        ),
        per_member(
            "raft_member_lag_entries",
            "The replication lag of a member, in entries.",
            known.clone().map(|(id, it)| (id, Value::Gauge(lag(it)))),
        ),
        per_member(
            "raft_member_last_contact_seconds",
            "How long ago a member was heard.",
            known.map(|(id, it)| (id, Value::Gauge(seconds(it.last_contact)))),
        ),
    ]
}

/// The health verdict, which only a leader publishes.
fn of_verdict(group: &ClusterReport) -> Vec<Metric> {
    // Each fault has its sample all the time, so that a series does not end when a member recovers.
    let mut faults = Vec::new();
    if let Some(verdict) = Verdict::of(&group.nodes) {
        for member in &verdict.leader.members {
            let warning = verdict.is_disputed(member.id).then_some(Fault::Disputed);
            let found = verdict.fault(member.id).or(warning).map(Fault::label);
            faults.extend(Fault::LABELS.map(|fault| {
                let labels = vec![("member", member.id.to_string()), ("fault", fault.into())];
                (labels, Value::Gauge(flag(found == Some(fault))))
            }));
        }
    }

    vec![
        gauge(
            "raft_is_available",
            "Whether the group of this leader can commit.",
            flag(group.health.is_available()),
        ),
        gauge(
            "raft_failure_tolerance",
            "How many more voters may fail before the group loses its quorum.",
            number(group.health.tolerance),
        ),
        metric(
            "raft_member_fault",
            "Whether this fault is the reason why the group cannot rely on a member.",
            faults,
        ),
    ]
}

/// A constant metric with the cluster's name and the version as labels. As labels of other metrics,
/// they would interrupt every series at an upgrade.
pub(super) fn info(api: &Endpoint) -> Metric {
    let id = || api.cluster.to_string();
    let labels = vec![
        ("cluster_name", api.cluster_name.clone().unwrap_or_else(id)),
        ("version", api.version.clone()),
    ];
    metric(
        "raft_node_info",
        "Always 1. Its labels are the cluster's name and the version of this node's program.",
        vec![(labels, Value::Gauge(1.0))],
    )
}

pub(super) fn of_backups(meter: &BackupMeter) -> Vec<Metric> {
    let Some(every) = meter.every else {
        return Vec::new();
    };
    vec![
        gauge(
            "raft_backup_interval_seconds",
            "The configured interval between scheduled backups.",
            every.as_secs_f64(),
        ),
        gauge(
            "raft_backup_last_success_timestamp_seconds",
            "The time of the newest scheduled backup that this node has written or found as leader.",
            meter.newest.map(number),
        ),
        counter(
            "raft_backups_failed_total",
            "Failed attempts to take, verify or delete scheduled backups.",
            meter.failures,
        ),
    ]
}

pub(super) fn of_latencies(latencies: &Latencies) -> Vec<Metric> {
    let own = |name, help, it: &Histogram| of_node(name, help, Some(Value::Histogram(*it)));
    let round_trips = latencies.round_trips.iter();

    vec![
        own(
            "raft_log_sync_seconds",
            "The latency of each fsync of the log, with the writes before it.",
            &latencies.log_sync,
        ),
        own(
            "raft_commit_seconds",
            "The time from the append of a proposal to its commit, on the leader.",
            &latencies.commit,
        ),
        own(
            "raft_apply_seconds",
            "The time from the commit of an entry until the state machine has applied it.",
            &latencies.apply,
        ),
        own(
            "raft_snapshot_seconds",
            "The time that each snapshot of this node took.",
            &latencies.snapshot,
        ),
        per_member(
            "raft_round_trip_seconds",
            "The time from a leader's heartbeat to a member's response.",
            round_trips.map(|(id, each)| (id.get(), Value::Histogram(*each))),
        ),
    ]
}

fn per_member(
    name: &'static str,
    help: &'static str,
    values: impl Iterator<Item = (u64, Value)>,
) -> Metric {
    let samples = values.map(|(id, value)| (vec![("member", id.to_string())], value));
    metric(name, help, samples.collect())
}

/// A metric of this node. It has no sample if the value is not known.
fn of_node(name: &'static str, help: &'static str, value: Option<Value>) -> Metric {
    let sample = value.map(|value| (Labels::new(), value));
    metric(name, help, sample.into_iter().collect())
}

pub(super) fn gauge(
    name: &'static str,
    help: &'static str,
    value: impl Into<Option<f64>>,
) -> Metric {
    of_node(name, help, value.into().map(Value::Gauge))
}

pub(super) fn counter(name: &'static str, help: &'static str, count: u64) -> Metric {
    of_node(name, help, Some(Value::Counter(count)))
}

pub(super) fn metric(
    name: &'static str,
    help: &'static str,
    samples: Vec<(Labels, Value)>,
) -> Metric {
    Metric {
        name,
        help,
        samples,
    }
}

pub(super) fn flag(is_set: bool) -> f64 {
    f64::from(u8::from(is_set))
}

/// Exact up to 2^53.
pub(super) fn number(number: u64) -> f64 {
    number as f64
}

fn seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{follower, leader, views};

    /// The samples of the verdict that are not zero, with the values of their labels.
    fn published(reports: &[NodeReport]) -> Vec<String> {
        let mut lines = Vec::new();
        for metric in of_verdict(&ClusterReport::new(views(reports))) {
            for (labels, value) in metric.samples {
                if matches!(value, Value::Gauge(value) if value > 0.0) {
                    let labels = labels.iter().map(|(_, value)| format!(" {value}"));
                    lines.push(metric.name.to_owned() + &String::from_iter(labels));
                }
            }
        }
        lines
    }

    #[test]
    fn the_metrics_name_each_fault_and_an_outage_under_a_leader() {
        let healthy = ["raft_is_available", "raft_failure_tolerance"];
        assert_eq!(published(&[leader([0, 0])]), healthy);
        let mut sends_snapshot = leader([0, 0]);
        sends_snapshot.members[1].progress.as_mut().unwrap().state = "snapshot".into();
        let degraded = ["raft_is_available", "raft_member_fault 2 behind"];
        assert_eq!(published(&[sends_snapshot]), degraded);
        let mut full = follower(2);
        full.disk_is_full = true;
        let outage = [
            "raft_member_fault 2 disk_full",
            "raft_member_fault 3 silent",
        ];
        assert_eq!(published(&[leader([0, 9_000]), full]), outage);
    }
}
