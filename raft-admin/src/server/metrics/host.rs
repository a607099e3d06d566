//! The metrics of a host. They are totals, so that the number of series does not grow with the
//! number of groups.

use raft_core::host::{Finding, GroupState, HostCounters, HostStatus, LinkState, PeerHost};
use raft_core::node::StopReason;

use super::catalog::{
    Metric, Value, counter, flag, gauge, info, metric, number, of_backups, of_connections, of_disk,
    of_latencies, of_streams, of_tls,
};
use super::cluster;
use crate::api::{HostVerdict, name, state_name};
use crate::health::Fault;
use crate::server::host_state::HostAdminState;

pub(super) async fn measure(api: &HostAdminState) -> Result<Vec<Metric>, StopReason> {
    let status = api.host.status().await?;
    let stored_bytes = api
        .usage
        .stored_bytes(&api.host, api, status.groups.total())
        .await;
    let verdict = api.verdict(&status);
    let directory = api.directory_report().await;
    let all = [
        vec![info(api), replicas(&status)],
        of_load(&status),
        of_peers(&status.peers),
        of_verdict(&verdict),
        vec![findings(&verdict), member_faults(&status)],
        of_disk(status.disk_is_full, status.disk_free, stored_bytes),
        of_tls(api),
        of_connections(status.peer_connections, api.clients()),
        of_streams(api),
        of_groups(&status.counters),
        of_host(&status.counters),
        of_latencies(&status.latencies),
        of_backups(&api.backups.borrow()),
        directory.iter().flat_map(cluster::measure).collect(),
    ];
    Ok(all.concat())
}

fn replicas(status: &HostStatus) -> Metric {
    let groups = &status.groups;
    let counts = [
        (GroupState::Starting, groups.starting),
        (GroupState::Leader, groups.leader),
        (GroupState::Follower, groups.follower),
        (GroupState::Leaderless, groups.leaderless),
        (GroupState::Stopped, groups.stopped),
        (GroupState::Deleting, groups.deleting),
    ];
    let samples =
        counts.map(|(state, it)| (vec![("state", state_name(state))], Value::Gauge(count(it))));
    metric(
        "raft_host_replicas",
        "The replicas of this host in each state.",
        samples.into(),
    )
}

fn of_verdict(verdict: &HostVerdict) -> Vec<Metric> {
    vec![
        gauge(
            "raft_host_has_unnamed_loss",
            "Whether the store was rebuilt, and cannot tell which groups it has lost.",
            flag(verdict.unnamed_loss.is_some()),
        ),
        gauge(
            "raft_host_is_ready",
            "Whether the readiness probe of this host succeeds.",
            flag(verdict.unready.is_none()),
        ),
        gauge(
            "raft_host_failure_tolerance",
            "How many more voters each group that this host leads can lose.",
            verdict.tolerance.map(number),
        ),
        gauge(
            "raft_host_replicas_missing",
            "Replicas that other hosts expect here and that do not exist, at least.",
            count(verdict.missing),
        ),
        gauge(
            "raft_host_replicas_given_up",
            "Replicas whose group a recovery has continued without them.",
            count(verdict.given_up),
        ),
        gauge(
            "raft_host_copies",
            "Replicas that this host has set aside.",
            count(verdict.copies),
        ),
        gauge(
            "raft_host_copies_bytes",
            "The size of the replicas that this host has set aside.",
            number(verdict.copy_bytes),
        ),
        gauge(
            "raft_host_copies_overdue",
            "Copies that have expired, and stay because their group is not known to work.",
            count(verdict.overdue_copies),
        ),
        gauge(
            "raft_host_groups_without_backup",
            "Groups that this host leads, whose scheduled backup has failed or is overdue.",
            verdict.without_backup.map(count),
        ),
        gauge(
            "raft_disk_waits_seconds",
            "How long the disk has completed no write although one waits.",
            number(verdict.disk_waits) / 1000.0,
        ),
    ]
}

fn findings(verdict: &HostVerdict) -> Metric {
    let samples = Finding::ALL.iter().map(|finding| {
        let labels = vec![("finding", name(finding))];
        (labels, Value::Gauge(count(verdict.count(*finding))))
    });
    metric(
        "raft_host_findings",
        "The replicas of this host with each finding of the health verdict.",
        samples.collect(),
    )
}

/// Each fault has its sample all the time, so that a series does not end when a member recovers.
fn member_faults(status: &HostStatus) -> Metric {
    let peers = status.peers.iter().map(|peer| peer.id);
    let mut samples = Vec::new();
    for member in peers.chain([status.identity.node]) {
        for fault in Fault::LABELS {
            let groups = status.health.faults.get(&(member, fault)).unwrap_or(&0);
            let labels = vec![("member", member.to_string()), ("fault", fault.into())];
            samples.push((labels, Value::Gauge(count(*groups))));
        }
    }
    metric(
        "raft_host_member_faults",
        "Groups that this host leads, and that cannot rely on a member because of this fault.",
        samples,
    )
}

fn of_load(status: &HostStatus) -> Vec<Metric> {
    vec![
        gauge(
            "raft_host_groups_behind",
            "Groups that this host leads, with a member that does not answer or is catching up.",
            count(status.groups.behind),
        ),
        gauge(
            "raft_host_tombstones",
            "Groups whose replica was deleted from this host.",
            count(status.groups.deleted),
        ),
        gauge(
            "raft_host_is_draining",
            "Whether this host is drained.",
            flag(status.is_draining),
        ),
        gauge(
            "raft_host_disk_is_stalled",
            "Whether a commit has waited for an fsync for longer than disk_stall_timeout.",
            flag(status.disk_is_stalled),
        ),
        gauge(
            "raft_host_cached_bytes",
            "The size of the entries in memory.",
            count(status.cached_bytes),
        ),
        gauge(
            "raft_host_unapplied_bytes",
            "The size of the proposals that are not applied yet.",
            count(status.unapplied_bytes),
        ),
        gauge(
            "raft_host_campaigns",
            "Elections, creations and transfers in progress.",
            count(status.campaigns),
        ),
        gauge(
            "raft_host_campaigns_waiting",
            "Elections, creations and transfers that wait for their turn, at most.",
            count(status.campaigns_waiting),
        ),
    ]
}

fn of_peers(peers: &[PeerHost]) -> Vec<Metric> {
    let each = |name, help, value: fn(&PeerHost) -> Option<f64>| {
        let samples = peers.iter().filter_map(|peer| {
            Some((
                vec![("peer", peer.id.to_string())],
                Value::Gauge(value(peer)?),
            ))
        });
        metric(name, help, samples.collect())
    };

    vec![
        each(
            "raft_host_peer_is_up",
            "Whether this host and a peer hear each other.",
            |peer| (peer.link != LinkState::Lone).then(|| flag(peer.link == LinkState::Up)),
        ),
        each(
            "raft_host_peer_last_contact_seconds",
            "How long ago the link with a peer worked in both directions.",
            |peer| Some(peer.last_contact?.as_secs_f64()),
        ),
        each(
            "raft_host_peer_groups",
            "Groups that a peer shares with this host.",
            |peer| Some(count(peer.groups)),
        ),
        each(
            "raft_host_peer_leaders",
            "Shared groups that a peer leads.",
            |peer| Some(count(peer.leaders)),
        ),
    ]
}

/// The sums of counters that a lone node has too, under the same names.
fn of_groups(counters: &HostCounters) -> Vec<Metric> {
    vec![
        counter(
            "raft_leader_changes_total",
            "How often a replica has learnt of a new leader.",
            counters.leader_changes,
        ),
        counter(
            "raft_messages_sent_total",
            "Messages of all groups given to the transport.",
            counters.messages_sent,
        ),
        counter(
            "raft_entries_applied_total",
            "Entries given to all state machines.",
            counters.entries_applied,
        ),
        counter(
            "raft_proposals_accepted_total",
            "Proposals put into the logs of all groups.",
            counters.proposals_accepted,
        ),
        counter(
            "raft_proposals_refused_total",
            "Proposals rejected by all groups.",
            counters.proposals_refused,
        ),
        counter(
            "raft_snapshots_failed_total",
            "Snapshots of all groups that could not be taken.",
            counters.snapshots_failed,
        ),
    ]
}

fn of_host(counters: &HostCounters) -> Vec<Metric> {
    vec![
        counter(
            "raft_host_wake_ups_total",
            "Turns of the event loop.",
            counters.wake_ups,
        ),
        counter(
            "raft_host_heartbeats_sent_total",
            "Heartbeats sent to other hosts.",
            counters.host_heartbeats_sent,
        ),
        counter(
            "raft_host_writes_total",
            "Writes that the groups have requested from the store.",
            counters.writes,
        ),
        counter(
            "raft_host_commits_total",
            "Group commits of the store.",
            counters.commits,
        ),
        counter(
            "raft_host_election_timeouts_total",
            "Election timeouts that have taken effect.",
            counters.election_timeouts,
        ),
        counter(
            "raft_host_replicas_created_total",
            "Replicas created.",
            counters.groups_created,
        ),
        counter(
            "raft_host_replicas_deleted_total",
            "Replicas deleted.",
            counters.groups_deleted,
        ),
        counter(
            "raft_host_replicas_declined_total",
            "New replicas declined, because of a limit or their state machine.",
            counters.groups_declined,
        ),
        counter(
            "raft_host_links_ended_total",
            "Links with other hosts that have gone down.",
            counters.links_ended,
        ),
    ]
}

fn count(count: usize) -> f64 {
    number(count as u64)
}
