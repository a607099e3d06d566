//! Moves the leadership away from a slow disk.
//!
//! A leader applies only entries that are on its own disk, so every response waits for that disk
//! (rule 46), but not for a slow follower's. So a leader whose writes are steadily committed long
//! before it has stored them (a slow *streak*) hands over to one of the faster followers.
//!
//! Three things prevent flapping. The comparison is relative, so equally slow disks change nothing.
//! The disk must be slow for twice as long before each further transfer, in case the work of
//! leading is what makes a node slow. And a priority does not bring the leadership back while the
//! disk stays slow.
//!
//! A leader whose disk stalls steps down without a successor. But if every quorum is that slow,
//! each leader would step down before it commits anything. A long election reveals this case,
//! because a faster quorum would have won meanwhile. So the winner of a long election gets a longer
//! stall timeout, its *allowance*.

use std::time::Duration;

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::consensus::state::NodeState;
use crate::consensus::state::disk_speed::{SlowHandover, SlowScore, SlowStreak};
use crate::consensus::state::role::Leader;
use crate::id::NodeId;

/// A leader first hands over when its disk has been slow for this many election timeouts.
const STREAK_TIMEOUTS: u32 = 10;
const DOUBLINGS_MAX: u32 = 8;
/// The required streak returns to its initial length once a node has not handed over for this many
/// times the currently required length.
const FORGOTTEN_AFTER_STREAKS: u32 = 32;
/// A disk has recovered when its writes are this many times as fast as at the handover.
const RECOVERY_FACTOR: u32 = 3;
/// A leader's write may wait this many times as long as its election took, because it may queue
/// behind a different write, and fsyncs vary.
const ELECTION_FACTOR: u32 = 4;
/// That allowance is at most this many times the fastest write of the term, and at most this many
/// times `disk_stall_timeout`.
const ALLOWANCE_FACTOR_MAX: u32 = 16;

impl Leader {
    /// Extends the stall timeout if this leader's election, which `took` this long, has shown that
    /// the quorum is slow.
    pub(crate) fn allow_for_election(&mut self, state: &NodeState, took: Duration) {
        let timeout = state.config.stall_timeout();
        let allowance = ELECTION_FACTOR * took;
        if allowance > timeout {
            self.stall_allowance.0 = allowance.min(timeout.saturating_mul(ALLOWANCE_FACTOR_MAX));
        }
    }

    /// Called just before the oldest write is recorded as durable. Shrinks the allowance according
    /// to that write's latency, because a disk that has become fast needs none.
    #[inline]
    pub(crate) fn review_stall_allowance(&mut self, state: &NodeState) {
        let allowance = &mut self.stall_allowance.0;
        if allowance.is_zero() {
            return;
        }

        *allowance = (ALLOWANCE_FACTOR_MAX * state.disk_waits()).min(*allowance);
        if *allowance <= state.config.stall_timeout() {
            *allowance = Duration::ZERO;
        }
    }

    /// Whether this leader must step down because its disk has stalled for longer than both the
    /// stall timeout and the allowance (rule 7).
    pub(crate) fn is_stalled(&self, state: &NodeState) -> bool {
        state.has_stalled_disk() && state.disk_silence() >= self.stall_allowance.0
    }

    /// Called when the commit index has advanced. Records when the sampled write was committed, and
    /// which followers had it.
    #[inline]
    pub(crate) fn time_commit(&mut self, state: &NodeState) {
        self.disk_race
            .note_commit(state.now, state.committed, |index| {
                let holders = self
                    .peers
                    .iter()
                    .filter(|(_, progress)| progress.matched >= index);
                holders.map(|(peer, _)| *peer).collect()
            });
    }

    /// Transfers the leadership if this node's disk is slow. Does nothing in a `Host`, which paces
    /// the transfers of its groups itself.
    pub(crate) fn transfer_to_faster(&mut self, state: &mut NodeState, out: &mut Effects) {
        if state.hosting.is_none()
            && let Some(successor) = self.best_successor(state, self.faster_voters(state))
        {
            self.begin_transfer(state, successor, out);
        }
    }

    /// A transfer begins. If the disk is slow, it counts as a handover for that reason, even if it
    /// fails.
    pub(crate) fn note_slow_handover(&mut self, state: &mut NodeState) {
        let Some(streak) = self.lasting_streak(state) else {
            return;
        };
        state.slow_history.0 = Some(Box::new(SlowHandover {
            at: state.now,
            count: state.slow_handovers().saturating_add(1),
            took: streak.took,
            score: SlowScore::default(),
            slow_at: state.now,
            is_reported: false,
        }));
        self.disk_race.streak = None;
    }

    /// The voters that should lead in place of this node. Empty unless its disk is slow.
    fn faster_voters(&self, state: &NodeState) -> impl Iterator<Item = NodeId> {
        let faster = self
            .lasting_streak(state)
            .map(|streak| streak.faster.as_slice());
        faster.unwrap_or_default().iter().copied().filter(|node| {
            let is_busy = state.transfer.is_some() || state.membership().goal().is_some();
            !is_busy && state.membership().is_voter(*node) && self.is_ready(state, *node)
        })
    }

    /// The current streak of slow writes, if it is steady and long enough for a handover.
    fn lasting_streak(&self, state: &NodeState) -> Option<&SlowStreak> {
        let streak = self.disk_race.streak.as_deref()?;
        let lasts = streak.last.since(streak.first) >= state.streak_after(state.slow_handovers());
        (state.config.slow_disk_handover && lasts && streak.score.is_steady()).then_some(streak)
    }
}

impl NodeState {
    /// Called just before the oldest write is recorded as durable. After a handover, the write's
    /// latency shows whether the disk has recovered.
    #[inline]
    pub(crate) fn time_write(&mut self) {
        if let Some(handover) = &mut self.slow_history.0
            && let Some(began) = self.pending.waiting_since()
        {
            let is_slow = self.now.since(began) > handover.took / RECOVERY_FACTOR;
            handover.score.note(is_slow);
            if handover.score.is_steady() {
                handover.slow_at = self.now;
            }
        }
    }

    /// Whether this node must decline a priority-based transfer from `leader`, because this node's
    /// disk was slow a short while ago.
    pub(crate) fn is_too_slow_to_replace(&self, leader: NodeId) -> bool {
        self.slow_history.0.as_ref().is_some_and(|handover| {
            self.config.slow_disk_handover
                && self.now.since(handover.slow_at) < self.streak_after(handover.count)
                && self.membership().priority(self.id) > self.membership().priority(leader)
        })
    }

    /// The number of consecutive handovers for a slow disk. Zero if the last one was long ago.
    fn slow_handovers(&self) -> u32 {
        let is_recent = |handover: &&SlowHandover| {
            self.now.since(handover.at)
                < FORGOTTEN_AFTER_STREAKS * self.streak_after(handover.count)
        };
        let recent = self.slow_history.0.as_deref().filter(is_recent);
        recent.map_or(0, |handover| handover.count)
    }

    /// The time for which the disk must be slow, after this many handovers.
    fn streak_after(&self, handovers: u32) -> Duration {
        (STREAK_TIMEOUTS << handovers.min(DOUBLINGS_MAX)) * self.config.election_timeout
    }
}

impl Raft {
    /// Whether this node leads, and its disk has been slow for long enough to hand over.
    #[inline]
    pub(crate) fn leads_with_slow_disk(&self) -> bool {
        let leader = self.role.as_leader();
        leader.is_some_and(|leader| leader.lasting_streak(&self.state).is_some())
    }

    /// On a leader with a slow disk: the voters that are faster, and ready to lead.
    pub(crate) fn faster_voters(&self) -> impl Iterator<Item = NodeId> {
        let leader = self.role.as_leader().into_iter();
        leader.flat_map(|leader| leader.faster_voters(&self.state))
    }

    /// The write latency that caused the last handover for a slow disk. Returned once per handover.
    pub(crate) fn take_slow_disk_report(&mut self) -> Option<Duration> {
        let handover = self.state.slow_history.0.as_mut()?;
        let is_reported = std::mem::replace(&mut handover.is_reported, true);
        (!is_reported).then_some(handover.took)
    }
}
