//! The metrics of a node. This is the only list of them: [`prometheus`](super::prometheus) and the facade publish it.

use std::time::Duration;

use raft_core::node::{Histogram, Latencies, Status, StopReason};

use crate::api::{NodeReport, ProgressReport};
use crate::backup::meter::BackupMeter;
use crate::health::days_of_old_certificate;
use crate::server::state::Shared;
use crate::server::survey::recent_survey;

/// A metric of a node.
#[derive(Clone, Debug)]
pub(super) struct Metric {
    pub(super) name: &'static str,
    pub(super) help: &'static str,
    /// One value, or one for each member. None if the node does not know it.
    pub(super) samples: Vec<Sample>,
}

#[derive(Clone, Debug)]
pub(super) struct Sample {
    pub(super) labels: Labels,
    pub(super) value: Value,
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
pub(super) async fn measure(api: &Shared) -> Result<Vec<Metric>, StopReason> {
    let status = api.node.status().await?;
    let report = api.report_of(&status);
    // Only the other nodes know whether their disks are full or stalled.
    let group = match report.role == "leader" {
        true => api.while_running(recent_survey(api)).await,
        false => None,
    };
    let measured = Measured {
        status: &status,
        report: &report,
        tolerance: group.map(|group| group.health.tolerance),
        stored_bytes: api.stored_bytes().await,
        clients: api.clients(),
    };
    let mut all = vec![info(api)];
    all.extend(measured.metrics());
    all.extend(of_backups(&api.backups));
    Ok(all)
}

/// Everything that is measured.
struct Measured<'a> {
    status: &'a Status,
    report: &'a NodeReport,
    /// The fault tolerance of the group, if this node leads it.
    tolerance: Option<u64>,
    /// The size of the node's files.
    stored_bytes: Option<u64>,
    /// The number of open connections to the HTTP server, if that is known.
    clients: Option<u64>,
}

impl Measured<'_> {
    fn metrics(&self) -> Vec<Metric> {
        let mut all = self.of_leadership();
        all.extend(self.of_log());
        all.extend(self.of_waiting());
        all.extend(self.of_machine());
        all.extend(self.of_connections());
        all.extend(self.of_sessions());
        all.extend(self.of_counters());
        all.extend(of_latencies(&self.status.latencies));
        all.extend(self.of_members());
        all
    }

    fn of_leadership(&self) -> Vec<Metric> {
        let report = self.report;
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
                self.status.counters.leader_changes,
            ),
        ]
    }

    fn of_log(&self) -> Vec<Metric> {
        let report = self.report;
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
                self.status.snapshot_age.map(|age| age.as_secs_f64()),
            ),
        ]
    }

    fn of_waiting(&self) -> Vec<Metric> {
        vec![
            gauge(
                "raft_disk_waits_seconds",
                "How long the oldest write has been waiting for the disk.",
                seconds(self.report.disk_waits),
            ),
            gauge(
                "raft_apply_lag_seconds",
                "How long the oldest committed entry has been waiting for the state machine.",
                seconds(self.report.apply_lag),
            ),
            gauge(
                "raft_proposals_waiting",
                "Proposals in the log that wait to be applied.",
                number(self.status.proposals_waiting as u64),
            ),
            gauge(
                "raft_reads_waiting",
                "Reads that wait.",
                number(self.status.raft.reads_waiting as u64),
            ),
        ]
    }

    /// The state of the machine that the node runs on, and of its files.
    fn of_machine(&self) -> Vec<Metric> {
        let report = self.report;
        let certificate = report.certificate;
        vec![
            gauge(
                "raft_is_rebuilding",
                "Whether the node is repairing corrupt data from its peers.",
                flag(report.rebuilding.is_some()),
            ),
            gauge(
                "raft_disk_is_full",
                "Whether the free space on the disk of the node is below its reserve.",
                flag(report.disk_is_full),
            ),
            gauge(
                "raft_disk_free_bytes",
                "The free space on the disk.",
                report.disk_free.map(number),
            ),
            gauge(
                "raft_store_bytes",
                "The size of the node's files: the log, the snapshots, and corrupt files that were set aside.",
                self.stored_bytes.map(number),
            ),
            gauge(
                "raft_certificate_expiry_timestamp_seconds",
                "The time until which the certificate of the node's API and all CAs above it are valid.",
                certificate.map(|(_, end)| number(end)),
            ),
            gauge(
                "raft_certificate_expires_soon",
                "Whether the certificate of the node's API is due for renewal.",
                certificate.map(|_| flag(days_of_old_certificate(report).is_some())),
            ),
        ]
    }

    fn of_connections(&self) -> Vec<Metric> {
        vec![
            gauge(
                "raft_client_connections",
                "Open connections to the HTTP server of this node.",
                self.clients.map(number),
            ),
            gauge(
                "raft_peer_connections",
                "Open connections between this node and the others, in both directions.",
                self.status.peer_connections.map(number),
            ),
        ]
    }

    fn of_sessions(&self) -> Vec<Metric> {
        let usage = self.status.sessions;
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

    fn of_counters(&self) -> Vec<Metric> {
        let counters = &self.status.counters;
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
                self.status.raft.dropped,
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
    fn of_members(&self) -> Vec<Metric> {
        let report = self.report;
        let leads = report.role == "leader";
        let of_each = |value: &dyn Fn(&ProgressReport) -> f64| {
            let known = report.members.iter().filter(|_| leads);
            let known = known.filter_map(|member| Some((member.id, member.progress.as_ref()?)));
            let samples = known.map(|(id, progress)| Sample::of(id, Value::Gauge(value(progress))));
            samples.collect()
        };
        vec![
            gauge(
                "raft_failure_tolerance",
                "How many more voters may fail before the group loses its quorum.",
                self.tolerance.map(number),
            ),
            Metric {
                name: "raft_member_lag_entries",
                help: "The replication lag of a member, in entries.",
                samples: of_each(&|progress| number(report.last.saturating_sub(progress.matched))),
            },
            Metric {
                name: "raft_member_last_contact_seconds",
                help: "How long ago a member was heard.",
                samples: of_each(&|progress| seconds(progress.last_contact)),
            },
        ]
    }
}

/// Texts are labels of one constant sample, so that an upgrade interrupts no other series.
fn info(api: &Shared) -> Metric {
    let id = || api.node.identity().cluster.to_string();
    let labels = vec![
        ("cluster_name", api.cluster_name.clone().unwrap_or_else(id)),
        ("version", api.version.clone()),
    ];
    let value = Value::Gauge(1.0);
    Metric {
        name: "raft_node_info",
        help: "Always 1. Its labels are the cluster's name and the version of this node's program.",
        samples: vec![Sample { labels, value }],
    }
}

fn of_backups(meter: &BackupMeter) -> Vec<Metric> {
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
            meter.newest().map(number),
        ),
        counter(
            "raft_backups_failed_total",
            "Failed attempts to take, verify or delete scheduled backups.",
            meter.failures(),
        ),
    ]
}

fn of_latencies(latencies: &Latencies) -> Vec<Metric> {
    let own = |name, help, histogram: &Histogram| {
        let value = Value::Histogram(*histogram);
        let samples = vec![Sample {
            labels: Labels::new(),
            value,
        }];
        Metric {
            name,
            help,
            samples,
        }
    };
    let round_trips = latencies.round_trips.iter();
    let round_trips = round_trips.map(|(id, each)| Sample::of(id.get(), Value::Histogram(*each)));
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
        Metric {
            name: "raft_round_trip_seconds",
            help: "The time from a leader's heartbeat to a member's response.",
            samples: round_trips.collect(),
        },
    ]
}

impl Sample {
    fn of(member: u64, value: Value) -> Self {
        Self {
            labels: vec![("member", member.to_string())],
            value,
        }
    }
}

/// A gauge of this node. It has no sample if the value is not known.
fn gauge(name: &'static str, help: &'static str, value: impl Into<Option<f64>>) -> Metric {
    let value = value.into().map(|value| Sample {
        labels: Labels::new(),
        value: Value::Gauge(value),
    });
    Metric {
        name,
        help,
        samples: value.into_iter().collect(),
    }
}

fn counter(name: &'static str, help: &'static str, count: u64) -> Metric {
    let samples = vec![Sample {
        labels: Labels::new(),
        value: Value::Counter(count),
    }];
    Metric {
        name,
        help,
        samples,
    }
}

fn flag(is_set: bool) -> f64 {
    f64::from(u8::from(is_set))
}

/// Exact up to 2^53.
fn number(number: u64) -> f64 {
    number as f64
}

fn seconds(millis: u64) -> f64 {
    Duration::from_millis(millis).as_secs_f64()
}
