//! A disk is lost near a deposed leader. The node restarts with an empty disk. The leader of an earlier
//! term, which has entries that no other node has, reaches the node before the current leader does.
//!
//! ```text
//! 1 leads, is cut off with entries that no other node has, and is paused
//!   2 leads a later term, and commits with 3
//! 3 loses its disk and restarts at once; for a moment only 1 can reach it
//! the network heals, and 2 continues as if 3 still had its data
//! ```

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use raft_core::id::{NodeId, Term};
use raft_core::time::Timestamp;

use super::actions::{burst_at, hurry_succession, reach_only};
use super::partitions::PartitionTimer;
use crate::check::CheckResult;
use crate::operator::Operator;
use crate::report::coverage::Situation;
use crate::rng::{SharedChance, Stream};
use crate::world::{Cluster, Fault, Happening};

/// Active in one in three of the runs that lose or corrupt disks. It has its own random numbers.
pub(super) struct DeposedLeaders {
    chance: SharedChance,
    happens: bool,
    partitions: Rc<PartitionTimer>,
    operator: Rc<Operator>,
    /// The leader that is cut off, its term, and the time by which the others must have replaced it.
    cut_off: Cell<Option<(NodeId, Term, Timestamp)>>,
}

/// How often a leader is cut off for this fault, per million milliseconds.
const RATE: u64 = 1_000;

impl DeposedLeaders {
    pub(super) fn new(seed: u64, partitions: Rc<PartitionTimer>, operator: Rc<Operator>) -> Self {
        let chance = SharedChance::new(seed, Stream::DeposedLeaders);
        Self {
            happens: chance.below(3) == 0,
            chance,
            partitions,
            operator,
            cut_off: Cell::new(None),
        }
    }

    /// Cuts off and pauses the newest leader, which has entries that no other node has.
    fn begin_to_depose(&self, cluster: &mut Cluster) -> CheckResult {
        let is_free = self.partitions.holds(cluster.now).is_none();
        if !self.chance.is_time_for(RATE) || !is_free {
            return Ok(());
        }
        let Some((term, leader)) = cluster
            .newest_leadership()
            .filter(|(_, id)| cluster.is_up(*id))
        else {
            return Ok(());
        };
        let ids = cluster.ids();
        let length = 8 * cluster.plan.config.election_timeout;
        cluster.count("leaders deposed by aim");
        cluster.mark(leader, "is cut off with its last entries");
        cluster.network.heal();
        cluster.network.cut_off(leader, ids.iter().copied());
        burst_at(cluster, leader)?;
        cluster.pause(leader, length);
        let until = cluster.now + length;
        self.partitions.hold(until);
        self.cut_off.set(Some((leader, term, until)));
        self.partitions.heal_after(cluster, length);
        hurry_succession(cluster, leader, &ids);
        Ok(())
    }

    /// Waits until another leader has committed an entry of its own. Then one of its followers loses its
    /// disk, and the deposed leader reaches that node first.
    fn lose_disk_beside(&self, cluster: &mut Cluster, deposed: NodeId, term: Term) -> CheckResult {
        let Some((present, leader)) = cluster
            .newest_leadership()
            .filter(|(newer, _)| *newer > term)
        else {
            return Ok(());
        };
        let raft = cluster.raft(leader);
        let Some(raft) = raft.filter(|raft| {
            let (_, committed) = raft.term_and_commit();
            raft.term_at(committed) == Some(present)
        }) else {
            return Ok(());
        };

        let membership = raft.membership();
        let others = membership.voters().iter().copied();
        let may_lose = |id: &NodeId| {
            *id != leader
                && *id != deposed
                && cluster.is_up(*id)
                && self.operator.may_lose(cluster, *id)
        };
        let others: Vec<NodeId> = others.filter(may_lose).collect();
        let Some(victim) = self.chance.pick(&others).copied() else {
            return Ok(());
        };

        self.cut_off.set(None);
        cluster.cover(Situation::DiskLostBesideDeposed);
        reach_only(cluster, victim, deposed);
        self.operator.lose_disk(cluster, victim);
        cluster.schedule(Duration::ZERO, Happening::Restart(victim));

        if let Some(server) = cluster.servers.get_mut(&deposed) {
            server.paused_until = cluster.now;
        }
        cluster.schedule(Duration::ZERO, Happening::Resume(deposed));

        let (low, high) = (Duration::from_millis(10), Duration::from_millis(150));
        let heals = self.chance.duration(low, high);
        self.partitions.hold(cluster.now + heals);
        self.partitions.heal_after(cluster, heals);
        Ok(())
    }
}

impl Fault for DeposedLeaders {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        if !self.happens || !cluster.plan.mishaps.do_harm() {
            return Ok(());
        }
        match self.cut_off.get() {
            None => self.begin_to_depose(cluster),
            Some((_, _, until)) if until <= cluster.now => {
                self.cut_off.set(None);
                Ok(())
            }
            Some((deposed, term, _)) => self.lose_disk_beside(cluster, deposed, term),
        }
    }
}
