//! One replica's records of the builds that have applied its commands.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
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
    /// The process that has stored these entries has also compared the builds for them.
    log_end_at_start: LogIndex,
    pub(crate) is_on_disk: bool,
    /// The last applied command, if only memory has its effect.
    unsaved_command: Option<LogIndex>,
    /// The last term in which the builds were compared. Once is enough, because a member that restarts compares them again.
    compared_in: Option<Term>,
    /// The first applied command for which no member was asked yet.
    uncompared_from: Option<LogIndex>,
    /// The members that have not told their build yet, each with the first command for which it matters.
    pub(crate) awaited: BTreeMap<NodeId, LogIndex>,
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
        let mut tracker = Box::new(Self {
            record: ledger.open_record(group, log_end),
            ledger,
            group,
            log_end_at_start: log_end,
            is_on_disk: false,
            unsaved_command: None,
            compared_in: None,
            uncompared_from: None,
            awaited: BTreeMap::new(),
            pending: None,
            resend: Backoff::default(),
            local_rebuild: None,
        });

        if tracker.record.is_unverified {
            tracker.require_verification(log_end);
        }
        tracker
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

    /// Whether there is nothing to send or to wait for.
    #[inline]
    pub(crate) fn is_idle(&self) -> bool {
        self.uncompared_from.is_none()
            && self.pending.is_none()
            && self.resend.due.is_none()
            && self.awaited.is_empty()
    }

    /// The state machine has applied the commands in this range, while the replica was in `term`.
    pub(crate) fn note_applied(
        &mut self,
        commands: RangeInclusive<LogIndex>,
        term: Term,
        log_end: LogIndex,
    ) {
        let (first, last) = commands.into_inner();
        if !self.is_on_disk && self.unsaved_command.replace(last).is_none() {
            self.ledger.set_needs_snapshot(self.group, true);
        }

        // The same replay by the same build has the same result, so it is verified only once.
        let is_repeated = self.record.replayed_from.is_some_and(|from| from <= first);
        if first <= self.foreign_through() && !is_repeated {
            self.record.replayed_from = Some(first);
            self.require_verification(log_end);
        }

        if last > self.log_end_at_start && self.compared_in != Some(term) {
            self.uncompared_from
                .get_or_insert(first.max(self.log_end_at_start.next()));
        }
    }

    /// Begins to ask `members` about the commands that are not compared yet.
    pub(crate) fn compare_with(&mut self, members: impl Iterator<Item = NodeId>, term: Term) {
        let Some(first) = self.uncompared_from.take() else {
            return;
        };

        for member in members {
            self.awaited.entry(member).or_insert(first);
        }
        self.compared_in = Some(term);
        self.resend = Backoff::default();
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

    /// Records that the states must be compared at an entry after `log_end`.
    #[cold]
    pub(crate) fn require_verification(&mut self, log_end: LogIndex) {
        self.pending.get_or_insert_default().after = log_end;
        self.record.is_unverified = true;
        self.ledger.set_record(self.group, self.record);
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
        if self.pending.take_if(|pending| pending.after < at).is_some() {
            self.record.is_unverified = false;
            self.ledger.set_record(self.group, self.record);
        }
    }

    /// The replica has stopped.
    pub(crate) fn close(&self, reason: &StopReason) {
        self.ledger.set_needs_snapshot(self.group, false);
        if matches!(reason, StopReason::Deleted) {
            self.ledger.set_record(self.group, Record::default());
        }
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
