//! Faults of whole servers in a run with hosts: graceful shutdowns, broken connections, upgrades of
//! lone nodes to hosts, and moves to a new address.

use raft_core::id::NodeId;
use raft_core::transport::Inbound;

use crate::check::CheckResult;
use crate::operator::tidying::upgrade;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Input};

/// Active at the rates of the run's [`Hosting`](crate::Hosting), with random numbers of its own.
pub(super) struct ServerFaults {
    chance: SharedChance,
}

impl ServerFaults {
    pub(super) fn new(seed: u64) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::ServerFaults),
        }
    }
}

impl Fault for ServerFaults {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let rates = cluster.hosting.rates;
        let victim = cluster.any_node(self.chance.number());
        let Some(id) = victim.filter(|id| cluster.is_awake(*id)) else {
            return Ok(());
        };
        if self.chance.is_time_for(rates.shutdown) {
            cluster.note(id, "shutdowns");
            cluster.shut_down(id)?;
        } else if self.chance.is_time_for(rates.false_hint) {
            let peer = cluster.any_node(self.chance.number()).unwrap_or(id);
            cluster.note(id, "broken connections");
            cluster.give(id, Input::Inbound(Inbound::Unreachable(peer)))?;
        } else if cluster.is_lone(id) {
            if cluster.hosting.has_hosts() && self.chance.is_time_for(rates.upgrade) {
                upgrade(cluster, id);
            }
        } else if cluster.servers_move && self.chance.is_time_for(rates.moving) {
            relocate(cluster, id);
        }
        Ok(())
    }
}

/// Starts a host again at a different address. An operator does that only when the earlier moves are recorded, because
/// two hosts that have both moved cannot find each other.
fn relocate(cluster: &mut Cluster, id: NodeId) {
    let unready = cluster
        .groups_where(|cluster| !cluster.group.is_to_be_destroyed() && cluster.flaw().is_some());
    if unready.is_empty() {
        cluster.note(id, "hosts moved");
        cluster.crash_for_a_while(id);
        cluster.move_to(id, format!("node-{id}.{}", cluster.now));
    }
}
