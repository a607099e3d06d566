//! Checks by simulation that a ready node serves, and that waiting for readiness is enough to
//! replace every disk in turn without losing a write.

use std::time::Duration;

use raft_core::id::NodeId;
use raft_sim::driven::Reply;

use super::faults::Fault;
use super::group::{Group, Layout, MOMENT, Mutation, OUTAGE, Outcome, SECOND, TICK};
use super::{finds, holds};
use crate::health::HealthState;

const PROPERTY: &str = "a ready node serves";
const ROLLING: &str = "rolling replacement";

fn check(group: &mut Group) -> Outcome {
    group.begin()?;
    let faults = group.some_of(&Fault::ALL);
    for _ in 0..6 {
        let (fault, victim) = (*group.chance().pick(&faults).unwrap(), group.any_node());
        group.strike(fault, victim);
        for _ in 0..8 {
            let pause = group.chance().duration(MOMENT, TICK);
            group.run_for(pause)?;
            let any = group.any_node();
            probe(group, victim)?;
            probe(group, any)?;
        }
        if group.chance().coin() {
            group.fix_all();
        }
    }
    Ok(())
}

/// Probes a node, and compares the answer with the node's true state.
fn probe(group: &mut Group, id: u64) -> Outcome {
    let acknowledged = group.sim.acknowledged();
    let is_ready = group.is_ready(id)?;
    group
        .events
        .push(if is_ready { "ready" } else { "not ready" });
    let Some((_, raft)) = group.sim.status(id).filter(|_| is_ready) else {
        return Ok(());
    };
    let lacks_vote = group.leader().is_some_and(|(_, membership)| {
        let is_voter = membership.is_voter(raft.id) && raft.membership.is_voter(raft.id);
        is_voter && membership.incarnation(raft.id) != Some(raft.incarnation)
    });
    let fault = match () {
        () if raft.applied.get() < acknowledged => "it lacks acknowledged writes",
        () if lacks_vote => "its vote does not count",
        () => return Ok(()),
    };
    Err(format!("{PROPERTY}: node {id} is ready, and {fault}"))
}

/// Replaces each node's disk as soon as the previous node is ready. The simulator's checkers notice
/// a write that is lost meanwhile.
fn replace_every_disk(group: &mut Group) -> Outcome {
    group.begin()?;
    let mut order = group.ids();
    let first = group.chance().below(order.len() as u64);
    order.rotate_left(usize::try_from(first).unwrap());

    for id in order {
        let leads = group.leader().is_some_and(|(leader, _)| leader == id);
        group.events.push(if leads { "leader" } else { "follower" });
        group.crash(id);
        // Test both a short downtime, which the others have no time to notice, and a long one,
        // which shows whether they serve without this node.
        if group.chance().coin() && !group.serves()? {
            return Err(format!("{ROLLING}: there is an outage without node {id}"));
        }

        group.replace_disk(id, false);
        let mut served = (group.sim.acknowledged(), group.sim.now());
        let is_ready = group.wait_for(Duration::from_secs(60), MOMENT, |group| {
            if group.sim.acknowledged() > served.0 {
                served = (group.sim.acknowledged(), group.sim.now());
            }
            match group.sim.now() - served.1 > OUTAGE {
                true => Err(format!(
                    "{ROLLING}: there is an outage while node {id} catches up"
                )),
                false => group.is_ready(id),
            }
        })?;
        if !is_ready {
            return Err(format!("{ROLLING}: node {id} does not become ready"));
        }
    }

    let acknowledged = group.sim.acknowledged();
    let has_all = |group: &mut Group| {
        let mut all = group.machines.keys().map(|id| group.sim.status(*id));
        Ok(all.all(|status| {
            status.is_some_and(|(_, raft)| {
                let votes = |id: NodeId| raft.membership.incarnation(id) == Some(raft.incarnation);
                raft.applied.get() >= acknowledged && votes(raft.id)
            })
        }))
    };
    match group.serves()? && group.wait_for(10 * SECOND, TICK, has_all)? {
        true => Ok(()),
        false => Err(format!("{ROLLING}: the group is not whole at the end")),
    }
}

fn check_hosts(group: &mut Group) -> Outcome {
    group.begin()?;
    let faults = group.some_of(&Fault::ALL);
    for _ in 0..6 {
        let fault = *group.chance().pick(&faults).unwrap();
        let victim = group.any_node();
        group.strike(fault, victim);
        let pause = group.chance().duration(MOMENT, 3 * SECOND);
        group.run_for(pause)?;
        for id in [victim, group.any_node()] {
            probe_host(group, id)?;
        }
        if group.chance().coin() {
            group.fix_all();
        }
    }
    Ok(())
}

/// Checks that a host which stays ready serves a read in one of its groups. A host's probe makes no
/// read, and so learns of a fault only after a delay.
fn probe_host(group: &mut Group, id: u64) -> Outcome {
    if !group.is_ready(id)? {
        group.events.push("not ready");
        return Ok(());
    }

    group.events.push("ready");
    let has_replica = group
        .host_report(id)
        .is_some_and(|it| it.groups.total() > 0);
    if !has_replica || !group.all_serve()? {
        return Ok(());
    }

    let mut reads: Vec<Reply> = Vec::new();
    let is_true = group.wait_for(OUTAGE, TICK, |group| {
        let has_read = reads.iter_mut().any(|read| read.take() == Some(Ok(())));
        let is_empty = group
            .host_report(id)
            .is_some_and(|it| it.groups.total() == 0);
        reads.extend(group.in_each(|group, _| group.sim.read(id)));
        Ok(has_read || is_empty || !group.is_ready(id)?)
    })?;

    match is_true {
        true => Ok(()),
        false => Err(format!(
            "{PROPERTY}: host {id} stays ready, and serves no read"
        )),
    }
}

fn replace_disks_when_ready(group: &mut Group) -> Outcome {
    replace_disks_of_hosts(group, Group::is_ready)
}

fn replace_disks_when_healthy(group: &mut Group) -> Outcome {
    replace_disks_of_hosts(group, |group, _| {
        Ok(group.health().0 == HealthState::Healthy)
    })
}

/// Replaces the disk of each host as soon as `gate` holds for the previous one.
fn replace_disks_of_hosts(
    group: &mut Group,
    gate: fn(&mut Group, u64) -> Outcome<bool>,
) -> Outcome {
    group.begin()?;
    for id in group.ids() {
        group.crash(id);
        if group.chance().coin() && !group.all_serve()? {
            return Err(format!("{ROLLING}: there is an outage without host {id}"));
        }
        group.replace_disk(id, false);
        if !group.wait_for(60 * SECOND, MOMENT, |group| gate(group, id))? {
            return Err(format!("{ROLLING}: host {id} does not pass the gate"));
        }
    }
    match group.all_serve()? {
        true => Ok(()),
        false => Err(format!("{ROLLING}: there is an outage at the end")),
    }
}

#[test]
fn a_ready_node_has_every_acknowledged_write_and_its_vote() {
    holds(Layout::Lone, check, 4, &["ready", "not ready"]);
}

#[test]
fn replacing_every_disk_in_turn_gated_on_readiness_loses_no_write_and_causes_no_outage() {
    holds(Layout::Lone, replace_every_disk, 8, &["leader", "follower"]);
}

#[test]
fn a_probe_that_checks_too_little_is_found() {
    finds(Layout::Lone, check, Mutation::ReadyWithLeader, PROPERTY, 0);
    finds(Layout::Lone, check, Mutation::ReadyWithoutVote, PROPERTY, 8);
    finds(
        Layout::Lone,
        replace_every_disk,
        Mutation::ReadyWithLeader,
        ROLLING,
        0,
    );
}

#[test]
fn a_ready_host_serves() {
    holds(Layout::Hosts, check_hosts, 4, &["ready", "not ready"]);
}

#[test]
fn replacing_the_disks_of_hosts_in_turn_loses_no_write_and_causes_no_outage() {
    holds(Layout::Hosts, replace_disks_when_ready, 4, &[]);
    holds(Layout::Hosts, replace_disks_when_healthy, 4, &[]);
}
