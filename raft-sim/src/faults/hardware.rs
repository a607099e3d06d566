//! Hardware faults: disks that are full, slow, failing, corrupt or lost, clocks that jump, and
//! flapping links. Before a fault destroys data, it asks the operator whether the group can survive
//! the loss.

use std::rc::Rc;
use std::time::Duration;

use raft_core::id::NodeId;

use super::actions::on_hardware;
use crate::check::{Broken, CheckResult};
use crate::node::corrupt_parts::CorruptPart;
use crate::operator::Operator;
use crate::report::coverage::Situation;
use crate::report::trace::Mark;
use crate::rng::SharedChance;
use crate::world::{Cluster, Fault, Occasion, ProcessEvent, Work};

/// Active at the rates of the plan's [`Mishaps`](crate::Mishaps).
pub(super) struct HardwareFaults {
    chance: SharedChance,
    operator: Rc<Operator>,
    /// Faults that target a disk. This fault's `tick` calls theirs last, unless it has just made a
    /// disk nearly full.
    aimed: Vec<Rc<dyn Fault>>,
}

impl HardwareFaults {
    pub(super) fn new(operator: Rc<Operator>, aimed: Vec<Rc<dyn Fault>>) -> Self {
        Self {
            chance: operator.chance.clone(),
            operator,
            aimed,
        }
    }

    /// Makes a clock jump: far forward, as when a suspended machine resumes, or back by less than
    /// an election timeout. A jump back is short because time stands still for the core until the
    /// clock has caught up.
    fn jump_clock(&self, cluster: &mut Cluster, id: NodeId) {
        cluster.count("clock jumps");
        let timeout = cluster.plan.config.election_timeout;
        let is_forward = self.chance.coin();
        let most = if is_forward { 10 * timeout } else { timeout };
        let by = self.chance.duration(Duration::ZERO, most);
        cluster.cover_if_leads(id, Situation::LeadersClockJumped);
        cluster.tell(Some(id), Mark::Fault, || {
            let way = if is_forward { "forward" } else { "back" };
            format!("its clock jumps {way} by {by:?}")
        });
        if let Some(server) = cluster.servers.get_mut(&id) {
            server.clock.jump(by, is_forward);
        }
        for node in cluster.nodes_on(id) {
            node.clock.jump(by, is_forward);
        }
        cluster.turn_at(id, cluster.now);
    }

    fn begin_flapping(&self, cluster: &mut Cluster, id: NodeId) {
        cluster.count("flapping links");
        cluster.mark(id, "its links flap");
        let one_way = self.chance.coin();
        let others = cluster.ids();
        cluster.network.flap(id, &others, one_way);
        let turns = self.chance.between(4, 20);
        flap_after(cluster, Duration::ZERO, self.chance.clone(), turns);
    }

    fn corrupt_any_part(&self, cluster: &mut Cluster, id: NodeId) -> CheckResult {
        let node = cluster.group.nodes.get_mut(&id);
        let part = node.and_then(|node| {
            self.chance
                .with(|chance| node.disk.corrupt_any_part(chance))
        });
        let Some(part) = part else {
            return Ok(());
        };
        self.count_corruption(cluster, id, part);
        match self.chance.coin() {
            true => self
                .operator
                .stop_and_reopen(cluster, id, "is stopped soon after"),
            false => Ok(()),
        }
    }

    /// Corrupts data that a running node is about to read. Without this, a restart would find
    /// nearly all random corruption first.
    fn corrupt_before_read(&self, cluster: &mut Cluster, id: NodeId, part: CorruptPart) {
        let node = cluster.group.nodes.get(&id);
        let is_hit = match part {
            CorruptPart::Record(index) => {
                self.chance.below(64) == 0
                    && node.is_some_and(|node| node.disk.durable().entry(index).is_some())
            }
            _ => self.chance.below(4) == 0,
        };
        if is_hit
            && self.operator.may_lose_replica(cluster, id)
            && let Some(node) = cluster.group.nodes.get_mut(&id)
        {
            node.disk.durable_mut().corrupt.note(part);
            self.count_corruption(cluster, id, part);
        }
    }

    fn count_corruption(&self, cluster: &mut Cluster, id: NodeId, part: CorruptPart) {
        self.operator.count_harm();
        cluster.count(match part {
            CorruptPart::Record(_) => "rotten records",
            CorruptPart::HardState => "rotten votes",
            CorruptPart::Data(_) => "rotten snapshots",
            CorruptPart::Description(_) => "rotten descriptions",
        });
        cluster.mark(id, format_args!("its disk is corrupted: {part:?}"));
    }

    /// Returns whether a write fails. If so, the node stops, and some of this write and the waiting ones
    /// may be on the disk.
    fn write_fails(&self, cluster: &mut Cluster, id: NodeId) -> Result<bool, Broken> {
        let is_full = cluster.is_full(id);
        let rate = cluster.plan.mishaps.failing_write;
        let fails = cluster.faults_go_on() && self.chance.happens(rate);
        if !is_full && !fails {
            return Ok(false);
        }
        let (count, met) = if is_full {
            ("writes without room", Situation::StoppedByFullDisk)
        } else {
            ("failed writes", Situation::StoppedByFailedWrite)
        };
        cluster.count(count);
        cluster.cover(met);

        self.operator
            .stop_and_reopen(cluster, id, "cannot write, and stops")?;
        Ok(true)
    }

    /// Returns whether a sync fails. If so, its writes may be on the disk or not, and the product must stop.
    fn sync_fails(&self, cluster: &mut Cluster, id: NodeId) -> bool {
        let fails =
            cluster.faults_go_on() && self.chance.happens(cluster.plan.mishaps.failing_sync);
        if fails {
            cluster.note(id, "failed syncs");
            cluster.cover_if_leads(id, Situation::LeaderStoppedByFailedSync);
        }
        fails
    }

    /// The additional time of a sync on a slow disk, or on one that has stopped responding.
    fn slowness(&self, cluster: &Cluster, id: NodeId) -> Duration {
        let server = cluster.servers.get(&id).filter(|_| cluster.faults_go_on());
        let Some(hardware) = server.map(|server| server.hardware) else {
            return Duration::ZERO;
        };
        let stands = match hardware.gathers_until.since(cluster.now) {
            Duration::ZERO => hardware.stands_until.since(cluster.now),
            gathers => gathers,
        };
        if hardware.slow_until <= cluster.now {
            return stands;
        }
        let (low, high) = (Duration::from_millis(50), Duration::from_millis(500));
        stands.max(self.chance.duration(low, high))
    }
}

impl Fault for HardwareFaults {
    fn tick(&self, cluster: &mut Cluster) -> CheckResult {
        let mishaps = cluster.plan.mishaps.clone();
        let chance = &self.chance;
        let Some(victim) = cluster.any_node(chance.number()) else {
            return Ok(());
        };

        if chance.is_time_for(mishaps.full_disk) {
            let length = chance.duration(Duration::ZERO, Duration::from_secs(3));
            let until = cluster.now + length;
            // In three cases of four the disk is only nearly full: the node is warned in time, and
            // no write fails.
            if !length.as_micros().is_multiple_of(4) {
                return fill_disk(cluster, victim, length);
            }
            cluster.count("full disks");
            cluster.mark(victim, "its disk is full");
            on_hardware(cluster, victim, |hardware| hardware.full_until = until);
        }

        if self.chance.is_time_for(mishaps.slow_disk) {
            let length = Duration::from_secs(2);
            let until = cluster.now + self.chance.duration(Duration::ZERO, length);
            cluster.count("slow disks");
            cluster.mark(victim, "its disk is slow");
            on_hardware(cluster, victim, |hardware| hardware.slow_until = until);
        }

        if self.chance.is_time_for(mishaps.clock_jump) {
            self.jump_clock(cluster, victim);
        }
        if self.chance.is_time_for(mishaps.flapping) {
            self.begin_flapping(cluster, victim);
        }
        if self.chance.is_time_for(mishaps.rot) && self.operator.may_lose_replica(cluster, victim) {
            self.corrupt_any_part(cluster, victim)?;
        }
        if self.chance.is_time_for(mishaps.loss) && self.operator.may_lose(cluster, victim) {
            self.operator.lose_disk(cluster, victim);
        }

        self.aimed.iter().try_for_each(|fault| fault.tick(cluster))
    }

    fn react(&self, cluster: &mut Cluster, occasion: Occasion<'_>) -> CheckResult {
        if let Occasion::Reading(id, part) = occasion
            && cluster.plan.mishaps.rot > 0
            && cluster.faults_go_on()
        {
            self.corrupt_before_read(cluster, id, part);
        }
        Ok(())
    }

    fn prevents(&self, cluster: &mut Cluster, work: Work<'_>) -> Result<bool, Broken> {
        match work {
            Work::Write(id) => self.write_fails(cluster, id),
            Work::Sync(id) => Ok(self.sync_fails(cluster, id)),
            _ => Ok(false),
        }
    }

    fn delays(&self, cluster: &mut Cluster, work: Work<'_>, usual: Duration) -> Duration {
        let Work::Sync(id) = work else {
            return usual;
        };
        let mut after = usual;
        if cluster.faults_go_on() && cluster.chance.happens(cluster.plan.disk_stall) {
            cluster.count("disk stalls");
            after = cluster
                .chance
                .duration(cluster.plan.sync.1, Duration::from_secs(4));
            let node = cluster.group.nodes.get(&id);
            if node.is_some_and(|node| after > node.config.disk_stall_timeout) {
                cluster.cover(Situation::DiskStalled);
            }
        }
        after + self.slowness(cluster, id)
    }
}

/// The disk of a node is nearly full for this time.
fn fill_disk(cluster: &mut Cluster, id: NodeId, length: Duration) -> CheckResult {
    if cluster.process(id).is_none() {
        return Ok(());
    }
    cluster.count("nearly full disks");
    cluster.cover_if_leads(id, Situation::LeaderWithFullDisk);
    cluster.in_process(id, length, ProcessEvent::DiskHasRoom);
    cluster.set_disk_full(id, true)
}

/// Toggles the flapping links after this time, and `turns` times in all. Each state lasts about as
/// long as an election.
fn flap_after(cluster: &mut Cluster, after: Duration, chance: SharedChance, turns: u64) {
    cluster.after(after, move |cluster| {
        let Some(turns) = turns.checked_sub(1).filter(|_| cluster.faults_go_on()) else {
            cluster.network.end_flapping();
            return Ok(());
        };
        cluster.network.turn_flapping();
        let after = chance.duration(Duration::ZERO, 2 * cluster.plan.config.election_timeout);
        flap_after(cluster, after, chance, turns);
        Ok(())
    });
}
