//! Checks that the cluster recovers without any client. An idle group on a host has no timers, so a
//! missed wake-up would leave it stuck until the next request.
//!
//! After the last fault the clients stop. Every group must become *complete* (it has a leader, a
//! settled membership, and members that have applied everything), and every host must then fall
//! idle and give back its resources.

use raft_core::host::HostStatus;
use raft_core::id::{GroupId, NodeId};
use raft_core::internal::sim::comparison_due;
use raft_core::node::ReadMode;

use super::progress_timeout::{ProgressTimeout, recovery_timeouts};
use crate::check::{CheckResult, broken};
use crate::operator::tidying::tidy_up;
use crate::world::{Cluster, FIRST_GROUP};

/// The election timeouts for which the groups must stay idle. The heartbeats of links slow down meanwhile.
const IDLE_TIMEOUTS: u32 = 13;
/// The election timeouts in which they must become idle. A host repeats a failed start or deletion after up to a minute.
const BACKOFF_TIMEOUTS: u32 = 300;
/// The most election timeouts for which a leader postpones a transfer to a higher-priority voter
/// after repeated failures. Its timer runs meanwhile, so the group is not idle.
const PREFERRED_TIMEOUTS: u32 = 650;
/// The client number for the reads of `force_heartbeats`, which no other client has.
const READER: u64 = 999;

/// Silences the clients, and runs until nothing is amiss and no group has sent or written anything for a while.
pub(super) fn settle(cluster: &mut Cluster) -> CheckResult {
    cluster.are_clients_silent = true;
    let mut idle_for = 0;
    let mut work = work_done(cluster);
    let mut last = (cluster.group.id, String::new());
    let mut time_limit = ProgressTimeout::new(cluster);
    let mut recovery = ProgressTimeout::new(cluster);

    while time_limit.lasts(cluster, BACKOFF_TIMEOUTS + preferred_timeouts(cluster)) {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
        tidy_up(cluster)?;
        recovers_in_time(cluster, &mut recovery)?;

        let before = std::mem::replace(&mut work, work_done(cluster));
        let busy = (before != work).then(|| format!("messages and writes: {before:?}, {work:?}"));
        let of_hosts = || {
            cluster
                .servers
                .keys()
                .find_map(|id| work_of_server(cluster, *id))
        };
        let of_hosts = busy
            .or_else(of_hosts)
            .map(|found| (cluster.group.id, found));
        let of_group = cluster.group_ids().find_map(|group| {
            let found = cluster.focused(group, |cluster| {
                remains(cluster).or_else(|| work_of_group(cluster))
            });
            Some((group, found?))
        });

        match of_group.or(of_hosts) {
            Some(found) => {
                idle_for = 0;
                last = found;
            }
            None if idle_for == IDLE_TIMEOUTS => return force_heartbeats(cluster),
            None => idle_for += 1,
        }
    }

    let (group, found) = last;
    cluster.within(group, |cluster| {
        let detail = format!("{found}\n{}", cluster.describe_replicas());
        broken("recovery without a request", detail)
    })
}

/// Counts one election timeout against `time_limit` if any group is not complete. A group is
/// excused while a host retries after a simulated failure of its state machine.
fn recovers_in_time(cluster: &mut Cluster, time_limit: &mut ProgressTimeout) -> CheckResult {
    let incomplete = cluster.groups_where(|cluster| {
        let has_failed = |id: &NodeId| {
            let problem = cluster
                .host(*id)
                .and_then(|host| host.summary(cluster.group.id)?.problem);
            problem.is_some_and(|problem| problem.contains("a simulated failure"))
        };
        remains(cluster).is_some() && !cluster.servers.keys().any(has_failed)
    });
    match incomplete.first() {
        Some(group) if !time_limit.lasts(cluster, recovery_timeouts(cluster)) => {
            cluster.within(*group, |cluster| {
                let found = remains(cluster).unwrap_or_default();
                broken(
                    "recovery without a request",
                    format!("{found}\n{}", cluster.describe_replicas()),
                )
            })
        }
        _ => Ok(()),
    }
}

/// The groups that have a leader, and that nobody has asked to destroy.
pub(super) fn living_groups(cluster: &mut Cluster) -> Vec<GroupId> {
    cluster.groups_where(|cluster| {
        cluster.any_leader().is_some() && !cluster.group.is_to_be_destroyed()
    })
}

fn preferred_timeouts(cluster: &Cluster) -> u32 {
    let has_preferred_voters = cluster.groups().any(|group| {
        let membership = group.membership();
        let mut priorities = membership
            .voters()
            .iter()
            .map(|voter| membership.priority(*voter));
        let first = priorities.next();
        priorities.any(|priority| Some(priority) != first)
    });
    u32::from(has_preferred_voters) * PREFERRED_TIMEOUTS
}

/// The numbers of messages and writes of each server. The messages of a group with a lone node are
/// left out, because it never stops its heartbeats.
fn work_done(cluster: &mut Cluster) -> Vec<(u64, u64)> {
    let excused = u64::from(cluster.focused(FIRST_GROUP, |cluster| cluster.has_lone_nodes()));
    let done = cluster.servers.keys().filter_map(|id| {
        let counters = cluster.host(*id)?.status().counters;
        let routine = excused * cluster.process(*id)?.first_group_messages;
        Some((counters.messages_sent - routine, counters.writes))
    });
    done.collect()
}

/// Checks that idle leaders have nothing left to tell their followers. A read forces a round of
/// heartbeats, which must change no replica and no disk.
fn force_heartbeats(cluster: &mut Cluster) -> CheckResult {
    // A group with a lone node has sent its heartbeats all the time.
    let idle = cluster.groups_where(|cluster| !cluster.has_lone_nodes());
    let before = facts(cluster, &idle);
    let compared = comparisons(cluster);
    for group in &idle {
        cluster.within(*group, |cluster| match cluster.newest_leadership() {
            Some((_, leader)) => {
                cluster.count("heartbeats forced");
                cluster.read_at(leader, READER, ReadMode::Linearizable)
            }
            None => Ok(()),
        })?;
    }
    cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;

    // Skip the check if a scheduled digest comparison has begun meanwhile, because its fsyncs count
    // for every group of the host.
    if comparisons(cluster) != compared {
        return Ok(());
    }
    let after = facts(cluster, &idle);
    match before.iter().zip(&after).find(|(old, new)| old != new) {
        Some((old, new)) => broken(
            "a forced heartbeat changes nothing",
            format!("{old}; then {new}"),
        ),
        None => Ok(()),
    }
}

/// The number of entries that the replicas of all groups have written for digest comparisons.
fn comparisons(cluster: &Cluster) -> u64 {
    let groups = cluster.groups();
    groups.map(|group| group.healings.entries_written).sum()
}

fn facts(cluster: &Cluster, groups: &[GroupId]) -> Vec<String> {
    let groups = cluster.groups().filter(|group| groups.contains(&group.id));
    let facts = groups
        .flat_map(|group| group.nodes.values())
        .filter_map(|node| {
            let (_, replica, _) = cluster.host(node.id)?.replica(node.group)?;
            let status = replica.raft().status();
            let peers = status.peers.iter();
            let peers: Vec<_> = peers
                .map(|peer| (peer.id, peer.matched, peer.incarnation, peer.counts))
                .collect();
            let own = (
                status.leadership,
                status.last,
                status.committed,
                status.applied,
            );
            let syncs = node.disk.durable().stamp.syncs;
            Some(format!(
                "group {} on host {} has {own:?} after {syncs} fsyncs, and knows {peers:?}",
                node.group, node.id
            ))
        });
    facts.collect()
}

/// The reason why the replicas of the group are not those that should exist, or are not complete.
fn remains(cluster: &Cluster) -> Option<String> {
    let group = &cluster.group;
    let membership = group.membership();
    let nodes = group
        .nodes
        .values()
        .filter(|node| !cluster.is_lost(node.id));
    let holders = nodes
        .filter(|node| node.is_stored() || node.has_machine || cluster.state_of(node.id).is_some());
    let holders: Vec<NodeId> = holders.map(|node| node.id).collect();
    let surplus = holders
        .iter()
        .find(|id| group.is_to_be_destroyed() || !membership.contains(**id));
    // Where there are only lone nodes, nothing deletes a replica.
    if let Some(id) = surplus.filter(|_| cluster.hosting.has_hosts()) {
        let destroyed = group.destroy_state;
        return Some(format!(
            "host {id} keeps a replica, of {membership}, destroyed: {destroyed:?}"
        ));
    }
    // A group without a leader so far and without replicas is fine, because a crash may undo its
    // creation.
    let exists = !group.is_to_be_destroyed() && (group.checks.has_begun() || !holders.is_empty());
    exists.then(|| cluster.flaw()).flatten()
}

/// The work that the replicas of the group still have, if any.
fn work_of_group(cluster: &Cluster) -> Option<String> {
    cluster.group.nodes.iter().find_map(|(id, node)| {
        let replica = cluster.replica(*id)?;
        if node.calls.are_any_open() {
            return Some(format!(
                "a caller waits at node {id}: {:?}",
                cluster.group.futures
            ));
        }
        // The end of a snapshot purges the log, which is a write.
        if node.is_taking_snapshot(replica) {
            return Some(format!("node {id} takes a snapshot"));
        }
        // A group with a lone node always has timers, so they prove nothing. There, only a pending
        // transfer to a higher-priority voter counts as work.
        let has_work = match cluster.has_lone_nodes() {
            true => {
                let members = replica.raft().membership();
                let is_better = |voter: &NodeId| members.priority(*voter) > members.priority(*id);
                cluster.leads(*id) && members.voters().iter().any(is_better)
            }
            // Ignore the timer of the next digest comparison, which may be a day away. The runs of
            // `self_healing.rs` wait for it.
            false => replica.deadline() != comparison_due(replica),
        };
        has_work.then(|| format!("node {id} has a deadline"))
    })
}

/// The work that a server still has, if any.
fn work_of_server(cluster: &Cluster, id: NodeId) -> Option<String> {
    let Some((process, host)) = cluster.process(id).zip(cluster.host(id)) else {
        return (!cluster.is_lost(id)).then(|| format!("node {id} is down"));
    };
    let status = host.status();
    let is_busy = process.leaving.is_some()
        || status.campaigns_waiting + status.unapplied_bytes + status.groups.behind > 0
        || host.handed_over().is_none();
    match is_busy {
        true => Some(format!("node {id} is not idle: {status:?}")),
        false => kept_resources(cluster, id, &status),
    }
}

/// The campaign permits, memory or log space that an idle host has not released, if any.
fn kept_resources(cluster: &Cluster, id: NodeId, status: &HostStatus) -> Option<String> {
    let nodes = cluster.groups().filter_map(|group| group.nodes.get(&id));
    let entries = nodes.flat_map(|node| &node.disk.durable().entries);
    let log_bytes = entries
        .map(|entry| entry.record_bytes() as u64)
        .sum::<u64>();
    let keeps_any = status.campaigns + status.cached_bytes > 0
        || log_bytes > cluster.hosting.limits.log_bytes_max;
    (keeps_any && !cluster.is_lone(id)).then(|| {
        format!(
            "host {id} keeps {} permits, {} bytes in memory and {log_bytes} in its logs",
            status.campaigns, status.cached_bytes
        )
    })
}
