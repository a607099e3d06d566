//! Checks by simulation that the group keeps serving when a node is stopped as soon as `can-stop`
//! allows it.

use std::time::Duration;

use super::faults::Fault;
use super::group::{Group, Layout, MOMENT, Mutation, Outcome, SECOND};
use super::{finds, holds};
use crate::health::{SILENT_MILLIS, Verdict};

const PROPERTY: &str = "safe to stop";

fn check(group: &mut Group) -> Outcome {
    group.begin()?;
    let faults = group.some_of(&Fault::ALL);

    for _ in 0..6 {
        for _ in 0..group.chance().between(1, 2) {
            let pause = group.chance().duration(Duration::ZERO, SECOND);
            group.run_for(pause)?;
            group.strike_any(&faults);
        }

        // A cut link or a stalled disk shows only as a delay, so give the verdict time to notice
        // it. It must know every other fault at once.
        let is_hidden = !group.cuts.is_empty() || group.machines.values().any(|it| it.is_stalled);
        if is_hidden {
            group.all_serve()?;
            group.run_for(Duration::from_millis(SILENT_MILLIS) + SECOND)?;
        }

        let mut id = group.any_node();
        if group.chance().below(3) == 0 {
            // Stop a new node just when its vote is about to count.
            group.strike(Fault::Addition, id);
            id = group.machines.len() as u64;
            let longest = 8 * group.latency;
            let pause = group.chance().duration(Duration::ZERO, longest);
            group.run_for(pause)?;
        }

        stop_when_safe(group, id)?;
        if group.chance().coin() {
            group.fix_all();
        }
    }
    Ok(())
}

/// Stops a node at the first moment at which `can-stop` allows it, as `raftctl can-stop --within`
/// would, and checks that its groups still serve.
fn stop_when_safe(group: &mut Group, id: u64) -> Outcome {
    let is_safe = |group: &mut Group| Ok(group.can_stop(id));
    if !group.sim.answers(id) || !group.wait_for(SECOND / 2, 3 * MOMENT, is_safe)? {
        group.events.push("not safe");
        return Ok(());
    }
    let covered = group.in_each(|group, of| Some((of, covered_role(group, id)?)));
    if covered.iter().all(Option::is_none) {
        return Ok(());
    }
    let (_, health) = group.health();
    group.crash(id);
    for (of, role) in covered.into_iter().flatten() {
        group.events.push(role);
        if !group.within(of, Group::serves)? {
            return Err(format!(
                "{PROPERTY}: group {of} has an outage without node {id}, and the status was: {health}"
            ));
        }
    }
    group.start(id);
    Ok(())
}

/// The role of a node in the selected group. `None` if a safe verdict does not guarantee that this
/// group serves after the stop.
fn covered_role(group: &Group, id: u64) -> Option<&'static str> {
    let (leader, membership) = group.leader()?;
    // Followers do not talk to each other, so no verdict on a group shows a cut link between them.
    if leader == id && group.cuts.iter().any(|(from, to)| *from != id && *to != id) {
        return None;
    }
    // A node without a vote is safe to stop even if the voters are failing, so that verdict
    // guarantees no service.
    let is_covered = match group.layout {
        Layout::Lone => Verdict::of(&group.ask_all().nodes)?
            .tolerance(&[])
            .is_some(),
        Layout::Hosts => {
            membership.is_voter(id.into()) || membership.joining().contains(&id.into())
        }
    };
    is_covered.then_some(if leader == id { "leader" } else { "follower" })
}

#[test]
fn stopping_a_node_that_is_called_safe_keeps_the_group_serving() {
    holds(Layout::Lone, check, 4, &["leader", "follower", "not safe"]);
}

#[test]
fn a_verdict_that_overlooks_a_fault_is_found() {
    finds(Layout::Lone, check, Mutation::FullDiskIgnored, PROPERTY, 43);
    finds(Layout::Lone, check, Mutation::SilenceIgnored, PROPERTY, 15);
    finds(Layout::Lone, check, Mutation::ChangeIgnored, PROPERTY, 663);
}

#[test]
fn stopping_a_host_that_is_called_safe_keeps_its_groups_serving() {
    holds(Layout::Hosts, check, 4, &["leader", "follower", "not safe"]);
}
