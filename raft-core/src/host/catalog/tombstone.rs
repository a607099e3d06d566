//! Keeps a deleted replica from coming back. A member with outdated knowledge may still *invite*
//! this host to the group (ask it to create a replica), so the catalog keeps a [`Tombstone`], with
//! the evidence for the deletion.

use serde::{Deserialize, Serialize};

use super::origin::Origin;
use crate::id::{FoundingId, Incarnation, LogId, NodeId, RecoveryEpoch};
use crate::membership::Membership;

/// The record of a deleted replica. Only an invitation with newer knowledge can create the replica
/// again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Tombstone {
    /// The group's bootstrap ID. `None` if the group had not been bootstrapped.
    pub(crate) founding: Option<FoundingId>,
    pub(crate) epoch: RecoveryEpoch,
    pub(crate) cause: Cause,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) enum Cause {
    /// This node is not a member as of this committed entry.
    Removed(LogId),
    /// This replica alone was deleted, as if its disk had been lost.
    Discarded,
    /// The group was destroyed, and the only evidence is the claim of the host that has this
    /// tombstone.
    Destroyed,
    /// The group has committed its destruction.
    DestroyedInLog {
        at: LogId,
        /// The checksum of the voters and their incarnations in that entry.
        voters: u32,
    },
    /// This replica has destroyed the group without a quorum.
    DestroyedBy {
        node: NodeId,
        incarnation: Incarnation,
        /// The log entry of that replica's latest membership.
        membership_at: LogId,
    },
}

impl Tombstone {
    /// Whether the whole group is gone.
    pub(in crate::host) fn is_destruction(&self) -> bool {
        self.cause.weight() > 0
    }

    /// Whether this tombstone takes the place of `earlier`, while the replica is being deleted.
    pub(in crate::host) fn supersedes(&self, earlier: &Self) -> bool {
        self.cause.weight() > earlier.cause.weight()
    }

    /// Whether the voters of `membership` have committed this destruction.
    pub(in crate::host) fn is_committed_by(&self, membership: &Membership) -> bool {
        matches!(self.cause, Cause::DestroyedInLog { voters, .. } if voters == checksum_of_voters(membership))
    }

    /// Whether this destruction, which the host `holder` reports, applies to a replica whose latest
    /// membership is that of the entry `at`.
    ///
    /// The reporting host is believed if that membership records an incarnation for it, which gives
    /// it a vote. A deleted replica never gets a vote. So a host with a vote has been a member
    /// since before the destruction, whereas one that was removed and is being added again has
    /// none.
    pub(in crate::host) fn reaches(
        &self,
        holder: NodeId,
        at: LogId,
        membership: &Membership,
    ) -> bool {
        let holder_votes = membership.incarnation(holder).is_some();
        match self.cause {
            Cause::Removed(_) | Cause::Discarded => false,
            Cause::Destroyed => holder_votes,
            Cause::DestroyedInLog { at: end, .. } => {
                at <= end && (holder_votes || self.is_committed_by(membership))
            }
            Cause::DestroyedBy {
                node,
                incarnation,
                membership_at,
            } => {
                membership.admits(node, incarnation)
                    || (membership.contains(node) && at <= membership_at)
            }
        }
    }

    /// Whether this tombstone is about the group with the bootstrap ID `founding`, in this recovery
    /// epoch.
    pub(in crate::host) fn is_of(
        &self,
        founding: Option<FoundingId>,
        epoch: RecoveryEpoch,
    ) -> bool {
        founding.is_some() && self.founding == founding && self.epoch == epoch
    }

    /// As [`Self::reaches`], for the replica that has sent `origin`.
    fn reaches_origin(&self, holder: NodeId, origin: &Origin) -> bool {
        let membership = origin.membership.as_ref();
        !origin.is_revived
            && membership.is_some_and(|membership| self.reaches(holder, origin.since, membership))
    }

    /// Whether an invitation with this origin may create the replica again, because its sender
    /// knows more than the deleted replica on the host `holder` did.
    pub(in crate::host) fn admits(&self, holder: NodeId, origin: &Origin) -> bool {
        let is_different_group = origin.founding().is_some() && origin.founding() != self.founding;
        let is_later_than = |entry| (origin.epoch, origin.since) > (self.epoch, entry);
        match self.cause {
            Cause::Removed(as_of) => is_different_group || is_later_than(as_of),
            Cause::Discarded => true,
            // An invitation with a different bootstrap ID is accepted only if the replica was
            // destroyed before its bootstrap, when it could not tell which group it belonged to.
            _ if is_different_group => self.founding.is_none(),
            Cause::DestroyedInLog { at, .. } => is_later_than(at),
            // If the invitation is of a later recovery epoch, the destruction has hit only a
            // replica that the recovery had abandoned.
            _ if origin.epoch != self.epoch => origin.epoch > self.epoch,
            Cause::Destroyed | Cause::DestroyedBy { .. } => {
                origin.founding().is_some() && !self.reaches_origin(holder, origin)
            }
        }
    }
}

impl Cause {
    /// The destruction by the entry `at`, which has this membership.
    pub(in crate::host) fn destroyed_in_log(at: LogId, membership: &Membership) -> Self {
        let voters = checksum_of_voters(membership);
        Self::DestroyedInLog { at, voters }
    }

    /// The strength of the evidence that the group is gone.
    fn weight(self) -> u8 {
        match self {
            Self::Removed(_) | Self::Discarded => 0,
            Self::Destroyed | Self::DestroyedBy { .. } => 1,
            Self::DestroyedInLog { .. } => 2,
        }
    }
}

fn checksum_of_voters(membership: &Membership) -> u32 {
    let mut checksum = 0;
    for voter in membership.voters().union(membership.outgoing()) {
        let incarnation = membership.incarnation(*voter).unwrap_or_default();
        checksum = crc32c::crc32c_append(checksum, &voter.get().to_le_bytes());
        checksum = crc32c::crc32c_append(checksum, &incarnation.get().to_le_bytes());
    }
    checksum
}
