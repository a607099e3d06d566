//! The fault in which a snapshot overtakes pending log writes. A leader is cut off with one
//! follower, whose disk stalls, so the leader's entries wait there. Meanwhile the others elect a
//! new leader, which sends that follower a snapshot that ends before those entries.

use std::rc::Rc;
use std::time::Duration;

use raft_core::consensus::Effect;
use raft_core::id::NodeId;

use super::actions::{burst_at, on_hardware, reach_only};
use super::partitions::PartitionTimer;
use super::stalled_sync::StalledSync;
use crate::check::{Broken, CheckResult};
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Occasion};

/// Active in one run in three, with random numbers of its own.
pub(super) struct Overtaking {
    chance: SharedChance,
    happens: bool,
    partitions: Rc<PartitionTimer>,
    stalled_sync: Rc<StalledSync>,
}

impl Overtaking {
    pub(super) fn new(
        seed: u64,
        partitions: Rc<PartitionTimer>,
        stalled_sync: Rc<StalledSync>,
    ) -> Self {
        let chance = SharedChance::new(seed, Stream::Overtaking);
        Self {
            happens: chance.below(3) == 0,
            chance,
            partitions,
            stalled_sync,
        }
    }

    /// Sometimes cuts off a node together with the leader to which it has just forwarded a write.
    /// The node learns the write's index, but the majority commits a different entry there.
    fn strand_forward(&self, cluster: &mut Cluster, id: NodeId) {
        let is_free = cluster.faults_go_on() && self.partitions.holds(cluster.now).is_none();
        if self.happens
            && is_free
            && cluster.plan.partition > 0
            && self.chance.below(4) == 0
            && let Some((leader, membership)) = cluster.led_membership()
            && membership.voters().len() > 4
        {
            let timeout = cluster.plan.config.election_timeout;
            let length = self.chance.duration(2 * timeout, 5 * timeout);
            cluster.count("partitions");
            cluster.mark(id, "is cut off with its leader");
            reach_only(cluster, id, leader);
            self.partitions.hold(cluster.now + length);
            self.partitions.heal_after(cluster, length);
        }
    }

    /// Stalls the disk of `friend`, a follower that was cut off together with its leader. Returns
    /// how long the partition must last, or `None` if this fault is inactive.
    pub(super) fn stall_follower(
        &self,
        cluster: &mut Cluster,
        leader: NodeId,
        friend: NodeId,
    ) -> Result<Option<Duration>, Broken> {
        if !self.happens || cluster.newest_leadership().map(|(_, id)| id) != Some(leader) {
            return Ok(None);
        }
        let timeout = cluster.plan.config.election_timeout;
        let heals = 6 * timeout;
        let gathers_until = cluster.now + self.chance.duration(Duration::ZERO, timeout / 2);
        let stands_until = cluster.now + heals + self.chance.duration(timeout, 8 * timeout);
        self.partitions
            .cut_off
            .set(Some((leader, cluster.now + heals)));
        cluster.count("disks stalled by aim");
        cluster.mark(friend, "its disk stalls");
        on_hardware(cluster, friend, |hardware| {
            hardware.gathers_until = gathers_until;
            hardware.stands_until = stands_until;
        });
        burst_at(cluster, leader)?;
        self.stalled_sync.return_soon(cluster, leader, stands_until);
        Ok(Some(heals))
    }
}

impl Fault for Overtaking {
    /// Reacts to a forwarded write with `strand_forward`. Also ends the partition of
    /// `stall_follower` as soon as the new leader has taken a snapshot, so that it must send the
    /// snapshot instead of entries.
    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Reported(id, Effect::Forwarded { .. }) = occasion {
            self.strand_forward(cluster, id);
        }
        if let Occasion::SnapshotTaken(id) = occasion
            && let Some((cut_off, _)) = self.partitions.cut_off.get()
            && id != cut_off
            && cluster
                .newest_leadership()
                .is_some_and(|(_, leader)| leader == id)
        {
            self.partitions.cut_off.set(None);
            self.partitions.heal_after(cluster, Duration::ZERO);
        }
        Ok(())
    }
}
