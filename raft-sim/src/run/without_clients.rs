//! A phase without faults and without clients. It checks that the calls of `Node`, such as a wait,
//! a snapshot or a restore, complete without other traffic to wake the replica.

use std::pin::pin;

use raft_core::id::NodeId;
use raft_core::node::Node;

use super::idle::await_full_commit;
use crate::check::{Broken, CheckResult};
use crate::programs::Programs;
use crate::programs::task::poll;
use crate::rng::Chance;
use crate::world::{Cluster, Occasion};

const PROPERTY: &str = "a wait needs no traffic";
/// The election timeouts that each wait may take.
pub(super) const TIMEOUTS: u32 = 60;

pub(super) fn wait_without_clients(
    cluster: &mut Cluster,
    programs: &Programs,
    chance: &mut Chance,
) -> CheckResult {
    let Some(id) = chance.pick(&cluster.members()).copied() else {
        return Ok(());
    };
    programs_catch_up(cluster, programs)?;

    call(cluster, id, "a wait for the time", async |node| {
        let mut looks = 0;
        let has_waited = |_: &_| {
            looks += 1;
            looks > 4
        };
        drop(node.wait_for(has_waited).await);
    })?;

    let node = cluster.handle(id);
    let purged = cluster.raft(id).map(|raft| raft.status().purged);
    let lagging = node
        .zip(purged)
        .map(|(node, purged)| node.subscribe(purged.next(), u64::MAX));
    cluster.pass_requests_on(id)?;

    cluster.announce(Occasion::WithoutClients)?;
    await_full_commit(cluster, "a restore")?;
    call(cluster, id, "a snapshot", async |node| {
        drop(node.snapshot().await);
    })?;
    programs_catch_up(cluster, programs)?;
    cluster.run_until(cluster.now + 5 * cluster.plan.config.election_timeout)?;

    drop(lagging);
    until(cluster, |cluster| {
        let stored = cluster
            .group
            .nodes
            .get(&id)?
            .disk
            .durable()
            .purged()
            .id
            .index;
        let is_kept = stored < cluster.raft(id)?.status().purged;
        is_kept.then(|| format!("node {id} keeps entries for a subscription that was dropped"))
    })
}

fn programs_catch_up(cluster: &mut Cluster, programs: &Programs) -> CheckResult {
    let committed = cluster.group.checks.committed();
    until(cluster, |cluster| {
        let open = |id| {
            Some(format!(
                "on node {id}, {}",
                programs.open_work(cluster, id, committed)?
            ))
        };
        cluster.members().into_iter().find_map(open)
    })
}

/// Makes a call at the handle of a node, and waits for its result.
pub(super) fn call<T>(
    cluster: &mut Cluster,
    id: NodeId,
    name: &str,
    call: impl AsyncFnOnce(Node) -> T,
) -> Result<T, Broken> {
    let node = cluster
        .handle(id)
        .ok_or_else(|| stuck(format!("node {id} does not run")))?;
    let mut call = pin!(call(node));
    let mut result = None;
    until(cluster, |_| {
        result = poll(&mut call);
        result
            .is_none()
            .then(|| format!("on node {id}, {name} does not end"))
    })?;
    Ok(result.expect("the wait has ended with it"))
}

/// Runs until `flaw` finds nothing.
pub(super) fn until(
    cluster: &mut Cluster,
    mut flaw: impl FnMut(&Cluster) -> Option<String>,
) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    let end = cluster.now + TIMEOUTS * timeout;
    while let Some(detail) = flaw(cluster) {
        if cluster.now > end {
            return Err(stuck(detail));
        }
        cluster.run_until(cluster.now + timeout / 4)?;
    }
    Ok(())
}

fn stuck(detail: String) -> Broken {
    Broken {
        property: PROPERTY,
        detail,
    }
}
