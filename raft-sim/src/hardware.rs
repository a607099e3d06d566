//! Faults of hardware: disks that are full, slow, failing, damaged or lost, clocks that jump, and unstable
//! links.

use std::time::Duration;

use raft_core::consensus::{Event, RoleName, Write};
use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use super::check::{Broken, Held};
use super::cluster::{Cluster, Happening, Own};
use super::damage::{Damaged, Rot};
use super::situation::Situation;
use super::story::Mark;

/// The hardware of a node, except for the contents of its disk.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Hardware {
    /// The disk is full until this time.
    pub(super) full_until: Timestamp,
    /// Whether the disk is nearly full, so that the node reports it.
    pub(super) has_little_room: bool,
    /// Every sync is slow until this time.
    pub(super) slow_until: Timestamp,
    /// A sync that begins before this time ends at this time, and writes wait for it.
    pub(super) gathers_until: Timestamp,
    /// A later sync that begins before this time ends at this time.
    pub(super) stands_until: Timestamp,
}

impl Cluster {
    /// Called each millisecond. Each of these faults may begin.
    pub(super) fn draw_mishaps(&mut self) -> Held {
        let mishaps = self.plan.mishaps.clone();
        let ids: Vec<NodeId> = self.nodes.keys().copied().collect();
        let chance = &mut self.operator.chance;
        let Some(victim) = chance.pick(&ids).copied() else {
            return Ok(());
        };
        if chance.happens(mishaps.full_disk) {
            let length = chance.duration(Duration::ZERO, Duration::from_secs(3));
            let until = self.now + length;
            // Usually the node notices it in time, and nothing fails.
            if !length.as_micros().is_multiple_of(4) {
                return self.fill_disk(victim, length);
            }
            self.count("full disks");
            self.tell(Some(victim), Mark::Fault, || "its disk is full".to_owned());
            self.on_hardware(victim, |hardware| hardware.full_until = until);
        }
        if self.operator.chance.happens(mishaps.slow_disk) {
            let length = Duration::from_secs(2);
            let until = self.now + self.operator.chance.duration(Duration::ZERO, length);
            self.count("slow disks");
            self.tell(Some(victim), Mark::Fault, || "its disk is slow".to_owned());
            self.on_hardware(victim, |hardware| hardware.slow_until = until);
        }
        if self.operator.chance.happens(mishaps.clock_jump) {
            self.jump_clock(victim);
        }
        if self.operator.chance.happens(mishaps.flapping) {
            self.begin_flapping(victim);
        }
        if self.operator.chance.happens(mishaps.rot) && self.may_lose(victim) {
            self.rot(victim)?;
        }
        if self.operator.chance.happens(mishaps.loss) && self.may_lose(victim) {
            self.lose_disk(victim);
        }
        self.aim_at_sync()?;
        self.aim_at_deposed()
    }

    /// The disk of a node is nearly full for this time.
    fn fill_disk(&mut self, id: NodeId, length: Duration) -> Held {
        let Some(node) = self.nodes.get(&id).filter(|node| node.raft.is_some()) else {
            return Ok(());
        };
        let process = node.process;
        self.count("nearly full disks");
        self.meet_if_leads(id, Situation::LeaderWithFullDisk);
        self.schedule(length, Happening::Own(id, process, Own::DiskHasRoom));
        self.set_room(id, true)
    }

    /// The disk of a node is nearly full, or has room again.
    pub(super) fn set_room(&mut self, id: NodeId, is_full: bool) -> Held {
        self.on_hardware(id, |hardware| hardware.has_little_room = is_full);
        self.step(id, Event::DiskSpaceChanged { is_full })
    }

    /// A node loses its whole disk.
    pub(super) fn lose_disk(&mut self, victim: NodeId) {
        self.operator.harms_left = self.operator.harms_left.saturating_sub(1);
        self.count("lost disks");
        self.meet_if_leads(victim, Situation::LeaderLostItsDisk);
        self.go_down(victim, "loses its disk");
        self.on_lost_disk(victim);
    }

    pub(super) fn on_hardware(&mut self, id: NodeId, change: impl FnOnce(&mut Hardware)) {
        if let Some(node) = self.nodes.get_mut(&id) {
            change(&mut node.hardware);
        }
    }

    /// Makes a clock jump. It jumps far forward, as after a suspended machine continues. It jumps back by
    /// less than an election timeout, because time stands still for the core until the clock has caught up.
    fn jump_clock(&mut self, id: NodeId) {
        self.count("clock jumps");
        let timeout = self.plan.config.election_timeout;
        let is_forward = self.operator.chance.coin();
        let most = if is_forward { 10 * timeout } else { timeout };
        let by = self.operator.chance.duration(Duration::ZERO, most);
        self.meet_if_leads(id, Situation::LeadersClockJumped);
        self.tell(Some(id), Mark::Fault, || {
            let way = if is_forward { "forward" } else { "back" };
            format!("its clock jumps {way} by {by:?}")
        });
        if let Some(node) = self.nodes.get_mut(&id) {
            node.clock.jump(by, is_forward);
        }
        self.wake_when_due(id);
    }

    fn begin_flapping(&mut self, id: NodeId) {
        self.count("flapping links");
        self.tell(Some(id), Mark::Fault, || "its links flap".to_owned());
        let one_way = self.operator.chance.coin();
        let others: Vec<NodeId> = self.nodes.keys().copied().collect();
        self.network.flap(id, &others, one_way);
        let turns = self.operator.chance.between(4, 20);
        self.schedule(Duration::ZERO, Happening::Flap(turns));
    }

    /// Unstable links break or heal. Each state lasts for about as long as an election.
    pub(super) fn turn_flapping(&mut self, turns_left: u64) {
        let Some(turns_left) = turns_left.checked_sub(1).filter(|_| self.faults_go_on()) else {
            return self.network.end_flapping();
        };
        self.network.turn_flapping();
        let most = 2 * self.plan.config.election_timeout;
        let after = self.operator.chance.duration(Duration::ZERO, most);
        self.schedule(after, Happening::Flap(turns_left));
    }

    fn rot(&mut self, id: NodeId) -> Held {
        let node = self.nodes.get_mut(&id);
        let rot = node.and_then(|node| node.disk.rot(&mut self.operator.chance));
        let Some(rot) = rot else {
            return Ok(());
        };
        self.operator.harms_left -= 1;
        self.count(match rot {
            Rot::Record(_) => "rotten records",
            Rot::HardState => "rotten votes",
            Rot::Data(_) => "rotten snapshots",
            Rot::Description(_) => "rotten descriptions",
        });
        self.tell(Some(id), Mark::Fault, || {
            format!("its disk is damaged: {rot:?}")
        });
        match self.operator.chance.coin() {
            true => self.stop_and_reopen(id, "is stopped soon after"),
            false => Ok(()),
        }
    }

    /// Whether the disk of this node is full.
    pub(super) fn is_full(&self, id: NodeId) -> bool {
        let node = self.nodes.get(&id);
        node.is_some_and(|node| self.faults_go_on() && node.hardware.full_until > self.now)
    }

    /// Returns whether a write fails. If so, the node stops, and some of this write and the waiting ones
    /// may be on the disk.
    pub(super) fn write_fails(&mut self, id: NodeId, write: &Write) -> Result<bool, Broken> {
        let is_full = self.is_full(id);
        let rate = self.plan.mishaps.failing_write;
        let fails = self.faults_go_on() && self.operator.chance.happens(rate);
        if !is_full && !fails {
            return Ok(false);
        }
        let (count, met) = if is_full {
            ("writes without room", Situation::StoppedByFullDisk)
        } else {
            ("failed writes", Situation::StoppedByFailedWrite)
        };
        self.count(count);
        self.meet(met);
        if let Some(node) = self.nodes.get_mut(&id) {
            node.disk.write(write.clone());
        }
        self.stop_and_reopen(id, "cannot write, and stops")?;
        Ok(true)
    }

    /// Returns whether a sync fails. If so, the node stops, and the writes of the sync may be on the disk
    /// or not.
    pub(super) fn sync_fails(&mut self, id: NodeId) -> Result<bool, Broken> {
        let rate = self.plan.mishaps.failing_sync;
        if !self.faults_go_on() || !self.operator.chance.happens(rate) {
            return Ok(false);
        }
        self.count("failed syncs");
        self.meet_if_leads(id, Situation::LeaderStoppedByFailedSync);
        self.stop_and_reopen(id, "cannot sync, and stops")?;
        Ok(true)
    }

    pub(super) fn stop_and_reopen(&mut self, id: NodeId, what: &'static str) -> Held {
        self.stop(id, what)?;
        let most = Duration::from_secs(2);
        let after = self.operator.chance.duration(Duration::ZERO, most);
        self.schedule(after, Happening::Restart(id));
        Ok(())
    }

    /// The additional time of a sync on a slow disk, or on one that has stopped responding.
    pub(super) fn slowness(&mut self, id: NodeId) -> Duration {
        let node = self.nodes.get(&id).filter(|_| self.faults_go_on());
        let Some(hardware) = node.map(|node| node.hardware) else {
            return Duration::ZERO;
        };
        let stands = match hardware.gathers_until.since(self.now) {
            Duration::ZERO => hardware.stands_until.since(self.now),
            gathers => gathers,
        };
        if hardware.slow_until <= self.now {
            return stands;
        }
        let (low, high) = (Duration::from_millis(50), Duration::from_millis(500));
        stands.max(self.operator.chance.duration(low, high))
    }

    /// A node has read damaged data, and stops. If the damage is still there when it is started again, it
    /// does not start.
    pub(super) fn stop_for_damage(&mut self, id: NodeId, damaged: &Damaged) -> Held {
        self.tell(Some(id), Mark::Fault, || {
            format!("{} is damaged", damaged.0)
        });
        self.meet(Situation::DamageFoundWhileRunning);
        self.stop_and_reopen(id, "reads damage, and stops")
    }

    pub(super) fn meet_if_leads(&mut self, id: NodeId, situation: Situation) {
        let raft = self.nodes.get(&id).and_then(|node| node.raft.as_ref());
        if raft.is_some_and(|raft| raft.leadership().role == RoleName::Leader) {
            self.meet(situation);
        }
    }

    /// Whether there is no room for a snapshot that was taken.
    pub(super) fn snapshot_has_no_room(&mut self, id: NodeId) -> bool {
        let is_full = self.is_full(id);
        if is_full {
            self.meet(Situation::SnapshotWithoutRoom);
        }
        is_full
    }

    /// A snapshot for a full disk does not arrive.
    pub(super) fn refuse_snapshot(&mut self, own: Own, from: NodeId, process: u64) {
        self.meet(Situation::SnapshotWithoutRoom);
        self.schedule(Duration::ZERO, Happening::Own(from, process, own));
    }
}
