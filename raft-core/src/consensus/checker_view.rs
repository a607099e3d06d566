//! Read-only accessors for the simulator's checkers, which inspect a core after every step. No
//! other code needs them.

use std::sync::Arc;

use super::Raft;
use super::state::Repair;
use super::state::role::Role;
use super::state::timer::Timer;
use crate::id::{ChainLink, Incarnation, LogId, LogIndex, NodeId, Term};
use crate::membership::Membership;
use crate::report::RoleName;
use crate::time::Timestamp;

/// A leader's view of one follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Belief {
    /// The incarnation of the follower, if it has answered.
    pub incarnation: Option<Incarnation>,
    /// The index through which it stores the log, durably.
    pub matched: LogIndex,
    /// The next entry that it will be sent.
    pub next: LogIndex,
    /// The number and the bytes of appends on their way.
    pub in_flight: (usize, usize),
}

/// The few status values that are cheap to read after every step.
#[derive(Clone, Copy, Debug)]
pub struct Brief {
    /// The commit index.
    pub committed: LogIndex,
    /// The current term.
    pub term: Term,
    /// Whether this node is the leader of that term.
    pub is_leader: bool,
    /// The role.
    pub role: RoleName,
    /// The last entry.
    pub last: LogId,
    /// Whether this node is a voter of the membership in force.
    pub is_voter: bool,
    /// Whether this node belongs to the membership in force.
    pub is_member: bool,
    /// Whether the membership in force is a joint one.
    pub is_joint: bool,
    /// Whether the oldest write has waited for the disk for too long.
    pub is_stalled: bool,
    /// Whether leadership is being handed over.
    pub is_transferring: bool,
}

#[doc(hidden)]
impl Raft {
    /// The index through which the log is on this node's disk, as the core believes.
    pub fn durable(&self) -> LogIndex {
        self.state.log.durable()
    }

    /// The size in bytes of the entries that are still in the log although even the oldest usable
    /// snapshot covers them.
    pub fn bytes_behind_snapshot(&self) -> u64 {
        self.state
            .log
            .bytes_between(LogIndex::ZERO, self.state.fallback_end())
    }

    /// The term of an entry that is not purged.
    pub fn term_at(&self, index: LogIndex) -> Option<Term> {
        self.state.log.term_at(index)
    }

    /// The node that this one has voted for in its term.
    pub fn vote(&self) -> Option<NodeId> {
        self.state.hard_state.vote
    }

    /// The entry of the membership in force.
    pub fn membership_at(&self) -> LogId {
        self.state.memberships.current_at()
    }

    /// Whether this node is a voter in the last committed membership, or in any later one.
    pub fn has_any_vote(&self) -> bool {
        let state = &self.state;
        let mut in_force = state.memberships.since(state.committed);
        in_force.any(|membership| state.has_vote_in(membership))
    }

    /// Whether this node, if it has a vote, campaigns when it has heard no leader for long enough.
    pub fn is_free_to_campaign(&self) -> bool {
        self.state.is_free_to_campaign()
    }

    /// This leader's view of `peer`. `None` if this node does not lead, or does not track that
    /// peer.
    pub fn belief(&self, peer: NodeId) -> Option<Belief> {
        let progress = self.role.as_leader()?.peers.get(&peer)?;
        Some(Belief {
            incarnation: progress.incarnation,
            matched: progress.matched,
            next: progress.next,
            in_flight: progress.in_flight(),
        })
    }

    /// The bytes of a leader's proposals that are not applied yet.
    pub fn unapplied(&self) -> usize {
        self.unapplied_bytes()
    }

    /// Whether a leader would answer reads by its lease if the time were `now`.
    pub fn has_lease_at(&self, now: Timestamp) -> bool {
        self.read_limits().0.is_some_and(|end| now < end)
    }

    /// The time at which this node stops waiting for a leader.
    pub fn election_deadline(&self) -> Option<Timestamp> {
        self.state.timers.deadline(Timer::Election)
    }

    /// Whether this node's stores were rebuilt after corruption, and it is still fetching the lost
    /// data.
    pub fn is_repairing(&self) -> bool {
        let repair = self.state.repair.as_deref();
        repair.and_then(Repair::in_progress).is_some()
    }

    /// Whether this node's stores were rebuilt or were empty, and its current incarnation has not
    /// been a voter since.
    pub fn remembers_damage(&self) -> bool {
        self.state.repair.is_some()
    }

    /// Whether this node's host is drained, so that it lets other voters campaign first.
    pub fn is_drained(&self) -> bool {
        let hosting = self.state.hosting.as_ref();
        hosting.is_some_and(|hosting| hosting.is_draining)
    }

    /// Whether the host has said that the member cannot be reached.
    pub fn is_down(&self, peer: NodeId) -> bool {
        self.state.is_down(peer)
    }

    /// Identity and checksum of an entry that is not purged.
    pub fn link_at(&self, index: LogIndex) -> Option<ChainLink> {
        self.state.log.link_at(index)
    }

    /// The index through which the log is purged.
    pub fn purged(&self) -> LogIndex {
        self.state.log.base().id.index
    }

    /// The last entry.
    pub fn last_index(&self) -> LogIndex {
        self.state.log.last().id.index
    }

    /// The membership in force.
    pub fn membership(&self) -> Arc<Membership> {
        Arc::clone(self.state.membership())
    }

    /// The values that a checker compares before and after every step.
    pub fn status_brief(&self) -> Brief {
        Brief {
            committed: self.state.committed,
            term: self.state.term(),
            is_leader: matches!(self.role, Role::Leader(_)),
            role: self.role.name(),
            last: self.state.log.last().id,
            is_voter: self.state.membership().is_voter(self.state.id),
            is_member: self.state.membership().contains(self.state.id),
            is_joint: self.state.membership().is_joint(),
            is_stalled: self.state.has_stalled_disk(),
            is_transferring: self.state.successor().is_some(),
        }
    }
}
