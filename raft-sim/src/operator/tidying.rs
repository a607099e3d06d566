//! The manual steps that hosts need after the faults: discarding orphaned replicas, raising limits,
//! upgrading lone nodes, and telling addresses. The operator follows the advice in the hosts'
//! status.
//!
//! It helps only where the simulator knows that the hosts cannot manage alone. Otherwise the help
//! would hide a bug in their own recovery.

use raft_core::change::MembershipChange;
use raft_core::consensus::Raft;
use raft_core::host::{GroupState, HostLimits};
use raft_core::id::NodeId;
use raft_core::membership::Member;

use crate::check::CheckResult;
use crate::world::{Cluster, DestroyState, FIRST_GROUP};

pub(crate) fn tidy_up(cluster: &mut Cluster) -> CheckResult {
    if !cluster.hosting.has_hosts() {
        return Ok(());
    }
    for id in cluster.ids() {
        if !cluster.is_awake(id) {
            continue;
        }
        if !cluster.is_lone(id) {
            tidy_up_host(cluster, id)?;
        } else if cluster.focused(FIRST_GROUP, |cluster| holds_up_its_group(cluster, id)) {
            upgrade(cluster, id);
        }
    }
    cluster.each_group(tell_addresses)
}

/// Stops a lone node. It starts again as a host, which adopts its data.
pub(crate) fn upgrade(cluster: &mut Cluster, id: NodeId) {
    cluster.note(id, "lone nodes upgraded");
    cluster.crash_for_a_while(id);
    if let Some(server) = cluster.servers.get_mut(&id) {
        server.is_lone = false;
    }
}

/// Marks a replica as one that the group must not count on.
pub(super) fn give_up(cluster: &mut Cluster, id: NodeId) {
    if let Some(node) = cluster.group.nodes.get_mut(&id) {
        node.is_given_up = true;
    }
}

pub(super) fn discard(cluster: &mut Cluster, id: NodeId, what: &'static str) -> CheckResult {
    give_up(cluster, id);
    cluster.note(id, what);
    let group = cluster.group.id;
    cluster.take_turn(id, |groups| drop(groups.discard(group)))
}

pub(super) fn destroy(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let own = cluster.raft(id).map(Raft::membership);
    // Only a voter's request is certain to succeed. A learner's counts only until the next
    // membership.
    let is_sure = cluster.group.is_settled()
        && own.is_some_and(|own| own == cluster.group.membership() && own.is_voter(id));
    cluster.group.destroy_state.get_or_insert(match is_sure {
        true => DestroyState::Asked(id),
        false => DestroyState::Unsure,
    });
    cluster.note(id, "groups destroyed");
    let group = cluster.group.id;
    cluster.take_turn(id, |groups| drop(groups.destroy(group)))
}

/// Whether corruption may keep a replica from starting, or from being set aside.
fn is_unreadable(cluster: &Cluster, id: NodeId) -> bool {
    let node = cluster.group.nodes.get(&id);
    node.is_some_and(|node| node.may_be_corrupt() || node.has_lost_record())
}

/// Resumes a drained host, and deletes the replicas that cannot learn by themselves that they are
/// unneeded.
fn tidy_up_host(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let stays = cluster
        .process(id)
        .is_some_and(|process| process.leaving.is_none());
    if stays
        && cluster
            .host(id)
            .is_some_and(|host| host.status().is_draining)
    {
        cluster.take_turn(id, |groups| groups.set_draining(false))?;
    }
    cluster.each_group(|cluster| {
        if cluster.is_down(id) {
            attend_to_stopped(cluster, id)
        } else if cluster.group.destroy_state == Some(DestroyState::Unsure) {
            destroy(cluster, id)
        } else if is_orphan(cluster, id) {
            discard(cluster, id, "orphans discarded")
        } else {
            Ok(())
        }
    })?;
    raise_groups_max(cluster, id)
}

/// Follows the status's advice for a stopped replica. If the host could not set the replica aside
/// as a copy, the advice is to fix the cause or to erase the data.
fn attend_to_stopped(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let group = cluster.group.id;
    let problem = cluster
        .host(id)
        .and_then(|host| host.summary(group)?.problem);
    match problem.filter(|problem| problem.contains("--erase")) {
        // The cause was temporary, so restart. The host rejects that if it is already retrying the
        // deletion, which does no harm.
        Some(cause) if cause.contains("a simulated failure") => {
            cluster.take_turn(id, |groups| drop(groups.restart(group)))
        }
        Some(_) => {
            cluster.note(id, "corrupt replicas given up");
            cluster.take_turn(id, |groups| drop(groups.erase(group)))
        }
        None => discard_if_uninvited(cluster, id),
    }
}

/// Discards a stopped, corrupt replica that no leader will ask its host to recreate, because it was
/// removed or its group is being destroyed.
fn discard_if_uninvited(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let group = &cluster.group;
    let is_removed = || group.is_settled() && !group.membership().contains(id);
    let is_given_up = group.nodes.get(&id).is_some_and(|node| node.is_given_up);
    let is_forsaken = cluster.state_of(id) == Some(GroupState::Stopped)
        && (is_given_up || is_unreadable(cluster, id))
        && (is_removed() || group.is_to_be_destroyed());
    match is_forsaken {
        true => discard(cluster, id, "corrupt replicas discarded"),
        false => Ok(()),
    }
}

/// Whether the replica is an orphan: the group no longer needs it, and it may know no host that can
/// tell it so.
fn is_orphan(cluster: &Cluster, id: NodeId) -> bool {
    let membership = cluster.group.membership();
    let may_be = cluster.group.is_to_be_destroyed()
        || (!membership.contains(id) && cluster.state_of(id) == Some(GroupState::Leaderless));
    let Some(known) = cluster.raft(id).filter(|_| may_be).map(Raft::membership) else {
        return false;
    };
    let misplaced = cluster.misplaced(&known);
    if cluster.group.is_to_be_destroyed() {
        return known.members() != membership.members() || !misplaced.is_empty();
    }
    let can_tell = |peer: &NodeId| {
        membership.contains(*peer) && !cluster.is_lone(*peer) && !misplaced.contains(peer)
    };
    let knows_a_member = known.members().keys().any(can_tell);
    cluster.group.is_settled() && !(known.contains(id) && knows_a_member)
}

/// Whether a host is a member of a living group, and has no replica of it.
fn lacks(cluster: &Cluster, id: NodeId) -> bool {
    let names_it = |other: NodeId| {
        cluster
            .raft(other)
            .is_some_and(|raft| raft.membership().contains(id))
    };
    cluster.is_down(id)
        && cluster.is_awake(id)
        && cluster.state_of(id).is_none()
        && !cluster.group.is_to_be_destroyed()
        && match cluster.newest_leadership() {
            Some((_, leader)) => names_it(leader),
            None => cluster.ids().into_iter().any(names_it),
        }
}

/// Restarts a host with a higher limit if its status advises that.
fn raise_groups_max(cluster: &mut Cluster, id: NodeId) -> CheckResult {
    let declined = cluster
        .host(id)
        .and_then(|host| host.status().health.declined);
    let stays = cluster
        .process(id)
        .is_some_and(|process| process.leaving.is_none());
    if !stays || !declined.is_some_and(|(_, reason)| reason.contains("raise groups_max")) {
        return Ok(());
    }
    cluster.note(id, "limits of groups raised");
    cluster.hosting.limits.groups_max = HostLimits::default().groups_max;
    cluster.shut_down(id)
}

/// Whether a lone node must become a host for its group to recover. A lone node creates no replica
/// on a host, and never deletes its own.
fn holds_up_its_group(cluster: &Cluster, id: NodeId) -> bool {
    let group = &cluster.group;
    let is_unwanted =
        group.is_to_be_destroyed() || (group.is_settled() && !group.membership().contains(id));
    // A leader invites hosts to create their replicas. Before the first election of a new or
    // recovered group, any voter does.
    let would_invite = match cluster.newest_leadership() {
        Some((_, leader)) => leader == id,
        None => !group.is_settled(),
    };
    is_unwanted || (would_invite && cluster.ids().iter().any(|peer| lacks(cluster, *peer)))
}

/// Tells the leader the new address of a host that cannot announce it, because it knows no current
/// member's current address.
fn tell_addresses(cluster: &mut Cluster) -> CheckResult {
    let Some((leader, membership)) = cluster.led_membership() else {
        return Ok(());
    };
    let knows_nobody = |id: &NodeId| {
        let is_gone = |(peer, member): (&NodeId, &Member)| {
            peer == id || !membership.contains(*peer) || !cluster.is_at(*peer, &member.address)
        };
        let own = cluster.raft(*id).map(Raft::membership);
        *id != leader
            && cluster.is_awake(*id)
            && own.is_none_or(|known| known.members().iter().all(is_gone))
    };
    let Some(id) = cluster
        .misplaced(&membership)
        .into_iter()
        .find(knows_nobody)
    else {
        return Ok(());
    };
    cluster.note(leader, "addresses told by the operator");
    let change = MembershipChange::new().set_address(id, cluster.address(id));
    cluster.request_change(leader, change)
}
