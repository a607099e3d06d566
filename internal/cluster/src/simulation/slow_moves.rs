//! Checks by simulation that a stuck move blocks no repair.
//!
//! Members crash, restart and hang while a new member loads a snapshot that never finishes. Each
//! repair must still complete in bounded time.

use std::time::Duration;

use raft_core::units::HumanDuration;
use raft_sim::driven::Reply;

use super::group::{Group, Layout, Outcome, Requester, SECOND, TICK};
use super::large_state::begin_with_a_large_state;
use super::{Check, holds};
use crate::api::{ChangeRequest, NewMember};
use crate::autopilot::Mode;

const PROPERTY: &str = "a move blocks no repair";

/// The time limit for each repair: longer than the replay of a log, and much shorter than `HANG`.
const REPAIRED_WITHIN: Duration = Duration::from_secs(40);
const HANG: Duration = Duration::from_secs(10_000);

/// A move that is stuck, because the state machines of its new members hang.
struct Move {
    /// The voters before the move. The first `new.len()` of them leave.
    old: Vec<u64>,
    new: Vec<u64>,
}

/// A voter dies, and the operator replaces it by a further node.
fn replace_a_dead_voter(group: &mut Group) -> Outcome {
    let moving = begin_a_move(group)?;
    let dead = kill_a_voter(group, &moving);
    let successor = start_hung(group);

    let mut reply = None;
    repair(group, "the dead voter is not replaced", |group| {
        request(group, &[dead], &[successor], &mut reply);
        Ok(has_left(group, dead) && votes(group, successor))
    })?;
    repair(group, "no write is acknowledged", Group::serves)
}

/// A voter dies, and nobody but the autopilot acts.
fn leave_a_dead_voter_to_the_autopilot(group: &mut Group) -> Outcome {
    group.autopilot.mode = Mode::On;
    group.autopilot.dead_after = HumanDuration(5 * SECOND);
    let moving = begin_a_move(group)?;
    let dead = kill_a_voter(group, &moving);

    repair(group, "the autopilot keeps the dead voter", |group| {
        Ok(has_left(group, dead))
    })?;
    repair(group, "no write is acknowledged", Group::serves)
}

/// All voters restart, and replay their logs.
fn restart_the_voters(group: &mut Group) -> Outcome {
    let moving = begin_a_move(group)?;

    for _ in 0..2 {
        for id in &moving.old {
            group.crash(*id);
            group.start(*id);
        }
        repair(group, "no write is acknowledged", Group::serves)?;

        if let Some(id) = moving.old.iter().find(|id| has_left(group, **id)) {
            return Err(format!("{PROPERTY}: the replay of node {id} ends the wait"));
        }
    }
    Ok(())
}

/// A voter that the move does not remove gets an empty disk, and must regain its vote.
fn replace_a_disk(group: &mut Group) -> Outcome {
    let moving = begin_a_move(group)?;
    let Some(&id) = moving.old.get(moving.new.len()) else {
        return Ok(());
    };

    group.events.push("lost disk");
    group.replace_disk(id, true);
    repair(group, "the new disk gets no vote", |group| {
        Ok(votes(group, id))
    })
}

/// The operator restarts each hung learner as soon as `can-stop` allows it.
fn restart_the_hung_learners(group: &mut Group) -> Outcome {
    let moving = begin_a_move(group)?;

    for id in moving.new.iter().copied() {
        repair(group, "the hung learner must not stop", |group| {
            Ok(group.can_stop(id))
        })?;
        group.crash(id);
        repair(group, "no write is acknowledged", Group::serves)?;

        group.sim.set_machine_pace(id, SECOND, Duration::ZERO);
        group.start(id);
    }

    repair(group, "the move does not end", |group| {
        Ok(moving.new.iter().all(|id| votes(group, *id)))
    })
}

/// Begins to replace one voter or all of them by nodes whose state machines hang, and waits until those have the log.
fn begin_a_move(group: &mut Group) -> Outcome<Move> {
    begin_with_a_large_state(group)?;

    let mut old = group.ids();
    let turns = group.chance().below(3);
    old.rotate_left(usize::try_from(turns).unwrap());
    let (event, count) = if group.chance().coin() {
        ("one voter", 1)
    } else {
        ("all voters", old.len())
    };
    group.events.push(event);
    let new: Vec<u64> = (0..count).map(|_| start_hung(group)).collect();

    let mut reply = None;
    repair(group, "the move does not begin", |group| {
        request(group, &old[..count], &new, &mut reply);
        let leader = group.leader().and_then(|(id, _)| group.report(id));
        let members = leader.iter().flat_map(|it| &it.members);
        let loading = members.filter(|it| {
            let progress = it.progress.as_ref();
            new.contains(&it.id) && progress.is_some_and(|it| it.state == "applying".into())
        });
        Ok(loading.count() == count)
    })?;

    let pause = group.chance().duration(SECOND, 5 * SECOND);
    group.run_for(pause)?;
    Ok(Move { old, new })
}

fn start_hung(group: &mut Group) -> u64 {
    let id = group.start_new(false);
    group.sim.set_machine_pace(id, HANG, HANG);
    id
}

/// Kills a voter whose death does not end the move by itself.
fn kill_a_voter(group: &mut Group, moving: &Move) -> u64 {
    let dead = *group.chance().pick(&moving.old[1..]).unwrap();
    group.crash(dead);
    dead
}

/// Requests a change, unless the last request still waits or the new nodes are members.
fn request(group: &mut Group, old: &[u64], new: &[u64], reply: &mut Option<Reply>) {
    reply.take_if(|reply| reply.take().is_some());
    let Some((leader, membership)) = group.leader() else {
        return;
    };
    if reply.is_some() || new.iter().any(|id| membership.contains((*id).into())) {
        return;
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
}

fn has_left(group: &Group, id: u64) -> bool {
    let leader = group.leader();
    leader.is_some_and(|(_, membership)| !membership.contains(id.into()))
}

/// Whether the node is a voter, and the membership records its current incarnation.
fn votes(group: &Group, id: u64) -> bool {
    let both = group.leader().zip(group.sim.status(id));
    both.is_some_and(|((_, membership), (_, raft))| {
        membership.is_voter(raft.id) && membership.incarnation(raft.id) == Some(raft.incarnation)
    })
}

/// Waits for `is_done`. After `REPAIRED_WITHIN`, fails with the text `failure`.
fn repair(
    group: &mut Group,
    failure: &str,
    is_done: impl FnMut(&mut Group) -> Outcome<bool>,
) -> Outcome {
    if group.wait_for(REPAIRED_WITHIN, 5 * TICK, is_done)? {
        return Ok(());
    }
    Err(format!("{PROPERTY}: after {REPAIRED_WITHIN:?}, {failure}"))
}

fn holds_lone_and_hosted(check: Check, events: &[&str]) {
    for layout in [Layout::Lone, Layout::Hosts] {
        holds(layout, check, 2, events);
    }
}

#[test]
fn an_operator_replaces_a_dead_voter_while_a_move_waits() {
    holds_lone_and_hosted(replace_a_dead_voter, &["one voter", "all voters"]);
}

#[test]
fn the_autopilot_replaces_a_dead_voter_while_a_move_waits() {
    let check = leave_a_dead_voter_to_the_autopilot;
    holds_lone_and_hosted(check, &["one voter", "all voters"]);
}

#[test]
fn a_restart_of_the_voters_does_not_end_the_wait_of_a_move() {
    holds_lone_and_hosted(restart_the_voters, &["one voter", "all voters"]);
}

#[test]
fn a_new_disk_gets_its_vote_while_a_move_waits() {
    holds_lone_and_hosted(replace_a_disk, &["lost disk"]);
}

#[test]
fn a_hung_learner_is_safe_to_stop_and_its_restart_completes_the_move() {
    holds_lone_and_hosted(restart_the_hung_learners, &["one voter", "all voters"]);
}
