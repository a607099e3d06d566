//! Keeps one busy group from using up the host's memory, bandwidth or disk. It tracks the totals
//! over all replicas, and gives each replica a share of the host's limits.
//!
//! A total is updated whenever a replica has had input, so reading it never visits the replicas.
//! *Turn*, *neighbor* and *link* are defined in `groups/mod.rs`.

use std::time::Duration;

use super::driver::Driver;
use super::neighbor::{Neighbor, Throttle};
use super::slots::{Counted, Hosted, PeerState};
use super::state::Groups;
use crate::host::limits::HostLimits;
use crate::host::status::GroupState;
use crate::id::NodeId;
use crate::replica::output::Output;
use crate::report::RoleName;
use crate::time::Timestamp;

impl<D: Driver> Groups<D> {
    /// Tells a replica how many bytes of unapplied proposals it may hold.
    pub(super) fn share_unapplied(&mut self, hosted: &mut Hosted<D::Workers>) {
        let bytes_max = self.settings.limits.unapplied_bytes_max;
        let share = (self.sums.unapplied).share(hosted.counted.unapplied_bytes, bytes_max);
        hosted.replica.raft_mut().set_unapplied_share(share);
        hosted.replica.share_links(self.sums.unapplied.users);
    }

    /// Updates the total of unapplied proposals without waiting for the end of the turn, because
    /// the next replica's share depends on it.
    pub(super) fn count_unapplied(&mut self, hosted: &mut Hosted<D::Workers>) {
        let bytes = hosted.replica.unapplied_bytes();
        let former = std::mem::replace(&mut hosted.counted.unapplied_bytes, bytes);
        self.sums.unapplied.change(former, bytes);
    }

    /// At the end of a turn: updates the host's totals for this replica, and clears its cache of
    /// entries if that exceeds its share.
    pub(super) fn count(&mut self, hosted: &mut Hosted<D::Workers>) {
        let bytes_max = self.settings.limits.cached_bytes_max;
        let share = (self.sums.cached).share(hosted.counted.cached_bytes, bytes_max);
        if hosted.replica.raft().cached_bytes() > share {
            hosted.replica.raft_mut().clear_cache();
        }

        let leadership = hosted.replica.raft().leadership();
        let judged = self.judge(hosted, leadership.leader);

        let raft = hosted.replica.raft();
        let own = &hosted.replica.counters;
        let counted = Counted {
            leader: leadership.leader,
            unapplied_bytes: hosted.replica.unapplied_bytes(),
            cached_bytes: raft.cached_bytes(),
            log_bytes: raft.log_bytes(),
            is_writing: raft.is_writing(),
            hands_over: raft.hands_over(),
            is_behind: raft.members_behind().next().is_some(),
            judged,
            counters: [
                own.proposals_accepted,
                own.proposals_refused,
                own.entries_applied,
                own.leader_changes,
                own.snapshots_failed,
            ],
        };

        for peer_state in &mut hosted.peer_states {
            let bytes = raft.bytes_in_flight(peer_state.peer);
            let former = std::mem::replace(&mut peer_state.in_flight_bytes, bytes);
            if former != bytes {
                let sum = &mut self.neighbor(peer_state.peer).in_flight_bytes;
                *sum = *sum - former + bytes;
            }
        }

        let state = match (leadership.role, leadership.leader) {
            (RoleName::Leader, _) => GroupState::Leader,
            (_, Some(_)) => GroupState::Follower,
            (_, None) => GroupState::Leaderless,
        };
        if counted.leader != hosted.counted.leader {
            self.slots.set_state(hosted.key, state);
        }
        self.recount(hosted, counted);
    }

    /// Replaces a replica's contribution to the host's totals with `now`.
    pub(super) fn recount(&mut self, hosted: &mut Hosted<D::Workers>, now: Counted) {
        let former = std::mem::replace(&mut hosted.counted, now);
        let change =
            |sum: &mut usize, was: bool, is: bool| *sum = *sum - usize::from(was) + usize::from(is);

        if self.sums.writing == 0 {
            self.disk.progressed = self.now;
        }

        (self.sums.unapplied).change(former.unapplied_bytes, now.unapplied_bytes);
        self.sums
            .cached
            .change(former.cached_bytes, now.cached_bytes);
        self.sums.log_bytes = self.sums.log_bytes - former.log_bytes + now.log_bytes;
        change(&mut self.sums.writing, former.is_writing, now.is_writing);
        change(
            &mut self.sums.handing_over,
            former.hands_over,
            now.hands_over,
        );

        if hosted.is_internal {
            if former.judged != now.judged || former.leader != now.leader {
                self.note_change(None);
            }
            return;
        }

        change(
            &mut self.slots.counts.behind,
            former.is_behind,
            now.is_behind,
        );
        if former.judged != now.judged {
            self.note_change(Some(hosted.group));
            self.verdicts
                .replace(hosted.group, former.judged, now.judged);
        }

        if former.leader != now.leader {
            self.note_change(Some(hosted.group));
            if let Some(leader) = former.leader
                && let Some(count) = self.leaders.get_mut(&leader)
            {
                *count -= 1;
                self.leaders.retain(|_, count| *count > 0);
            }
            if let Some(leader) = now.leader {
                *self.leaders.entry(leader).or_default() += 1;
            }
        }

        let totals = &mut self.counters;
        let totals = [
            &mut totals.proposals_accepted,
            &mut totals.proposals_refused,
            &mut totals.entries_applied,
            &mut totals.leader_changes,
            &mut totals.snapshots_failed,
        ];
        for ((total, former), now) in totals.into_iter().zip(former.counters).zip(now.counters) {
            *total += now.saturating_sub(former);
        }
    }

    /// Starts a log read or a snapshot transfer that lets `peer` catch up, or holds it back until
    /// fewer are running.
    pub(super) fn throttle(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        peer: NodeId,
        output: Output,
    ) {
        let is_fetch = matches!(output, Output::Fetch(_));
        if let Some(neighbor) = self.neighbors.get_mut(&peer)
            && (!neighbor.has_room(is_fetch, &self.settings.limits)
                || !neighbor.throttle(is_fetch).held.is_empty())
        {
            return neighbor
                .throttle(is_fetch)
                .held
                .push_back((hosted.key, output));
        }
        self.begin_catch_up(hosted, peer, output);
    }

    fn begin_catch_up(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        peer: NodeId,
        mut output: Output,
    ) {
        // A snapshot transfer may have been held back, or have waited for a full snapshot to be
        // taken. Drop it if this replica no longer leads in the transfer's term, because the newest
        // snapshot may then be of a later term.
        if let Some(delivery) = output.delivery_mut()
            && !hosted.replica.raft().leadership().leads_in(delivery.term)
        {
            return;
        }
        self.set_under_way(hosted, peer, matches!(output, Output::Fetch(_)), true);
        if let Some(delivery) = output.delivery_mut()
            && let Some(neighbor) = self
                .neighbors
                .get(&peer)
                .filter(|neighbor| neighbor.link.is_up())
        {
            delivery.to.clone_from(&neighbor.peer);
        }
        (self.driver).perform(&mut hosted.workers, &hosted.replica, output);
    }

    pub(super) fn fetch_ended(&mut self, hosted: &mut Hosted<D::Workers>, peer: NodeId) {
        self.set_under_way(hosted, peer, true, false);
    }

    pub(super) fn snapshot_ended(&mut self, hosted: &mut Hosted<D::Workers>, peer: NodeId) {
        self.set_under_way(hosted, peer, false, false);
    }

    fn set_under_way(
        &mut self,
        hosted: &mut Hosted<D::Workers>,
        peer: NodeId,
        is_fetch: bool,
        is: bool,
    ) {
        if let Some(peer_state) = hosted.peer_state(peer) {
            let was = std::mem::replace(peer_state.under_way(is_fetch), is);
            let count = &mut self.neighbor(peer).throttle(is_fetch).under_way;
            *count = *count - usize::from(was) + usize::from(is);
        }
    }

    /// A neighbor with held-back catch-up work that may start now, and whether that work is a log
    /// read (`true`) or a snapshot transfer.
    pub(super) fn next_catch_up(&self) -> Option<(NodeId, bool)> {
        let limits = &self.settings.limits;
        self.neighbors.iter().find_map(|(peer, neighbor)| {
            let fetches = !neighbor.fetches.held.is_empty() && neighbor.has_room(true, limits);
            let sends = !neighbor.snapshots.held.is_empty() && neighbor.has_room(false, limits);
            (fetches || sends).then_some((*peer, fetches))
        })
    }

    /// Starts the held-back catch-up work that the limits allow, at most `Settings::slice` items.
    pub(super) fn continue_catch_ups(&mut self) {
        for _ in 0..self.settings.slice {
            let Some((peer, is_fetch)) = self.next_catch_up() else {
                return;
            };
            if let Some((key, output)) = self.neighbor(peer).throttle(is_fetch).held.pop_front() {
                self.visit(key, |groups, hosted| {
                    groups.begin_catch_up(hosted, peer, output);
                });
            }
        }
    }

    /// Records that the log has finished an fsync, which shows that the disk works. One group
    /// commit may need several.
    pub(in crate::host) fn on_fsync(&mut self) {
        (self.disk.progressed, self.disk.fsynced) = (self.now, self.now);
    }

    pub(super) fn on_committed(&mut self, took: Duration) {
        self.counters.commits += 1;
        self.latencies.lock().log_sync.record(took, 1);
        self.disk.progressed = self.now;
        if std::mem::take(&mut self.disk.is_stalled) {
            tracing::info!(?took, "the disk works again");
            self.announce();
        }
    }

    /// The time at which the disk counts as stalled unless a waiting write progresses. A stall
    /// affects the host's idle groups too: none of them is led from this host meanwhile.
    pub(super) fn stall_deadline(&self) -> Option<Timestamp> {
        let waits = self.sums.writing > 0 && !self.disk.is_stalled;
        waits.then(|| self.disk.progressed + self.settings.config.stall_timeout())
    }

    pub(super) fn watch_disk(&mut self) {
        if self.stall_deadline().is_some_and(|due| due <= self.now) {
            let waits = self.now.since(self.disk.progressed);
            tracing::warn!(
                ?waits,
                "the disk has stalled: this host leads no group until it works again"
            );
            self.disk.is_stalled = true;
            self.announce();
        }
        self.judge_disk();
    }

    pub(super) fn on_disk_space(&mut self, is_full: bool, free: u64) {
        match is_full {
            true => tracing::warn!(
                free_mib = free >> 20,
                "the disk is nearly full: free some space. Writes fail when no quorum has more than disk_reserve"
            ),
            false => tracing::info!(free_mib = free >> 20, "the disk has room again"),
        }
        (self.disk.is_full, self.disk.free) = (is_full, free);
        self.space.doublings = 0;
        self.announce();
    }
}

impl Neighbor {
    fn throttle(&mut self, is_fetch: bool) -> &mut Throttle {
        match is_fetch {
            true => &mut self.fetches,
            false => &mut self.snapshots,
        }
    }

    /// Whether a further log read (`is_fetch`) or snapshot transfer may start for this neighbor.
    /// One read is always allowed, because busy groups may keep the in-flight bytes above the
    /// limit.
    fn has_room(&self, is_fetch: bool, limits: &HostLimits) -> bool {
        match is_fetch {
            true if self.in_flight_bytes >= limits.in_flight_bytes_max => {
                self.fetches.under_way == 0
            }
            true => self.fetches.under_way < limits.catch_ups_max,
            false => self.snapshots.under_way < limits.catch_ups_max,
        }
    }
}

impl PeerState {
    fn under_way(&mut self, is_fetch: bool) -> &mut bool {
        match is_fetch {
            true => &mut self.is_fetching,
            false => &mut self.sends_snapshot,
        }
    }
}
