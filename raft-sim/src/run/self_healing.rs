//! Simulated runs that test the healing of diverged states. State machines diverge during the
//! faults, and the replicas must become equal afterwards. Then one more case runs without faults:
//! nobody requests a comparison, the leader is lost while it heals a member, or the digest itself
//! is faulty.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use raft_core::id::NodeId;
use raft_core::internal::sim::{self, Replica};
use raft_core::time::Timestamp;

use super::idle::{await_full_commit, read_everywhere, run_idle_phase};
use super::liveness::heal;
use super::serving::write_at_leader;
use crate::check::{Broken, CheckResult, SERVED, broken, has_reported_copy, is_in_service};
use crate::faults::stray_states::{StrayStates, ask_for_verification, stray};
use crate::node::SimNode;
use crate::operator::tidying::tidy_up;
use crate::plan::Plan;
use crate::plan::hosting::Hosting;
use crate::rng::{Chance, Stream};
use crate::world::{Cluster, Happening};

const EQUAL: &str = "the replicas become equal";

/// The election timeouts that a wait may take. They are many, because a host pauses between
/// comparisons for hundreds of times as long as the last one took.
const TIMEOUTS_MAX: u32 = 6_000;
/// The election timeouts for which all members may be out of service, and in which they must resume without their leader.
const OUTAGE_TIMEOUTS: u32 = 200;
/// After the faults, a group that still differs gets a command every `WRITE_TIMEOUTS` election
/// timeouts, and a verification every `VERIFY_TIMEOUTS`.
const WRITE_TIMEOUTS: u32 = 20;
const VERIFY_TIMEOUTS: u32 = 200;

/// Makes the faults last for several comparisons and healings of each group.
pub(super) fn adapt(plan: &mut Plan, hosting: &mut Hosting) {
    let mut chance = Chance::new(plan.seed, Stream::SelfHealingPlan);
    plan.length = Duration::from_secs(chance.between(15, 60));
    plan.think = plan.think.max(Duration::from_millis(40));
    hosting.groups = hosting.groups.min(2);
}

pub(super) fn run(cluster: &mut Cluster) -> CheckResult {
    let mut chance = Chance::new(cluster.plan.seed, Stream::SelfHealing);
    cluster.add_fault(Rc::new(StrayStates::new(cluster.plan.seed)));
    cluster.run_until(Timestamp::ZERO + cluster.plan.length)?;
    cluster.end_faults()?;
    if cluster.plan.mishaps.is_beyond_contract {
        return Ok(()); // Such a group may have no leader.
    }

    cluster.are_clients_silent = true;
    for group in cluster.group_ids() {
        if !cluster.within(group, become_equal)? {
            cluster.count("groups that need a recovery");
            return Ok(());
        }
    }
    cluster.are_clients_silent = false;
    if !heal(cluster, &mut chance)? {
        return Ok(());
    }
    run_idle_phase(cluster)?;

    // Restart all nodes, to clear the long pauses between comparisons that the faults have caused.
    restart_all(cluster);
    await_full_commit(cluster, "a restart")?;
    if cluster.members().len() == 1 || cluster.has_mixed_versions() {
        return Ok(());
    }
    match chance.below(3) {
        0 => heal_unasked(cluster, &mut chance),
        1 => lose_leader(cluster, &mut chance),
        _ => tolerate_faulty_digest(cluster, &mut chance),
    }
}

/// Waits until all members have the same state. A comparison that a fault has delayed may postpone
/// the next one for hours, so the operator also requests some. Returns false if the group needs a
/// forced recovery.
fn become_equal(cluster: &mut Cluster) -> Result<bool, Broken> {
    let mut waited = 0;
    wait(cluster, EQUAL, TIMEOUTS_MAX, |cluster| {
        waited += 1;
        tidy_up(cluster)?;
        if cluster.group.is_to_be_destroyed()
            || !cluster.group.checks.has_begun()
            || needs_recovery(cluster)
        {
            return Ok(None);
        }

        let found = difference(cluster);
        if found.is_some() && waited % WRITE_TIMEOUTS == 0 {
            write_at_leader(cluster)?;
        }
        if found.is_some() && waited % VERIFY_TIMEOUTS == 0 {
            // Nothing is healed during a rolling upgrade. Restart all nodes, because each start may
            // bring the newer program.
            if cluster.has_mixed_versions() {
                restart_all(cluster);
            }
            ask_for_verification(cluster)?;
        }
        Ok(found)
    })?;
    have_reported_copies(cluster)?;
    Ok(!needs_recovery(cluster))
}

/// Whether the leader has diverged, and so sends no snapshot, while lost disks have left no quorum that can do without one.
fn needs_recovery(cluster: &Cluster) -> bool {
    let leader = cluster.newest_leader();
    let Some(leader) = leader.filter(|leader| sim::has_diverged(leader)) else {
        return false;
    };

    let membership = leader.membership();
    let can_follow = |node: &SimNode| {
        !cluster.is_lost(node.id)
            && cluster.group.is_recorded(node.id, &membership)
            && node.disk.durable().last() >= leader.purged()
    };
    let lacks_quorum = |voters: &BTreeSet<NodeId>| {
        let nodes = voters.iter().filter_map(|id| cluster.group.nodes.get(id));
        2 * nodes.filter(|node| can_follow(node)).count() <= voters.len()
    };
    lacks_quorum(membership.voters())
        || (membership.is_joint() && lacks_quorum(membership.outgoing()))
}

/// Makes the states differ by one command. The scheduled comparisons alone must find and heal that,
/// and then stop.
fn heal_unasked(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let victims = one_or_all(cluster, chance);
    diverge(cluster, &victims, chance)?;
    cluster.count("divergences left to the schedule");
    wait(cluster, EQUAL, TIMEOUTS_MAX, |cluster| {
        Ok(difference(cluster))
    })?;
    have_reported_copies(cluster)?;

    let property = "an idle group is not compared again";
    wait(cluster, property, TIMEOUTS_MAX, |cluster| {
        let is_due = |replica: &Replica| sim::comparison_due(replica).is_some();
        let member = find_member(cluster, is_due);
        Ok(member.map(|id| format!("node {id} has a comparison ahead")))
    })?;
    read_everywhere(cluster)
}

/// All states differ, and the leader crashes for long while it heals. The others must go on with the states that they have.
fn lose_leader(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    diverge(cluster, &cluster.members(), chance)?;
    ask_for_verification(cluster)?;

    let timeout = cluster.plan.config.election_timeout;
    let end = cluster.now + OUTAGE_TIMEOUTS * timeout;
    let is_healing = |replica: &Replica| sim::is_healing(replica.raft());
    while cluster.now < end && find_member(cluster, is_healing).is_none() {
        cluster.run_until(cluster.now + timeout / 8)?;
    }
    let delay = cluster.random_delay(2);
    cluster.run_until(cluster.now + delay)?;

    if let Some((leader, membership)) = cluster.led_membership()
        && membership.voters().len() > 2
    {
        cluster.note(leader, "leaders lost in healings");
        cluster.crash(leader);
        wait(cluster, SERVED, OUTAGE_TIMEOUTS, |cluster| {
            let lack = cluster.lack_of(|id| id != leader);
            Ok(lack.or_else(|| member_out_of_service(cluster)))
        })?;
        cluster.schedule(Duration::ZERO, Happening::Restart(leader));
    }
    match become_equal(cluster)? {
        true => Ok(()),
        false => broken(SERVED, "no disk is lost, and no quorum is left".to_owned()),
    }
}

/// The digests differ whatever the states are. The group must find that out, and then let all members serve.
fn tolerate_faulty_digest(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    cluster.count("faulty digests");
    cluster.group.healings.may_differ = true;
    cluster.group.healings.has_faulty_digest = true;
    for id in one_or_all(cluster, chance) {
        let node = cluster.group.nodes.get(&id);
        if let Some(machine) = node.and_then(|node| node.own_machine.as_ref()) {
            machine.set_local_value(Some(chance.number()));
        }
    }
    diverge(cluster, &[], chance)?;

    let property = "a faulty digest stops no member";
    wait(cluster, property, TIMEOUTS_MAX, |cluster| {
        let member = find_member(cluster, |replica| !sim::has_faulty_digest(replica));
        let trusting = member.map(|id| format!("node {id} trusts the digest"));
        Ok(trusting.or_else(|| difference(cluster)))
    })?;

    let copies = cluster.report.counts.get("copies").copied();
    ask_for_verification(cluster)?;
    cluster.run_until(cluster.now + 50 * cluster.plan.config.election_timeout)?;
    if cluster.report.counts.get("copies").copied() != copies {
        return broken(property, "a member is healed again".to_owned());
    }
    read_everywhere(cluster)
}

fn restart_all(cluster: &mut Cluster) {
    for id in cluster.ids() {
        cluster.crash(id);
        cluster.schedule(Duration::ZERO, Happening::Restart(id));
    }
}

fn one_or_all(cluster: &Cluster, chance: &mut Chance) -> Vec<NodeId> {
    let members = cluster.members();
    match chance.pick(&members).copied().filter(|_| chance.coin()) {
        Some(one) => vec![one],
        None => members,
    }
}

/// Has all members apply a command, at which each of the victims writes a value of its own.
fn diverge(cluster: &mut Cluster, victims: &[NodeId], chance: &mut Chance) -> CheckResult {
    for id in victims {
        stray(cluster, *id, chance.number());
    }

    let before = cluster.group.checks.commands_applied();
    wait(cluster, "liveness", OUTAGE_TIMEOUTS, |cluster| {
        if cluster.group.checks.commands_applied() > before {
            return Ok(cluster.lack_of(|_| true));
        }
        write_at_leader(cluster)?;
        Ok(Some("no command is applied".to_owned()))
    })
}

/// Calls `look` once in each election timeout, until that finds nothing. Some member must serve meanwhile.
fn wait(
    cluster: &mut Cluster,
    property: &'static str,
    timeouts_max: u32,
    mut look: impl FnMut(&mut Cluster) -> Result<Option<String>, Broken>,
) -> CheckResult {
    let (mut waited, mut unserved) = (0, 0);
    loop {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
        let Some(found) = look(cluster)? else {
            return Ok(());
        };

        // Without a leader there are no members to look at. `found` reports that.
        let is_served = cluster.members().is_empty()
            || find_member(cluster, |replica| is_in_service(replica.raft())).is_some();
        unserved = if is_served { 0 } else { unserved + 1 };
        waited += 1;
        if unserved > OUTAGE_TIMEOUTS || waited > timeouts_max {
            let property = if is_served { property } else { SERVED };
            return broken(
                property,
                format!("{found}\n{}", cluster.describe_replicas()),
            );
        }
    }
}

/// The reason why the members do not all serve the same state, if there is one.
fn difference(cluster: &Cluster) -> Option<String> {
    if let Some(found) = cluster.flaw().or_else(|| member_out_of_service(cluster)) {
        return Some(found);
    }

    let members = cluster.members();
    let state = |id| {
        cluster
            .group
            .nodes
            .get(id)
            .map(|node| node.machine.encode())
    };
    let (first, others) = members.split_first()?;
    let odd = others.iter().find(|id| state(id) != state(first))?;
    Some(format!("the states of the nodes {first} and {odd} differ"))
}

fn member_out_of_service(cluster: &Cluster) -> Option<String> {
    let id = find_member(cluster, |replica| !is_in_service(replica.raft()))?;
    Some(format!("node {id} has diverged, or waits to be healed"))
}

/// A running member of which something is true.
fn find_member(cluster: &Cluster, is_meant: impl Fn(&Replica) -> bool) -> Option<NodeId> {
    let mut members = cluster.members().into_iter();
    members.find(|id| cluster.replica(*id).is_some_and(&is_meant))
}

fn have_reported_copies(cluster: &Cluster) -> CheckResult {
    let leader = cluster.newest_leadership();
    let leader = leader.and_then(|(_, id)| cluster.replica(id));
    for healed in leader.into_iter().flat_map(sim::healed) {
        if let Some(node) = cluster.group.nodes.get(&healed.node) {
            has_reported_copy(node, healed)?;
        }
    }
    Ok(())
}
