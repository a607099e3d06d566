//! Carries out the deletion of a replica.
//!
//! ```text
//! stopped -> store the tombstone, erase the stores -> delete the machine -> mark the tombstone complete
//! ```
//!
//! A crash during a deletion repeats it, and the group is not created again in between (rule 199).

use std::sync::Arc;

use super::deletion::Disposal;
use super::driver::Driver;
use super::slots::{Hosted, Stage};
use super::state::Groups;
use crate::host::catalog::{Entry, Tombstone};
use crate::host::error::GroupError;
use crate::host::status::HostEvent;
use crate::host::work::{Chore, ChoreKind, LogJob};
use crate::node::StopReason;
use crate::node::requests::request::ReplicaKey;
use crate::state_machine::StateMachineError;

impl<D: Driver> Groups<D> {
    /// Deletes a replica as soon as its stage allows it.
    pub(super) fn delete(&mut self, key: ReplicaKey, tombstone: Tombstone, disposal: Disposal) {
        self.condemn(key, tombstone, disposal);
        match self.slots.get(key).map(|slot| &slot.stage) {
            Some(Stage::Queued | Stage::Stopped(_)) => self.begin_erasure(key),
            _ => drop(self.visit(key, Self::stop_for_deletion)),
        }
    }

    /// As [`Self::delete`], for the replica that handles an input.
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

    /// The first tombstone stays, unless the group is destroyed.
    fn condemn(&mut self, key: ReplicaKey, tombstone: Tombstone, disposal: Disposal) {
        if let Some(slot) = self.slots.get_mut(key)
            && slot
                .tombstone
                .as_ref()
                .is_none_or(|it| tombstone.supersedes(it))
        {
            slot.tombstone = Some(Box::new(tombstone));
            slot.disposal = disposal;
        }
    }

    /// Begins to remove the data of a condemned replica that has no open parts.
    pub(super) fn begin_erasure(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get(key).filter(|_| self.stop.is_none()) else {
            return;
        };
        if let Some(tombstone) = slot.tombstone.as_deref().copied() {
            tracing::debug!(group = %slot.info.id, disposal = ?slot.disposal, "deleting a replica");
            let label = slot.info.label.to_string();
            self.record(key, &Entry::Deleting { label, tombstone }, Stage::Erasing);
        }
    }

    fn record(&mut self, key: ReplicaKey, entry: &Entry, stage: Stage<D::Workers>) {
        let Some(group) = self.slots.get(key).map(|slot| slot.info.id) else {
            return;
        };
        self.driver.log(LogJob::Record {
            key,
            group,
            record: entry.encode(group, self.settings.identity),
            erases: matches!(stage, Stage::Erasing),
        });
        self.slots.set_stage(key, stage);
    }

    pub(super) fn on_recorded(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let (group, tombstone) = (slot.info.id, slot.tombstone.as_deref().copied());
        match (&slot.stage, tombstone) {
            (Stage::Erasing, _) => {
                slot.stage = Stage::DeletingMachine;
                let kind = ChoreKind::DeleteMachine(slot.info.clone());
                self.driver.run(Chore { key, kind });
            }
            (Stage::Completing(stored), Some(tombstone)) if **stored == tombstone => {
                tracing::debug!(%group, "deleted a replica");
                self.slots.remove(key);
                self.tombstones.insert(group, tombstone);
                self.counters.groups_deleted += 1;
                self.driver.publish(HostEvent::Deleted(group));
            }
            // The group was destroyed meanwhile.
            (Stage::Completing(_), _) => self.on_machine_deleted(key, Ok(())),
            _ => {}
        }
    }

    pub(super) fn on_machine_deleted(
        &mut self,
        key: ReplicaKey,
        done: Result<(), StateMachineError>,
    ) {
        let slot = self.slots.get(key);
        let Some((group, tombstone)) =
            slot.and_then(|it| Some((it.info.id, it.tombstone.clone()?)))
        else {
            return;
        };
        match done {
            Ok(()) => self.record(
                key,
                &Entry::Deleted(*tombstone),
                Stage::Completing(tombstone),
            ),
            Err(source) => {
                let source = Arc::new(source);
                let error = GroupError::NotDeleted { group, source };
                tracing::error!(%error, "failed to delete a replica");
                self.slots
                    .set_stage(key, Stage::Stopped(Box::new((error.to_string(), None))));
                self.driver.publish(HostEvent::Failed { group, error });
            }
        }
    }
}
