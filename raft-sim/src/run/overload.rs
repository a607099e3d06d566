//! Simulated runs that test hosts against overload that feeds itself. Hosts with many groups are
//! short of CPU time, and then a crash or a similar event hits all groups at once. They must
//! recover at their slow speed, with a bounded amount of work for each replica.

use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::serving::write_at_leader;
use super::settling::settle;
use crate::check::{CheckResult, broken};
use crate::operator::groups::create;
use crate::plan::Plan;
use crate::plan::hosting::{Hosting, Layout};
use crate::rng::{Chance, Stream};
use crate::world::{Cluster, Rigor};

/// The steps of a core that a recovery may take for each replica. Most take 10 to 30.
const STEPS_MAX: u64 = 250;
/// The election timeouts that a recovery may take, in addition to the time for those steps.
const TIMEOUTS_MAX: u32 = 60;

/// Three hosts without faults. Their batches are scaled down with the number of groups, and their steps take longer.
pub(crate) fn plan(seed: u64) -> (Plan, Hosting) {
    let mut plan = Plan::light(seed);
    plan.clients = 0;
    plan.length = Duration::ZERO;
    // A constant latency keeps messages in order, as a connection does.
    plan.latency = (Duration::from_millis(1), Duration::from_millis(1));
    plan.sync = (Duration::ZERO, Duration::from_millis(3));
    let mut hosting = Hosting::plain(Layout::Hosted);
    hosting.groups = Chance::new(seed, Stream::OverloadPlan).between(40, 100);
    hosting.slice = 8;
    hosting.applies_in_place = true;
    (plan, hosting)
}

pub(crate) fn run(cluster: &mut Cluster) -> CheckResult {
    let mut chance = Chance::new(cluster.plan.seed, Stream::Overload);
    cluster.end_faults()?;
    cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
    create_groups(cluster)?;
    await_recovery(cluster, Duration::ZERO)?;
    let step_time = Duration::from_micros(chance.between(1_000, 3_000));
    let starved = chance.between(1, 14).min(7);
    for (place, server) in cluster.servers.values_mut().enumerate() {
        if starved & (1 << place) != 0 {
            server.hardware.step_time = step_time;
        }
    }
    cluster.count("overloads");
    cluster.mark(
        None,
        format_args!("a step takes {step_time:?} on the hosts {starved:03b}"),
    );
    disturb(cluster, &mut chance)?;
    await_recovery(cluster, step_time)?;
    settle(cluster)
}

fn create_groups(cluster: &mut Cluster) -> CheckResult {
    let voters = cluster
        .ids()
        .into_iter()
        .map(|id| (id, cluster.address(id)));
    let voters = Membership::of_voters(voters).expect("there are servers");
    for _ in 1..cluster.hosting.groups {
        cluster.add_group(NodeId::new(1), voters.clone());
    }
    cluster.each_group(|cluster| {
        // Reset the membership to drop random priorities, whose leadership transfers would add
        // work.
        cluster.group.initial = voters.clone().into();
        // The checks above this level assume that input is handled as soon as it arrives.
        cluster.group.rigor = Rigor::Safety;
        let creator = cluster
            .any_node(cluster.group.id.get())
            .expect("there are servers");
        create(cluster, creator, "simulated")
    })
}

fn disturb(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let victim = NodeId::new(1);
    match chance.below(6) {
        0 => cluster.crash_for_a_while(victim),
        1 => cluster.pause(victim, 5 * cluster.plan.config.election_timeout),
        2 => cluster
            .ids()
            .into_iter()
            .for_each(|id| cluster.crash_for_a_while(id)),
        3 => {
            cluster.note(victim, "disks wiped");
            cluster.crash_for_a_while(victim);
            cluster
                .nodes_on(victim)
                .for_each(|node| node.forget_everything(false));
        }
        4 => {
            cluster.crash_for_a_while(NodeId::new(2));
            cluster.shut_down(victim)?;
        }
        _ => cluster.each_group(write_at_leader)?,
    }
    Ok(())
}

fn await_recovery(cluster: &mut Cluster, step_time: Duration) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    let steps_of_host = STEPS_MAX * cluster.hosting.groups;
    let steps_max = cluster.report.steps + 3 * steps_of_host;
    // Double the time, because most steps follow an input, which costs as much as a step.
    let work = 2 * step_time * u32::try_from(steps_of_host).unwrap_or(u32::MAX);
    let deadline = cluster.now + work + TIMEOUTS_MAX * timeout;

    loop {
        cluster.run_until(cluster.now + 3 * timeout)?;
        let left = cluster
            .groups_where(|cluster| cluster.flaw().is_some())
            .len();
        let has_caught_up = |id: &NodeId| {
            let process = cluster.process(*id).filter(|_| cluster.is_awake(*id));
            process.is_some_and(|process| {
                process.leaving.is_none() && process.inputs.len() < cluster.hosting.slice
            })
        };
        if left == 0 && cluster.ids().iter().all(has_caught_up) {
            return Ok(());
        }

        let detail = format!(
            "{left} of {} groups are not complete",
            cluster.hosting.groups
        );
        if cluster.report.steps > steps_max {
            return broken("slow hosts do not multiply their work", detail);
        }
        if cluster.now > deadline {
            return broken("slow hosts recover", detail);
        }
    }
}
