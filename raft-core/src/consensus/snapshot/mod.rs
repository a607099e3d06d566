//! Decides when to take a snapshot, and which part of the log to purge after it (thesis §5.1).
//!
//! If the newest snapshot cannot be read when a follower needs it, the node takes another one.
//! Meanwhile it leaves the leadership to others (rule 67).

mod jump;
pub(super) mod restore;
mod room;
mod subscribers;

use std::collections::BTreeSet;

use super::Raft;
use super::effect::{Effect, Effects};
use super::state::progress::Replication;
use super::state::role::Leader;
use super::state::snapshot_cost::SnapshotCost;
use super::state::timer::Timer;
use super::state::{Compaction, NodeState};
use super::stored_state::Recovery;
use crate::config::Config;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::snapshot::SnapshotMeta;
use crate::time::Timestamp;

impl Compaction {
    /// The state of a node that starts with these stores.
    pub(super) fn after(recovery: &Recovery) -> Self {
        let snapshot = recovery.snapshot.as_ref();
        Self {
            snapshot: snapshot.map(SnapshotMeta::id),
            snapshot_bytes: snapshot.map_or(0, |meta| meta.size),
            previous: recovery.oldest_replay_start(),
            restored_at: recovery.restored_at,
            ..Self::default()
        }
    }
}

impl NodeState {
    /// Requests a snapshot if enough was applied since the last one, in entries or in bytes, or if
    /// one is needed to free disk space (`room`).
    pub(super) fn consider_snapshot(&mut self, out: &mut Effects) {
        let last = self.snapshot_end().max(self.compaction.failed_at);
        let entries = self.apply.applied.distance_from(last);
        let bytes = self.apply.bytes_since_snapshot;
        let makes_room = self.is_short_of_room() && self.plan_room();
        let cost = &self.compaction.cost;
        let is_due = cost.is_due(&self.config, self.id, entries, bytes);
        if entries > 0 && (is_due || makes_room) {
            self.ask_for_snapshot(out);
        }
        self.await_snapshot();
    }

    /// The snapshot timer has fired: `snapshot_interval` has passed, the host needs the space of
    /// this group's log, or a failed snapshot is to be retried.
    pub(super) fn on_snapshot_due(&mut self, needed_after: LogIndex, out: &mut Effects) {
        if self.is_crowded() {
            self.purge_unneeded(needed_after);
        }

        let is_retry = std::mem::take(&mut self.compaction.cost.room.awaits_retry);
        if is_retry && !self.disk_is_full && !self.is_crowded() {
            return self.await_snapshot();
        }

        if self.apply.applied > self.snapshot_end() {
            self.ask_for_snapshot(out);
        }
    }

    /// Requests a snapshot, unless one is being taken or restored, or the state machine can take
    /// none.
    pub(super) fn ask_for_snapshot(&mut self, out: &mut Effects) {
        if self.compaction.is_taking || self.apply.is_restoring() || self.apply.is_outdated() {
            return;
        }
        self.compaction.is_taking = true;
        self.compaction.cost.room.is_being_made = self.is_short_of_room();
        out.push(Effect::TakeSnapshot);
    }

    /// Starts the timer for the next snapshot, if an entry was applied that no snapshot contains,
    /// and the timer is not running yet.
    pub(super) fn await_snapshot(&mut self) {
        let Some(interval) = self.config.snapshot_interval else {
            return;
        };
        let is_wanted = self.apply.applied > self.snapshot_end() && !self.compaction.is_taking;
        if is_wanted && self.timers.deadline(Timer::Snapshot).is_none() {
            self.timers.set(Timer::Snapshot, self.now + interval);
        }
    }

    /// The last index of the newest snapshot, or zero.
    pub(super) fn snapshot_end(&self) -> LogIndex {
        let newest = self.compaction.snapshot;
        newest.map_or(LogIndex::ZERO, |last| last.index)
    }

    /// The last index of the *fallback snapshot*: the oldest one that the node can start from. That
    /// snapshot is useless without the log after it.
    ///
    /// With client sessions, a subscription must begin at a snapshot or at the start of the log
    /// (`subscribers`). So the empty state counts as the snapshot before the first one. Otherwise
    /// the first snapshot would cut off every subscriber that is behind it, although the log keeps
    /// the trailing entries (rule 380).
    pub(super) fn fallback_end(&self) -> LogIndex {
        let empty_state = self.compaction.has_sessions.then_some(LogId::ORIGIN);
        let previous = self
            .compaction
            .previous
            .or(empty_state)
            .filter(|_| self.config.snapshots_retained > 1);
        previous.map_or(self.snapshot_end(), |last| last.index)
    }

    /// A snapshot is durable, so the log that it replaces is purged. Three parts of that log stay:
    /// a limited number of the newest entries, so that a follower that lags a little needs no
    /// snapshot; the entries after `needed_after`, for followers that are catching up (rule 106);
    /// and those after the fallback snapshot.
    pub(super) fn on_snapshot_taken(
        &mut self,
        meta: &SnapshotMeta,
        needed_after: LogIndex,
        out: &mut Effects,
    ) {
        let was_requested = std::mem::take(&mut self.compaction.is_taking);
        self.compaction.cost.note_snapshot(meta.size);
        self.keep_snapshot(meta, needed_after);

        let room = &mut self.compaction.cost.room;
        room.is_newest_minimal = was_requested;
        room.is_being_made = false;
        room.awaits_retry = false;
        room.failures = 0;

        self.timers.stop(Timer::Snapshot);
        self.consider_snapshot(out);
    }

    /// Records a snapshot that this node has taken, and purges the entries that are no longer
    /// needed.
    fn keep_snapshot(&mut self, meta: &SnapshotMeta, needed_after: LogIndex) {
        let newest = self.compaction.snapshot;
        let keeps_previous = self.keeps_previous(meta.id().index);
        if newest.is_none_or(|newest| newest.index <= meta.id().index) {
            // If the last snapshot was unreadable, this one replaces it.
            self.compaction.no_campaign_until = Timestamp::ZERO;
            self.compaction.snapshot_bytes = meta.size;
        }

        if newest.is_some_and(|newest| newest.index >= meta.id().index) {
            // The snapshot is not newer than the known one: another was received meanwhile, or
            // nothing was applied since. There may still be entries to purge that were kept for
            // followers.
            return self.purge_unneeded(needed_after);
        }

        let end = meta.id().index;
        self.compaction.snapshot = Some(meta.id());
        if !keeps_previous {
            self.compaction.previous = newest;
        }
        self.count_bytes_since_snapshot();

        let Config {
            trailing_entries,
            trailing_bytes,
            catch_up_bytes,
            ..
        } = *self.config;
        self.compaction.purge_through = self.log.purge_end(end, trailing_entries, trailing_bytes);
        // Keep at most `catch_up_bytes` for followers that are catching up.
        let needed_at_most = self.log.purge_end(end, u64::MAX, catch_up_bytes);
        self.purge_unneeded(needed_after.max(needed_at_most));
    }

    /// Purges the log through `replaced_end`, except the entries after `needed_after`, which
    /// followers still need.
    pub(super) fn purge_unneeded(&mut self, needed_after: LogIndex) {
        self.purge(self.replaced_end().min(needed_after));
    }

    /// Whether [`Self::purge_unneeded`] would purge an entry. `needed_after` is a closure because
    /// its value is rarely needed.
    pub(super) fn has_unneeded(&self, needed_after: impl FnOnce() -> LogIndex) -> bool {
        let (purged, through) = (self.log.base().id.index, self.replaced_end());
        through > purged && {
            let through = through.min(needed_after());
            through > purged && self.log.link_at(through).is_some()
        }
    }

    /// The index through which snapshots allow the log to be purged. If the disk or the host's
    /// shared log is short of space, that is the end of the newest snapshot, so no trailing entries
    /// stay.
    fn replaced_end(&self) -> LogIndex {
        let lacks_room = self.disk_is_full || self.compaction.cost.room.is_being_made;
        match lacks_room || self.is_crowded() {
            true => self.snapshot_end(),
            false => self.compaction.purge_through.min(self.fallback_end()),
        }
    }

    /// Called when the node starts. Entries that were applied before the start count for the next
    /// snapshot too. Otherwise a node that restarts again and again would never take one.
    pub(super) fn begin_compaction(&mut self) {
        self.count_bytes_since_snapshot();
        self.await_snapshot();
    }

    fn count_bytes_since_snapshot(&mut self) {
        let (end, applied) = (self.snapshot_end(), self.apply.applied);
        self.apply.bytes_since_snapshot = self.log.bytes_between(end, applied);
    }

    fn purge(&mut self, through: LogIndex) {
        if through > self.log.base().id.index
            && let Some(link) = self.log.link_at(through)
        {
            self.log.purge(link);
            self.pending.stage_purge(link);
            self.memberships.forget_before(through);
        }
    }

    /// No snapshot could be taken. Tries again after the usual number of entries, or the usual
    /// time, or soon on a full disk.
    pub(super) fn on_snapshot_not_taken(&mut self) {
        self.compaction.is_taking = false;
        self.compaction.cost.forget();
        self.compaction.failed_at = self.apply.applied;
        self.apply.bytes_since_snapshot = 0;
        self.timers.stop(Timer::Snapshot);
        self.await_snapshot();

        let room = &mut self.compaction.cost.room;
        room.is_being_made = false;
        room.awaits_retry = false;
        room.failures = room.failures.saturating_add(1);
        self.plan_room();
    }

    /// Takes a snapshot to replace the newest one, and does not campaign until it is there.
    fn replace_unreadable_snapshot(&mut self, out: &mut Effects) {
        self.compaction.no_campaign_until =
            self.now + ABSTINENCE_TIMEOUTS * self.config.election_timeout;
        self.ask_for_snapshot(out);
    }

    /// Whether this node does not campaign, because it is replacing an unreadable snapshot.
    pub(super) fn is_replacing_snapshot(&self) -> bool {
        self.now < self.compaction.no_campaign_until
    }
}

/// A node with an unreadable snapshot does not campaign until it has taken another one, but at most
/// for this number of election timeouts, because it may be the only node that can lead.
const ABSTINENCE_TIMEOUTS: u32 = 10;

impl Raft {
    /// The estimate of a snapshot's cost. The replica updates it, because only the replica knows
    /// why and how each snapshot is taken.
    pub(crate) fn snapshot_cost(&mut self) -> &mut SnapshotCost {
        &mut self.state.compaction.cost
    }

    /// Records that the state machine keeps a table of client sessions.
    pub(crate) fn note_sessions(&mut self) {
        self.state.compaction.has_sessions = true;
    }

    /// A snapshot that was to be sent in `term` is corrupt or missing.
    pub(super) fn on_snapshot_unreadable(&mut self, to: NodeId, term: Term, out: &mut Effects) {
        self.state.replace_unreadable_snapshot(out);
        self.if_leader_of(term, |leader, state| {
            leader.on_snapshot_unreadable(state, to, out);
        });
    }
}

impl Leader {
    /// A follower needs a snapshot that cannot be read here. Another voter may have it, so the
    /// leadership is transferred to the best one that keeps up. If there is none, no node could do
    /// better, and this one continues with the snapshot that is being taken.
    fn on_snapshot_unreadable(&mut self, state: &mut NodeState, to: NodeId, out: &mut Effects) {
        // The stream may never have begun, so do not wait for a report of its end.
        self.snapshots.forget(to);
        self.fail_snapshot(state, to);
        let keeps_up = |peer: &NodeId| {
            self.counted_progress(state, *peer).is_some_and(|progress| {
                matches!(progress.state, Replication::Replicate(_)) && state.has_heard(progress)
            })
        };
        let voters = state.membership().voters().iter().copied();
        let successors: BTreeSet<NodeId> = voters.filter(keeps_up).collect();
        self.transfer_to_best(state, &successors, out);
    }
}
