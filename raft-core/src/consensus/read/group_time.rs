//! A clock that every replica reads alike, for timeouts in the state machine: the group's time,
//! which leaders write into the entries. It is the same on every node, never goes back, and does
//! not depend on any wall clock: each leader counts on from the time in its log.

use std::time::Duration;

use crate::consensus::effect::Effects;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::Leader;
use crate::entry::Payload;
use crate::id::LogIndex;
use crate::time::ClusterTime;

impl Leader {
    /// The group's current time. It continues from the time in the log, by this node's monotonic
    /// clock.
    pub(crate) fn cluster_time(&self, state: &NodeState) -> ClusterTime {
        let now = self.time_at_election.plus(state.now.since(self.elected_at));
        now.max(state.log.last_time())
    }

    /// Ensures that the last entry has at most the age `within`, for reads that return its time. If
    /// it is older, appends a blank entry.
    ///
    /// Returns the index of the entry whose time the reads return; zero if `within` is `None`,
    /// because the reads need no time. Returns `None` during a transfer of leadership, because the
    /// log must not grow then.
    pub(crate) fn ensure_recent_time(
        &mut self,
        state: &mut NodeState,
        within: Option<Duration>,
        out: &mut Effects,
    ) -> Option<LogIndex> {
        let Some(within) = within else {
            return Some(LogIndex::ZERO);
        };
        if state.successor().is_some() {
            return None;
        }
        if let Some(landing) = state.landing() {
            return Some(landing.next()); // The leader appends that entry when it lands.
        }
        if self.cluster_time(state) > state.log.last_time().plus(within) {
            self.append_own(state, Payload::Blank, out);
            Self::end_idle_pause(state);
            self.replicate_to_all(state, out);
        }
        Some(state.log.last().id.index)
    }

    /// Moves the group's time forward to `to`, the time of a backup that is being restored. Entry
    /// times never go back, so they would otherwise stand still until this leader's own clock for
    /// the group reached `to`.
    pub(crate) fn advance_time_to(&mut self, state: &NodeState, to: ClusterTime) {
        let own = self.time_at_election.plus(state.now.since(self.elected_at));
        let behind = to.as_micros().saturating_sub(own.as_micros());
        self.time_at_election = self.time_at_election.plus(Duration::from_micros(behind));
    }
}
