//! The check that several phases share: during a fault that it should tolerate, a group must keep
//! applying commands and taking snapshots.

use std::collections::BTreeSet;
use std::time::Duration;

use raft_core::consensus::Conditions;
use raft_core::id::{LogIndex, NodeId};
use raft_core::membership::Membership;

use super::quiescence::have_taken_snapshots;
use crate::check::{CheckResult, broken};
use crate::rng::Chance;
use crate::workload::Write;
use crate::world::Cluster;

const PROPERTY: &str = "an intact majority serves";

/// Writes for `lasts` election timeouts. Checks that a leader applies a command in every period of `pause_max`
/// election timeouts, and that all members take the snapshots that fall due.
pub(super) fn is_served(cluster: &mut Cluster, lasts: u32, pause_max: u32) -> CheckResult {
    let timeout = cluster.plan.config.election_timeout;
    // A write is sent and synced, and may have to wait for others if the limits are small.
    let way = 4 * (cluster.plan.sync.1 + cluster.plan.latency.1) + Duration::from_millis(10);
    let (end, pause_max) = (cluster.now + lasts * timeout, pause_max * timeout + way);

    let began = cluster.group.checks.committed();
    let (mut served, mut served_at) = (state_of_leader(cluster), cluster.now);
    while cluster.now < end {
        write_at_leader(cluster)?;
        cluster.run_until(cluster.now + timeout / 4)?;
        // Only commands change the hash, so the empty entries of new leaders do not count as
        // progress.
        let (applied, hash) = state_of_leader(cluster);
        if applied > served.0 && hash != served.1 {
            (served, served_at) = ((applied, hash), cluster.now);
        }

        let stands = cluster.now.since(served_at);
        if stands > pause_max {
            let nodes = cluster.group.nodes.keys();
            let known = nodes.filter_map(|id| Some((id, cluster.raft(*id)?.leadership())));
            let known: Vec<_> = known.collect();
            let detail = format!("no command was applied by a leader for {stands:?}: {known:?}");
            return broken(PROPERTY, detail);
        }
    }

    have_taken_snapshots(
        cluster,
        &cluster.members(),
        began..cluster.group.checks.committed(),
    )
}

/// Proposes a command for which no client waits, if there is a leader.
pub(super) fn write_at_leader(cluster: &mut Cluster) -> CheckResult {
    let Some((_, leader)) = cluster.newest_leadership() else {
        return Ok(());
    };
    let write = Write::of(cluster.group.clients.command(), 0).proposed_by(None);
    cluster.propose(leader, Conditions::default(), (vec![write], None))
}

/// The position and the hash of the leader's state machine, which answers the clients.
fn state_of_leader(cluster: &Cluster) -> (LogIndex, u32) {
    let leader = cluster
        .newest_leadership()
        .and_then(|(_, id)| cluster.group.nodes.get(&id));
    leader.map_or((LogIndex::ZERO, 0), |leader| {
        (leader.machine.applied(), leader.machine.hash)
    })
}

/// A majority of the voters, sometimes with more of them.
pub(super) fn random_majority(chance: &mut Chance, membership: &Membership) -> BTreeSet<NodeId> {
    let mut voters: Vec<NodeId> = membership.voters().iter().copied().collect();
    let least = voters.len() as u64 / 2 + 1;
    let size = chance.between(least, voters.len() as u64 - 1).max(least);
    while voters.len() as u64 > size {
        let at = chance.below(voters.len() as u64);
        voters.remove(usize::try_from(at).unwrap_or(0));
    }
    voters.into_iter().collect()
}
