//! Starts the stored replicas when the host starts, and restarts replicas that fail, with backoff.
//!
//! The host opens its links to the other hosts only afterwards, or the other hosts would keep
//! sending to replicas that cannot answer. But it waits only while the starts make quick progress,
//! so that a slow state machine delays no other group.

use std::time::Duration;

use bytes::Bytes;

use crate::host::catalog::{Catalog, Entry, Origin};
use crate::host::groups::agenda::Task;
use crate::host::groups::driver::Driver;
use crate::host::groups::slots::Stage;
use crate::host::groups::state::Groups;
use crate::host::machines::GroupInfo;
use crate::node::{StartError, StopReason};
use crate::replica::requests::request::ReplicaKey;
use crate::store::StoreError;
use crate::time::Timestamp;

/// The host opens its links if no start has progressed for this many election timeouts.
const STALL_TIMEOUTS: u32 = 10;
/// Each completed step of a replica's start extends the host's wait by this much.
const STEP_ALLOWANCE: Duration = Duration::from_millis(10);
/// The longest pause before a failed start is repeated. The first one is an election timeout.
const RETRY_PAUSE_MAX: Duration = Duration::from_secs(60);

impl<D: Driver> Groups<D> {
    /// Begins to start the stored replicas, and to repeat the deletions that a crash has
    /// interrupted.
    pub fn open(&mut self, catalog: Catalog) {
        self.agenda.may_repair = catalog.may_repair;
        self.agenda.store_directory = catalog.directory;

        for (group, entry) in catalog.entries {
            match entry {
                Entry::Replica(origin) => {
                    let decoded = Origin::decode(&origin).unwrap_or_default();
                    let info = GroupInfo::new(group, &decoded.label);
                    let slot = self.slots.insert(info, origin);
                    slot.decoded_origin = Some(Box::new(decoded));
                    slot.is_stored = true;
                    slot.is_awaited = true;
                    let key = slot.key;
                    self.agenda.first_starts += 1;
                    self.start(key);
                }
                Entry::Deleting { label, tombstone } => {
                    let slot = self
                        .slots
                        .insert(GroupInfo::new(group, &label), Bytes::new());
                    slot.is_stored = true;
                    slot.tombstone = Some(Box::new(tombstone));
                    let key = slot.key;
                    self.begin_erasure(key);
                }
                Entry::Deleted(tombstone) => drop(self.tombstones.insert(group, tombstone)),
            }
        }
        for group in catalog.lost {
            self.await_label(group);
        }

        self.opening = self.agenda.first_starts;
        self.agenda.opens_at = self.latest_opening();
    }

    /// Whether the host still starts its stored replicas.
    pub fn is_opening(&self) -> bool {
        self.agenda.first_starts > 0
    }

    /// Whether the replicas that have started take part in their groups. Slow ones may still be
    /// starting.
    pub(in crate::host) fn is_serving(&self) -> bool {
        self.opening == 0
    }

    fn latest_opening(&self) -> Timestamp {
        self.now + STALL_TIMEOUTS * self.settings.config.election_timeout
    }

    /// Extends the host's wait, because a step of some replica's start is done.
    pub(super) fn note_start_step(&mut self) {
        let later = self.agenda.opens_at + STEP_ALLOWANCE;
        self.agenda.opens_at = later.min(self.latest_opening());
    }

    /// Records that a replica's start is over: it runs, or has failed to start.
    pub(super) fn end_start(&mut self, key: ReplicaKey) {
        let slot = self.slots.get_mut(key);
        if !slot.is_some_and(|slot| std::mem::take(&mut slot.is_awaited)) {
            return;
        }
        self.agenda.first_starts -= 1;
        self.note_start_step();
        match self.opening {
            0 => {} // The host has not waited for this one.
            1 => self.begin_serving(),
            _ => self.opening -= 1,
        }
    }

    fn begin_serving(&mut self) {
        self.opening = 0;
        self.next_heartbeat = self.now;
        self.announce();
    }

    /// Plans the next start of a stored replica, with exponential backoff, if the error may be
    /// transient.
    pub(super) fn plan_retry(&mut self, key: ReplicaKey, error: &StartError) {
        if is_transient(error) {
            self.plan_start(key);
        }
    }

    /// As [`Self::plan_retry`], for a replica that has run.
    pub(super) fn plan_restart(&mut self, key: ReplicaKey, reason: &StopReason) {
        // Reset the backoff only after a long run. A replica that starts well and fails at its
        // first write must back off too.
        if let Some(slot) = self.slots.get_mut(key)
            && self.now.since(slot.started_at) > RETRY_PAUSE_MAX
        {
            slot.failed_starts = 0;
        }

        if self.stop.is_none() && is_transient_stop(reason) {
            self.plan_start(key);
        }
    }

    fn plan_start(&mut self, key: ReplicaKey) {
        let Some(slot) = self.slots.get_mut(key) else {
            return;
        };
        let factor = 2_u32.saturating_pow(slot.failed_starts.into());
        slot.failed_starts = slot.failed_starts.saturating_add(1);
        let pause = self.settings.config.election_timeout.saturating_mul(factor);
        let at = self.now + pause.min(RETRY_PAUSE_MAX);
        self.agenda.tasks.insert((at, Task::Start(key)));
    }

    /// Runs the scheduled restarts and destruction attempts that are due, at most `Settings::slice`
    /// of them. Also ends the host's wait for slow starts when its time is up.
    pub(in crate::host::groups) fn wake_agenda(&mut self) {
        if self.opening > 0 && self.agenda.opens_at <= self.now {
            tracing::warn!(
                replicas = self.opening,
                "some replicas are slow to start; the other groups are served meanwhile"
            );
            self.begin_serving();
        }
        for _ in 0..self.settings.slice {
            let Some(&(_, task)) = self.agenda.tasks.first().filter(|(at, _)| *at <= self.now)
            else {
                break;
            };
            self.agenda.tasks.pop_first();
            match task {
                Task::Start(key) => self.retry_start(key),
                Task::Destroy { group, attempt } => self.try_destruction(group, attempt),
            }
        }
    }

    pub(in crate::host::groups) fn agenda_deadline(&self) -> Option<Timestamp> {
        let task = self.agenda.tasks.first().map(|(at, _)| *at);
        let opening = (self.opening > 0).then_some(self.agenda.opens_at);
        task.into_iter().chain(opening).min()
    }

    fn retry_start(&mut self, key: ReplicaKey) {
        if let Some(slot) = self.slots.get(key)
            && matches!(slot.stage, Stage::Stopped(_))
        {
            // Fails if the replica is being deleted.
            let _ = self.restart(slot.info.id);
        }
    }
}

/// Whether the same start may succeed later. Corrupt or foreign data stays as it is.
fn is_transient(error: &StartError) -> bool {
    match error {
        StartError::MachineNotOpened(_)
        | StartError::StateMachine(_)
        | StartError::Store(StoreError::Io { .. })
        | StartError::Restore { .. } => !error.is_damage(),
        _ => false,
    }
}

/// Whether a restart may get a replica past the reason for its stop. A state machine's error does
/// not say so, and counts as transient unless it reports corruption.
fn is_transient_stop(reason: &StopReason) -> bool {
    match reason {
        StopReason::StateMachine(error) => !error.is_corruption(),
        StopReason::Store(error) => matches!(**error, StoreError::Io { .. }),
        StopReason::Shutdown
        | StopReason::Fault(_)
        | StopReason::ProgramTooOld { .. }
        | StopReason::Panicked { .. }
        | StopReason::RuntimeGone
        | StopReason::Deleted => false,
    }
}
