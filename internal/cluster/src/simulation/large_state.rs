//! Checks by simulation that a group with a large state keeps serving through rolling restarts and
//! moves.
//!
//! Loading a snapshot or replaying the log takes longer here than a tolerable outage. So the group
//! stays available only if no step takes away the last member that has caught up.

use std::time::Duration;

use raft_sim::driven::Reply;

use super::group::{Group, Layout, MOMENT, Mutation, OUTAGE, Outcome, Requester, SECOND, TICK};
use super::{finds, holds};
use crate::api::{ChangeRequest, NewMember};

const PROPERTY: &str = "some member serves";
const PROGRESS: &str = "catching up ends";

/// The length of the log at the start, unless snapshots have replaced it.
const ENTRIES: u32 = 800;
/// The limit for each step of the operator.
const STEP_WITHIN: Duration = Duration::from_secs(180);

/// Restarts every node as soon as `can-stop` allows it. Some stay down until they need a snapshot.
fn restart_in_turn(group: &mut Group) -> Outcome {
    begin_with_a_large_state(group)?;

    for id in group.ids() {
        serve_until(group, |group| group.can_stop(id))?;
        group.crash(id);

        let back_at = group.sim.now() + group.chance().duration(Duration::ZERO, 5 * SECOND);
        serve_until(group, |group| group.sim.now() >= back_at)?;
        group.start(id);
    }
    serve_until(group, |group| group.can_stop(1))
}

/// Replaces every voter: all in one change, one in each change, or by adding all new voters before
/// removing the old ones.
fn move_away(group: &mut Group) -> Outcome {
    begin_with_a_large_state(group)?;

    let old = group.ids();
    let new: Vec<u64> = old.iter().map(|_| group.start_new(false)).collect();
    match group.chance().below(3) {
        0 => {
            group.events.push("at once");
            replace(group, &old, &new)?;
        }
        1 => {
            group.events.push("in pairs");
            for (old, new) in old.iter().zip(&new) {
                replace(group, &[*old], &[*new])?;
            }
        }
        _ => {
            group.events.push("additions first");
            replace(group, &[], &new)?;
            for old in &old {
                replace(group, &[*old], &[])?;
            }
        }
    }
    serve_until(group, |_| true)
}

/// Checks that replacing a dead voter does not wait for the state machine of the new one.
fn replace_a_dead_voter(group: &mut Group) -> Outcome {
    begin_with_a_large_state(group)?;

    let dead = group.any_node();
    group.crash(dead);
    let new = group.start_new(false);
    group
        .sim
        .set_machine_pace(new, 2 * STEP_WITHIN, STEP_WITHIN);
    replace(group, &[dead], &[new])
}

/// Checks that a move completes although the new member applies entries more slowly than they are
/// written.
fn move_while_busy(group: &mut Group) -> Outcome {
    group.begin()?;
    let old = group.any_node();
    let new = group.start_new(false);
    group.sim.set_machine_pace(new, SECOND, 3 * TICK / 2);

    let began = group.sim.now();
    serve_until(group, |group| group.sim.now() >= began + SECOND)?;
    let mut reply = None;
    let has_moved = group.wait_for(STEP_WITHIN, TICK, |group| {
        group.sim.write(old);
        Ok(is_replaced(group, &[old], &[new], &mut reply))
    })?;

    let lag = group.report(new).map_or(0, |it| it.committed - it.applied);
    group.events.extend((lag > 20).then_some("still behind"));
    if !has_moved {
        return Err(format!("{PROGRESS}: the move waits for {STEP_WITHIN:?}"));
    }
    Ok(())
}

/// Starts the group, writes `ENTRIES` entries, and slows the state machines down, so that loading a
/// snapshot or replaying the log takes longer than `OUTAGE`.
pub(super) fn begin_with_a_large_state(group: &mut Group) -> Outcome {
    const BATCH: u32 = 20;

    group.begin()?;
    for _ in 0..ENTRIES / BATCH {
        for _ in 0..BATCH {
            group.sim.write(1);
        }
        group.run_for(MOMENT)?;
    }
    group.run_for(SECOND)?;

    for id in 1..=2 * group.machines.len() as u64 {
        let load = group.chance().duration(2 * OUTAGE, 4 * OUTAGE);
        let replay = group.chance().duration(2 * OUTAGE, 3 * OUTAGE);
        group.sim.set_machine_pace(id, load, replay / ENTRIES);
    }
    Ok(())
}

fn replace(group: &mut Group, old: &[u64], new: &[u64]) -> Outcome {
    let mut reply = None;
    serve_until(group, |group| is_replaced(group, old, new, &mut reply))
}

/// Requests the change unless it is in progress or complete. Returns whether it is complete.
fn is_replaced(group: &mut Group, old: &[u64], new: &[u64], reply: &mut Option<Reply>) -> bool {
    let Some((leader, membership)) = group.leader() else {
        return false;
    };
    reply.take_if(|reply| reply.take().is_some());
    if reply.is_some() || membership.goal().is_some() {
        return false;
    }

    let have_left = old.iter().all(|id| !membership.contains((*id).into()));
    if have_left && new.iter().all(|id| membership.is_voter((*id).into())) {
        return true;
    }

    let add = new.iter().map(|id| NewMember {
        id: *id,
        address: group.sim.address(*id),
    });
    let change = ChangeRequest {
        add: add.collect(),
        remove: old.to_vec(),
        ..ChangeRequest::default()
    };
    *reply = Some(group.change(Requester::Operator, leader, change));
    false
}

/// Checks that the group acknowledges writes, until a step of the operator is done.
fn serve_until(group: &mut Group, mut is_done: impl FnMut(&mut Group) -> bool) -> Outcome {
    let began = group.sim.now();
    let has_ended = group.wait_for(STEP_WITHIN, MOMENT, |group| {
        if !group.serves()? {
            return Err(format!("{PROPERTY}: no write is acknowledged"));
        }
        Ok(is_done(group))
    })?;
    if !has_ended {
        return Err(format!("{PROGRESS}: a step waits for {STEP_WITHIN:?}"));
    }

    if group.sim.now() > began + OUTAGE {
        group.events.push("waited");
    }
    Ok(())
}

#[test]
fn some_member_serves_during_restarts_that_are_gated_by_can_stop() {
    for layout in [Layout::Lone, Layout::Hosts] {
        holds(layout, restart_in_turn, 4, &["waited"]);
    }
}

#[test]
fn a_verdict_that_overlooks_a_backlog_is_found() {
    finds(
        Layout::Lone,
        restart_in_turn,
        Mutation::BacklogIgnored,
        PROPERTY,
        0,
    );
}

#[test]
fn some_member_serves_while_all_voters_are_replaced() {
    for layout in [Layout::Lone, Layout::Hosts] {
        holds(
            layout,
            move_away,
            4,
            &["at once", "in pairs", "additions first", "waited"],
        );
    }
}

#[test]
fn a_dead_voter_is_replaced_before_the_new_one_has_loaded_the_state() {
    for layout in [Layout::Lone, Layout::Hosts] {
        holds(layout, replace_a_dead_voter, 2, &[]);
    }
}

#[test]
fn a_group_that_is_too_busy_for_its_new_member_still_moves() {
    for layout in [Layout::Lone, Layout::Hosts] {
        holds(layout, move_while_busy, 2, &["still behind"]);
    }
}
