//! Keeps hosts that are short of CPU time from multiplying their own work (rule 200).
//!
//! Every timeout mistakes a late answer for a lost one: a leader repeats its heartbeat and steps
//! down, a follower campaigns, and the link between two hosts ends, which wakes all their idle
//! groups. Each of these adds to the queues that have made the answer late. So while the heartbeats
//! of a link are delayed, the host extends its timeouts by an *allowance*, and starts fewer
//! elections and catch-ups.

use std::time::Duration;

use super::driver::Driver;
use super::neighbor::Neighbor;
use super::slots::Hosted;
use super::state::Groups;
use crate::host::status::LinkState;

/// No timeout grows by more than this many election timeouts.
const ALLOWANCE_TIMEOUTS_MAX: u32 = 10;
/// A link waits this many election timeouts longer while this host has a backlog of input, because
/// the link's heartbeat may be in the inbox.
const BACKLOG_TIMEOUTS: u32 = 4;
/// The delay is measured a round trip late, and may have grown by this factor since.
const DELAY_GROWTH: u32 = 4;

impl<D: Driver> Groups<D> {
    /// Sets each link's allowance, before the links are checked for timeouts. `received` is the
    /// number of group messages in this iteration of the event loop; a large number suggests a
    /// backlog.
    pub(super) fn extend_link_timeouts(&mut self, received: usize) {
        let timeout = self.settings.config.election_timeout;
        let for_backlog = match 2 * received >= self.settings.slice {
            true => BACKLOG_TIMEOUTS * timeout,
            false => Duration::ZERO,
        };
        for neighbor in self.neighbors.values_mut() {
            // A link has no measured delay before it is up. Give it the largest allowance while the
            // other host is heard, or it would never come up if its first round trip is too slow.
            let is_heard = neighbor
                .last_heard
                .is_some_and(|at| self.now.since(at) < timeout);
            let allowance = match is_heard && !neighbor.link.is_up() {
                true => ALLOWANCE_TIMEOUTS_MAX * timeout,
                false => allowance(neighbor, timeout).max(for_backlog),
            };
            neighbor.link.allow_for_overload(allowance);
        }
    }

    /// With each regular heartbeat: adapts the number of elections and catch-ups that may be under
    /// way.
    pub(super) fn adapt_to_load(&mut self) {
        let timeout = self.settings.config.election_timeout;
        let is_delayed = |neighbor: &Neighbor| !allowance(neighbor, timeout).is_zero();
        let was_overloaded = self.is_overloaded;
        self.is_overloaded = self.neighbors.values().any(is_delayed);
        if self.is_overloaded && !was_overloaded && !self.pacing.rounds.is_throttled() {
            tracing::info!(
                "messages queue up between hosts, so elections and catch-ups slow down: check the hosts' CPU load"
            );
        }
        self.pacing.campaigns.note_load(self.is_overloaded);
        self.pacing.rounds.note_load(self.is_overloaded);
    }

    /// Before a replica's timers take effect: tells it how much longer its members may take.
    #[inline]
    pub(super) fn tell_overload(&self, hosted: &mut Hosted<D::Workers>) {
        if self.is_overloaded || hosted.pace.has_allowance {
            self.set_allowance(hosted);
        }
    }

    #[cold]
    fn set_allowance(&self, hosted: &mut Hosted<D::Workers>) {
        let timeout = self.settings.config.election_timeout;
        let peers = hosted
            .peer_states
            .iter()
            .filter_map(|peer_state| self.neighbors.get(&peer_state.peer));
        // No allowance if a member is a lone node, because that campaigns unless it gets heartbeats
        // at the usual rate.
        let has_lone_peer = peers.clone().any(|peer| peer.state() == LinkState::Lone);
        let longest = peers.map(|peer| allowance(peer, timeout)).max();
        let allowance = longest.filter(|_| !has_lone_peer).unwrap_or_default();
        hosted.pace.has_allowance = !allowance.is_zero();
        hosted.replica.raft_mut().allow_for_overload(allowance);
    }
}

/// The extra time that an answer from `neighbor` may take. Zero unless the measured delay puts the
/// usual timeouts at risk.
fn allowance(neighbor: &Neighbor, timeout: Duration) -> Duration {
    match neighbor.link.is_up() && neighbor.meter.is_delayed(timeout) {
        true => neighbor
            .meter
            .delay(timeout)
            .saturating_mul(DELAY_GROWTH)
            .min(ALLOWANCE_TIMEOUTS_MAX * timeout),
        false => Duration::ZERO,
    }
}
