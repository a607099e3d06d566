//! Starts and stops replicas. The steps may block, so they run as jobs, and each report moves the
//! replica's slot to its next [`Stage`].
//!
//! ```text
//! start    store the record -> open the machine -> open the stores -> recover -> running
//! stop     resign -> answer the callers -> the log and the driver release it -> stopped
//! ```
//!
//! The *record* is the group's entry in the host's catalog, and the *machine* is its state machine.
//! A new replica's record, identity and first entry are durable before it answers anything. The
//! record comes first, so that the machine's files have an owner after a crash.

use std::sync::Arc;

use bytes::Bytes;
use rand_core::Rng;

use crate::host::catalog::{Cause, Entry, Tombstone};
use crate::host::error::GroupError;
use crate::host::groups::deletion::ReplicaFacts;
use crate::host::groups::driver::{Driver, Parts};
use crate::host::groups::slots::{Counted, Hosted, Pace, Stage};
use crate::host::groups::state::Groups;
use crate::host::link::notice::Notice;
use crate::host::machines::GroupInfo;
use crate::host::snapshot_gate::SnapshotGate;
use crate::host::status::HostEvent;
use crate::host::work::{LifecycleJob, LifecycleStep, LogJob, Opened, Opening};
use crate::id::{GroupId, Incarnation, RecoveryEpoch};
use crate::membership::Peer;
use crate::node::{ReadPoint, StartError, StopReason};
use crate::replica::Replica;
use crate::replica::peers::peers_of;
use crate::replica::requests::request::ReplicaKey;
use crate::replica::startup::state_repair::StateRepair;
use crate::replica::startup::stores::{Recovered, ReplicaSpec};
use crate::replica::workers::log_writer::LogWriter;
use crate::state_machine::StateMachine;
use crate::store::Stores;

impl<D: Driver> Groups<D> {
    /// Makes this host a lone node with this one replica, and returns the group's members. The
    /// replica begins to work in the first iteration of the event loop.
    pub fn run_alone(&mut self, recovered: Recovered) -> Vec<Peer> {
        let info = GroupInfo::new(recovered.identity.group, "");
        let key = *self.lone.insert(self.slots.insert(info, Bytes::new()).key);
        self.run(key, recovered, None);
        let members = self.enter(key, |_, hosted| {
            peers_of(hosted.replica.raft().membership_in_force().1)
        });
        members.unwrap_or_default()
    }

    /// Begins to stop a replica if it runs, and to start it again.
    ///
    /// # Errors
    /// If the host has no such replica, or deletes it.
    pub fn restart(&mut self, group: GroupId) -> Result<(), GroupError> {
        let key = self.slots.key_of(group).ok_or(GroupError::Unknown(group))?;
        let slot = self
            .slots
            .get_mut(key)
            .filter(|slot| slot.tombstone.is_none());
        let slot = slot.ok_or(GroupError::Deleted(group))?;
        if slot.has_lost_record() {
            return Err(GroupError::LabelLost(group));
        }
        slot.restarts = !matches!(slot.stage, Stage::Queued | Stage::Starting(_));
        match slot.stage {
            Stage::Stopped(_) => self.proceed(key),
            _ => drop(self.visit(key, |_, hosted| hosted.replica.shut_down())),
        }
        Ok(())
    }

    /// The reason why the driver must end, if it must. Every replica is released by then.
    pub fn stop_reason(&self) -> Option<&StopReason> {
        self.stop.as_ref()
    }

    pub(in crate::host::groups) fn start(&mut self, key: ReplicaKey) {
        self.slots.set_stage(key, Stage::Starting(None));
        let Some(slot) = self.slots.get(key).filter(|slot| !slot.is_stored) else {
            return self.open_machine(key);
        };

        let group = slot.info.id;
        let record = slot
            .read_origin()
            .record(&slot.origin, group, self.settings.identity);
        self.log_awaited(LogJob::Record {
            key,
            group,
            record,
            erases: false,
        });
    }

    /// Withdraws the record of a replica that the host has declined. A store never removes a
    /// record, so this writes a tombstone that blocks no later creation.
    fn withdraw_record(&mut self, group: GroupId) {
        let former = self.tombstones.get(&group).copied();
        let tombstone = former.unwrap_or(Tombstone {
            founding: None,
            epoch: RecoveryEpoch::default(),
            cause: Cause::Discarded,
        });
        let record = Entry::Deleted(tombstone).encode(group, self.settings.identity);
        self.driver.log(LogJob::Update(group, record));
    }

    pub(super) fn open_machine(&mut self, key: ReplicaKey) {
        if let Some(slot) = self.slots.get(key) {
            let kind = self.opening_step(slot.info.clone());
            self.driver.run(LifecycleJob { key, kind });
        }
    }

    fn spec(&self, key: ReplicaKey) -> Option<ReplicaSpec> {
        let slot = self.slots.get(key)?;
        let origin = slot.read_origin();
        Some(ReplicaSpec {
            cluster: self.settings.identity.cluster,
            group: slot.info.id,
            node: self.id(),
            initial_membership: origin.initial_membership(self.id()).cloned(),
            epoch: origin.epoch,
        })
    }

    pub(in crate::host::groups) fn on_machine_opened(
        &mut self,
        key: ReplicaKey,
        opened: Result<Box<dyn StateMachine>, StartError>,
    ) {
        self.note_start_step();
        let machine = match opened {
            Ok(machine) => machine,
            Err(error) => return self.fail_start(key, error),
        };
        let Some((spec, slot)) = self.spec(key).zip(self.slots.get_mut(key)) else {
            return;
        };

        slot.stage = Stage::Starting(Some(machine));
        let is_new = !std::mem::replace(&mut slot.is_stored, true);
        self.counters.groups_created += u64::from(is_new && !slot.info.is_internal());
        self.tombstones.remove(&spec.group);
        self.agenda
            .declined
            .take_if(|(group, _)| *group == spec.group);

        let opening = Opening {
            spec,
            incarnation: Incarnation::new(self.rng.next_u64().max(1)),
        };
        self.log_awaited(LogJob::Open(key, Box::new(opening)));
    }

    pub(in crate::host::groups) fn on_stores_opened(
        &mut self,
        key: ReplicaKey,
        opened: Result<Stores, StartError>,
    ) {
        let machine = match self.slots.get_mut(key).map(|slot| &mut slot.stage) {
            Some(Stage::Starting(machine)) => machine.take(),
            _ => None,
        };
        self.note_start_step();
        // Start the job even if the stores failed to open, because dropping the state machine may
        // block or panic, and so must not happen here.
        if let Some((spec, machine)) = self.spec(key).zip(machine) {
            // An internal group needs no ledger of builds, because its commands have the same
            // results in every build.
            let is_of_user = self
                .slots
                .get(key)
                .is_some_and(|slot| !slot.info.is_internal());
            let kind = LifecycleStep::Recover(Box::new(Opened {
                spec,
                stores: opened,
                machine,
                ledger: self.settings.ledger.clone().filter(|_| is_of_user),
            }));
            self.driver.run(LifecycleJob { key, kind });
        }
    }

    pub(in crate::host::groups) fn on_recovered(
        &mut self,
        key: ReplicaKey,
        recovered: Result<Box<(Recovered, Arc<SnapshotGate>)>, StartError>,
    ) {
        match recovered {
            Ok(_) if self.stop.is_some() => {}
            Ok(recovered) => self.run(key, recovered.0, Some(recovered.1)),
            Err(error) => self.fail_start(key, error),
        }
    }

    fn run(&mut self, key: ReplicaKey, recovered: Recovered, gate: Option<Arc<SnapshotGate>>) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };

        let origin = slot.read_origin();
        if origin.founding().is_some() {
            slot.decoded_origin = None;
        }
        let is_internal = slot.info.is_internal();
        slot.facts = None;
        slot.started_at = self.now;
        let (leads_bootstrap, permit) = (slot.leads_bootstrap, slot.permit.take());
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
        let restore_check = recovered.restore_check.as_ref();
        let capabilities = restore_check.map(|check| &check.capabilities);
        if capabilities.is_some_and(|machine| machine.replay.is_some()) {
            replica.raft_mut().note_sessions();
        }
        if capabilities.is_some_and(|machine| machine.is_on_disk) {
            replica.raft_mut().snapshot_cost().room.is_on_disk = true;
            recovered.snapshots.note_state_on_disk();
        }
        replica.set_hooks(self.settings.hooks.clone(), is_internal);
        replica.builds = recovered.builds;
        replica.kept_term = recovered.applier.kept.unwrap_or_default().term;
        replica.has_place_for_copies = self.driver.has_place_for_copies(&*recovered.snapshots);
        if is_internal {
            replica.end_schedule();
        }
        if let Some(unknown_entry) = recovered.applier.unknown_entry.clone() {
            replica.await_upgrade(unknown_entry);
        }
        replica.set_addressing(
            self.settings.address_form,
            self.settings.stated_address.clone(),
        );

        let parts = Parts {
            identity,
            reader: recovered.reader,
            snapshots: recovered.snapshots,
            gate,
            applier: recovered.applier,
            restore_check: recovered.restore_check,
            command_versions: recovered.command_versions,
        };
        let writer = LogWriter::new(recovered.log, recovered.stable);
        self.driver.log(LogJob::Attach(key, writer));

        let pace = Pace {
            leads_bootstrap: (leads_bootstrap || origin.may_bootstrap_alone)
                && replica.raft().bootstraps(),
            permit,
            ..Pace::default()
        };
        let hosted = Hosted {
            key,
            group: identity.group,
            is_internal,
            epoch: identity.epoch,
            workers: self.driver.attach(key, &replica, parts),
            replica,
            since: origin.since,
            founding: origin.founding(),
            introduced: origin
                .membership
                .as_deref()
                .map(peers_of)
                .unwrap_or_default(),
            peer_states: Vec::new(),
            identity_checks: Vec::new(),
            quorum_checks: Vec::new(),
            has_new_members: true,
            is_member: false,
            host_change: 0,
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
            let founding = hosted.founding();
            self.driver.admit_snapshots(&mut hosted.workers, founding);
            self.update_peers(hosted);
            // A replica takes no part in a rebalance that began before it started.
            hosted.pace.handovers = 0;
            self.delay_first_wait(hosted);
            for peer_state in hosted
                .peer_states
                .iter()
                .filter(|_| !hosted.pace.leads_bootstrap)
            {
                self.notify(peer_state.peer, hosted.group, Notice::Present);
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
            self.repair_state(key, StateRepair::after_start(&error));
            // A state machine that is ahead of its log shows that the log has lost entries, which
            // counts as corruption.
            if error.is_damage() || matches!(error, StartError::MachineAhead { .. }) {
                self.note_corruption(group, key);
            }
            self.plan_retry(key, &error);
            self.slots
                .set_stage(key, Stage::Stopped(Box::new((problem, None))));
        } else {
            tracing::debug!(%group, %error, "declined a replica");
            self.counters.groups_declined += 1;
            self.agenda.declined = Some((group, problem));
            self.slots.remove(key);
            self.withdraw_record(group);
        }

        self.note_change(Some(group));
        let source = Arc::new(error);
        let error = GroupError::NotStarted { group, source };
        self.driver.publish(HostEvent::Failed { group, error });
        self.proceed(key);
    }

    /// Answers the callers of a replica that has stopped, and releases its parts.
    pub(in crate::host::groups) fn close(&mut self, key: ReplicaKey) {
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

        let facts = ReplicaFacts {
            leader: None,
            ..self.facts(&hosted)
        };
        if let Some(slot) = self.slots.get_mut(key) {
            slot.facts = Some(Box::new(facts));
        }

        for peer_state in std::mem::take(&mut hosted.peer_states) {
            if let Some(notice) = self.destruction_notice(hosted.group) {
                self.notify(peer_state.peer, hosted.group, notice);
            }
            self.neighbor(peer_state.peer).internal_groups -= usize::from(hosted.is_internal);
            self.remove_peer(hosted.group, peer_state);
        }

        self.driver.log(LogJob::Detach(key));
        self.driver.release(hosted.workers);
        if self.lone.is_some() {
            self.stop.get_or_insert_with(|| reason.clone());
        }
        self.slots
            .set_stage(key, Stage::Closing(Box::new(reason), 2));
    }

    /// Stops every replica at once. This is the only work that visits all of them in one iteration
    /// of the event loop.
    pub(in crate::host::groups) fn stop_all(&mut self, reason: &StopReason) {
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
                // Mark the replica as resigned, so that the host's own error is not reported again
                // for each replica.
                hosted.has_resigned |=
                    groups.lone.is_none() && hosted.replica.stop_reason().is_none();
                hosted.replica.stop_for(reason.clone());
                groups.resign_if_stopped(hosted);
            });
            self.close(key);
        }
        self.stop.get_or_insert_with(|| reason.clone());
    }

    pub(in crate::host::groups) fn on_released(&mut self, key: ReplicaKey) {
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
            self.repair_state(key, StateRepair::after_stop(&reason));
            if reason.is_damage() {
                self.note_corruption(group, key);
            }
            self.plan_restart(key, &reason);
            self.driver.publish(HostEvent::Stopped { group, reason });
            self.proceed(key);
        }
    }

    /// Begins the deletion or restart that is waiting for a replica, now that its stores and state
    /// machine are closed.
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
}
