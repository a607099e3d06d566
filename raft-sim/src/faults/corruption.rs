//! Two kinds of corruption that only hosts can have. The store that all groups share is corrupt,
//! and is rebuilt at the next start. Or one replica's whole store is, and its leader recreates the
//! replica.

use std::rc::Rc;
use std::sync::Arc;

use raft_core::id::NodeId;
use raft_core::internal::stores::LOST_RECORD;
use raft_core::node::StopReason;

use crate::check::CheckResult;
use crate::node::stores::corruption;
use crate::operator::Operator;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault};

/// Active at the rates of the run's [`Hosting`](crate::Hosting), with random numbers of its own.
pub(super) struct Corruption {
    chance: SharedChance,
    operator: Rc<Operator>,
}

impl Corruption {
    pub(super) fn new(seed: u64, operator: Rc<Operator>) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::Corruption),
            operator,
        }
    }

    /// Corrupts some or all groups of a host, but only those that keep a quorum without it.
    fn corrupt_store(&self, cluster: &mut Cluster, id: NodeId) {
        let hits_all = self.chance.coin();
        let stored = cluster
            .groups()
            .filter(|group| group.is_stored_on(id))
            .count();
        let hit = cluster.groups_where(|cluster| {
            cluster.group.is_stored_on(id)
                && (hits_all || self.chance.coin())
                && self.operator.can_spare_replica(cluster, id)
        });
        match hit.len() {
            0 => return,
            count if count == stored => cluster.note(id, "disks corrupt in all groups"),
            _ => cluster.note(id, "disks corrupt in some groups"),
        }
        cluster.crash_for_a_while(id);
        for group in hit {
            cluster.focused(group, |cluster| self.lose_data(cluster, id));
        }
    }

    /// Does what the rebuild of a store does to a group that has lost data.
    fn lose_data(&self, cluster: &mut Cluster, id: NodeId) {
        // Keep the catalog record if there are lone nodes, which cannot tell a host the group's
        // label.
        let loses_record = !cluster.has_lone_nodes() && self.chance.coin();
        let Some(node) = cluster
            .group
            .nodes
            .get_mut(&id)
            .filter(|node| node.is_stored())
        else {
            return;
        };
        if self.chance.below(4) == 0 {
            node.forget_everything(false);
            return cluster.note(id, "replicas lost without a trace");
        }
        node.rebuild("simulated", self.chance.below(4) > 0, self.chance.coin());
        if loses_record {
            node.disk.durable_mut().owner_records.record = Some(LOST_RECORD.into());
            cluster.note(id, "records lost");
        }
        cluster.note(id, "stores rebuilt");
    }

    /// Makes one replica's store corrupt until it is erased, if its group keeps a quorum without
    /// it. A read or the next start finds the corruption.
    fn corrupt_replica(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        if !cluster.is_up(id) || !self.operator.can_spare_replica(cluster, id) {
            return Ok(());
        }
        if let Some(node) = cluster.group.nodes.get_mut(&id) {
            node.disk.durable_mut().corrupt.store = true;
        }
        cluster.note(id, "replicas corrupt");
        if self.chance.below(4) == 0 {
            cluster.crash_for_a_while(id);
            return Ok(());
        }
        cluster.work_failed(id, StopReason::Store(Arc::new(corruption("a replica"))))
    }
}

impl Fault for Corruption {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let victim = cluster.any_node(self.chance.number());
        let Some(id) = victim.filter(|id| cluster.is_awake(*id) && !cluster.is_lone(*id)) else {
            return Ok(());
        };
        if self.chance.is_time_for(cluster.hosting.rates.corruption) {
            self.corrupt_store(cluster, id);
        } else if self
            .chance
            .is_time_for(cluster.hosting.rates.replica_corruption)
        {
            self.corrupt_replica(cluster, id)?;
        }
        Ok(())
    }
}
