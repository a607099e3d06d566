//! A phase that tests the containment of a diverged replica. One state machine diverges, and cannot
//! be healed, because saving its copy fails. A verification must report exactly that member, which
//! must then neither lead nor serve snapshots or reads until it agrees again.
//!
//! Sometimes an integrity check first fails on all members at once, which must stop none.

use raft_core::StateMachineError;
use raft_core::id::NodeId;
use raft_core::node::{Agreement, ReadMode, SnapshotError, Verification};

use super::idle::await_full_commit;
use super::without_clients::{TIMEOUTS, call, until};
use crate::check::{Broken, CheckResult, broken};
use crate::rng::Chance;
use crate::world::Cluster;

const PROPERTY: &str = "a diverged member is reported and contained";
/// How often a verification is tried. One may be incomplete because the leader transfers its
/// leadership or sends a snapshot meanwhile, or because a member has no digest while it tries to
/// save a copy of its state.
const ATTEMPTS: usize = 5;

pub(super) fn find_divergence(cluster: &mut Cluster, chance: &mut Chance) -> CheckResult {
    let Some((leader, membership)) = cluster
        .led_membership()
        .filter(|(_, membership)| membership.voters().len() > 2)
    else {
        return Ok(());
    };
    if cluster.has_mixed_versions() {
        return Ok(());
    }
    let any = chance.pick(&cluster.members()).copied();
    let odd = any.filter(|_| chance.coin()).unwrap_or(leader);
    let Some(machine) = cluster
        .group
        .nodes
        .get(&odd)
        .and_then(|node| node.own_machine.clone())
    else {
        return Ok(());
    };
    if chance.coin() {
        fail_check_everywhere(cluster)?;
    }

    cluster.note(odd, "diverged states");
    cluster.group.healings.may_differ = true;
    cluster.group.copies_fail = true;
    machine.set_local_value(Some(chance.number()));
    if chance.coin() {
        find_on_schedule(cluster, odd)?;
    }
    let found = verify(cluster)?;
    let expected = |id| {
        if id == odd {
            Agreement::Diverged
        } else {
            Agreement::Agrees
        }
    };
    if found
        .members
        .iter()
        .any(|member| member.agreement != expected(member.id))
    {
        return broken(
            PROPERTY,
            format!("node {odd} of {membership} differs, and {found}"),
        );
    }
    until(cluster, |cluster| {
        cluster
            .leads(odd)
            .then(|| format!("node {odd} leads, and has diverged"))
    })?;
    if gives_snapshots(cluster, odd)? {
        return broken(PROPERTY, format!("node {odd} gives a snapshot"));
    }
    let read = call(cluster, odd, "a read", async |node| {
        node.read_barrier(ReadMode::Local).await
    })?;
    if read.is_ok() {
        return broken(PROPERTY, format!("node {odd} serves a read"));
    }

    machine.set_local_value(None);
    let found = verify(cluster)?;
    match found.is_unanimous() && gives_snapshots(cluster, odd)? {
        true => Ok(()),
        false => broken(
            PROPERTY,
            format!("node {odd} is correct again, and stays suspect: {found}"),
        ),
    }
}

/// Reports a corrupt state on every member. None can show an intact one, so all must keep running
/// until the next verification clears them.
fn fail_check_everywhere(cluster: &mut Cluster) -> CheckResult {
    let members = cluster.members();
    let knows_leader = |id: &NodeId| {
        cluster
            .raft(*id)
            .is_some_and(|raft| raft.leadership().leader.is_some())
    };
    if !members.iter().all(knows_leader) {
        return Ok(());
    }

    cluster.count("checks that fail everywhere");
    for id in &members {
        let error = StateMachineError::corrupt("a simulated check has failed", ["state"]);
        cluster.turn(*id, |replica| replica.report_corruption(error))?;
    }
    cluster.run_until(cluster.now + 10 * cluster.plan.config.election_timeout)?;

    match members.iter().find(|id| !cluster.is_up(**id)) {
        Some(id) => broken(
            "a check that fails everywhere stops no member",
            format!("node {id} has stopped"),
        ),
        None => verify(cluster).map(drop),
    }
}

/// Checks that a scheduled verification finds the diverged member, although only `verify_interval`
/// wakes the idle leader.
fn find_on_schedule(cluster: &mut Cluster, odd: NodeId) -> CheckResult {
    let before = cluster.group.checks.committed();
    let interval = 10 * cluster.plan.config.election_timeout;
    for id in cluster.members() {
        if let Some(node) = cluster.group.nodes.get_mut(&id) {
            node.config.verify_interval = Some(interval);
            let config = node.config.clone();
            cluster.turn(id, |replica| replica.configure(config))?;
        }
    }
    until(cluster, |cluster| {
        let is_idle = cluster.group.checks.committed() == before;
        is_idle.then(|| "no scheduled verification begins".to_owned())
    })?;
    call(cluster, odd, "a wait for the findings", async |node| {
        drop(node.wait_for(|status| status.diverged == [odd]).await);
    })
}

/// Repeats a verification until one has compared all members, and returns that one.
fn verify(cluster: &mut Cluster) -> Result<Verification, Broken> {
    let within = TIMEOUTS / 3 * cluster.plan.config.election_timeout;
    let mut failures = Vec::new();
    for _ in 0..ATTEMPTS {
        await_full_commit(cluster, "a verification")?;
        let Some((_, leader)) = cluster.newest_leadership() else {
            continue;
        };
        match call(cluster, leader, "a verification", async |node| {
            node.verify(within).await
        })? {
            Ok(found)
                if found
                    .members
                    .iter()
                    .all(|member| member.agreement != Agreement::Unknown) =>
            {
                return Ok(found);
            }
            Ok(found) => failures.push(found.to_string()),
            Err(error) => failures.push(error.to_string()),
        }
    }
    Err(Broken {
        property: PROPERTY,
        detail: format!("no verification compares all members: {failures:?}"),
    })
}

fn gives_snapshots(cluster: &mut Cluster, id: NodeId) -> Result<bool, Broken> {
    await_full_commit(cluster, "a verification")?;
    let taken = call(cluster, id, "a snapshot", async |node| {
        node.snapshot().await
    })?;
    Ok(!matches!(taken, Err(SnapshotError::Diverged)))
}
