//! Applies new settings to a running node.
//!
//! Most functions read the current settings in every step, so nothing else has to be done for them.
//! This file adjusts what an earlier step has derived from the former settings: running timers, and
//! the entries in memory. Requests that are in progress keep their deadlines.

use std::time::Duration;

use super::Raft;
use super::effect::Effects;
use super::state::NodeState;
use super::state::role::Role;
use super::state::timer::Timer;
use crate::config::Config;

impl Raft {
    /// Replaces the settings.
    ///
    /// # Panics
    /// If a changed setting needs a restart: a lease of another member may rely on it
    /// (thesis §6.4.1).
    pub(super) fn on_config_changed(&mut self, config: Config, out: &mut Effects) {
        let changes = self.state.config.changes_to(&config);
        let fixed = changes.iter().find(|change| change.needs_restart);
        assert!(fixed.is_none(), "{fixed:?} needs a restart");

        let former = std::mem::replace(&mut self.state.config, config.into());
        let state = &mut self.state;
        if former.election_timeout != state.config.election_timeout {
            match &mut self.role {
                // The followers' last replies were paced by the old heartbeat interval. So suspend
                // the quorum check until they have had time to reply at the new one.
                Role::Leader(leader) => {
                    leader.grace_until = state.now + state.config.election_timeout;
                }
                // Restart the timer as if a leader had just been heard. Then a shorter timeout does
                // not trigger an immediate election, and a longer heartbeat interval does not
                // trigger one before the leader's next heartbeat.
                Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {
                    state.restart_election_timer();
                }
            }
        }

        if let Role::Leader(_) = self.role {
            let next = state.now + state.config.heartbeat_interval;
            state.timers.bring_forward(Timer::Heartbeat, next);
        }

        state
            .log
            .set_cached_bytes_max(state.config.cached_bytes_max);
        state.move_snapshot_timer(former.snapshot_interval);
        state.consider_snapshot(out);
    }
}

impl NodeState {
    /// Moves the snapshot timer from the `former` interval to the current one. The time that has
    /// already elapsed still counts.
    fn move_snapshot_timer(&mut self, former: Option<Duration>) {
        if former == self.config.snapshot_interval {
            return;
        }
        let due = self.timers.deadline(Timer::Snapshot);
        self.timers.stop(Timer::Snapshot);
        if let (Some(due), Some(former), Some(interval)) =
            (due, former, self.config.snapshot_interval)
        {
            self.timers
                .set(Timer::Snapshot, due.before(former) + interval);
        }
    }
}
