//! Faults for state machines on disk: crashes while a snapshot is taken, stored, received or
//! restored. They hit the moments at which the state directory and the snapshot store can disagree.

use raft_core::id::NodeId;

use super::actions::crash_and_restart;
use crate::check::{Broken, CheckResult};
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Failure, Fault, Occasion};

/// Active in the runs of [`run_durable`](crate::run_durable). It crashes nodes only if the plan has crashes.
pub(crate) struct DirectoryFaults {
    chance: SharedChance,
}

/// How often a backup is requested, per million milliseconds.
const BACKUPS: u64 = 4_000;

impl DirectoryFaults {
    pub(crate) fn new(seed: u64) -> Self {
        Self {
            chance: SharedChance::new(seed, Stream::DirectoryFaults),
        }
    }

    /// Whether to crash a node at this opportunity. The probability is one in `many`.
    fn strikes(&self, cluster: &Cluster, many: u64) -> bool {
        let has_crashes = cluster.plan.crash > 0 || cluster.plan.aimed_crash > 0;
        has_crashes && cluster.faults_go_on() && self.chance.below(many) == 0
    }
}

impl Fault for DirectoryFaults {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let node = cluster.any_node(self.chance.number());
        match node.filter(|id| cluster.is_up(*id) && self.chance.is_time_for(BACKUPS)) {
            Some(id) => cluster.ask_for_snapshot(id),
            None => Ok(()),
        }
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::Working(id, entries) => {
                let kills = self.strikes(cluster, 3);
                if let Some(directories) = cluster.directories() {
                    directories.aim_at_restore(id, kills);
                }
                // Tell the reference machine of these entries now, because a killed machine may
                // keep entries that it never reported as applied.
                if let Some(user_machines) = &mut cluster.group.user_machines {
                    user_machines.committed(entries)?;
                }
            }
            Occasion::Storing(id) if self.strikes(cluster, 32) => {
                crash(cluster, id, "crashes while a snapshot is taken");
            }
            Occasion::ReceivedPart(id) if !cluster.is_down(id) && self.strikes(cluster, 12) => {
                crash(cluster, id, "crashes while a snapshot is received");
            }
            Occasion::Stored(id, before) if self.strikes(cluster, 32) => {
                // A checkpoint's files become durable before the store records the snapshot. Half
                // of the time, crash between the two by undoing the record.
                if let Some(node) = cluster
                    .group
                    .nodes
                    .get_mut(&id)
                    .filter(|_| self.chance.coin())
                {
                    *node.disk.durable_mut() = before.clone();
                }
                crash(cluster, id, "crashes while a snapshot is stored");
            }
            _ => {}
        }
        Ok(())
    }

    fn explains(&self, cluster: &mut Cluster, id: NodeId, _: Failure<'_>) -> Result<bool, Broken> {
        let is_killed = cluster.directories().is_some_and(|all| all.is_killed(id));
        if is_killed {
            crash(cluster, id, "crashes while a snapshot is restored");
        }
        Ok(is_killed)
    }
}

fn crash(cluster: &mut Cluster, id: NodeId, count: &'static str) {
    cluster.count(count);
    crash_and_restart(cluster, id);
}
