//! Keeps a snapshot from a forked history from overwriting a replica's data (rule 227).
//!
//! A group can fork if an operator puts an old disk back. `AppendEntries` from the other branch
//! fails the consistency check, but a snapshot names no previous entry. So the snapshot's last
//! entry and its membership are compared with those that the replica has committed.

use std::sync::Arc;

use crate::id::{LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::snapshot::SnapshotHeader;

/// The committed history of a replica, as far as a snapshot can be compared with it.
#[derive(Clone, Debug, Default)]
pub struct Lineage {
    /// The last committed entry.
    pub(crate) committed: LogId,
    /// The entry of the last committed membership.
    pub(crate) membership_at: LogId,
    /// `None` unless the membership records this replica's incarnation, and the replica runs on a
    /// host, which can move its data aside.
    pub(crate) own_membership: Option<OwnMembership>,
}

/// The replica as a member of its last committed membership.
#[derive(Clone, Debug)]
pub(crate) struct OwnMembership {
    pub(crate) node: NodeId,
    pub(crate) membership: Arc<Membership>,
    pub(crate) log_end: LogIndex,
}

/// The reason why a snapshot must not replace a replica's data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Objection {
    /// The two entries cannot be in the same log.
    Fork { ours: LogId, theirs: LogId },
    /// The sender's group has continued without this replica. That may be a removal or a fork, so
    /// the replica may have the last copy of its data.
    LeftOut,
}

impl Lineage {
    /// The reason to reject `snapshot`, if there is one. A snapshot that ends within the committed
    /// log replaces nothing, and is never rejected.
    pub(crate) fn objection(&self, snapshot: &SnapshotHeader) -> Option<Objection> {
        if snapshot.last.id.index <= self.committed.index {
            return None;
        }

        let has_later_membership = snapshot.membership_at.index > self.committed.index;
        if !has_later_membership && snapshot.membership_at != self.membership_at {
            return Some(Objection::Fork {
                ours: self.membership_at,
                theirs: snapshot.membership_at,
            });
        }

        // Terms never fall along a log.
        let first_unknown = if has_later_membership {
            snapshot.membership_at
        } else {
            snapshot.last.id
        };
        if first_unknown.term < self.committed.term {
            return Some(Objection::Fork {
                ours: self.committed,
                theirs: first_unknown,
            });
        }

        self.own_membership
            .as_ref()?
            .is_lost_in(snapshot)
            .then_some(Objection::LeftOut)
    }
}

impl OwnMembership {
    /// Whether the snapshot's group has continued without this replica. A fork that has added the
    /// replica again lists it as a learner, and lacks a quorum of the voters that the replica
    /// knows.
    fn is_lost_in(&self, snapshot: &SnapshotHeader) -> bool {
        let theirs = &snapshot.membership;
        if snapshot.last.id.index <= self.log_end || theirs.is_voter(self.node) {
            return false;
        }

        let voters = self.membership.voters();
        let remaining = voters.iter().filter(|id| theirs.is_voter(**id)).count();
        !theirs.contains(self.node) || (voters.contains(&self.node) && 2 * remaining < voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::fixtures::{header, link, log_id};

    #[test]
    fn a_snapshot_must_have_the_committed_membership_or_a_later_one_and_no_earlier_term() {
        let lineage = Lineage {
            committed: log_id(4, 10),
            membership_at: log_id(3, 6),
            own_membership: None,
        };
        for (last_term, membership_at, continues) in [
            (4, log_id(3, 6), true),
            (5, log_id(4, 11), true),
            (5, log_id(2, 2), false),
            (5, log_id(4, 6), false),
            (5, log_id(4, 10), false),
            (5, log_id(3, 11), false),
            (3, log_id(3, 6), false),
        ] {
            let snapshot = SnapshotHeader {
                membership_at,
                ..header(link(last_term, 20, 0))
            };
            assert_eq!(
                lineage.objection(&snapshot).is_none(),
                continues,
                "{snapshot:?}"
            );
        }
    }
}
