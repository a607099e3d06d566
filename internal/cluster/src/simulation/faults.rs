//! The simulated faults of machines, disks and links, and the changes that an operator begins. Each
//! lasts until it is fixed.

use std::time::Duration;

use super::group::{Group, Layout, Requester, SECOND};
use crate::api::{ChangeRequest, NewMember};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Crash,
    Restart,
    /// The process pauses, and resumes by itself.
    Pause,
    LostMachine,
    LostDisk,
    FullDisk,
    StalledDisk,
    CutLink,
    Isolation,
    /// A new node starts, and joins by itself.
    Joiner,
    /// An operator adds a voter, whose machine may already be lost.
    Addition,
    /// An operator adds a learner.
    Spare,
    Demotion,
    Removal,
}

/// The longest pause of a process.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(12);
/// The faults that add a machine do nothing once there are this many.
const MACHINES_MAX: usize = 8;

impl Fault {
    pub(super) const ALL: [Self; 14] = [
        Self::Crash,
        Self::Restart,
        Self::Pause,
        Self::LostMachine,
        Self::LostDisk,
        Self::FullDisk,
        Self::StalledDisk,
        Self::CutLink,
        Self::Isolation,
        Self::Joiner,
        Self::Addition,
        Self::Spare,
        Self::Demotion,
        Self::Removal,
    ];
}

impl Group {
    /// A random selection of these faults. With only a few kinds in a run, they interact more often
    /// than if all were enabled (swarm testing).
    pub(super) fn some_of(&mut self, faults: &[Fault]) -> Vec<Fault> {
        let count = self.chance().between(2, 6);
        let picked = (0..count).filter_map(|_| self.chance().pick(faults).copied());
        picked.collect()
    }

    /// Injects one of these faults at a random node.
    pub(super) fn strike_any(&mut self, faults: &[Fault]) {
        let (fault, id) = (*self.chance().pick(faults).unwrap(), self.any_node());
        self.strike(fault, id);
    }

    pub(super) fn strike(&mut self, mut fault: Fault, id: u64) {
        if self.layout == Layout::Hosts {
            let groups = self.groups.clone();
            let group = *self.chance().pick(&groups).unwrap();
            self.sim.select(group);
            if fault == Fault::Joiner {
                fault = Fault::Spare; // A host never joins by itself.
            }
        }
        self.note(&format!("{fault:?} {id}, group {}", self.sim.selected()));

        let mut change = ChangeRequest::default();
        match fault {
            Fault::Crash => self.crash(id),
            Fault::Restart => {
                self.crash(id);
                self.start(id);
            }
            Fault::Pause if self.sim.answers(id) => {
                let length = self.chance().duration(SECOND, PAUSE_MAX);
                self.sim.pause(id, length);
            }
            Fault::LostMachine if self.may_lose_disk(id) => {
                self.crash(id);
                let machine = self.machine(id);
                (machine.is_lost, machine.has_lost_disk) = (true, true);
            }
            Fault::LostDisk if self.may_lose_disk(id) => {
                let is_known = self.chance().coin();
                self.replace_disk(id, is_known);
            }
            Fault::FullDisk => self.set_full(id, true),
            Fault::StalledDisk => {
                self.machine(id).is_stalled = true;
                self.sim.set_disk_stalled(id, true);
            }
            Fault::CutLink | Fault::Isolation => {
                let others = match fault {
                    Fault::CutLink => vec![self.any_node()],
                    _ => self.ids(),
                };
                let ways = self.chance().below(4);
                for other in others.into_iter().filter(|other| *other != id) {
                    self.cuts.extend((ways != 0).then_some((id, other)));
                    self.cuts.extend((ways != 1).then_some((other, id)));
                }
                self.sim.set_cuts(&self.cuts);
                self.note(&format!("the cut links are {:?}", self.cuts));
            }
            Fault::Joiner if self.machines.len() < MACHINES_MAX => drop(self.start_new(true)),
            Fault::Addition if self.machines.len() < MACHINES_MAX => {
                let id = self.start_new(false);
                if self.chance().coin() {
                    self.strike(Fault::LostMachine, id);
                }
                let address = self.sim.address(id);
                change.add.push(NewMember { id, address });
            }
            Fault::Spare if self.machines.len() < MACHINES_MAX => {
                let id = self.start_new(false);
                let address = self.sim.address(id);
                change.add_learners.push(NewMember { id, address });
            }
            Fault::Demotion => change.demote.push(id),
            Fault::Removal => change.remove.push(id),
            _ => {}
        }

        if let Some((leader, membership)) = self.leader()
            && change != ChangeRequest::default()
            && (membership.voters().len() > 2 || !matches!(fault, Fault::Demotion | Fault::Removal))
        {
            self.change(Requester::Operator, leader, change);
        }
    }

    /// Whether a different initial member still has its disk. If all had lost theirs, they could
    /// bootstrap a second group.
    fn may_lose_disk(&self, id: u64) -> bool {
        let mut others = self.machines.iter().filter(|(other, _)| **other != id);
        others.any(|(_, machine)| machine.is_initial && !machine.has_lost_disk)
    }

    /// Restarts a node on an empty disk. If `is_known`, the node knows that it has lost data.
    pub(super) fn replace_disk(&mut self, id: u64, is_known: bool) {
        self.crash(id);
        self.note(&format!("node {id} gets an empty disk"));
        self.sim.replace_disk(id, is_known);
        self.machine(id).has_lost_disk = true;
        self.start(id);
    }

    pub(super) fn set_full(&mut self, id: u64, is_full: bool) {
        self.machine(id).is_full = is_full;
        self.sim.set_disk_full(id, is_full);
    }

    pub(super) fn fix_stalled_disk(&mut self, id: u64) {
        if std::mem::take(&mut self.machine(id).is_stalled) {
            self.sim.set_disk_stalled(id, false);
            self.strike(Fault::Restart, id);
        }
    }

    /// Heals the links for which the condition holds.
    pub(super) fn heal(&mut self, is_meant: impl Fn(u64, u64) -> bool) {
        self.cuts.retain(|(from, to)| !is_meant(*from, *to));
        self.sim.set_cuts(&self.cuts);
    }

    /// Fixes the disk, the links and the process of a node.
    pub(super) fn fix(&mut self, id: u64) {
        self.note(&format!("node {id} is fixed"));
        self.set_full(id, false);
        self.fix_stalled_disk(id);
        self.heal(|from, to| from == id || to == id);
        self.start(id);
    }

    pub(super) fn fix_all(&mut self) {
        self.ids().into_iter().for_each(|id| self.fix(id));
    }
}
