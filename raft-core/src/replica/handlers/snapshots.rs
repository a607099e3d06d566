//! Takes, sends and removes snapshots. The core, callers and lagging members all ask for them, but
//! only one is taken at a time, and a bad state must never spread.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::consensus::Event;
use crate::id::{LogId, LogIndex};
use crate::replica::Replica;
use crate::replica::api::error::SnapshotError;
use crate::replica::api::events::NodeEvent;
use crate::replica::output::Output;
use crate::replica::requests::pending_snapshots::{FailureCause, SNAPSHOT_TIMEOUT, SnapshotResult};
use crate::replica::requests::retention::Removal;
use crate::replica::workers::jobs::{Delivery, Frozen, Job, Replaced, UnstoredState};
use crate::snapshot::SnapshotMeta;
use crate::state_machine::Body;

impl Replica {
    /// Takes a snapshot of everything that is applied, and answers when it is durable.
    pub fn snapshot(&mut self, reply: oneshot::Sender<SnapshotResult>) {
        self.snapshot_within(SNAPSHOT_TIMEOUT, reply);
    }

    /// As [`Self::snapshot`], with this deadline.
    pub fn snapshot_within(&mut self, within: Duration, reply: oneshot::Sender<SnapshotResult>) {
        let deadline = self.now + within;
        if let Some(rejection) = self.snapshot_rejection() {
            // Fails if the caller has gone.
            let _ = reply.send(Err(rejection));
        } else if self.snapshotting.caller_asks(self.applied, reply, deadline) {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    /// Whether a snapshot is being taken.
    pub fn is_taking_snapshot(&self) -> bool {
        self.snapshotting.is_in_progress()
    }

    /// Whether the state machine still has to restore a snapshot.
    pub fn is_installing_snapshot(&self) -> bool {
        self.restores > 0
    }

    /// The disk space that the current snapshot must leave free, in bytes. The reserve exists so
    /// that the log can still be purged, a member be served and a group be destroyed. A snapshot
    /// for one of those purposes may use it, except for a part that is kept for the log.
    pub(crate) fn free_bytes_after_snapshot(&self) -> u64 {
        let reserve = self.raft.config().disk_reserve;
        match self.snapshotting.is_needed_by_group() {
            true => reserve / 8,
            false => reserve,
        }
    }

    /// Tells the core the disk's free space. `None` if it is not monitored.
    #[inline]
    pub(crate) fn note_free_bytes(&mut self, free: Option<u64>) {
        self.raft.snapshot_cost().room.free_bytes = free;
    }

    /// Whether disk space is short. The log is then purged through the newest snapshot, which makes
    /// the older ones useless.
    fn lacks_room(&mut self) -> bool {
        self.shortage.of_disk || self.raft.snapshot_cost().room.is_being_made
    }

    pub(super) fn core_asks_for_snapshot(&mut self) {
        if self.snapshotting.core_asks() {
            if self.lacks_room() {
                // The new snapshot may fit only in the place of the older ones.
                self.retain_snapshots();
            }
            self.raft.snapshot_cost().measure();
            self.begin_snapshot(Job::SnapshotForPurge);
        }
    }

    pub(super) fn member_needs_state(&mut self, delivery: Delivery) {
        if self.snapshotting.member_needs(delivery) {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    /// Sends a snapshot that contains the entry `index`, and takes one first if the newest is older.
    pub(super) fn deliver_through(&mut self, index: LogIndex, delivery: Delivery) {
        if self
            .snapshotting
            .newest()
            .is_some_and(|newest| newest.id().index >= index)
        {
            self.deliver(delivery);
        } else {
            self.member_needs_state(delivery);
        }
    }

    /// Sends the newest snapshot to a member, unless that would spread a diverged or corrupt state.
    pub(super) fn deliver(&mut self, delivery: Delivery) {
        match self.bad_state_rejection() {
            Some(rejection) => self.fail_delivery(&delivery, &rejection),
            None => self.output(Output::SendSnapshot(delivery)),
        }
    }

    /// The disk has no room for the current snapshot. The members that wait for it get the state
    /// directly, without a stored snapshot.
    pub(super) fn on_snapshot_too_large(&mut self, detail: String) {
        let deliveries = self.snapshotting.take_deliveries();
        if deliveries.is_empty() || self.snapshotting.is_awaited_here() {
            let free_bytes = self.snapshotting.free_bytes_at_begin;
            self.note_failed_snapshot(&detail, FailureCause::TooLarge { free_bytes });
        }

        for delivery in deliveries {
            self.output(Output::Apply(Job::FreezeForMember(Box::new(delivery))));
        }
        self.end_snapshot(&Err(SnapshotError::Failed(detail)));
    }

    pub(super) fn on_snapshot_unloadable(&mut self, detail: String) {
        self.note_failed_snapshot(&detail, FailureCause::Unloadable);
        self.end_snapshot(&Err(SnapshotError::Failed(detail)));
    }

    fn note_failed_snapshot(&mut self, detail: &str, cause: FailureCause) {
        // A state that is corrupt or missing has its own report and its own remedy.
        if self.snapshot_rejection().is_none() {
            self.snapshotting.note_failure(detail, cause, self.now);
        }
    }

    /// The error of the last snapshot. `None` if one was stored since.
    #[inline]
    pub(crate) fn snapshot_failure(&self) -> Option<&str> {
        Some(&self.snapshotting.failure.as_ref()?.detail)
    }

    /// As [`Self::snapshot_failure`], if the cause is that the snapshot does not load.
    #[inline]
    pub(crate) fn unloadable_snapshot(&self) -> Option<&str> {
        let failure = self.snapshotting.failure.as_ref()?;
        (failure.cause == FailureCause::Unloadable).then_some(&failure.detail)
    }

    /// Repeats the snapshot that has failed, if that is possible now.
    #[cold]
    pub(crate) fn retry_snapshot(&mut self) {
        let free_bytes = self.raft.snapshot_cost().room.free_bytes;
        let margin = self.raft.config().disk_reserve / 8;
        let has_state = self.snapshot_rejection().is_none() && !self.is_installing_snapshot();
        let Some(failure) = &mut self.snapshotting.failure else {
            return;
        };

        failure.look_again(self.now);
        if !has_state || !failure.may_fit(free_bytes, margin) {
            return;
        }

        if failure.was_for_purge {
            self.core_asks_for_snapshot();
        } else if self.snapshotting.begin_unasked() {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    /// As [`Self::deliver`], for a state that is streamed without being stored, because the disk
    /// has no room for a snapshot.
    pub(super) fn deliver_unstored(&mut self, state: UnstoredState) {
        match self.snapshot_rejection() {
            Some(rejection) => self.fail_delivery(&state.delivery, &rejection),
            None => self.output(Output::SendState(Box::new(state))),
        }
    }

    pub(super) fn fail_delivery(&mut self, delivery: &Delivery, error: &SnapshotError) {
        let newest = self.snapshotting.newest();
        let last = newest.map_or(LogId::ORIGIN, SnapshotMeta::id);
        let failed = Err(error.to_string());
        self.on_snapshot_sent(delivery.to.id, delivery.term, last, failed);
    }

    fn begin_snapshot(&mut self, job: Job) {
        let free_bytes = self.raft.snapshot_cost().room.free_bytes;
        self.snapshotting.free_bytes_at_begin = free_bytes.unwrap_or(0);
        self.latency.snapshot_begun(self.now);
        self.output(Output::Apply(job));
        self.digest_for_healing();
    }

    /// Handles the view that the applier has frozen for a snapshot. `None` if it had no state to
    /// freeze.
    pub(super) fn on_frozen(&mut self, frozen: Option<Box<Frozen>>) {
        if let Some(restoring) = &mut self.restoring
            && frozen
                .as_ref()
                .is_some_and(|frozen| frozen.1.is_placeholder())
        {
            restoring.note_placeholder();
        }

        // A checkpoint or a placeholder (only a position) copies no data, whatever the size of the
        // state.
        let body = frozen.as_ref().map(|frozen| frozen.1.body());
        let cost = self.raft.snapshot_cost();
        cost.room.copies_nothing |=
            matches!(body, Some(Body::Checkpoint(_) | Body::Placeholder(_)));
        if matches!(body, Some(Body::Checkpoint(_))) {
            cost.forget();
        }

        match frozen {
            Some(frozen) => self.output(Output::WriteSnapshot(frozen)),
            None => self.on_snapshot_ended(&Err(SnapshotError::NothingApplied)),
        }
    }

    pub(super) fn on_snapshot_ended(&mut self, result: &SnapshotResult) {
        if let Err(SnapshotError::Failed(detail)) = result {
            self.note_failed_snapshot(detail, FailureCause::Other);
        }
        self.end_snapshot(result);
    }

    fn end_snapshot(&mut self, result: &SnapshotResult) {
        let ended = self.snapshotting.ended(result);
        self.latency.snapshot_ended(result.is_ok(), self.now);

        for delivery in ended.deliveries {
            match result {
                Ok(_) => self.deliver(delivery),
                Err(error) => self.fail_delivery(&delivery, error),
            }
        }

        match result {
            Ok(meta) => self.on_snapshot_taken(meta.clone()),
            Err(error) => {
                self.counters.snapshots_failed += 1;
                let detail = error.to_string();
                log!(self, warn, detail, "failed to take a snapshot");
                self.publish(NodeEvent::SnapshotFailed { detail });
                if ended.for_core {
                    self.push_event(Event::SnapshotNotTaken);
                }
            }
        }

        if ended.again {
            self.begin_snapshot(Job::TakeSnapshot);
        }
    }

    /// Called when a restored backup has replaced the state, and is stored as a snapshot.
    pub(super) fn on_replaced(&mut self, replaced: Replaced) {
        let Replaced {
            meta, ends_delay, ..
        } = replaced;
        self.raft.note_restore(meta.id().index);
        self.raft.snapshot_cost().forget();
        // Keep the earlier snapshot and its log, because they can undo the restore.
        self.raft.snapshot_cost().room.is_being_made = false;
        self.note_new_state();
        self.schedule.note_change(meta.id().index, self.now);
        self.forget_time();
        self.published.restored.replace(());
        if self.history_end.is_some_and(|end| end < meta.id().index) {
            log!(self, info, %meta, "a backup has replaced the state");
            self.publish(NodeEvent::BackupRestored { at: meta.id() });
        }
        if ends_delay {
            self.on_snapshot_ended(&Ok(meta));
        } else {
            self.snapshotting.stored(&meta);
            self.on_snapshot_taken(meta);
        }
    }

    fn on_snapshot_taken(&mut self, meta: SnapshotMeta) {
        log!(self, info, %meta, "snapshot taken");
        self.retention.snapshot_stored(meta.id().index, meta.size);
        self.retain_snapshots();
        self.keep_findings_after(meta.id().index);
        if let Some(tracker) = &mut self.builds {
            tracker.note_snapshot(meta.id().index);
        }
        self.publish(NodeEvent::SnapshotTaken(meta.clone()));
        self.push_event(Event::SnapshotTaken(meta));
    }

    /// Removes old snapshots, except those that the machine may still have to restore. Another snapshot may
    /// arrive before this is done, so snapshots after the machine's position stay.
    pub(super) fn retain_snapshots(&mut self) {
        if self.restores == 0 {
            let through = self.applied;
            let count = match self.lacks_room() {
                true => 1,
                false => self.raft.config().snapshots_retained,
            };
            let newest = self.snapshotting.newest().filter(|_| count > 1);
            let removal = Removal::Snapshots {
                count,
                through,
                spared: newest.and_then(|newest| self.raft.spared_snapshot(newest.id().index)),
            };
            if self.retention.permits(removal) {
                self.remove(removal);
            }
        }
    }
}
