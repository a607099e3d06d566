//! Advice about a group's members, as its leader sees them: each problem with its fix.
//!
//! The fix depends on more than the fault. A command that the leader would reject, or that would
//! cost a host its other groups, must not be suggested.

use raft_base::printable;

use super::healings;
use super::verdict::{Fault, Verdict};
use crate::api::{ConditionKind, MemberReport, NodeReport, NodeView};

/// Describes a member's fault and its fix. `None` if it has no fault, or if the node's own report
/// already shows it.
pub(super) fn trouble_of(
    member: &MemberReport,
    view: Option<&NodeView>,
    verdict: &Verdict<'_>,
    group_flag: &str,
    is_placed: bool,
) -> Option<String> {
    let (id, address) = (member.id, &member.address);
    if let Some(unmigrated) = verdict.unmigrated(id) {
        return Some(format!("node {id} {unmigrated}: {}", unmigrated.remedy()));
    }

    let fault = verdict.fault(id)?;
    let report = view.and_then(|view| view.report.as_ref());
    if report.is_some_and(|report| report.recovery_epoch < verdict.leader.recovery_epoch) {
        return None;
    }

    let is_free = verdict.leader.changing_to.is_none() || (member.voter && verdict.is_moving());
    let may_change = is_free && verdict.commits(&[]);
    let remedy = match fault {
        Fault::Silent(_) if report.is_some() => {
            "it is running, so check its connection to the leader"
        }
        Fault::Silent(_) if !may_change => "start it",
        Fault::Silent(_) if is_placed => {
            &format!("start it, or remove its host (raftctl hosts remove {id})")
        }
        Fault::Silent(_) if member.voter => {
            &format!("start it, or replace it (raftctl replace {id} NEW ADDRESS{group_flag})")
        }
        Fault::Silent(_) => &format!("start it, or remove it (raftctl remove {id}{group_flag})"),
        Fault::Diverged => {
            return Some(format!("node {id} {fault}: {}", healings::outlook(report)));
        }
        Fault::Corrupt => &format!(
            "keep its data: it gets an intact state from a different member. If none has one, fix the cause that the node's log \
             names, and run `raftctl verify{group_flag}`"
        ),
        Fault::Outdated => {
            let entry = view.and_then(|view| view.condition(ConditionKind::UnknownEntry));
            let reason = entry.map_or("a committed entry".into(), |entry| {
                printable::line(&entry.text)
            });
            &format!("keep its data, and start a program there that understands this: {reason}")
        }
        // A learner's other faults are not reported, because the group needs it only as a spare.
        _ if !member.voter => return None,
        Fault::GivenUp | Fault::DiskFull | Fault::DiskStalled | Fault::Repairing => return None,
        Fault::OldDisk => {
            let remedy = start_afresh(view?, "stop it, move its directory aside, and start it");
            return Some(format!("node {id} {fault}: {remedy}"));
        }
        Fault::Probing => "it is starting, or has just failed",
        Fault::NoVote => "it gets one when it has caught up",
        Fault::NewDisk => "its disk is new",
        Fault::ApiSilent => {
            let (url, error) = (
                view?.url.as_ref()?,
                view?.error.as_deref().unwrap_or("no answer"),
            );
            return Some(format!(
                "the admin API of node {id} does not answer at {url}: the node is starting, or cannot be reached ({error})"
            ));
        }
        // With any other fault, the member is only behind.
        _ => "wait until it has caught up before you stop another node",
    };

    let kind = if member.voter { "node" } else { "learner" };
    Some(format!("{kind} {id} ({address}) {fault}: {remedy}"))
}

/// Describes the membership change in progress, if any. It blocks every other change, except the
/// removal of a dead member.
pub(super) fn pending_change(leader: &NodeReport, group_flag: &str) -> Option<String> {
    let goal = leader.changing_to.as_ref()?;
    let is_joint = leader.voter_sets.len() > 1;
    let remedy = match is_joint {
        true => "wait for it",
        false => &format!("wait for it, or abort it (raftctl abort{group_flag})"),
    };
    Some(format!(
        "a membership change is in progress, to {goal}: {remedy}"
    ))
}

/// The advice for a group without a leader: which voters to start, as far as the nodes that answer
/// know them.
pub(super) fn missing(reports: &[&NodeReport]) -> String {
    let Some(newest) = reports.iter().max_by_key(|report| report.last) else {
        return "no node answers: check that the nodes are running, and that these are their URLs"
            .into();
    };
    if newest.members.is_empty() {
        return "no node answers that knows the members: check that the nodes are running, and that these are their URLs"
            .into();
    }
    let answers = |member: &MemberReport| reports.iter().any(|report| report.id == member.id);
    let voters = newest.members.iter().filter(|member| member.voter);
    let silent = voters.filter(|voter| !answers(voter));
    let silent: Vec<String> = silent
        .map(|voter| format!("{} ({})", voter.id, voter.address))
        .collect();
    match silent.is_empty() {
        true => "no node leads: an election takes a moment. If it lasts, check the network between the nodes. Only if \
                 half of the voters or more have lost their data, recover the group (raftctl recover)"
            .into(),
        false => format!(
            "no node that answers leads. Start the other voters, or ask them, too: {}",
            silent.join(", ")
        ),
    }
}

/// The advice for a node that is running although it was removed from the group.
pub(super) fn removed(node: &NodeView, leader: &NodeReport) -> Option<String> {
    let report = node.report.as_ref()?;
    let is_member = leader.members.iter().any(|member| member.id == report.id);
    // A node that knows no members is new, and waits to be added, unless it is being repaired. Such
    // a node was a member once, and would wait for its repair in vain.
    let waits_to_be_added = report.members.is_empty() && report.rebuilding.is_none();
    // Trust the leader's member list only if it is at least as new as the node's. A node of a
    // different recovery epoch gets different advice.
    let leader_knows = report.recovery_epoch == leader.recovery_epoch
        && report.membership_at <= leader.membership_at;
    (!is_member && !waits_to_be_added && leader_knows).then(|| {
        let remedy = start_afresh(
            node,
            "stop it, and keep its data until the group is healthy",
        );
        format!("node {} was removed from the group: {remedy}", report.id)
    })
}

/// The advice for a node that a recovery has left out, which shows in its lower recovery epoch.
pub(super) fn given_up(node: &NodeView, leader: &NodeReport) -> Option<String> {
    let id = node.id;
    let epoch = node.report.as_ref()?.recovery_epoch;
    (epoch < leader.recovery_epoch).then(|| {
        let if_lone = format!(
            "stop it, move its directory aside, and let it follow (raftctl recover DIRECTORY --follow PLAN --node {id} \
             --store STORE)"
        );
        format!(
            "node {id} was given up by a recovery of the group (it is of epoch {epoch}), and what it acknowledges is \
             not in the group: {}",
            start_afresh(node, &if_lone)
        )
    })
}

/// The advice for a replica whose data is useless. `if_lone` is the advice for a lone node. A host
/// must not follow it, because it would lose all its other groups.
fn start_afresh(node: &NodeView, if_lone: &str) -> String {
    let id = node.id;
    match node.group {
        Some(group) => {
            format!("discard this replica (raftctl discard-group {group} --host {id})")
        }
        None if node.url.is_some() => if_lone.to_owned(),
        None => format!(
            "{if_lone}. On a host, which has other groups too, use only `raftctl discard-group`"
        ),
    }
}
