//! Stopping a node that is called safe keeps the group serving.

use std::time::Duration;

use super::faults::Fault;
use super::group::{Group, MOMENT, Mutation, Outcome, SECOND};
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
        // A cut link or a stalled disk shows only as a delay. The verdict has to know every other fault at once.
        let is_hidden = !group.cuts.is_empty() || group.machines.values().any(|it| it.is_stalled);
        if is_hidden {
            group.serves()?;
            group.run_for(Duration::from_millis(SILENT_MILLIS) + SECOND)?;
        }
        let mut id = group.any_node();
        if group.chance().below(3) == 0 {
            // The vote of a new node is about to count.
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

/// Stops a node at the first moment at which it is called safe, as `raftctl can-stop --within` permits.
fn stop_when_safe(group: &mut Group, id: u64) -> Outcome {
    let is_safe = |group: &mut Group| Ok(group.ask_all().can_stop(id).safe);
    if !group.sim.answers(id) || !group.wait_for(SECOND / 2, 3 * MOMENT, is_safe)? {
        group.events.push("not safe");
        return Ok(());
    }
    // Followers do not talk to each other, so no report shows a cut link between them.
    let leads = group.leader().is_some_and(|(leader, _)| leader == id);
    if leads
        && group
            .cuts
            .iter()
            .any(|(from, to)| ![*from, *to].contains(&id))
    {
        return Ok(());
    }
    let report = group.ask_all();
    // A node without a vote is safe to stop even if the voters are failing.
    if Verdict::of(&report.nodes).is_none_or(|verdict| verdict.tolerance(&[]).is_none()) {
        return Ok(());
    }
    group.events.push(if leads { "leader" } else { "follower" });
    group.crash(id);
    if !group.serves()? {
        let (verdict, health) = (report.can_stop(id), report.health);
        return Err(format!(
            "{PROPERTY}: an outage follows \"{verdict}\", in a group that was: {health}"
        ));
    }
    group.start(id);
    Ok(())
}

#[test]
fn stopping_a_node_that_is_called_safe_keeps_the_group_serving() {
    holds(check, 4, &["leader", "follower", "not safe"]);
}

#[test]
fn a_verdict_that_overlooks_a_fault_is_found() {
    finds(check, Mutation::FullDiskIgnored, PROPERTY, 43);
    finds(check, Mutation::SilenceIgnored, PROPERTY, 15);
}
