//! A group's record in a host's store, for tools that work on the directory of a stopped host.

use std::fmt;

use bytes::Bytes;

use super::catalog::{Cause, Entry, LOST_RECORD, Origin, PLACE, Record};
use crate::id::{GroupId, NodeId, RecoveryEpoch};
use crate::store::StoreError;
use crate::transport::HostIdentity;

/// The meaning of a record in [`HostStore::catalog`](crate::store::HostStore::catalog).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoredGroup {
    /// The host. `None` for the data of a lone node, until a host has started on it, and if the
    /// record was lost to corruption.
    pub node: Option<NodeId>,
    /// The group's label. It is empty once the replica is deleted.
    pub label: String,
    /// Whether the host has a replica.
    pub state: StoredState,
}

/// Whether a host has a replica of a group, or why it has only a tombstone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoredState {
    /// The host has a replica.
    #[default]
    Replica,
    /// The host's next start completes the deletion of the replica.
    Deleting,
    /// The host was removed from the group.
    Removed,
    /// This replica alone was deleted.
    Discarded,
    /// The whole group was deleted.
    Destroyed,
}

impl StoredGroup {
    /// Decodes the record of `group`.
    ///
    /// # Errors
    /// [`StoreError::Damaged`], and [`StoreError::Format`] for the record of a later build.
    pub fn decode(group: GroupId, record: &[u8]) -> Result<Self, StoreError> {
        if record.is_empty() || record == LOST_RECORD {
            return Ok(Self::default());
        }
        let record = Record::decode(group, record)?;
        let (label, state) = match record.entry {
            Entry::Replica(origin) => {
                let origin = Origin::decode(&origin).unwrap_or_default();
                (origin.label, StoredState::Replica)
            }
            Entry::Deleting { label, .. } => (label, StoredState::Deleting),
            Entry::Deleted(tombstone) => match tombstone.cause {
                Cause::Removed(_) => (String::new(), StoredState::Removed),
                Cause::Discarded => (String::new(), StoredState::Discarded),
                Cause::Destroyed | Cause::DestroyedInLog { .. } | Cause::DestroyedBy { .. } => {
                    (String::new(), StoredState::Destroyed)
                }
            },
        };
        let node = Some(record.node);
        Ok(Self { node, label, state })
    }

    /// The record to store after a replica was [recovered](crate::recover) into `epoch`. With it,
    /// the replica does not return to an earlier epoch if its data is lost. `None` if the record
    /// needs no change.
    ///
    /// # Errors
    /// As [`StoredGroup::decode`].
    pub fn record_in_epoch(
        group: GroupId,
        record: &[u8],
        epoch: RecoveryEpoch,
    ) -> Result<Option<Bytes>, StoreError> {
        if record.is_empty() || record == LOST_RECORD {
            return Ok(None); // The host takes the epoch from the identity.
        }
        let record = Record::decode(group, record)?;
        let origin = match &record.entry {
            Entry::Replica(origin) => Origin::decode(origin),
            Entry::Deleting { .. } | Entry::Deleted(_) => None,
        };
        let Some(origin) = origin.filter(|origin| origin.epoch < epoch) else {
            return Ok(None);
        };
        let origin = Origin { epoch, ..origin }.encode();
        let entry = Entry::Replica(origin.map_err(|error| StoreError::misuse(PLACE, &error))?);
        let owner = HostIdentity::new(record.cluster, record.node);
        Ok(Some(entry.encode(group, owner)))
    }
}

impl StoredState {
    /// The state as one word in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Replica => "replica",
            Self::Deleting => "deleting",
            Self::Removed => "removed",
            Self::Discarded => "discarded",
            Self::Destroyed => "destroyed",
        }
    }
}

impl fmt::Display for StoredState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
