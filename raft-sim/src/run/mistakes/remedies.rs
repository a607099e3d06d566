//! How the operator repairs a group after the mistakes: by following the advice in errors and in
//! `raftctl status`. Every decision uses only a [`GroupView`], so this tests that the public advice
//! is sufficient.

use raft_core::change::MembershipChange;
use raft_core::host::{Finding, GroupState, GroupSummary};
use raft_core::id::NodeId;

use super::console::{Console, GroupView, change};
use super::witness::Command;
use crate::check::CheckResult;
use crate::world::Cluster;

/// Makes one attempt to fix a group that has been unhealthy for a while.
pub(super) fn follow_advice(
    cluster: &mut Cluster,
    console: &Console,
    view: &GroupView,
) -> CheckResult {
    for id in cluster.ids() {
        if let Some((command, what)) = remedy(view, id) {
            cluster.count(what);
            console.send(cluster, id, &command)?;
        }
    }

    let Some((leader, led)) = view.leader() else {
        return Ok(());
    };
    if has(led, Finding::Changing) {
        return change(cluster, leader, MembershipChange::abort());
    }

    match view
        .replicas
        .iter()
        .find(|(_, summary)| has(summary, Finding::OldDisk))
    {
        Some((id, _)) => {
            cluster.count("old disks added again");
            let again = MembershipChange::new()
                .remove(*id)
                .add_voter(*id, cluster.address(*id));
            change(cluster, leader, again)
        }
        None => Ok(()),
    }
}

/// The command for one host, and its name in the report.
fn remedy(view: &GroupView, id: NodeId) -> Option<(Command, &'static str)> {
    let needs_copy = view.leader().is_none() && !view.is_unwanted;
    let copy = view.copies.get(&id).filter(|_| needs_copy);
    let bring_back = copy.map(|number| {
        (
            Command::BringBack(*number),
            "copies brought back for a quorum",
        )
    });
    let Some(replica) = view.replicas.get(&id) else {
        return bring_back;
    };
    let is_needless = view.is_unwanted || view.leader().is_some();
    let advises_erasure = replica
        .problem
        .as_ref()
        .is_some_and(|problem| problem.contains("--erase"));
    match replica.state {
        GroupState::Starting | GroupState::Deleting => None,
        GroupState::Stopped if !is_needless => {
            Some((Command::Restart, "stopped replicas restarted"))
        }
        GroupState::Stopped if advises_erasure => {
            Some((Command::Erase, "corrupt replicas given up"))
        }
        GroupState::Stopped => Some((Command::Discard, "stopped replicas discarded")),
        _ if view.is_unwanted => Some((Command::Destroy, "destructions repeated")),
        _ if is_needless && !view.follows_leader(replica) => {
            Some((Command::Discard, "orphans discarded"))
        }
        _ => bring_back,
    }
}

/// Erases all that is left of a group.
pub(super) fn give_up(cluster: &mut Cluster, console: &Console, view: &GroupView) -> CheckResult {
    let mut hosts = view.replicas.keys();
    hosts.try_for_each(|id| console.send(cluster, *id, &Command::Erase))
}

fn has(replica: &GroupSummary, finding: Finding) -> bool {
    replica.health.findings.contains(&finding)
}
