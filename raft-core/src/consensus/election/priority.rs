//! Moves the leadership to the voters with the highest priority, without ever leaving the group
//! leaderless.
//!
//! Priorities never prevent a node from leading (rule 66). A node of lower priority campaigns
//! later, but it does campaign. So if only one node has the newest log, it leads, whatever its
//! priority. A leader transfers its leadership when a voter of higher priority has been ready for
//! long enough. If such a voter does not take over, or falls silent as the leader, no leader
//! transfers to it for a while, each time for twice as long.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use crate::consensus::Raft;
use crate::consensus::effect::Effects;
use crate::consensus::state::role::{Leader, Role};
use crate::consensus::state::{NodeState, PriorityBackoff};
use crate::id::{LogIndex, NodeId};
use crate::membership::Priority;
use crate::report::LeadershipReason;

/// The largest number of election timeouts that a node skips to let voters of higher priority
/// campaign first. With more, an election would take too long.
const TURNS_MAX: usize = 3;
/// The number of additional election timeouts that a node on a drained host skips, within
/// `TURNS_MAX`.
const DRAINED_TURNS: usize = 2;
/// The number of election timeouts that a node skips if it cannot serve clients.
const DIVERGED_TURNS: u32 = 10;
/// The number of election timeouts for which a voter of higher priority must have been ready before
/// the leadership is transferred to it. This is also the shortest time between two attempts, so
/// that the leadership does not change back and forth.
const READY_TIMEOUTS: u32 = 10;
/// A leader transfers its leadership when its state machine has left an entry unapplied for this
/// many election timeouts. The limit is high, so that slow commands and the restore of a backup do
/// not change the leader.
const STALL_TIMEOUTS: u32 = 30;
/// The backoff before a failed node is chosen as a successor again doubles at most this often. It
/// begins at twice [`READY_TIMEOUTS`].
const DOUBLINGS_MAX: u32 = 6;

impl NodeState {
    /// Records that `leader` was heard, or that this node leads. Resets the count of skipped
    /// election timeouts.
    pub(crate) fn note_leader(&mut self, leader: NodeId) {
        self.backoff = PriorityBackoff {
            turns: 0,
            lost: Some(leader),
        };
    }

    /// Skips this election timeout if there are voters of higher priority, to let them go first.
    /// Returns whether it did. A node skips one timeout for each distinct priority above its own,
    /// and then campaigns.
    pub(crate) fn defer_timeout(&mut self) -> bool {
        let PriorityBackoff { turns, lost } = self.backoff;
        let membership = self.membership();
        let own = membership.priority(self.id);
        let others = membership.members().keys();
        let others = others.filter(|node| membership.is_voter(**node) && Some(**node) != lost);
        let better: BTreeSet<Priority> = others
            .map(|node| membership.priority(*node))
            .filter(|priority| *priority > own)
            .collect();
        // A drained host should not lead either. It campaigns in the end, because no other node may
        // be able to win.
        let is_drained = (self.hosting.as_ref()).is_some_and(|hosting| hosting.is_draining);
        let drained = if is_drained { DRAINED_TURNS } else { 0 };
        let defers = (turns as usize) < (better.len() + drained).min(TURNS_MAX);
        let defers = defers || (turns < DIVERGED_TURNS && self.withholds_state());
        self.backoff.turns += u32::from(defers);
        defers
    }

    /// `node` did not take over in time, or fell silent as the leader. For a while it does not
    /// count as ready to lead, each time for twice as long. The count begins again if the last
    /// failure was long ago.
    pub(crate) fn note_failure(&mut self, node: NodeId) {
        let unit = READY_TIMEOUTS * self.config.election_timeout;
        let failures = self.failures.entry(node).or_default();
        let pause = |count: u32| (1 << count.min(DOUBLINGS_MAX)) * unit;
        if self.now.since(failures.until) > 2 * pause(failures.count) {
            failures.count = 0;
        }
        failures.count = failures.count.saturating_add(1);
        failures.until = self.now + pause(failures.count);
    }

    /// Called when this node becomes the leader. If the previous leader fell silent, records that
    /// as its failure. If the previous leader transferred its leadership, returns that node: its
    /// first heartbeat reply shows whether it did so because of a failure
    /// ([`Leader::note_may_lead`]).
    pub(crate) fn note_predecessor(&mut self) -> Option<NodeId> {
        let reason = self.lost_leader.reason;
        let lost = self.backoff.lost.filter(|lost| *lost != self.id)?;
        if reason == LeadershipReason::LeaderSilent {
            self.note_failure(lost);
        }
        matches!(reason, LeadershipReason::HandedOver(_)).then_some(lost)
    }

    /// Whether `node` has failed as a successor or as a leader a short while ago.
    fn has_failed_lately(&self, node: NodeId) -> bool {
        let failures = self.failures.get(&node);
        failures.is_some_and(|failures| self.now < failures.until)
    }

    /// Stops skipping election timeouts until a leader is heard, because a different node is
    /// campaigning and cannot win.
    pub(crate) fn stop_deferring(&mut self) {
        self.backoff.turns = u32::MAX;
    }
}

impl Raft {
    /// As [`NodeState::defer_timeout`], for a follower. It no longer knows a leader then, and waits
    /// for another election timeout.
    pub(crate) fn defer_to_preferred(&mut self) -> bool {
        let Role::Follower(follower) = &mut self.role else {
            return false;
        };
        if !self.state.defer_timeout() {
            return false;
        }
        follower.leader = None;
        self.state.restart_election_timer();
        true
    }
}

impl Leader {
    /// `node` has reported whether it could lead. If it has just transferred its leadership to this
    /// node and cannot lead any more, that counts as its failure.
    pub(crate) fn note_may_lead(&mut self, state: &mut NodeState, node: NodeId, may_lead: bool) {
        let preferred = &mut self.preferred;
        let led = preferred.predecessor.take_if(|led| *led == node).is_some();
        if may_lead {
            preferred.unable_to_lead.remove(&node);
        } else {
            preferred.unable_to_lead.insert(node);
            if led {
                state.note_failure(node);
            }
        }
    }

    /// Transfers the leadership to a voter of higher priority that has been ready for a while.
    /// Called with every heartbeat.
    pub(crate) fn transfer_to_preferred(&mut self, state: &mut NodeState, out: &mut Effects) {
        let successor = self.best_preferred(state);
        self.preferred.caught_up_from = self.preferred.caught_up_from.max(state.committed);
        let since = match self.preferred.successor {
            Some((known, since)) if Some(known) == successor => since,
            Some(_) | None => state.now,
        };
        self.preferred.successor = successor.map(|successor| (successor, since));
        let is_early = state.now.since(since) < READY_TIMEOUTS * state.config.election_timeout;
        let is_busy = state.transfer.is_some() || state.membership().goal().is_some();
        if let Some(successor) = successor
            && !is_early
            && !is_busy
        {
            self.preferred.successor = Some((successor, state.now));
            self.begin_transfer(state, successor, out);
        }
    }

    /// Transfers the leadership to a voter that can serve clients, if this node cannot: its disk is
    /// full, or its state machine has diverged, has a backlog or has stopped responding. Called
    /// with every heartbeat.
    pub(crate) fn transfer_to_able(&mut self, state: &mut NodeState, out: &mut Effects) {
        // Measure the lag only against entries that the state machine has received. Later entries
        // may just be waiting for the disk, which has its own timeout (`has_stalled_disk`).
        state.apply.check_lag(state.now, state.apply.handed);
        let timeouts = if state.has_backlog() {
            1
        } else {
            STALL_TIMEOUTS
        };
        let lag_max = timeouts * state.config.election_timeout;
        let serves = state.apply.lag(state.now) < lag_max && !state.is_unfit_to_lead();
        if serves || state.transfer.is_some() {
            return;
        }
        let voters = state.membership().voters().iter().copied();
        let others = voters.filter(|node| *node != state.id && self.is_ready(state, *node));
        if let Some(successor) = self.best_successor(state, others) {
            self.begin_transfer(state, successor, out);
        }
    }

    /// The best successor of a higher priority than this node's, if one is ready.
    fn best_preferred(&self, state: &NodeState) -> Option<NodeId> {
        let own = state.membership().priority(state.id);
        let voters = state.membership().voters().iter().copied();
        let better =
            |node: &NodeId| state.membership().priority(*node) > own && self.is_ready(state, *node);
        self.best_successor(state, voters.filter(better))
    }

    /// The best successor among these nodes, of those whose acknowledgements count. A node that is
    /// ready is better than others. Among equals the priority decides, and then the length of the
    /// stored log.
    pub(crate) fn best_successor(
        &self,
        state: &NodeState,
        among: impl Iterator<Item = NodeId>,
    ) -> Option<NodeId> {
        let among = among.filter(|node| self.counted_progress(state, *node).is_some());
        among.max_by_key(|node| {
            let matched = self.peers.get(node).map(|progress| progress.matched);
            (
                self.is_ready(state, *node),
                state.membership().priority(*node),
                matched.unwrap_or(LogIndex::ZERO),
                Reverse(*node),
            )
        })
    }

    /// Whether `node` could lead at once: it answers, has caught up, is able to lead, and has not
    /// failed lately.
    pub(crate) fn is_ready(&self, state: &NodeState, node: NodeId) -> bool {
        self.could_take_over(state, node) && !state.has_failed_lately(node)
    }

    /// As [`is_ready`](Self::is_ready), whatever the node's failures.
    pub(crate) fn could_take_over(&self, state: &NodeState, node: NodeId) -> bool {
        self.counted_progress(state, node).is_some_and(|progress| {
            let is_able = !self.preferred.unable_to_lead.contains(&node) && !state.is_down(node);
            state.has_heard(progress)
                && is_able
                && !state.has_diverged(node)
                && progress.matched >= self.preferred.caught_up_from
        })
    }
}
