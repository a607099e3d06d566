//! Faults in short windows that random faults seldom hit: while a forwarded write waits, while a
//! replaced log tail or a snapshot is not yet durable, and during a leadership transfer.

use std::time::Duration;

use raft_core::consensus::Effect;
use raft_core::id::NodeId;
use raft_core::message::Body;
use raft_core::node::TransferTarget;

use super::actions::{crash_and_restart, hurry_succession};
use crate::check::CheckResult;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Happening, Occasion, Work};

/// Active in one run in three, with random numbers of its own.
#[derive(Clone)]
pub(super) struct Moments {
    pub(super) chance: SharedChance,
    pub(super) happens: bool,
}

impl Moments {
    pub(super) fn new(seed: u64) -> Self {
        let chance = SharedChance::new(seed, Stream::Moments);
        Self {
            happens: seed % 10 != 9 && chance.below(3) == 0,
            chance,
        }
    }

    /// Whether to strike at this opportunity. The probability is one in `many`.
    fn is_one_of(&self, many: u64) -> bool {
        self.happens && self.chance.below(many) == 0
    }

    /// A node has begun to replace the tail of its log, or to receive a snapshot. At one such moment in `many` it crashes
    /// before that is on its disk, and restarts before its leader notices.
    fn crash_briefly(&self, cluster: &mut Cluster, id: NodeId, many: u64) {
        if cluster.faults_go_on() && self.is_one_of(many) {
            cluster.count("aimed crashes");
            cluster.crash(id);
            let most = cluster.plan.config.heartbeat_interval / 2;
            let after = self.chance.duration(Duration::ZERO, most);
            cluster.schedule(after, Happening::Restart(id));
        }
    }

    /// Sometimes deposes the leader just after a node has forwarded a write to it, before the write
    /// is applied.
    fn strike_forward(&self, cluster: &mut Cluster) {
        if cluster.faults_go_on() && self.is_one_of(8) {
            let most = 2 * cluster.plan.latency.1;
            let after = self.chance.duration(Duration::ZERO, most);
            let moments = self.clone();
            cluster.after(after, move |cluster| moments.depose(cluster));
        }
    }

    /// Crashes the newest leader, or makes it transfer its leadership.
    fn depose(&self, cluster: &mut Cluster) -> CheckResult {
        let Some((_, leader)) = cluster
            .newest_leadership()
            .filter(|_| cluster.faults_go_on())
        else {
            return Ok(());
        };
        if self.chance.coin() {
            return cluster.request_transfer(leader, TransferTarget::Best);
        }
        let ids = cluster.ids();
        cluster.count("aimed crashes");
        crash_and_restart(cluster, leader);
        hurry_succession(cluster, leader, &ids);
        Ok(())
    }
}

impl Fault for Moments {
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        match occasion {
            Occasion::ReplacingTail(id) => self.crash_briefly(cluster, id, 4),
            Occasion::ReceivedPart(id) => self.crash_briefly(cluster, id, 8),
            Occasion::Reported(_, Effect::Forwarded { .. }) => self.strike_forward(cluster),
            _ => {}
        }
        Ok(())
    }

    /// Sometimes delays a `TimeoutNow` until its sender has given up the transfer.
    fn delays(&self, cluster: &mut Cluster, work: Work<'_>, usual: Duration) -> Duration {
        let Work::Send(message) = work else {
            return usual;
        };
        let is_order = message.body == Body::TimeoutNow && cluster.faults_go_on();
        // `TimeoutNow` is repeated with each heartbeat, so choose by term to make every copy late.
        let is_late = self.happens && message.term.get().is_multiple_of(2);
        if !is_order || !is_late {
            return usual;
        }
        let timeout = cluster.plan.config.election_timeout;
        usual + self.chance.duration(timeout / 2, 3 * timeout)
    }
}
