//! Lets an idle group on a [`Host`](crate::host::Host) do without heartbeats and timers of its own.
//! This file has the inputs and queries that the host uses for that.
//!
//! A host watches the other hosts once for all its groups, and tells each core its [`Contact`] with
//! each member. It also decides when an election timeout takes effect, so that not all groups
//! campaign at once.
//!
//! Safety depends on none of this (rule 195). These inputs produce no `Effect`: they only move
//! timers, withhold messages, and make a follower reject votes for longer. Commits, read
//! confirmations and leases count only the group's own messages.

pub(crate) mod history;
mod relay;

use std::sync::Arc;
use std::time::Duration;

use super::Raft;
use super::state::progress::{Progress, Replication};
use super::state::role::Role;
use super::state::timer::Timer;
use super::state::{Hosting, quorum};
use crate::config::Config;
use crate::id::{FoundingId, LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::time::Timestamp;

/// How a core knows that a member is alive.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Contact {
    /// The group exchanges its own heartbeats, as it does outside a host.
    Plain,
    /// The core *delegates* this to the host, which exchanges heartbeats with the member's host.
    /// The member counts as heard until the host says otherwise. This holds only between a leader
    /// and its follower, and ends with the role.
    Delegated,
    /// The member cannot be reached. A leader sends it nothing.
    Down,
}

/// The host's side of a core. Only for the host and the simulator.
#[doc(hidden)]
impl Raft {
    /// Sets how this core knows that `peer` is alive. The first call marks the core as hosted.
    pub fn set_contact(&mut self, now: Timestamp, peer: NodeId, contact: Contact) {
        self.note_time(now);

        let is_delegated = contact == Contact::Delegated;
        let down = &mut self.hosting().down;
        down.retain(|node| *node != peer);
        down.extend((contact == Contact::Down).then_some(peer));

        let state = &mut self.state;
        match &mut self.role {
            Role::Leader(leader) => {
                leader.delegated.retain(|node| *node != peer);
                if let Some(progress) = leader.peers.get_mut(&peer) {
                    // The member may have restarted, or lost its disk. Only its reply to an
                    // ordinary heartbeat shows that, so force one.
                    progress.informed = None;
                    match contact {
                        Contact::Plain => state.timers.bring_forward(Timer::Heartbeat, state.now),
                        Contact::Delegated => leader.delegated.push(peer),
                        Contact::Down => progress.lose_connection(),
                    }
                }
            }
            Role::Follower(follower) if follower.leader == Some(peer) => {
                if contact == Contact::Down {
                    follower.last_contact = None;
                }
                match is_delegated {
                    true => follower.is_delegated = true,
                    false => self.end_delegation(),
                }
            }
            // The member is not this node's leader.
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }

        self.note_time(now);
        self.settle_hosted();
    }

    /// Whether the contact with the member is [`Contact::Delegated`].
    pub fn is_delegated(&self, peer: NodeId) -> bool {
        match &self.role {
            Role::Leader(leader) => leader.delegated.contains(&peer),
            Role::Follower(follower) => follower.is_delegated && follower.leader == Some(peer),
            Role::PreCandidate(_) | Role::Candidate(_) => false,
        }
    }

    /// Moves the next election timeout, if this node waits for a leader. `None` suspends it until
    /// the next such call, or until the node hears a leader or votes.
    pub fn set_election_deadline(&mut self, deadline: Option<Timestamp>) {
        match deadline.filter(|_| self.waits_for_leader()) {
            Some(deadline) => self.state.timers.set(Timer::Election, deadline),
            None => self.state.timers.stop(Timer::Election),
        }
    }

    /// How much longer a leader currently waits for replies, because of overload.
    pub fn overload_allowance(&self) -> Duration {
        self.state.overload_allowance()
    }

    /// Whether the host has [suspended](Self::set_election_deadline) the election timeout.
    pub fn is_election_held(&self) -> bool {
        self.waits_for_leader() && self.election_deadline().is_none()
    }

    /// The last committed entry, if this node knows that `node` is not a member as of that entry or
    /// any later one.
    pub fn absent_as_of(&self, node: NodeId) -> Option<LogId> {
        self.state.removal_of(node)?;
        self.state.log.id_at(self.state.committed)
    }
}

impl Raft {
    /// Advances the time. Delegated members count as heard now.
    #[inline]
    pub(crate) fn note_time(&mut self, now: Timestamp) {
        self.state.now = self.state.now.max(now);
        if self.state.hosting.is_some() {
            self.hear_delegated();
        }
    }

    fn hear_delegated(&mut self) {
        let now = self.state.now;
        match &mut self.role {
            Role::Leader(leader) => {
                let peers = &mut leader.peers;
                leader.delegated.retain(|peer| {
                    let progress = peers.get_mut(peer);
                    progress
                        .map(|progress| progress.last_contact = now)
                        .is_some()
                });
            }
            Role::Follower(follower) if follower.is_delegated => follower.last_contact = Some(now),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
    }

    /// Ends a follower's delegation, so that it expects the group's own heartbeats again and
    /// restarts its election timer.
    pub(super) fn end_delegation(&mut self) {
        if let Role::Follower(follower) = &mut self.role
            && std::mem::take(&mut follower.is_delegated)
        {
            self.state.restart_election_timer();
        }
    }

    /// Called after each step and each input from the host. Stops the timers that an idle group
    /// does not need, restarts those that are needed again, and evicts unneeded entries from
    /// memory.
    #[inline]
    pub(super) fn settle_hosted(&mut self) {
        if self.state.hosting.is_some() {
            self.settle_timers_and_cache();
        }
    }

    fn settle_timers_and_cache(&mut self) {
        let state = &mut self.state;
        let mut unneeded = if state.apply.is_halted() {
            state.committed
        } else {
            state.apply.handed
        };
        match &self.role {
            Role::Leader(leader) => {
                if leader.is_idle(state) {
                    state.timers.stop(Timer::Heartbeat);
                } else if state.timers.deadline(Timer::Heartbeat).is_none() {
                    let next = state.now + state.config.heartbeat_interval;
                    state.timers.set(Timer::Heartbeat, next);
                }
                let reached = leader
                    .peers
                    .iter()
                    .filter(|(peer, _)| !state.is_down(**peer));
                unneeded =
                    reached.fold(unneeded, |index, (_, progress)| index.min(progress.matched));
            }
            Role::Follower(follower) if follower.is_delegated => state.timers.stop(Timer::Election),
            Role::Follower(_) | Role::PreCandidate(_) | Role::Candidate(_) => {}
        }
        // Evict early: a received entry pins a whole transport buffer, which it shares with the
        // entries of other groups.
        state.log.evict_through(unneeded);
    }

    fn waits_for_leader(&self) -> bool {
        match &self.role {
            Role::Leader(_) => false,
            Role::Follower(follower) => !follower.is_delegated,
            Role::PreCandidate(_) | Role::Candidate(_) => true,
        }
    }

    fn hosting(&mut self) -> &mut Hosting {
        self.state.hosting.get_or_insert_default()
    }

    /// Tells the core whether the host's disk is stalled, and whether the host is being drained.
    /// The first call marks the core as hosted.
    pub(crate) fn set_host_state(&mut self, is_disk_stalled: bool, is_draining: bool) {
        let hosting = self.hosting();
        (hosting.is_disk_stalled, hosting.is_draining) = (is_disk_stalled, is_draining);
        self.settle_hosted();
    }

    /// The disk has finished an fsync at the time `at`. That shows only that it works, and makes no
    /// write durable.
    #[inline]
    pub(crate) fn note_fsync(&mut self, at: Timestamp) {
        self.state.persisted_at.0 = self.state.persisted_at.0.max(at);
    }

    /// Sets the extra time for which a leader waits for replies before it steps down. Half of it is
    /// added to the heartbeat interval.
    pub(crate) fn allow_for_overload(&mut self, allowance: Duration) {
        self.hosting().allowance = allowance;
    }

    /// The host shuts down, so this node wins no further election.
    pub(crate) fn stop_campaigning(&mut self) {
        self.hosting().is_stopping = true;
    }

    /// Replaces this core's copy of the settings with the host's equal ones, to save memory.
    pub(crate) fn share_config(&mut self, config: &Arc<Config>) {
        debug_assert_eq!(self.state.config, *config);
        self.state.config = Arc::clone(config);
    }

    /// Takes over the host's inputs, the snapshot state and the initial state from `former`, a core
    /// that has stored nothing and that this one replaces.
    pub(crate) fn keep_hosting(&mut self, former: Self) {
        self.state.hosting = former.state.hosting;
        self.state.compaction = former.state.compaction;
        self.state.first_state = former.state.first_state;
    }

    /// Limits the unapplied proposals to this many bytes. The group's own limit still applies.
    pub(crate) fn set_unapplied_share(&mut self, bytes_max: usize) {
        self.hosting().unapplied_bytes_max = Some(bytes_max);
    }

    /// Frees the memory that an idle core does not need. Returns whether it is idle.
    pub(crate) fn shrink(&mut self) -> bool {
        let state = &mut self.state;
        if state.apply.applied < state.log.last().id.index {
            return false;
        }
        state.pending.shrink();
        state.log.shrink();
        state.apply.outstanding.shrink();
        state.forget_placed();
        state.forwards.placed.0.shrink();
        // No truncation brings back a membership from before the committed one.
        state.memberships.forget_before(state.committed);
        if let Role::Leader(leader) = &mut self.role {
            leader.unapplied.shrink();
            leader.forget_append_times(state);
            leader.peers.values_mut().for_each(Progress::shrink);
        }
        true
    }

    /// Removes all entries from memory that are on disk.
    pub(crate) fn clear_cache(&mut self) {
        self.state.log.evict_through(LogIndex::new(u64::MAX));
    }

    /// The size of the newest snapshot and of the entries that were applied since, in bytes.
    pub(crate) fn size_bytes(&self) -> u64 {
        let snapshot_bytes = self.state.compaction.snapshot_bytes;
        snapshot_bytes.saturating_add(self.state.apply.bytes_since_snapshot)
    }

    /// The size of all entries in the log, in bytes.
    pub(crate) fn log_bytes(&self) -> u64 {
        self.state.log.bytes()
    }

    /// Makes the snapshot timer fire at once, to take a snapshot and purge all entries that no
    /// running follower lacks.
    pub(crate) fn compact(&mut self) {
        self.hosting().purge_wanted = self.state.apply.applied;
        (self.state.timers).bring_forward(Timer::Snapshot, self.state.now);
    }

    /// The membership in force, with its entry.
    pub(crate) fn membership_in_force(&self) -> (LogId, &Membership) {
        (
            self.state.memberships.current_at(),
            self.state.membership().as_ref(),
        )
    }

    /// The bootstrap ID of this node's data.
    pub(crate) fn founding(&self) -> Option<FoundingId> {
        self.state.founding()
    }

    /// Whether this node has only an initial membership, in which it votes.
    pub(crate) fn bootstraps(&self) -> bool {
        let state = &self.state;
        state.is_founding() && state.founding().is_none() && state.membership().is_voter(state.id)
    }

    /// Whether the voters that are not down are a quorum, or no voter is known.
    pub(crate) fn reaches_quorum(&self) -> bool {
        let is_up = |voter| !self.state.is_down(voter);
        quorum::agreed(self.state.membership(), is_up).unwrap_or(true)
    }

    /// Whether this node has learnt of its removal, and so campaigns only rarely.
    pub fn is_removed(&self) -> bool {
        self.state.removed.is_some()
    }

    /// Whether a leadership transfer is in progress, at any stage.
    pub(crate) fn hands_over(&self) -> bool {
        self.state.transfer.is_some()
    }

    /// Whether a write waits for the disk.
    pub(crate) fn is_writing(&self) -> bool {
        self.state.pending.waiting_since().is_some()
    }

    /// The size of the entries in memory, in bytes.
    pub(crate) fn cached_bytes(&self) -> usize {
        self.state.log.cached_bytes()
    }

    /// On a leader: the voters that could take over now, each with whether it has failed lately.
    pub(crate) fn successors(&self) -> impl Iterator<Item = (NodeId, bool)> {
        let (state, voters) = (&self.state, self.state.membership().voters());
        voters.iter().filter_map(move |voter| {
            let leader = self.role.as_leader()?;
            let is_able = leader.could_take_over(state, *voter);
            is_able.then(|| (*voter, !leader.is_ready(state, *voter)))
        })
    }

    /// On a leader: the size of the entries on their way to `peer`, in bytes.
    pub(crate) fn bytes_in_flight(&self, peer: NodeId) -> usize {
        let progress = self
            .role
            .as_leader()
            .and_then(|leader| leader.peers.get(&peer));
        progress.map_or(0, |progress| progress.in_flight().1)
    }

    /// On a leader: the members that do not answer, have lacked an entry for long, or are catching
    /// up from the disk or by a snapshot.
    pub(crate) fn members_behind(&self) -> impl Iterator<Item = NodeId> {
        let state = &self.state;
        let leader = self.role.as_leader();
        let keeps_up = move |progress: &Progress| {
            let has_all = progress.next > state.log.last().id.index;
            matches!(progress.state, Replication::Replicate(_))
                && state.has_heard(progress)
                && (has_all || state.log.is_cached(progress.next))
                && leader.is_some_and(|leader| !leader.is_behind(state, progress))
        };
        let peers = leader.into_iter().flat_map(|leader| leader.peers.iter());
        let members = peers.filter(|(_, progress)| progress.removed_at.is_none());
        members
            .filter(move |(peer, progress)| state.is_down(**peer) || !keeps_up(progress))
            .map(|(peer, _)| *peer)
    }
}
