//! The metrics of a host. None has a sample for each group.

use raft_core::host::{GroupState, HostCounters, HostStatus, LinkState, PeerHost};
use raft_core::node::StopReason;

use super::catalog::{
    Metric, Value, counter, flag, gauge, info, metric, number, of_backups, of_connections,
    of_latencies, of_machine,
};
use crate::api::{NodeReport, state_name};
use crate::server::host_state::HostShared;

pub(super) async fn measure(api: &HostShared) -> Result<Vec<Metric>, StopReason> {
    let (status, host) = (api.host.status().await?, api.host.clone());
    let stored_bytes = api.measure_files(move || host.stored_bytes()).await;
    let machine = NodeReport {
        disk_is_full: status.disk_is_full,
        disk_free: status.disk_free,
        certificate: api.certificate(),
        ..NodeReport::default()
    };
    let all = [
        vec![info(api), replicas(&status)],
        of_load(&status),
        of_peers(&status.peers),
        of_machine(&machine, stored_bytes),
        of_connections(status.peer_connections, api.clients()),
        of_groups(&status.counters),
        of_host(&status.counters),
        of_latencies(&status.latencies),
        of_backups(&api.backups.borrow()),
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
            "Whether a commit has lasted longer than disk_stall_timeout.",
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
