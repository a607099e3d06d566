//! Damaged and lost disks. The nodes are rebuilt with the same ids and without an operator.

use std::time::Duration;

use raft_core::FormerIncarnations;
use raft_core::Identity;
use raft_core::consensus::Raft;
use raft_core::id::{ChainLink, Incarnation, NodeId, Term};

use super::check::{Broken, Held, broken};
use super::cluster::{Cluster, Happening};
use super::damage::{Damage, Damaged};
use super::disk::{Disk, Image};
use super::driver::SimNode;
use super::situation::Situation;
use super::start;
use super::story::Mark;

/// The difference between the numbers of two incarnations of a node.
const LIVES_APART: u64 = 100;

impl SimNode {
    /// The incarnation of node `id`. It changes each time its stores are rebuilt.
    pub(super) fn incarnation(&self, id: NodeId) -> Incarnation {
        Incarnation::new(id.get() + LIVES_APART * self.renewals())
    }

    /// The identity in the stores of node `id`.
    pub(super) fn identity(&self, id: NodeId) -> Identity {
        start::identity(id, self.incarnation(id))
    }

    /// Whether the stores were rebuilt and, as far as the node knows, its data is not complete yet.
    pub(super) fn is_repairing(&self) -> bool {
        let knows = self.raft.as_ref().is_none_or(Raft::is_repairing);
        self.disk.is_repairing() && knows
    }

    fn renewals(&self) -> u64 {
        self.former_disks.len() as u64
    }

    /// The disk of this incarnation of node `id`: the present disk, or a former one as it was when it was
    /// damaged or lost.
    pub(super) fn disk_of(&self, id: NodeId, incarnation: Incarnation) -> Option<&Image> {
        let before = incarnation.get().checked_sub(id.get())? / LIVES_APART;
        let before = usize::try_from(before).ok()?;
        match before == self.former_disks.len() {
            true => Some(self.disk.durable()),
            false => self.former_disks.get(before),
        }
    }

    /// Whether this incarnation of the node has had the entry on its disk.
    pub(super) fn has_held(
        &self,
        (id, incarnation): (NodeId, Incarnation),
        link: ChainLink,
    ) -> bool {
        let overwritten = self.overwritten.iter().filter(|(of, _)| *of == incarnation);
        let mut disks = overwritten
            .map(|(_, disk)| disk)
            .chain(self.disk_of(id, incarnation));
        disks.any(|disk| disk.holds(link))
    }

    /// The latest term that any incarnation of this node has had on its disk.
    pub(super) fn latest_term(&self) -> Term {
        let former = self.former_disks.iter().map(Image::term);
        former.fold(self.disk.durable().term(), Term::max)
    }

    /// Rebuilds the stores. The readable part of the damaged ones shows whose they were. Without that,
    /// their snapshots belong to no node.
    fn rebuild(&mut self, id: NodeId, reason: &str, is_readable: bool, keeps: bool) {
        let identity = self.identity(id);
        let damaged = std::mem::take(&mut self.disk);
        let image = damaged.durable();
        let identity = Some(identity).filter(|_| is_readable);
        let before = image.former.clone().filter(|_| is_readable);
        let former = FormerIncarnations::new(identity, before, reason);
        self.disk = image.rebuilt(former, is_readable && keeps);
        self.has_left_founding = false;
        self.former_disks.push(image.clone());
    }
}

impl Disk {
    /// A new disk, for the first incarnation of a node.
    pub(super) fn new() -> Self {
        let mut disk = Self::default();
        disk.durable_mut().former = Some(FormerIncarnations::of_empty_stores());
        disk
    }

    /// Whether the stores were rebuilt and, as far as the node knows, the group does not count its vote
    /// yet.
    pub(super) fn is_repairing(&self) -> bool {
        let former = self.durable().former.as_ref();
        former.is_some_and(|former| !former.is_repaired)
    }
}

impl Image {
    /// New stores. They get the intact snapshots of these if `keeps` is set, except a snapshot of the
    /// founding, which does not show whose votes count.
    fn rebuilt(&self, former: FormerIncarnations, keeps: bool) -> Disk {
        let Damage {
            data, descriptions, ..
        } = &self.damage;
        let mut disk = Disk::default();
        for (meta, machine) in self.snapshots() {
            let is_damaged = data.contains(&meta.id()) || descriptions.contains(&meta.id());
            let is_founding = meta.header.membership.is_founding();
            if keeps && !is_damaged && !is_founding {
                disk.keep_snapshot(meta.clone(), machine.clone());
            }
        }
        disk.durable_mut().former = Some(former);
        disk
    }
}

impl Cluster {
    /// A node does not start with damaged stores. Either they are rebuilt, or the node waits for the
    /// operator.
    pub(super) fn on_damage_at_start(
        &mut self,
        id: NodeId,
        damaged: &Damaged,
    ) -> Result<(), Broken> {
        self.meet(Situation::DamageFoundAtStart);
        self.tell(Some(id), Mark::Fault, || {
            format!("{} is damaged", damaged.0)
        });
        if !self.lets_rebuild() {
            self.lose(id);
            return Ok(());
        }
        self.rebuild(id, &damaged.0);
        self.start(id)
    }

    /// The disk of a node is lost. Either it gets a new disk and keeps its id, or it waits for the
    /// operator. The new disk may contain a record of the loss or not.
    pub(super) fn on_lost_disk(&mut self, id: NodeId) {
        if !self.lets_rebuild() {
            return match self.lets_come_back_empty(id) {
                true => {
                    let is_added_again = self.operator.repairs.coin() || !self.has_spare_name();
                    self.come_back_empty(id, is_added_again);
                }
                false => self.lose(id),
            };
        }
        if let Some(node) = self.nodes.get_mut(&id) {
            node.rebuild(id, "the disk is lost", false, false);
        }
        self.tell(Some(id), Mark::Fault, || "gets another disk".to_owned());
        let after = self.new_disk_takes();
        self.schedule(after, Happening::Restart(id));
    }

    /// Whether the next damaged node is rebuilt. Otherwise it never runs again, and needs a successor.
    fn lets_rebuild(&mut self) -> bool {
        self.operator.lets_rebuild() || !self.has_spare_name()
    }

    /// The downtime of a node that gets a new disk. It is often so short that no other node notices.
    pub(super) fn new_disk_takes(&mut self) -> Duration {
        let chance = &mut self.operator.repairs;
        let most = Duration::from_millis(if chance.coin() { 20 } else { 2_000 });
        chance.duration(Duration::ZERO, most)
    }

    fn rebuild(&mut self, id: NodeId, reason: &str) {
        let chance = &mut self.operator.repairs;
        let (is_readable, keeps) = (chance.below(4) > 0, chance.coin());
        let Some(node) = self.nodes.get_mut(&id) else {
            return;
        };
        let again = node.is_repairing();
        node.rebuild(id, reason, is_readable, keeps);
        if again {
            self.meet(Situation::DamagedDuringRepair);
        }
        self.count("stores rebuilt");
        self.tell(Some(id), Mark::Fault, || {
            let how = if is_readable {
                ""
            } else {
                ", with nothing readable"
            };
            format!("is rebuilt{how}")
        });
    }

    /// A node has reported that its repair is complete.
    pub(super) fn on_repaired(&mut self, id: NodeId) -> Held {
        let raft = self.nodes.get(&id).and_then(|node| node.raft.as_ref());
        let is_voter = raft.is_some_and(|raft| raft.membership().is_voter(id));
        self.count("nodes repaired");
        if is_voter {
            self.meet(Situation::DamagedVoterBack);
        }
        if raft_has_forgotten(self.nodes.get(&id), id) {
            let detail =
                format!("node {id} counts as an incarnation that the membership does not record");
            return broken(
                "a node that has lost its disk is not taken for its former incarnation",
                detail,
            );
        }
        self.nodes
            .get(&id)
            .map_or(Ok(()), |node| self.checks.repaired(id, node))
    }

    /// Whether a member is still waiting until its vote counts again.
    pub(super) fn is_any_repairing(&self) -> bool {
        let leader = self.any_leader().and_then(|id| self.nodes.get(&id));
        let membership = leader.and_then(|node| Some(node.raft.as_ref()?.membership()));
        membership.is_some_and(|membership| {
            let mut members = membership.members().keys();
            members.any(|id| {
                let node = self.nodes.get(id);
                node.is_some_and(SimNode::is_repairing)
            })
        })
    }
}

/// Whether the group has recorded another incarnation for this voter.
fn raft_has_forgotten(node: Option<&SimNode>, id: NodeId) -> bool {
    let Some(raft) = node.and_then(|node| node.raft.as_ref()) else {
        return false;
    };
    let membership = raft.membership();
    let own = node.map(|node| node.incarnation(id));
    membership.is_voter(id) && membership.incarnation(id) != own
}
