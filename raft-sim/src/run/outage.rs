//! A phase that checks that one failure does not spread. One server is down for long, one host is
//! drained, or one group's state machines hang. Every group that still has a quorum must serve
//! meanwhile.

use raft_core::id::{GroupId, NodeId};

use super::progress_timeout::{ProgressTimeout, recovery_timeouts};
use super::serving::write_at_leader;
use super::settling::{living_groups, settle};
use crate::check::{CheckResult, broken};
use crate::rng::Chance;
use crate::world::Cluster;

/// The election timeouts in which the groups beside a hung one must serve.
const HUNG_TIMEOUTS: u32 = 15;
/// This many writes use up a low `unapplied_bytes_max`.
const HUNG_WRITES: usize = 50;

/// Begins one of the faults in a cluster that has settled, checks the groups during it, and lets them settle again.
pub(super) fn run_outage_phase(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let Some(victim) = cluster.any_node(chance.number()) else {
        return Ok(());
    };
    match chance.below(6) {
        // The first two cases need hosts: a lone node cannot be drained, and has no other groups.
        0 if !cluster.is_lone(victim) => drain(cluster, victim)?,
        1 | 2 if cluster.hosting.has_hosts() && cluster.group.user_machines.is_none() => {
            hang(cluster, chance)?;
        }
        _ => lose_server(cluster, chance, victim)?,
    }
    cluster.end_faults()?;
    settle(cluster)
}

/// Crashes a server or cuts its links. Each group that has a quorum without it must elect a leader,
/// and then serve its clients.
fn lose_server(cluster: &mut Cluster, chance: &mut Chance, victim: NodeId) -> CheckResult {
    let groups = cluster.groups_where(|cluster| {
        let membership = cluster.group.membership();
        cluster.any_leader().is_some()
            && (!membership.is_voter(victim) || membership.voters().len() > 2)
    });

    let is_deaf = chance.coin();
    let is_mute = chance.coin();
    for other in cluster.ids().into_iter().filter(|id| *id != victim) {
        if is_deaf {
            cluster.network.cut_link(other, victim);
        }
        if is_mute {
            cluster.network.cut_link(victim, other);
        }
    }
    if !is_deaf && !is_mute {
        cluster.crash(victim);
    }
    cluster.count("lasting outages");
    cluster.mark(
        victim,
        format_args!("fails for long; deaf: {is_deaf}, mute: {is_mute}"),
    );

    let lack = |cluster: &Cluster| {
        let found = cluster.lack_of(|id| id != victim)?;
        Some(format!("without node {victim}, {found}"))
    };
    await_end(cluster, &groups, "a quorum elects without a request", lack)?;
    serve(
        cluster,
        &groups,
        "a quorum serves",
        recovery_timeouts(cluster),
    )?;
    await_end(cluster, &groups, "a quorum serves", lack)
}

/// A drained host gives up every leadership that a different voter can take.
fn drain(cluster: &mut Cluster, victim: NodeId) -> CheckResult {
    let groups = cluster.groups_where(|cluster| {
        cluster.any_leader().is_some() && cluster.group.membership().voters().len() > 1
    });
    cluster.note(victim, "drains");
    cluster.take_turn(victim, |groups| groups.set_draining(true))?;
    await_end(cluster, &groups, "a drain ends", |cluster| {
        let is_kept = cluster
            .newest_leadership()
            .is_none_or(|(_, id)| id == victim);
        is_kept.then(|| format!("it is not led by a different host than {victim}"))
    })?;
    run_clients(cluster)
}

/// The state machines of one group hang while its clients go on. The other groups must not wait for them.
fn hang(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let mut groups = living_groups(cluster);
    let Some(&hung) = chance.pick(&groups) else {
        return Ok(());
    };
    groups.retain(|group| *group != hung);
    cluster.count("hung groups");
    cluster.mark(
        None,
        format_args!("the state machines of group {hung} hang"),
    );
    let until = cluster.now + (HUNG_TIMEOUTS + 1) * cluster.plan.config.election_timeout;
    cluster.within(hung, |cluster| {
        for node in cluster.group.nodes.values_mut() {
            node.busy_until = until;
        }
        (0..HUNG_WRITES).try_for_each(|_| write_at_leader(cluster))
    })?;
    serve(
        cluster,
        &groups,
        "a hung group delays no other",
        HUNG_TIMEOUTS,
    )
}

fn run_clients(cluster: &mut Cluster) -> CheckResult {
    cluster.are_clients_silent = false;
    cluster.run_until(cluster.now + 3 * cluster.plan.config.election_timeout)?;
    cluster.are_clients_silent = true;
    Ok(())
}

/// Lets the clients work for a while. Each of these groups must then apply a new command, within so many timeouts in all.
fn serve(
    cluster: &mut Cluster,
    groups: &[GroupId],
    property: &'static str,
    timeouts: u32,
) -> CheckResult {
    let end = cluster.now + timeouts * cluster.plan.config.election_timeout;
    run_clients(cluster)?;
    if cluster.group.user_machines.is_some() {
        return Ok(()); // A user's machine only gets commands from its own clients.
    }

    let applied = |cluster: &mut Cluster, group| {
        cluster.focused(group, |cluster| cluster.group.checks.commands_applied())
    };
    let mut waiting: Vec<_> = groups
        .iter()
        .map(|group| (*group, applied(cluster, *group)))
        .collect();

    while let Some((first, _)) = waiting.first() {
        if cluster.now > end {
            return broken(property, format!("group {first} applies nothing"));
        }
        for (group, _) in &waiting {
            cluster.within(*group, write_at_leader)?;
        }
        cluster.run_until(cluster.now + cluster.plan.config.heartbeat_interval)?;
        waiting.retain(|(group, before)| applied(cluster, *group) == *before);
    }
    Ok(())
}

/// Runs until `flaw` finds nothing in any of these groups.
fn await_end(
    cluster: &mut Cluster,
    groups: &[GroupId],
    property: &'static str,
    flaw: impl Fn(&Cluster) -> Option<String>,
) -> CheckResult {
    let mut time_limit = ProgressTimeout::new(cluster);
    loop {
        cluster.run_until(cluster.now + cluster.plan.config.election_timeout)?;
        let found = groups
            .iter()
            .find_map(|group| Some((*group, cluster.focused(*group, |cluster| flaw(cluster))?)));
        let Some((group, found)) = found else {
            return Ok(());
        };
        if !time_limit.lasts(cluster, recovery_timeouts(cluster)) {
            return cluster.within(group, |cluster| {
                broken(
                    property,
                    format!("{found}\n{}", cluster.describe_replicas()),
                )
            });
        }
    }
}
