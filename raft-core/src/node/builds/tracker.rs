//! One replica's records of its build: its foreign entries, and the verification that they need.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use super::ledger::{BuildLedger, Record};
use crate::build_id::BuildId;
use crate::id::{GroupId, LogIndex, NodeId, Term};
use crate::node::error::StopReason;
use crate::time::Timestamp;

/// Decides whether a replica's group needs a verification, and keeps the replica's part of the ledger current.
#[derive(Debug)]
pub struct BuildTracker {
    ledger: Arc<BuildLedger>,
    group: GroupId,
    record: Record,
    log_end_at_start: LogIndex,
    is_on_disk: bool,
    /// The last applied command, if only memory has its effect.
    unsaved_command: Option<LogIndex>,
    pub(crate) pending: Option<Box<PendingVerification>>,
    /// The timer of all repeated messages.
    pub(crate) resend: Backoff,
    /// Set if the replica lacks its state, and could rebuild it from foreign commands. To stop for this reason does that.
    pub(crate) local_rebuild: Option<Box<StopReason>>,
}

/// A verification that the group needs.
#[derive(Debug, Default)]
pub(crate) struct PendingVerification {
    /// It must compare the states after this entry.
    after: LogIndex,
    /// The term in which `same_build` was collected.
    pub(crate) term: Term,
    /// The members that have last told this replica's build.
    pub(crate) same_build: BTreeSet<NodeId>,
    /// Whether it waits for its turn, or runs.
    pub(crate) is_queued: bool,
    pub(crate) retry: Backoff,
}

/// A timer whose pauses double.
#[derive(Debug, Default)]
pub(crate) struct Backoff {
    /// `None` until the timer is first set.
    pub(crate) due: Option<Timestamp>,
    pause: Duration,
}

impl BuildTracker {
    /// The tracker of a replica that starts with a log through `log_end`.
    pub(crate) fn open(ledger: Arc<BuildLedger>, group: GroupId, log_end: LogIndex) -> Box<Self> {
        Box::new(Self {
            record: ledger.open_record(group, log_end),
            ledger,
            group,
            log_end_at_start: log_end,
            is_on_disk: false,
            unsaved_command: None,
            pending: None,
            resend: Backoff::default(),
            local_rebuild: None,
        })
    }

    /// The replica has opened its state machine.
    pub(crate) fn begin(&mut self, is_on_disk: bool) {
        self.is_on_disk = is_on_disk;
        if self.record.is_unverified || (!is_on_disk && self.is_new_build()) {
            self.require_verification(self.log_end_at_start);
        }
    }

    pub(crate) fn build(&self) -> BuildId {
        self.ledger.build()
    }

    /// The last foreign entry, or zero. The initial membership alone does not count.
    pub(crate) fn foreign_through(&self) -> LogIndex {
        self.record
            .foreign_through
            .filter(|index| *index > LogIndex::FIRST)
            .unwrap_or_default()
    }

    /// Whether a different build has run before, and the group was not verified since.
    fn is_new_build(&self) -> bool {
        self.record.verified_at.is_none() && self.foreign_through() > LogIndex::ZERO
    }

    /// Whether there is nothing to send or to wait for.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.pending.is_none() && self.resend.due.is_none()
    }

    /// The state machine has applied commands, the last of them at this index.
    pub(crate) fn note_applied(&mut self, last: LogIndex) {
        if self.is_on_disk {
            if self.pending.is_none() && self.is_new_build() {
                self.require_verification(last);
            }
        } else if self.unsaved_command.replace(last).is_none() {
            self.ledger.set_needs_snapshot(self.group, true);
        }
    }

    /// The replica has a snapshot that ends with the entry `through`.
    pub(crate) fn note_snapshot(&mut self, through: LogIndex) {
        if self
            .unsaved_command
            .take_if(|last| *last <= through)
            .is_some()
        {
            self.ledger.set_needs_snapshot(self.group, false);
        }
    }

    /// A member has told its build.
    pub(crate) fn note_build(&mut self, member: NodeId, build: BuildId) {
        let Some(pending) = &mut self.pending else {
            return;
        };

        if build == self.ledger.build() {
            pending.same_build.insert(member);
        } else {
            pending.same_build.remove(&member);
        }
    }

    /// Records that the states must be compared at an entry after `log_end`, unless a verification is pending already.
    #[cold]
    pub(crate) fn require_verification(&mut self, log_end: LogIndex) {
        if self.pending.is_some() {
            return;
        }

        self.pending = Some(Box::new(PendingVerification {
            after: log_end,
            ..PendingVerification::default()
        }));
        self.record.is_unverified = true;
        self.ledger.set_record(self.group, self.record);
    }

    /// As [`Self::require_verification`], but one that has begun at an earlier entry does not suffice.
    pub(crate) fn renew_verification(&mut self, log_end: LogIndex) {
        self.pending = None;
        self.require_verification(log_end);
    }

    /// Lets the pending verification wait for its turn, if all `peers` run this build.
    pub(crate) fn queue_if_ready(
        &mut self,
        mut peers: impl Iterator<Item = NodeId>,
        now: Timestamp,
    ) {
        if let Some(pending) = &mut self.pending
            && !pending.is_queued
            && pending.retry.is_due(now)
            && peers.all(|peer| pending.same_build.contains(&peer))
        {
            pending.is_queued = true;
            self.ledger.queue_verification(self.group);
        }
    }

    /// The states of all members were compared at the entry `at`.
    pub(crate) fn note_verified(&mut self, at: LogIndex) {
        let after = self.pending.as_ref().map(|pending| pending.after);
        if at <= after.unwrap_or(self.log_end_at_start) {
            return;
        }

        self.pending = None;
        self.record.is_unverified = false;
        if self.is_new_build() {
            self.record.verified_at = Some(at);
        }
        self.ledger.set_record(self.group, self.record);
    }

    /// The replica has stopped.
    pub(crate) fn close(&self) {
        self.ledger.set_needs_snapshot(self.group, false);
    }
}

impl Backoff {
    pub(crate) fn is_due(&self, now: Timestamp) -> bool {
        self.due.is_none_or(|due| due <= now)
    }

    /// Begins the next pause, which lasts between `first` and `factor_max` times that.
    pub(crate) fn restart(&mut self, now: Timestamp, first: Duration, factor_max: u32) {
        self.pause = (2 * self.pause).clamp(first, factor_max * first);
        self.due = Some(now + self.pause);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG_END: LogIndex = LogIndex::new(9);

    /// Starts a replica with a state on disk, after the process that had `former`.
    fn start(former: &BuildLedger, build: &[u8]) -> Box<BuildTracker> {
        let ledger = BuildLedger::decode(BuildId::of(build), &former.encode()).unwrap();
        let mut tracker = BuildTracker::open(Arc::new(ledger), GroupId::new(7), LOG_END);
        tracker.begin(true);
        tracker
    }

    #[test]
    fn a_state_on_disk_is_verified_once_after_its_first_command_under_a_new_build() {
        let mut tracker = start(&BuildLedger::for_new_directory(BuildId::of(b"old")), b"new");
        assert!(tracker.pending.is_none(), "an idle database stays closed");

        tracker.note_applied(LOG_END.next());
        let mut tracker = start(&tracker.ledger, b"new");
        assert!(tracker.pending.is_some(), "a restart forgets nothing");

        tracker.note_verified(LOG_END.plus(2));
        tracker.note_applied(LOG_END.plus(3));
        assert!(tracker.pending.is_none());
    }

    #[test]
    fn a_verification_from_before_a_new_command_does_not_count_for_it() {
        let mut tracker = start(&BuildLedger::for_new_directory(BuildId::of(b"old")), b"new");
        tracker.require_verification(LOG_END);
        tracker.renew_verification(LOG_END.plus(2));

        tracker.note_verified(LOG_END.next());
        assert!(tracker.pending.is_some());
        tracker.note_verified(LOG_END.plus(3));
        assert!(tracker.pending.is_none());
    }
}
