//! Decides when a replica whose data is corrupt is deleted, so that its leader creates it again.
//!
//! The stopped replica answers `Unknown`, and the leader sends `Create`. That invitation shows that the group has a quorum
//! and its committed entries elsewhere. Without one, nothing is deleted: the replica may be the last copy.

use std::collections::BTreeMap;

use crate::host::catalog::{INITIAL, Origin, Tombstone};
use crate::id::{GroupId, NodeId};
use crate::node::requests::request::ReplicaKey;

/// The replicas that corruption has stopped since the host started.
#[derive(Debug, Default)]
pub(super) struct Repairs {
    /// As [`HostStore::may_repair`](crate::store::HostStore::may_repair).
    pub(super) is_allowed: bool,
    groups: BTreeMap<GroupId, Corrupt>,
}

#[derive(Debug, Default)]
struct Corrupt {
    /// The replica that waits for an invitation. A restart gives it a different key.
    waiting: Option<ReplicaKey>,
    repairs: u8,
}

/// A disk that has corrupted a replica this often will probably do it again.
const REPAIRS_MAX: u8 = 3;

impl Repairs {
    /// Notes that corruption has stopped a replica, or kept it from starting.
    pub(super) fn note(&mut self, group: GroupId, key: ReplicaKey) {
        if self.is_allowed {
            let corrupt = self.groups.entry(group).or_default();
            corrupt.waiting = (corrupt.repairs < REPAIRS_MAX).then_some(key);
        }
    }

    pub(super) fn awaits(&self, group: GroupId, key: ReplicaKey) -> bool {
        self.groups.get(&group).and_then(|it| it.waiting) == Some(key)
    }

    /// Counts a repair, if `origin` comes from a leader of the group in `own`, the tombstone that the replica would leave.
    pub(super) fn begin(
        &mut self,
        group: GroupId,
        id: NodeId,
        own: &Tombstone,
        origin: &Origin,
    ) -> bool {
        // An initial voter invites too, and has no data. A leader of an earlier epoch lacks what came after the recovery.
        let is_of_leader = origin.since != INITIAL
            && origin.epoch >= own.epoch
            && own.founding.is_none_or(|it| Some(it) == origin.founding())
            && origin.membership.as_ref().is_some_and(|it| it.contains(id));
        let Some(corrupt) = self.groups.get_mut(&group).filter(|_| is_of_leader) else {
            return false;
        };
        (corrupt.waiting, corrupt.repairs) = (None, corrupt.repairs + 1);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::catalog::Cause;
    use crate::id::{FoundingId, RecoveryEpoch};
    use crate::membership::Membership;
    use crate::memory::fixtures::log_id;

    const GROUP: GroupId = GroupId::new(7);
    const ID: NodeId = NodeId::new(2);
    const OWN: Tombstone = Tombstone {
        founding: Some(FoundingId::new(5)),
        epoch: RecoveryEpoch::new(3),
        cause: Cause::Discarded,
    };

    fn origin(member: u64, founding: u64) -> Origin {
        let members = Membership::of_voters([(1, "a"), (member, "b")]).unwrap();
        Origin {
            label: String::new(),
            epoch: OWN.epoch,
            since: log_id(4, 9),
            membership: Some(members.founded(FoundingId::new(founding))),
        }
    }

    #[test]
    fn only_a_leader_of_the_same_group_and_epoch_replaces_a_replica_and_only_three_times() {
        let (mut repairs, key) = (Repairs::default(), ReplicaKey::first_at(0));
        repairs.note(GROUP, key);
        assert!(!repairs.awaits(GROUP, key));
        repairs.is_allowed = true;
        let (mut initial, mut earlier) = (origin(2, 5), origin(2, 5));
        (initial.since, earlier.epoch) = (INITIAL, RecoveryEpoch::default());
        for _ in 0..3 {
            repairs.note(GROUP, key);
            for other in [&initial, &earlier, &origin(3, 5), &origin(2, 6)] {
                assert!(!repairs.begin(GROUP, ID, &OWN, other), "{other:?}");
            }
            assert!(repairs.awaits(GROUP, key) && !repairs.awaits(GROUP, ReplicaKey::first_at(1)));
            assert!(repairs.begin(GROUP, ID, &OWN, &origin(2, 5)));
            assert!(!repairs.awaits(GROUP, key));
        }
        repairs.note(GROUP, key);
        assert!(!repairs.awaits(GROUP, key));
    }
}
