//! Checks by simulation that a running member cannot be given a wrong address, and that a removed
//! node learns of its removal after each start.

use std::time::Duration;

use raft_core::MembershipChange;
use raft_core::id::NodeId;

use super::group::{Group, Layout, OUTAGE, Outcome, SECOND, TICK};
use super::holds;

const KEEPS_ADDRESS: &str = "a member that answers gets no address at which it is not reached";
const MOVES: &str = "a silent member gets any address";
const IS_TOLD: &str = "a removed node learns of its removal after each start";
const STAYS: &str = "a member never reports its removal";

/// An operator gives a member the address of a different machine: first while it runs, and then while it is down.
fn check_wrong_address(group: &mut Group) -> Outcome {
    group.begin()?;
    let member = group.any_node();
    let change = MembershipChange::new().set_address(member, "elsewhere:7000");
    let is_moved = |group: &Group| {
        let members = group.leader().map(|(_, membership)| membership);
        let address = |id| Some(members.as_ref()?.members().get(&id)?.address.as_str());
        address(NodeId::new(member)) == Some("elsewhere:7000")
    };

    // Wait until the leader has just heard from every member. A single lost heartbeat does not make
    // a member silent, but the faults of the simulator's plan may.
    let is_heard = |group: &mut Group| {
        let status = group.leader().and_then(|(id, _)| group.sim.status(id));
        let mut peers = status.iter().flat_map(|(_, raft)| &raft.peers);
        Ok(status.is_some() && peers.all(|peer| peer.last_contact < TICK))
    };
    group.wait_for(OUTAGE, TICK, is_heard)?;
    let (leader, _) = group.leader().ok_or("bootstrap: no leader")?;
    let _answer = group.sim.change(leader, change.clone());
    if is_moved(group) {
        return Err(format!("{KEEPS_ADDRESS}: node {member} has moved"));
    }

    group.crash(member);
    group.run_for(2 * SECOND)?;
    match repeat_until(group, &change, is_moved)? {
        true => Ok(()),
        false => Err(format!("{MOVES}: node {member} has not moved")),
    }
}

/// Removes a voter or a learner, which is killed before, during or after its removal. Checks that
/// it learns of the removal after each of two starts.
fn check_removal(group: &mut Group) -> Outcome {
    group.begin()?;
    // Stop the writes. Without further entries, the node's log does not show that its removal is
    // committed.
    group.sim.silence_clients();
    let node = group.any_node();
    let id = NodeId::new(node);

    if group.chance().coin() {
        let is_demoted = |group: &Group| group.leader().is_some_and(|(_, now)| !now.is_voter(id));
        repeat_until(group, &MembershipChange::new().demote(node), is_demoted)?;
        group.run_for(SECOND)?;
        group.events.push("learner");
    }
    if group.chance().coin() {
        group.crash(node);
        group.events.push("down");
    }

    let is_gone = |group: &Group| group.leader().is_some_and(|(_, now)| !now.contains(id));
    if !repeat_until(group, &MembershipChange::new().remove(node), is_gone)? {
        return Err(format!("bootstrap: node {node} was not removed"));
    }
    let moment = Duration::from_millis(group.chance().below(1_000));
    group.run_for(moment)?;

    for start in 1..=2 {
        group.crash(node);
        // Wait until the leader has stopped sending entries to the node.
        group.run_for(2 * SECOND)?;
        group.start(node);
        if !group.wait_for(OUTAGE, TICK, |group| Ok(group.sim.knows_removal(node)))? {
            return Err(format!("{IS_TOLD}: node {node} has not, in start {start}"));
        }
    }

    let mut others = group.ids().into_iter().filter(|other| *other != node);
    match others.find(|other| group.sim.knows_removal(*other)) {
        Some(member) => Err(format!("{STAYS}: node {member} does")),
        None => Ok(()),
    }
}

/// Requests `change` of each leader, until `is_done`. Returns whether that happened in time.
fn repeat_until(
    group: &mut Group,
    change: &MembershipChange,
    is_done: impl Fn(&Group) -> bool,
) -> Outcome<bool> {
    group.wait_for(OUTAGE, TICK, |group| {
        if let Some((leader, _)) = group.leader().filter(|_| !is_done(group)) {
            let _answer = group.sim.change(leader, change.clone());
        }
        Ok(is_done(group))
    })
}

#[test]
fn only_a_silent_member_gets_an_unchecked_address() {
    holds(Layout::Lone, check_wrong_address, 6, &[]);
    holds(Layout::Hosts, check_wrong_address, 6, &[]);
}

/// Only for lone nodes: a host deletes a removed replica, which the simulator checks in every run.
#[test]
fn a_removed_node_is_told_after_each_start() {
    holds(Layout::Lone, check_removal, 16, &["learner", "down"]);
}
