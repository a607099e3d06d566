//! Starts and stops replicas.
//!
//! ```text
//! start    open the machine -> store the record, open the stores -> recover -> running
//! stop     resign -> answer the callers -> the log and the driver release it -> stopped
//! ```
//!
//! A new replica's record, identity and first entry are durable before it answers anything.

use std::sync::Arc;

use bytes::Bytes;
use rand_core::Rng;

use super::deletion::Disposal;
use super::driver::{Driver, Parts};
use super::slots::{Counted, Hosted, Pace, Stage};
use super::state::Groups;
use crate::host::catalog::{Catalog, Cause, Entry, Origin, Tombstone};
use crate::host::error::GroupError;
use crate::host::fence::Fence;
use crate::host::link::notice::Notice;
use crate::host::machines::GroupInfo;
use crate::host::status::HostEvent;
use crate::host::work::{Chore, ChoreKind, LogJob, Opening};
use crate::id::{GroupId, Incarnation};
use crate::membership::Peer;
use crate::node::replica::Replica;
use crate::node::replica::peers::peers_of;
use crate::node::requests::request::ReplicaKey;
use crate::node::startup::stores::{Recovered, Who};
use crate::node::workers::log_writer::LogWriter;
use crate::node::{ReadPoint, StartError, StopReason};
use crate::state_machine::StateMachine;
use crate::store::Stores;

impl<D: Driver> Groups<D> {
    /// Begins to start the stored replicas, and to repeat the deletions that a crash has interrupted.
    pub fn open(&mut self, catalog: Catalog) {
        self.repairs.is_allowed = catalog.may_repair;
        for (group, entry) in catalog.entries {
            match entry {
                Entry::Replica(origin) => {
                    let label = Origin::decode(&origin).unwrap_or_default().label;
                    let slot = self.slots.insert(GroupInfo::new(group, &label), origin);
                    (slot.is_stored, slot.is_awaited) = (true, true);
                    let key = slot.key;
                    self.opening += 1;
                    self.start(key);
                }
                Entry::Deleting { label, tombstone } => {
                    let slot = self
                        .slots
                        .insert(GroupInfo::new(group, &label), Bytes::new());
                    (slot.is_stored, slot.tombstone) = (true, Some(Box::new(tombstone)));
                    let key = slot.key;
                    self.proceed(key);
                }
                Entry::Deleted(tombstone) => drop(self.tombstones.insert(group, tombstone)),
            }
        }
    }

    /// Makes this a lone node with this replica, and returns its members. Its first step is in the first turn.
    pub fn run_alone(&mut self, recovered: Recovered) -> Vec<Peer> {
        let info = GroupInfo::new(recovered.identity.group, "");
        let key = *self.lone.insert(self.slots.insert(info, Bytes::new()).key);
        self.run(key, recovered, None);
        let members = self.enter(key, |_, it| {
            peers_of(it.replica.raft().membership_in_force().1)
        });
        members.unwrap_or_default()
    }

    /// Whether the host still starts its stored replicas.
    pub fn is_opening(&self) -> bool {
        self.opening > 0
    }

    /// Begins to stop a replica if it runs, and to start it again.
    ///
    /// # Errors
    /// If the host has no such replica, or deletes it.
    pub fn restart(&mut self, group: GroupId) -> Result<(), GroupError> {
        let key = self.slots.key_of(group).ok_or(GroupError::Unknown(group))?;
        let slot = self.slots.get_mut(key).filter(|it| it.tombstone.is_none());
        let slot = slot.ok_or(GroupError::Deleted(group))?;
        slot.restarts = !matches!(slot.stage, Stage::Queued | Stage::Starting(_));
        match slot.stage {
            Stage::Stopped(_) => self.proceed(key),
            _ => drop(self.visit(key, |_, hosted| hosted.replica.shut_down())),
        }
        Ok(())
    }

    /// Begins to delete a group on all its members.
    ///
    /// # Errors
    /// If the host has no replica of it, or only one that cannot know the group's bootstrap id.
    pub fn destroy(&mut self, group: GroupId) -> Result<(), GroupError> {
        // The members would ignore a tombstone without that id, and create the replica again.
        let is_unread = |key: ReplicaKey| {
            let slot = self.slots.get(key).filter(|it| it.tombstone.is_none());
            let tombstone = self.tombstone_of(key, Cause::Destroyed);
            matches!(slot.map(|it| &it.stage), Some(Stage::Stopped(it)) if it.1.is_none())
                && tombstone.is_some_and(|it| it.founding.is_none())
        };
        if self.slots.key_of(group).is_some_and(is_unread) {
            return Err(GroupError::NotDestroyed(group));
        }
        self.delete_for(group, Cause::Destroyed)
    }

    /// Begins to delete this host's replica, as if its disk were lost.
    ///
    /// # Errors
    /// If the host has no replica of the group.
    pub fn discard(&mut self, group: GroupId) -> Result<(), GroupError> {
        self.delete_for(group, Cause::Discarded)
    }

    fn delete_for(&mut self, group: GroupId, cause: Cause) -> Result<(), GroupError> {
        let key = self.slots.key_of(group);
        let found = key.and_then(|key| Some((key, self.tombstone_of(key, cause)?)));
        let (key, tombstone) = found.ok_or(GroupError::Unknown(group))?;
        self.delete(key, tombstone, Disposal::SetAside);
        Ok(())
    }

    /// The reason why the driver must end, if it must. Every replica is released by then.
    pub fn stop_reason(&self) -> Option<&StopReason> {
        self.stop.as_ref()
    }

    pub(super) fn start(&mut self, key: ReplicaKey) {
        self.slots.set_stage(key, Stage::Starting(None));
        if let Some(slot) = self.slots.get(key) {
            let kind = ChoreKind::OpenMachine(slot.info.clone());
            self.driver.run(Chore { key, kind });
        }
    }

    fn who(&self, key: ReplicaKey) -> Option<Who> {
        let slot = self.slots.get(key)?;
        let origin = Origin::decode(&slot.origin).unwrap_or_default();
        Some(Who {
            cluster: self.settings.identity.cluster,
            group: slot.info.id,
            node: self.id(),
            initial_membership: origin.initial_membership().cloned(),
            epoch: origin.epoch,
        })
    }

    pub(super) fn on_machine_opened(
        &mut self,
        key: ReplicaKey,
        opened: Result<Box<dyn StateMachine>, StartError>,
    ) {
        let machine = match opened {
            Ok(machine) => machine,
            Err(error) => return self.fail_start(key, error),
        };
        let Some((who, slot)) = self.who(key).zip(self.slots.get_mut(key)) else {
            return;
        };
        slot.stage = Stage::Starting(Some(machine));
        let is_new = !std::mem::replace(&mut slot.is_stored, true);
        let record = is_new.then(|| Entry::Replica(slot.origin.clone()));
        let record = record.map(|entry| entry.encode(who.group, self.settings.identity));
        self.counters.groups_created += u64::from(is_new);
        self.tombstones.remove(&who.group);
        let opening = Opening {
            who,
            incarnation: Incarnation::new(self.rng.next_u64().max(1)),
            record,
        };
        self.driver.log(LogJob::Open(key, Box::new(opening)));
    }

    pub(super) fn on_stores_opened(&mut self, key: ReplicaKey, opened: Result<Stores, StartError>) {
        let machine = match self.slots.get_mut(key).map(|slot| &mut slot.stage) {
            Some(Stage::Starting(machine)) => machine.take(),
            _ => None,
        };
        match (self.who(key).zip(machine), opened) {
            (Some((who, machine)), Ok(stores)) => {
                let kind = ChoreKind::Recover(Box::new((who, stores, machine)));
                self.driver.run(Chore { key, kind });
            }
            (Some(_), Err(error)) => self.fail_start(key, error),
            (None, _) => {}
        }
    }

    pub(super) fn on_recovered(
        &mut self,
        key: ReplicaKey,
        recovered: Result<Box<(Recovered, Arc<Fence>)>, StartError>,
    ) {
        match recovered {
            Ok(_) if self.stop.is_some() => {}
            Ok(recovered) => self.run(key, recovered.0, Some(recovered.1)),
            Err(error) => self.fail_start(key, error),
        }
    }

    fn run(&mut self, key: ReplicaKey, recovered: Recovered, fence: Option<Arc<Fence>>) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let origin = Origin::decode(&slot.origin).unwrap_or_default();
        let (is_founder, permit) = (slot.is_founder, slot.permit.take());
        let (identity, tombstone) = (recovered.identity, slot.tombstone.as_deref().copied());
        let setup = recovered.setup(&self.settings.config, self.rng.next_u64());
        let (index, time) = (recovered.applied, recovered.applier.position.time);
        let (recovery, newest) = (recovered.recovery, recovered.newest_snapshot);
        let mut replica = Replica::new(
            identity,
            setup,
            recovery,
            ReadPoint { index, time },
            newest,
            self.now,
        );
        if self.lone.is_none() {
            replica.join_host(&self.settings.config, self.latencies.clone());
        }
        replica.set_addressing(
            self.settings.address_form,
            self.settings.stated_address.clone(),
        );
        let parts = Parts {
            identity,
            reader: recovered.reader,
            snapshots: recovered.snapshots,
            fence,
            applier: recovered.applier,
            restore_check: recovered.restore_check,
            command_versions: recovered.command_versions,
        };
        (self.driver).log(LogJob::Attach(
            key,
            LogWriter::new(recovered.log, recovered.stable),
        ));
        // Only a creation on this host gives it the record of a group in which it votes alone.
        let is_alone = origin
            .initial_membership()
            .is_some_and(|it| it.voters().len() == 1);
        let pace = Pace {
            is_founder: (is_founder || is_alone) && replica.raft().bootstraps(),
            permit,
            ..Pace::default()
        };
        let hosted = Hosted {
            key,
            group: identity.group,
            epoch: identity.epoch,
            workers: self.driver.attach(key, &replica, parts),
            replica,
            since: origin.since,
            founding: origin.founding(),
            introduced: origin.membership.as_ref().map(peers_of).unwrap_or_default(),
            ties: Vec::new(),
            has_new_members: true,
            is_member: false,
            news: 0,
            disk_is_full: false,
            due: None,
            is_unsettled: false,
            is_touched: false,
            has_begun: false,
            has_resigned: false,
            pace,
            counted: Counted::default(),
        };
        self.slots
            .set_stage(key, Stage::Running(Some(Box::new(hosted))));
        self.visit(key, |groups, hosted| groups.begin(hosted, tombstone));
        self.driver.publish(HostEvent::Started(identity.group));
        self.end_start(key);
    }

    /// The first input of a replica. `tombstone` is set if it is to be deleted already.
    fn begin(&mut self, hosted: &mut Hosted<D::Workers>, tombstone: Option<Tombstone>) {
        if self.lone.is_none() {
            self.retie(hosted);
            // A rebalance from before the start is over.
            hosted.pace.handovers = 0;
            self.delay_first_wait(hosted);
            for tie in hosted.ties.iter().filter(|_| !hosted.pace.is_founder) {
                self.notify(tie.peer, hosted.group, Notice::Present);
            }
        }
        if tombstone.is_some() {
            self.stop_for_deletion(hosted);
        }
    }

    fn fail_start(&mut self, key: ReplicaKey, error: StartError) {
        self.end_start(key);
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        self.pacing
            .campaigns
            .give_back(key, &mut slot.permit, self.now);
        let (group, problem) = (slot.info.id, error.to_string());
        if slot.is_stored || slot.tombstone.is_some() {
            tracing::error!(%group, %error, "a replica did not start");
            if error.is_damage() {
                self.repairs.note(group, key);
            }
            self.slots
                .set_stage(key, Stage::Stopped(Box::new((problem, None))));
        } else {
            tracing::debug!(%group, %error, "declined a replica");
            self.counters.groups_declined += 1;
            self.slots.remove(key);
        }
        let source = Arc::new(error);
        let error = GroupError::NotStarted { group, source };
        self.driver.publish(HostEvent::Failed { group, error });
        self.proceed(key);
    }

    fn end_start(&mut self, key: ReplicaKey) {
        if self
            .slots
            .get_mut(key)
            .is_some_and(|slot| std::mem::take(&mut slot.is_awaited))
        {
            self.opening -= 1;
            if self.opening == 0 {
                self.next_heartbeat = self.now;
                self.announce();
            }
        }
    }

    /// Answers the callers of a replica that has resigned, and gives up its parts.
    pub(super) fn close(&mut self, key: ReplicaKey) {
        let Some(mut hosted) = self.slots.take(key) else {
            return;
        };
        let reason = hosted.replica.stop_reason().cloned();
        let reason = reason.unwrap_or(StopReason::Shutdown);
        hosted.replica.finish(&reason);
        self.set_deadline(&mut hosted, None);
        self.recount(&mut hosted, Counted::default());
        self.pacing
            .campaigns
            .give_back(key, &mut hosted.pace.permit, self.now);
        self.pacing
            .rounds
            .give_back(key, &mut hosted.pace.round_permit, self.now);
        let tombstone = self.slots.get_mut(key).and_then(|slot| {
            slot.founding = hosted.founding();
            slot.tombstone.as_deref().copied()
        });
        let destroyed = tombstone.filter(|it| it.cause == Cause::Destroyed);
        for tie in std::mem::take(&mut hosted.ties) {
            if let Some(tombstone) = destroyed {
                self.notify(
                    tie.peer,
                    hosted.group,
                    Notice::Destroyed(tombstone.founding, tombstone.epoch),
                );
            }
            self.untie(hosted.group, tie);
        }
        self.driver.log(LogJob::Detach(key));
        self.driver.release(hosted.workers);
        if self.lone.is_some() {
            self.stop.get_or_insert_with(|| reason.clone());
        }
        self.slots
            .set_stage(key, Stage::Closing(Box::new(reason), 2));
    }

    /// Stops every replica at once. This is the only work that visits all of them in one turn.
    pub(super) fn stop_all(&mut self, reason: &StopReason) {
        if self.stop.is_some() {
            return;
        }
        match reason {
            _ if self.lone.is_some() => {} // The replica says it.
            StopReason::Shutdown => tracing::info!("host is shutting down"),
            reason => tracing::error!(%reason, "host stops"),
        }
        for index in 0..self.slots.capacity() {
            let Some(key) = self.slots.key_at(index) else {
                continue;
            };
            self.enter(key, |groups, hosted| {
                // The host's own error is not repeated for each replica.
                hosted.has_resigned |=
                    groups.lone.is_none() && hosted.replica.stop_reason().is_none();
                hosted.replica.stop_for(reason.clone());
                groups.resign_if_stopped(hosted);
            });
            self.close(key);
        }
        self.stop.get_or_insert_with(|| reason.clone());
    }

    pub(super) fn on_released(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let Stage::Closing(reason, awaited) = &mut slot.stage else {
            return;
        };
        *awaited -= 1;
        if *awaited == 0 {
            let (group, reason) = (slot.info.id, StopReason::clone(reason));
            slot.stage = Stage::Stopped(Box::new((reason.to_string(), Some(reason.clone()))));
            if reason.is_damage() {
                self.repairs.note(group, key);
            }
            self.driver.publish(HostEvent::Stopped { group, reason });
            self.proceed(key);
        }
    }

    /// Does what was asked for a replica that has no open parts.
    fn proceed(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get_mut(key).filter(|_| self.stop.is_none()) else {
            return;
        };
        if slot.tombstone.is_some() {
            self.begin_erasure(key);
        } else if std::mem::take(&mut slot.restarts)
            && let Some(key) = self.slots.renew(key).map(|slot| slot.key)
        {
            self.start(key);
        }
    }

    /// The tombstone that the replica would leave.
    pub(super) fn tombstone_of(&self, key: ReplicaKey, cause: Cause) -> Option<Tombstone> {
        let slot = self.slots.get(key)?;
        let (founding, epoch) = match (slot.tombstone.as_deref(), slot.hosted()) {
            (Some(earlier), _) => (earlier.founding, earlier.epoch),
            (None, Some(hosted)) => (hosted.founding(), hosted.epoch),
            (None, None) => {
                let origin = Origin::decode(&slot.origin).unwrap_or_default();
                (slot.founding.or(origin.founding()), origin.epoch)
            }
        };
        Some(Tombstone {
            founding,
            epoch,
            cause,
        })
    }
}
