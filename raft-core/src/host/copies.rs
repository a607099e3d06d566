//! The [`Host`] methods for deleted replicas. A deletion may be a mistake, so a host usually *sets
//! the replica aside*: it keeps a copy for some days, which an operator can bring back.

use super::error::GroupError;
use super::groups::Awaited;
use super::handle::Host;
use super::set_aside::listing::ReplicaCopy;
use crate::id::GroupId;
use crate::node::{Node, StopReason};

impl Host {
    /// Lists up to 1,000 copies of deleted replicas whose [number](ReplicaCopy::number) is greater
    /// than `after`, the oldest first. Begin with 0, and continue with the last number until the
    /// list is empty.
    ///
    /// When a host deletes a replica, it keeps such a copy ("sets the replica aside") unless it has
    /// proof that the data is no longer needed. The copies are in the
    /// [directory](crate::store::HostStore::directory) of its store. If the store has none, they
    /// are in memory, and are lost when the host stops.
    ///
    /// # Errors
    /// The reason why the host stopped, if it has.
    #[doc(alias = "set_aside")]
    pub async fn copies(&self, after: u64) -> Result<Vec<ReplicaCopy>, StopReason> {
        self.ask(move |groups| groups.list_copies(after)).await
    }

    /// Undeletes a replica from its [copy](Host::copies), durably, and starts it. It replaces the
    /// group's tombstone, or a running replica without data. A crash leaves either the copy or the
    /// replica.
    ///
    /// The replica continues with its vote, as after a long pause, and the copy is consumed. If the
    /// copy is [incomplete](ReplicaCopy::problem), the replica gets the entries before the first
    /// corrupt one and a new incarnation, and the copy stays. A replica that is no longer a member
    /// is deleted again when it learns that.
    ///
    /// # Errors
    /// [`GroupError::UnknownCopy`], [`GroupError::TooMany`], and [`GroupError::CopyUnchanged`] if
    /// the host has a replica that may have data, the copy is corrupt, or the disk is full. After
    /// [`GroupError::NotStarted`] the replica is back, and stopped.
    #[doc(alias = "undelete")]
    pub async fn bring_back(&self, group: GroupId, number: u64) -> Result<Node, GroupError> {
        self.change(group, Awaited::Started, move |groups| {
            groups.bring_back(group, number)
        })
        .await?;
        self.any_node(group)
            .filter(|node| !node.shared.is_internal)
            .ok_or(GroupError::Unknown(group))
    }

    /// **Erases a [copy](Host::copies) permanently**, before it expires.
    ///
    /// # Errors
    /// [`GroupError::UnknownCopy`], and [`GroupError::CopyUnchanged`] if it is in use or its files
    /// cannot be removed.
    pub async fn drop_copy(&self, group: GroupId, number: u64) -> Result<(), GroupError> {
        self.call(move |groups, reply| groups.drop_copy(group, number, reply))
            .await?
    }

    /// As [`Host::discard`], but **without a copy, so the data is lost permanently**. For a replica
    /// that [could not be set aside](GroupError::NotSetAside). If it was removed or destroyed, its
    /// tombstone still says so.
    ///
    /// # Errors
    /// As [`Host::discard`].
    pub async fn erase(&self, group: GroupId) -> Result<(), GroupError> {
        self.change(group, Awaited::Deleted, move |groups| groups.erase(group))
            .await
    }
}
