//! Building blocks that several faults share, such as a crash with a restart, or a forced election.

use std::time::Duration;

use raft_core::consensus::{Conditions, Event};
use raft_core::id::NodeId;

use crate::check::CheckResult;

use crate::workload::Write;
use crate::world::{Cluster, Happening, Hardware};

pub(super) fn crash_and_restart(cluster: &mut Cluster, id: NodeId) {
    cluster.crash(id);
    let is_quick = cluster.chance.coin() || cluster.plan.adversary.restarts_at_once;
    let high = if is_quick { 60 } else { 3_000 };
    let down = cluster
        .chance
        .duration(Duration::ZERO, Duration::from_millis(high));
    cluster.schedule(down, Happening::Restart(id));
}

/// Makes all nodes but the `lost` leader campaign as early as the rules allow.
pub(super) fn hurry_succession(cluster: &mut Cluster, lost: NodeId, ids: &[NodeId]) {
    let timeout = cluster.plan.config.election_timeout;
    for successor in ids.iter().filter(|successor| **successor != lost) {
        for tick in 0..HURRIES {
            let after = timeout * 8 / 10 + tick * timeout / 50;
            force_campaign_after(cluster, after, *successor);
        }
    }
}

/// Forces a node to campaign after this time, unless the faults have ended by then.
pub(super) fn force_campaign_after(cluster: &mut Cluster, after: Duration, id: NodeId) {
    let kick = move |cluster: &mut Cluster| match cluster.faults_go_on() {
        true => cluster.step(id, Event::CampaignRequested),
        false => Ok(()),
    };
    cluster.schedule(after, Happening::Action(Some(id), Box::new(kick)));
}

/// Partitions the network so that these two nodes reach only each other.
pub(super) fn reach_only(cluster: &mut Cluster, one: NodeId, other: NodeId) {
    let ids = cluster.ids();
    cluster.network.heal();
    for (node, friend) in [(one, other), (other, one)] {
        let strangers = ids.iter().copied().filter(|id| *id != friend);
        cluster.network.cut_off(node, strangers);
    }
}

pub(super) fn on_hardware(cluster: &mut Cluster, id: NodeId, change: impl FnOnce(&mut Hardware)) {
    if let Some(server) = cluster.servers.get_mut(&id) {
        change(&mut server.hardware);
    }
}

/// Proposes many writes for which no client waits. At a leader that has just been cut off, they leave a long
/// tail that is never committed, and that may reach beyond the snapshot that the next leader sends.
///
/// It does nothing for a user's state machine, which only gets commands from its own clients.
pub(super) fn burst_at(cluster: &mut Cluster, leader: NodeId) -> CheckResult {
    if cluster.group.user_machines.is_some() {
        return Ok(());
    }
    for _ in 0..BURST {
        let write = Write::of(cluster.group.clients.command(), 0);
        let batch = vec![write.proposed_by(None)];
        cluster.propose(leader, Conditions::default(), (batch, None))?;
    }
    Ok(())
}

/// The number of forced campaigns of each node, between 0.8 and 1.4 election timeouts after a
/// leader was cut off.
const HURRIES: u32 = 30;

const BURST: usize = 12;
