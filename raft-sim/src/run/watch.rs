//! Periodic checks that only apply to hosts. A replica that has delegated its heartbeats to its
//! host must notice in time when its peer is gone, all replicas of a group must have one label, and
//! a host's totals must match its replicas.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raft_core::consensus::Raft;
use raft_core::host::GroupQuery;
use raft_core::id::{GroupId, NodeId, Term};
use raft_core::time::Timestamp;

use crate::check::{CheckResult, broken};
use crate::world::Cluster;

/// The stale delegations, each with the time since which it is stale. A replica *delegates* its
/// heartbeats with a peer to the hosts. That is stale while the peer is unreachable, or has a
/// different term or leader. The key is the group, the replica, the peer and the replica's term.
type StaleDelegations = BTreeMap<(GroupId, NodeId, NodeId, Term), Timestamp>;

/// Makes the checks once in each election timeout, for the rest of the run.
pub(super) fn watch_hosts(cluster: &mut Cluster, known: StaleDelegations) {
    cluster.after(cluster.plan.config.election_timeout, move |cluster| {
        let mut stale = StaleDelegations::new();
        cluster.each_group(|cluster| check_delegations(cluster, &known, &mut stale))?;
        watch_hosts(cluster, stale);
        if cluster.hosting.has_rival_creations {
            cluster.each_group(|cluster| check_labels(cluster))?;
        }
        let random = cluster.chance.number();
        let host = cluster.any_node(random).filter(|id| !cluster.is_lone(*id));
        host.map_or(Ok(()), |id| check_sums(cluster, id))
    });
}

/// The longest time for which a delegation may stay stale while the replica's own host runs.
fn delegation_bound(cluster: &Cluster) -> Duration {
    let hosting = &cluster.hosting;
    let groups = cluster.group_ids().count();
    // Delayed heartbeats may still arrive, and count. The limit below also grows with the groups:
    // each window of notices between two hosts may take two timeouts, and each round of a host's
    // sweep over its replicas one.
    let late = if cluster.plan.long_delay > 0 { 10 } else { 0 };
    // After a late heartbeat, a host suspects overload and waits longer for the next one.
    let overload = 10;
    let timeouts = 4
        + overload
        + late
        + 8 * groups / hosting.notices_max
        + groups / hosting.limits.campaigns_max;
    u32::try_from(timeouts).unwrap_or(u32::MAX) * cluster.plan.config.election_timeout
}

/// Checks that no delegation stays stale for too long. `known` is the result of the last check, and
/// `stale` receives that of this one.
fn check_delegations(
    cluster: &Cluster,
    known: &StaleDelegations,
    stale: &mut StaleDelegations,
) -> CheckResult {
    let ids = || cluster.group.nodes.keys().copied();
    let awake = ids().filter(|id| cluster.is_up(*id));
    for (id, raft) in awake.filter_map(|id| Some((id, cluster.raft(id)?))) {
        let own = raft.leadership();
        for peer in ids().filter(|peer| raft.is_delegated(*peer)) {
            let is_linked = !cluster.network.is_cut(id, peer) && !cluster.network.is_cut(peer, id);
            let theirs = cluster.raft(peer).map(Raft::leadership);
            if is_linked
                && theirs
                    .is_some_and(|theirs| theirs.term == own.term && theirs.leader == own.leader)
            {
                continue;
            }
            let key = (cluster.group.id, id, peer, own.term);
            let since = *known.get(&key).unwrap_or(&cluster.now);
            if cluster.now.since(since) > delegation_bound(cluster) {
                let detail = format!(
                    "since {since}, host {id} with {own:?} relies on host {peer} with {theirs:?}"
                );
                return broken("no delegation outlives its bound", detail);
            }
            stale.insert(key, since);
        }
    }
    Ok(())
}

/// All replicas that have committed entries of a group have the same label.
fn check_labels(cluster: &Cluster) -> CheckResult {
    let hosts = cluster.servers.keys().filter_map(|id| cluster.host(*id));
    let summaries = hosts.filter_map(|host| host.summary(cluster.group.id));
    let members = summaries.filter(|summary| summary.committed.get() > 1);
    let labels: BTreeSet<_> = members.map(|summary| summary.info.label).collect();
    match labels.len() {
        0 | 1 => Ok(()),
        _ => broken("a group has one label", format!("it has {labels:?}")),
    }
}

/// The sums that a host keeps are those of its replicas.
fn check_sums(cluster: &Cluster, id: NodeId) -> CheckResult {
    let Some(host) = cluster.host(id) else {
        return Ok(());
    };
    let status = host.status();
    if status.groups.total() > cluster.hosting.limits.groups_max {
        let detail = format!("host {id} has {:?}", status.groups);
        return broken("no host has more than groups_max replicas", detail);
    }

    let replicas = cluster.group_ids().filter_map(|group| host.replica(group));
    let replicas: Vec<_> = replicas.map(|(_, replica, _)| replica).collect();
    let unapplied = replicas
        .iter()
        .map(|replica| replica.unapplied_bytes())
        .sum();
    let replicas: Vec<_> = replicas
        .iter()
        .map(|replica| replica.raft().status())
        .collect();
    let led_by = |leader| {
        (replicas
            .iter()
            .filter(|status| status.leadership.leader == leader))
        .count()
    };
    let slots = cluster
        .group_ids()
        .filter_map(|group| host.summary(group))
        .count();
    let cached = replicas.iter().map(|status| status.cached_bytes).sum();

    let listed = |leader| {
        let mut query = GroupQuery::default();
        query.limit = 3;
        query.leader = leader;
        let mut count = 0;
        loop {
            let page = host.list(&query);
            count += page.groups.len();
            query.after = page.next;
            if query.after.is_none() {
                return count;
            }
        }
    };

    let mut sums = vec![
        ("groups to list", listed(None), slots),
        ("leaders to list", listed(Some(id)), led_by(Some(id))),
        ("groups", status.groups.total(), slots),
        ("leaders", status.groups.leader, led_by(Some(id))),
        ("leaderless groups", status.groups.leaderless, led_by(None)),
        ("cached bytes", status.cached_bytes, cached),
        ("unapplied bytes", status.unapplied_bytes, unapplied),
    ];
    let peers = status.peers.iter();
    sums.extend(peers.map(|peer| ("groups of a peer", peer.leaders, led_by(Some(peer.id)))));

    match sums.iter().find(|(_, kept, counted)| kept != counted) {
        Some((what, kept, counted)) => broken(
            "a host's sums equal a recount",
            format!("host {id} has {counted} {what}, and says {kept}"),
        ),
        None => Ok(()),
    }
}
