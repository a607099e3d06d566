//! Decides what becomes of a node whose disk is corrupt or lost. Its stores are rebuilt under the
//! same ID, or it restarts empty, or it stays down until a node with a new ID replaces it.

use std::time::Duration;

use raft_core::id::NodeId;

use super::tidying::give_up;
use super::{Operator, lose};
use crate::check::CheckResult;
use crate::node::corrupt_parts::CorruptionError;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;
use crate::world::{Cluster, FIRST_GROUP, Happening};

impl Operator {
    /// Destroys a node's whole disk.
    pub(crate) fn lose_disk(&self, cluster: &mut Cluster, victim: NodeId) {
        self.count_harm();
        cluster.count("lost disks");
        cluster.cover_if_leads(victim, Situation::LeaderLostItsDisk);
        cluster.go_down(victim, "loses its disk");
        self.on_lost_disk(cluster, victim);
    }

    /// Handles corruption that a node has found at its start. Either its stores are rebuilt, or it
    /// waits for the operator.
    pub(super) fn on_corruption_at_start(
        &self,
        cluster: &mut Cluster,
        id: NodeId,
        corruption: &CorruptionError,
    ) -> CheckResult {
        cluster.cover(Situation::DamageFoundAtStart);
        cluster.mark(id, format_args!("{} is corrupt", corruption.0));
        if cluster.is_lone(id) {
            if !self.lets_rebuild(cluster) {
                lose(cluster, id);
                return Ok(());
            }
        } else if cluster.has_lone_nodes() || (self.rebuilds && cluster.faults_go_on()) {
            // Simulate a store that finds the corruption when it is opened, and rebuilds the
            // replica before the host starts.
            cluster.crash(id);
        } else {
            give_up(cluster, id);
            return Ok(()); // The host repairs it, with the help of its leader.
        }
        self.rebuild(cluster, id, &corruption.0);
        cluster.start(id)
    }

    /// Decides what follows a lost disk. The node keeps its ID, on rebuilt stores that record the
    /// loss or on an empty disk that does not. Or it stays down until the operator replaces it.
    fn on_lost_disk(&self, cluster: &mut Cluster, id: NodeId) {
        if !self.lets_rebuild(cluster) {
            return match self.wipes_disks && self.wipes.below(4) > 0 {
                true => {
                    let is_added_again = self.repairs.coin() || !self.has_spare_name(cluster);
                    self.come_back_empty(cluster, id, is_added_again);
                }
                false => lose(cluster, id),
            };
        }
        // The new disk of a host does not know which groups the old one had.
        let is_lone = cluster.is_lone(id);
        for node in cluster.nodes_on(id) {
            match is_lone && node.group == FIRST_GROUP {
                true => node.rebuild("the disk is lost", false, false),
                false => node.forget_everything(false),
            }
        }
        cluster.mark(id, "gets another disk");
        let after = self.new_disk_takes();
        cluster.schedule(after, Happening::Restart(id));
    }

    /// Whether the next corrupt node is rebuilt. Otherwise it never runs again, and must be
    /// replaced.
    fn lets_rebuild(&self, cluster: &Cluster) -> bool {
        (self.rebuilds && self.repairs.below(5) > 0) || !self.has_spare_name(cluster)
    }

    /// The downtime of a node that gets a new disk. It is often so short that no other node notices.
    pub(super) fn new_disk_takes(&self) -> Duration {
        let chance = &self.repairs;
        let most = Duration::from_millis(if chance.coin() { 20 } else { 2_000 });
        chance.duration(Duration::ZERO, most)
    }

    fn rebuild(&self, cluster: &mut Cluster, id: NodeId, reason: &str) {
        let chance = &self.repairs;
        let (is_readable, keeps) = (chance.below(4) > 0, chance.coin());
        let Some(node) = cluster.group.nodes.get_mut(&id) else {
            return;
        };
        let again = node.is_repairing();
        node.rebuild(reason, is_readable, keeps);
        if again {
            cluster.cover(Situation::DamagedDuringRepair);
        }
        cluster.count("stores rebuilt");
        cluster.tell(Some(id), Mark::Fault, || {
            let how = if is_readable {
                ""
            } else {
                ", with nothing readable"
            };
            format!("is rebuilt{how}")
        });
    }
}
