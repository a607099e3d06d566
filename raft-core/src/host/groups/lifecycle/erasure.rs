//! Carries out the deletion of a replica, in steps that survive a crash.
//!
//! ```text
//! stopped -> make a copy -> store the tombstone, erase the stores -> keep the copy
//!         -> delete the machine -> mark the tombstone complete
//! ```
//!
//! The *tombstone* is the record of the deletion in the host's catalog. A crash before it is stored
//! leaves the replica as it was. After a later crash the host repeats the deletion, and the group
//! is not created again in between, so no old data reaches a new replica (rule 199).

use std::sync::Arc;
use std::time::Duration;

use crate::host::catalog::{Cause, Entry, Tombstone};
use crate::host::error::GroupError;
use crate::host::groups::deletion::{Disposal, Evidence};
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::{Hosted, Stage};
use crate::host::groups::state::Groups;
use crate::host::set_aside::job::{Save, Step};
use crate::host::set_aside::listing::ReplicaCopy;
use crate::host::set_aside::storage::Name;
use crate::host::status::HostEvent;
use crate::host::work::{LifecycleJob, LifecycleStep, LogJob};
use crate::id::GroupId;
use crate::node::StopReason;
use crate::replica::requests::request::ReplicaKey;
use crate::state_machine::StateMachineError;
use crate::store::{StoreError, Stores};

/// The pause after a failed deletion doubles between these bounds.
const RETRY_PAUSE_MIN: Duration = Duration::from_secs(1);
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(3_600);

impl<D: Driver> Groups<D> {
    /// Deletes a replica as soon as its stage allows it.
    pub(super) fn delete(&mut self, key: ReplicaKey, tombstone: Tombstone, disposal: Disposal) {
        let group = self.slots.get(key).map(|slot| slot.info.id);
        if let Some(returning) = group.and_then(|group| self.copies.returns.get_mut(&group)) {
            returning.deletion = Some(tombstone);
            return;
        }
        self.condemn(key, tombstone, disposal);
        match self.slots.get(key).map(|slot| &slot.stage) {
            Some(Stage::Queued | Stage::Stopped(_)) => self.begin_erasure(key),
            _ => drop(self.visit(key, Self::stop_for_deletion)),
        }
    }

    /// As [`Self::delete`], for a replica that is taken out of its slot because it is handling an
    /// input.
    pub(super) fn delete_running(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        tombstone: Tombstone,
        disposal: Disposal,
    ) {
        self.condemn(hosted.key, tombstone, disposal);
        self.stop_for_deletion(hosted);
    }

    pub(super) fn stop_for_deletion(&mut self, hosted: &mut Hosted<D::Workers>) {
        hosted.replica.stop_for(StopReason::Deleted);
        self.touch(hosted);
    }

    /// Marks a replica for deletion. An earlier tombstone stays, unless the new one is stronger
    /// evidence that the group is destroyed.
    fn condemn(&mut self, key: ReplicaKey, tombstone: Tombstone, disposal: Disposal) {
        if let Some(slot) = self.slots.get_mut(key)
            && slot
                .tombstone
                .as_ref()
                .is_none_or(|earlier| tombstone.supersedes(earlier))
        {
            slot.tombstone = Some(Box::new(tombstone));
            slot.disposal = disposal;
        }
    }

    /// Begins to delete a replica without a copy.
    ///
    /// # Errors
    /// If the host has no replica of the group.
    pub fn erase(&mut self, group: GroupId) -> Result<(), GroupError> {
        let key = self.slots.key_of(group).ok_or(GroupError::Unknown(group))?;
        if let Some(slot) = self.slots.get_mut(key) {
            // If the replica is already marked for deletion, `condemn` keeps its tombstone and its
            // disposal. So override the disposal here.
            slot.disposal = Disposal::Erase;
        }
        self.delete_on(key, &Evidence::EraseRequest);
        Ok(())
    }

    /// Begins to remove the data of a replica that is marked for deletion, and whose stores and
    /// state machine are closed.
    pub(super) fn begin_erasure(&mut self, key: ReplicaKey) {
        let slot = self.slots.get(key).filter(|slot| slot.tombstone.is_some());
        let Some(slot) = slot.filter(|_| self.stop.is_none()) else {
            return;
        };
        let group = slot.info.id;
        tracing::debug!(%group, disposal = ?slot.disposal, "deleting a replica");
        let has_started = self.stop_reason_of(key).is_some();
        self.copies.set_retry(group, None);
        let erasure = self.copies.erasure(group);
        erasure.has_started |= has_started;
        if slot.disposal == Disposal::Erase || !slot.is_stored || erasure.is_irreversible {
            self.erase_stores(key);
        } else {
            self.borrow_stores(key, group);
        }
    }

    fn borrow_stores(&mut self, key: ReplicaKey, group: GroupId) {
        self.slots.set_stage(key, Stage::Copying);
        self.log_awaited(LogJob::Lend(key, group));
    }

    pub(super) fn save(&mut self, key: ReplicaKey, stores: Result<Stores, StoreError>) {
        let Some(slot) = self.slots.get(key) else {
            return;
        };
        let group = slot.info.id;
        let save = Save {
            stores,
            info: (!slot.origin.is_empty()).then(|| slot.info.clone()),
            record: Entry::Replica(slot.origin.clone()).encode(group, self.settings.identity),
            cause: match slot.tombstone.as_ref().map(|tombstone| tombstone.cause) {
                Some(Cause::Discarded) | None => "discarded",
                Some(Cause::Removed(_)) => "removed",
                Some(
                    Cause::Destroyed | Cause::DestroyedInLog { .. } | Cause::DestroyedBy { .. },
                ) => "destroyed",
            },
            has_started: self.copies.erasure(group).has_started,
            bytes_max: self.settings.limits.set_aside_bytes_max,
        };
        let number = self.copies.last_number.saturating_add(1);
        self.copies.last_number = number;
        self.work_on_copy(key, Name { number, group }, Step::Save(save));
    }

    pub(super) fn on_saved(&mut self, key: ReplicaKey, saved: Result<Option<ReplicaCopy>, String>) {
        let Some(slot) = self.slots.get(key) else {
            return;
        };
        let group = slot.info.id;
        match saved {
            Ok(Some(copy)) => {
                tracing::info!(%group, copy = copy.number, cause = copy.cause, bytes = copy.bytes, "set a replica aside");
                self.copies.erasure(group).pending = Some(copy.name());
                self.copies
                    .insert(copy, self.now + self.settings.limits.set_aside_age_max);
            }
            Ok(None) => {}
            Err(reason) if slot.disposal == Disposal::SetAside => return self.spare(key, reason),
            Err(error) => {
                tracing::warn!(%group, error, "deleting a replica without a copy: its group does not need the data");
            }
        }
        self.erase_stores(key);
    }

    /// Stops the deletion of a replica, because its copy could not be saved.
    fn spare(&mut self, key: ReplicaKey, reason: String) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let group = slot.info.id;
        // Cancel a discard: it must not take effect later, when the group may need the replica. Any
        // other deletion is retried.
        if slot
            .tombstone
            .take_if(|tombstone| tombstone.cause == Cause::Discarded)
            .is_some()
        {
            slot.restarts = false;
            self.copies.erasures.remove(&group);
        } else {
            self.plan_erasure(group);
        }
        self.fail_deletion(key, group, GroupError::NotSetAside { group, reason });
    }

    /// Plans the next attempt of a deletion that has failed, with exponential backoff.
    fn plan_erasure(&mut self, group: GroupId) {
        let erasure = self.copies.erasure(group);
        let pause = RETRY_PAUSE_MIN.saturating_mul(2_u32.saturating_pow(erasure.failures));
        erasure.failures = erasure.failures.saturating_add(1);
        self.copies
            .set_retry(group, Some(self.now + pause.min(RETRY_PAUSE_MAX)));
    }

    fn erase_stores(&mut self, key: ReplicaKey) {
        if let Some(slot) = self.slots.get(key)
            && let Some(tombstone) = slot.tombstone.as_deref().copied()
        {
            self.copies.erasure(slot.info.id).is_irreversible = true;
            let label = slot.info.label.to_string();
            self.record(key, &Entry::Deleting { label, tombstone }, Stage::Erasing);
        }
    }

    fn record(&mut self, key: ReplicaKey, entry: &Entry, stage: Stage<D::Workers>) {
        let Some(group) = self.slots.get(key).map(|slot| slot.info.id) else {
            return;
        };
        self.log_awaited(LogJob::Record {
            key,
            group,
            record: entry.encode(group, self.settings.identity),
            erases: matches!(stage, Stage::Erasing),
        });
        self.slots.set_stage(key, stage);
    }

    pub(in crate::host::groups) fn on_recorded(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let group = slot.info.id;
        let tombstone = slot.tombstone.as_deref().copied();

        match (&slot.stage, tombstone) {
            (Stage::Starting(_), _) => self.open_machine(key),
            (Stage::Copying, _) => self.on_returned(key, group),
            (Stage::Erasing, _) => match self.copies.erasure(group).pending {
                Some(name) => self.work_on_copy(key, name, Step::Keep),
                None => self.delete_machine(key),
            },
            (Stage::Completing(stored), Some(tombstone)) if **stored == tombstone => {
                tracing::debug!(%group, "deleted a replica");
                self.counters.groups_deleted += u64::from(!slot.info.is_internal());
                self.driver.publish(HostEvent::Erased {
                    group: slot.info.clone(),
                    is_destroyed: tombstone.is_destruction(),
                });
                self.slots.remove(key);
                self.forget(group, &tombstone);
                self.tombstones.insert(group, tombstone);
                self.note_change(Some(group));
                let erasure = self.copies.erasures.remove(&group);
                if let Some(error) = erasure.and_then(|erasure| erasure.failed_return) {
                    tracing::error!(%error, "failed to bring back a replica");
                    self.driver.publish(HostEvent::Failed { group, error });
                }
                self.driver.publish(HostEvent::Deleted(group));
            }
            // A stronger tombstone has arrived meanwhile, because the group was destroyed. Store
            // that one too.
            (Stage::Completing(_), _) => self.on_machine_deleted(key, Ok(())),
            _ => {}
        }
    }

    /// Drops what the host keeps about a deleted replica outside its slot.
    fn forget(&mut self, group: GroupId, tombstone: &Tombstone) {
        if let Some(ledger) = &self.settings.ledger {
            ledger.forget(group);
        }
        // A repair deletes the replica too, and the number of repairs must outlast that.
        if tombstone.cause != Cause::Discarded {
            self.agenda.corrupt.remove(&group);
        }
    }

    pub(super) fn on_kept(&mut self, key: ReplicaKey, name: Name, kept: Result<(), String>) {
        if let Err(reason) = kept {
            return self.on_machine_deleted(key, Err(StateMachineError::new(reason)));
        }
        self.copies.erasure(name.group).pending = None;
        self.copies.end_use(name);
        self.delete_machine(key);
    }

    fn delete_machine(&mut self, key: ReplicaKey) {
        if let Some(slot) = self.slots.get_mut(key) {
            slot.stage = Stage::DeletingMachine;
            let kind = LifecycleStep::DeleteMachine(slot.info.clone());
            self.driver.run(LifecycleJob { key, kind });
        }
    }

    pub(in crate::host::groups) fn on_machine_deleted(
        &mut self,
        key: ReplicaKey,
        done: Result<(), StateMachineError>,
    ) {
        let slot = self.slots.get(key);
        let Some((group, tombstone)) =
            slot.and_then(|slot| Some((slot.info.id, slot.tombstone.clone()?)))
        else {
            return;
        };

        match done {
            Ok(()) if self.copies.returns.contains_key(&group) => self.borrow_stores(key, group),
            Ok(()) => self.record(
                key,
                &Entry::Deleted(*tombstone),
                Stage::Completing(tombstone),
            ),
            Err(source) => {
                let source = Arc::new(source);
                self.plan_erasure(group);
                self.fail_deletion(key, group, GroupError::NotDeleted { group, source });
            }
        }
    }

    fn fail_deletion(&mut self, key: ReplicaKey, group: GroupId, error: GroupError) {
        tracing::error!(%error, "failed to delete a replica");
        if let Some(returning) = self.copies.returns.remove(&group) {
            self.copies.end_use(returning.name);
        }
        self.slots
            .set_stage(key, Stage::Stopped(Box::new((error.to_string(), None))));
        self.driver.publish(HostEvent::Failed { group, error });
    }
}
