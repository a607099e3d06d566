//! The host's index of the copies that it keeps of deleted replicas, and of the work in progress on
//! them. An operator can *bring back* a copy, which makes it a replica again. `lifecycle/copies.rs`
//! and `lifecycle/erasure.rs` make the decisions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::host::catalog::Tombstone;
use crate::host::error::GroupError;
use crate::host::set_aside::listing::ReplicaCopy;
use crate::host::set_aside::storage::{Name, Storage};
use crate::id::GroupId;
use crate::time::Timestamp;

#[derive(Default)]
pub(super) struct CopyIndex {
    pub(super) storage: Arc<Storage>,
    /// The copies, by their numbers.
    pub(super) held: BTreeMap<u64, HeldCopy>,
    pub(super) last_number: u64,
    /// The expiry time and number of each copy that is not *in use*, that is, being made, brought
    /// back or dropped.
    pub(super) expiries: BTreeSet<(Timestamp, u64)>,
    /// The deletions that have begun.
    pub(super) erasures: BTreeMap<GroupId, Erasure>,
    /// The deletions that have failed, by the time of the next attempt.
    pub(super) retries: BTreeSet<(Timestamp, GroupId)>,
    /// The copies that are being brought back.
    pub(super) returns: BTreeMap<GroupId, Return>,
}

pub(super) struct HeldCopy {
    pub(super) copy: ReplicaCopy,
    pub(super) expires_at: Timestamp,
    /// Whether it has expired, and stays because its group may need it. `expires_at` is then the
    /// time of the next check.
    pub(super) is_overdue: bool,
    /// The caller that waits until the copy is dropped.
    pub(super) caller: Option<DropReply>,
}

pub(super) type DropReply = oneshot::Sender<Result<(), GroupError>>;

/// The progress of one replica's deletion.
#[derive(Default)]
pub(super) struct Erasure {
    /// Whether the replica's last start succeeded.
    pub(super) has_started: bool,
    /// The number of attempts that have failed, and the time of the next attempt.
    pub(super) failures: u32,
    pub(super) retries_at: Option<Timestamp>,
    /// Whether the stores may be erased already, so that it is too late for a copy.
    pub(super) is_irreversible: bool,
    /// The copy that was just saved. It is made permanent once the record of the deletion (the
    /// tombstone) is durable.
    pub(super) pending: Option<Name>,
    /// Set if bringing a copy back has failed, while the half-filled stores are being erased.
    pub(super) failed_return: Option<GroupError>,
}

/// The progress of bringing a copy back.
pub(super) struct Return {
    pub(super) name: Name,
    /// The replica's encoded `Origin`, for its catalog record. Empty until the stores are filled
    /// from the copy.
    pub(super) origin: Bytes,
    /// A deletion that was decided meanwhile, and is carried out once the replica is back.
    pub(super) deletion: Option<Tombstone>,
}

impl CopyIndex {
    /// Adds a copy, which counts as in use until `end_use`.
    pub(super) fn insert(&mut self, copy: ReplicaCopy, expires_at: Timestamp) {
        self.last_number = self.last_number.max(copy.number);
        self.held.insert(
            copy.number,
            HeldCopy {
                copy,
                expires_at,
                is_overdue: false,
                caller: None,
            },
        );
    }

    /// Marks a copy as in use until [`CopyIndex::end_use`], so that it does not expire and no other
    /// job touches it. Fails if the copy is unknown, or in use already.
    pub(super) fn begin_use(&mut self, name: Name) -> Result<&mut HeldCopy, GroupError> {
        let Name { group, number } = name;
        let held = self
            .held
            .get_mut(&number)
            .filter(|held| held.copy.group == group);
        let held = held.ok_or(GroupError::UnknownCopy { group, number })?;
        if !self.expiries.remove(&(held.expires_at, number)) {
            return Err(copy_failed(
                name,
                "it is being made, brought back or dropped: try again",
            ));
        }
        Ok(held)
    }

    pub(super) fn end_use(&mut self, name: Name) {
        if let Some(held) = self.held.get(&name.number) {
            self.expiries.insert((held.expires_at, name.number));
        }
    }

    /// Forgets a copy that is in use.
    pub(super) fn remove(&mut self, name: Name) {
        if let Some(held) = self.held.remove(&name.number) {
            self.storage.release(held.copy.bytes);
        }
    }

    pub(super) fn erasure(&mut self, group: GroupId) -> &mut Erasure {
        self.erasures.entry(group).or_default()
    }

    pub(super) fn set_retry(&mut self, group: GroupId, at: Option<Timestamp>) {
        if let Some(former) = std::mem::replace(&mut self.erasure(group).retries_at, at) {
            self.retries.remove(&(former, group));
        }
        self.retries.extend(at.map(|at| (at, group)));
    }

    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let expiry = self.expiries.first().map(|(at, _)| *at);
        let retry = self.retries.first().map(|(at, _)| *at);
        expiry.into_iter().chain(retry).min()
    }
}

impl Drop for CopyIndex {
    fn drop(&mut self) {
        self.storage.close();
    }
}

pub(super) fn copy_failed(name: Name, reason: impl Into<String>) -> GroupError {
    GroupError::CopyUnchanged {
        group: name.group,
        number: name.number,
        reason: reason.into(),
    }
}
