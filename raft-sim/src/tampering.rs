//! Disks with other contents than their node has left: an older image of the database, or the disk of
//! another node. Raft guarantees nothing on such a disk, but the store must notice it.
//!
//! A database counts its syncs, and contains the identity of its node. The count is also stored outside the
//! database as a [watermark](raft_core::store::Watermark). A database with a smaller count is older than it
//! should be.

use std::fmt;
use std::hash::{Hash, Hasher};

use raft_core::id::{LogIndex, NodeId};

use super::check::{Held, broken};
use super::cluster::Cluster;
use super::damage::Damaged;
use super::disk::{Disk, Image};
use super::situation::Situation;
use super::story::Mark;

/// The database's record of itself. It is not part of the state that is compared, because the number of
/// syncs does not change the contents.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Stamp {
    owner: Option<NodeId>,
    syncs: u64,
}

/// The data outside the database, and the changes that somebody has made to the disk.
#[derive(Clone, Debug, Default)]
pub(super) struct Apart {
    floor: u64,
    /// A copy of the database.
    copy: Option<Box<Image>>,
    /// The image that replaces the database at the next start.
    replaced_by: Option<Box<Image>>,
}

impl Hash for Stamp {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl Hash for Apart {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

/// A change to a disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Tampered {
    RolledBack,
    /// The whole disk was restored from a copy, including the data outside the database.
    Restored,
    /// The database was replaced by the one of this node.
    Swapped(NodeId),
}

impl fmt::Display for Tampered {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::RolledBack => f.write_str("gets an old image of its database back"),
            Self::Restored => f.write_str("gets an old copy of its whole disk back"),
            Self::Swapped(other) => write!(f, "gets the disk of {other}"),
        }
    }
}

impl Disk {
    /// A sync has ended.
    pub(super) fn stamp(&mut self) {
        self.stamp_unsynced();
        self.apart.floor = self.durable().stamp.syncs;
    }

    /// Data reached the disk without a sync. The count is a part of it.
    pub(super) fn stamp_unsynced(&mut self) {
        self.durable_mut().stamp.syncs += 1;
    }

    /// Whether another image replaces the database.
    pub(super) fn is_replaced(&self) -> bool {
        self.apart.replaced_by.is_some()
    }

    /// The checks of a store before it reads anything else: whose database it is, and whether it has lost
    /// data.
    pub(super) fn look(&mut self, id: NodeId) -> Result<(), Damaged> {
        let found = self.apart.replaced_by.as_deref();
        let stamp = found.unwrap_or(self.durable()).stamp;
        let is_foreign = stamp.owner.is_some_and(|owner| owner != id);
        if is_foreign {
            return Err(Damaged(format!(
                "a disk that is another node's ({stamp:?})"
            )));
        }
        if !is_foreign && stamp.syncs < self.apart.floor {
            let floor = self.apart.floor;
            return Err(Damaged(format!(
                "a database below its floor of {floor} ({stamp:?})"
            )));
        }
        if let Some(image) = self.apart.replaced_by.take() {
            *self.durable_mut() = *image;
        }
        // From here on the node may use everything that it has found.
        self.apart.floor = self.durable().stamp.syncs;
        self.durable_mut().stamp.owner = Some(id);
        Ok(())
    }
}

impl Cluster {
    /// Called each millisecond. Somebody may change a disk.
    pub(super) fn draw_tampering(&mut self, ids: &[NodeId]) -> Held {
        if !self.asks.happens(self.plan.tampering) {
            return Ok(());
        }
        let (victim, other) = (self.asks.pick(ids).copied(), self.asks.pick(ids).copied());
        let Some((victim, other)) = victim.zip(other) else {
            return Ok(());
        };
        let swaps = victim != other && self.asks.coin();
        if !swaps && self.copies(victim) {
            return Ok(());
        }
        // A node that finds another disk waits for its successor.
        if !self.may_lose(victim) || self.is_impaired(other) || !self.has_spare_name() {
            return Ok(());
        }
        let restores_all = self.plan.restores_old_copies && !swaps;
        if restores_all && !self.may_get_its_copy(victim) {
            if let Some(node) = self.nodes.get_mut(&victim) {
                node.disk.apart.copy = None;
            }
            self.copies(victim);
            return Ok(());
        }
        let theirs = self
            .nodes
            .get(&other)
            .map(|node| node.disk.durable().clone());
        let Some(disk) = self.nodes.get_mut(&victim).map(|node| &mut node.disk) else {
            return Ok(());
        };
        // The snapshots are stored elsewhere.
        let snapshots = disk.durable().clone();
        let (image, tampered) = if swaps {
            (theirs.map(Box::new), Tampered::Swapped(other))
        } else if restores_all {
            let copy = disk.apart.copy.take();
            // Nothing on the disk shows that there was more data.
            disk.apart.floor = copy.as_ref().map_or(0, |copy| copy.stamp.syncs);
            (copy, Tampered::Restored)
        } else {
            let copy = disk.apart.copy.take();
            let copy = copy.map(|copy| Box::new(copy.with_snapshots_of(&snapshots)));
            (copy, Tampered::RolledBack)
        };
        disk.apart.replaced_by = image;
        if let Some(node) = self
            .nodes
            .get_mut(&victim)
            .filter(|_| tampered == Tampered::Restored)
        {
            node.overwritten.push((node.incarnation(victim), snapshots));
        }
        self.operator.harms_left -= 1;
        self.count(match tampered {
            Tampered::RolledBack => "disks rolled back",
            Tampered::Restored => "disks restored from a copy",
            Tampered::Swapped(_) => "disks swapped",
        });
        self.tell(Some(victim), Mark::Fault, || tampered.to_string());
        self.stop_and_reopen(victim, "is stopped")
    }

    /// Whether Raft's guarantees hold if the whole disk of `victim` is replaced by its copy. No node can notice
    /// that before the next heartbeat, so the copy must have the same term and vote, and every other voter must
    /// have the entries that are lost.
    fn may_get_its_copy(&self, victim: NodeId) -> bool {
        let Some(disk) = self.nodes.get(&victim).map(|node| &node.disk) else {
            return false;
        };
        let (present, copy) = (disk.durable(), disk.apart.copy.as_deref());
        let Some(last) = present.last_link() else {
            return false;
        };
        let has_all = |voter: &NodeId| {
            let node = self.nodes.get(voter).filter(|_| !self.is_impaired(*voter));
            node.is_some_and(|node| node.disk.durable().holds(last))
        };
        let memberships = self.appended.that_may_count(&self.checks);
        let mut voters = memberships
            .iter()
            .flat_map(|it| it.voters().union(it.outgoing()));
        copy.is_some_and(|copy| copy.hard_state == present.hard_state) && voters.all(has_all)
    }

    /// A node reports that its disk, or a follower's disk, lacks acknowledged entries.
    pub(super) fn on_loss(&mut self, id: NodeId, acknowledged: LogIndex) -> Held {
        let node = self.nodes.get(&id);
        if node.is_some_and(|node| !node.overwritten.is_empty()) {
            self.count("old copies found out");
            return Ok(());
        }
        let detail = format!("node {id} is said to lack {acknowledged}, which it acknowledged");
        broken("no loss among correct disks", detail)
    }

    /// Copies this database, unless there is a copy. Returns whether it did.
    fn copies(&mut self, id: NodeId) -> bool {
        let Some(disk) = self.nodes.get_mut(&id).map(|node| &mut node.disk) else {
            return true;
        };
        if disk.apart.copy.is_some() {
            return false;
        }
        if !disk.is_damaged() {
            disk.apart.copy = Some(Box::new(disk.durable().clone()));
        }
        true
    }

    /// Checks the disk of a node that is about to start. Returns false if the node must not start.
    pub(super) fn look_at_disk(&mut self, id: NodeId) -> bool {
        let looked = self.nodes.get_mut(&id).map(|node| {
            let was_replaced = node.disk.is_replaced();
            (was_replaced, node.disk.look(id))
        });
        let Some((was_replaced, Err(Damaged(what)))) = looked else {
            return true;
        };
        if was_replaced {
            self.meet(Situation::ForeignDiskFound);
        }
        self.meet(Situation::DamageFoundAtStart);
        self.tell(Some(id), Mark::Fault, || format!("finds {what}"));
        self.lose(id);
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_core::HardState;
    use raft_core::consensus::{Sequence, Write};
    use raft_core::id::Term;

    const OWNER: NodeId = NodeId::new(1);

    fn synced(disk: &mut Disk, term: u64) {
        let hard_state = HardState {
            term: Term::new(term),
            vote: None,
        };
        disk.write(Write {
            sequence: Sequence(term),
            hard_state: Some(hard_state),
            ..Write::default()
        });
        assert!(disk.begin_sync());
        disk.end_sync();
    }

    fn used_disk() -> Disk {
        let mut disk = Disk::default();
        disk.look(OWNER).unwrap();
        synced(&mut disk, 1);
        disk
    }

    #[test]
    fn an_older_image_is_found_below_the_floor() {
        let mut disk = used_disk();
        let copy = disk.durable().clone();
        disk.apart.replaced_by = Some(Box::new(copy.clone()));
        assert!(disk.look(OWNER).is_ok(), "nothing was synced since");
        synced(&mut disk, 2);
        disk.apart.replaced_by = Some(Box::new(copy));
        assert!(disk.look(OWNER).is_err());
        assert_eq!(
            disk.durable().hard_state.term,
            Term::new(2),
            "it is not touched"
        );
    }

    #[test]
    fn what_a_crash_has_left_counts_from_the_next_start_on() {
        let mut disk = used_disk();
        let copy = disk.durable().clone();
        disk.stamp_unsynced();
        disk.look(OWNER).unwrap();
        disk.apart.replaced_by = Some(Box::new(copy));
        assert!(disk.look(OWNER).is_err());
    }

    #[test]
    fn the_disk_of_another_node_is_not_taken_for_ones_own() {
        let mut disk = used_disk();
        let theirs = disk.durable().clone();
        assert!(disk.look(NodeId::new(2)).is_err());
        let mut other = Disk::default();
        other.look(NodeId::new(2)).unwrap();
        other.apart.replaced_by = Some(Box::new(theirs));
        assert!(other.look(NodeId::new(2)).is_err());
    }
}
