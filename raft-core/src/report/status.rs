//! The protocol's part of a node's status.

use std::sync::Arc;
use std::time::Duration;

use super::leadership::Leadership;
use super::reasons::Obstacle;
use crate::hard_state::HardState;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::{Incarnation, LogId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::time::ClusterTime;

/// The protocol's state on one node at one moment.
#[derive(Clone, Debug)]
pub struct RaftStatus {
    /// The node.
    pub id: NodeId,
    /// Role, term and leader.
    pub leadership: Leadership,
    /// Term and vote.
    pub hard_state: HardState,
    /// The last entry of the log.
    pub last: LogId,
    /// The group's time. On a leader this is the current time, on others that of the last entry.
    pub time: ClusterTime,
    /// The index through which the log is on this node's disk.
    pub durable: LogIndex,
    /// The time for which the oldest write has been waiting for the disk; zero if none waits. A
    /// leader steps down after
    /// [`Config::disk_stall_timeout`](crate::config::Config::disk_stall_timeout).
    pub disk_waits: Duration,
    /// How long the oldest committed entry that is not applied yet has been waiting, as of the last
    /// heartbeat. Zero if the state machine keeps up. A leader that is behind transfers its
    /// leadership to a voter that keeps up.
    pub apply_lag: Duration,
    /// Whether the disk is nearly full. A leader rejects commands while no quorum has room.
    pub disk_is_full: bool,
    /// The index through which everything is known to be committed.
    pub committed: LogIndex,
    /// The index through which everything is committed, as far as this node has heard. It is
    /// greater than [`Self::committed`] while the node lacks some of these entries.
    pub heard_commit: LogIndex,
    /// The index through which the state machine has applied the log.
    pub applied: LogIndex,
    /// The index through which the log is purged.
    pub purged: LogIndex,
    /// The last entry of the newest snapshot.
    pub snapshot: Option<LogId>,
    /// The incarnation of the node.
    pub incarnation: Incarnation,
    /// Set if the group records a different incarnation of this node as the voter, and names that
    /// one. This node then does not vote until a repair or an operator has replaced that voter.
    pub superseded_by: Option<Incarnation>,
    /// Set while the node is being repaired: its stores were corrupt and have been rebuilt, and the
    /// group does not count this incarnation yet. The node abstains, gets the lost data from the
    /// leader, and becomes a voter again without an operator.
    pub rebuilding: Option<FormerIncarnations>,
    /// The reason why the group has no leader, as far as this node could tell when it last
    /// campaigned.
    pub obstacle: Option<Obstacle>,
    /// The latest version of the commands in the log, including its purged part. Every member has
    /// to know it.
    pub command_version: u16,
    /// The membership in force.
    pub membership: Arc<Membership>,
    /// The entry with that membership.
    pub membership_at: LogId,
    /// The number of invalid messages that were dropped.
    pub dropped: u64,
    /// The number of waiting read barriers.
    pub reads_waiting: usize,
    /// The size of the entries in memory, in bytes.
    pub cached_bytes: usize,
    /// On a leader: the size of proposals that are not applied yet, in bytes.
    pub unapplied_bytes: usize,
    /// On a leader: every follower and learner.
    pub peers: Vec<PeerStatus>,
}

/// A follower, as its leader sees it.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    /// The node.
    pub id: NodeId,
    /// `probe`, `replicate` or `snapshot`.
    pub state: &'static str,
    /// The index through which its log equals the leader's, durably.
    pub matched: LogIndex,
    /// The next entry that it will be sent.
    pub next: LogIndex,
    /// The number of appends on their way to it.
    pub in_flight_messages: usize,
    /// The size of the entries in them, in bytes.
    pub in_flight_bytes: usize,
    /// The time since it was last heard.
    pub last_contact: Duration,
    /// The incarnation that was last heard.
    pub incarnation: Option<Incarnation>,
    /// Whether its acknowledgements count: it is a voter, and its recorded incarnation answers.
    pub counts: bool,
    /// The latest command version that its state machine knows, if it has reported it in this term.
    pub command_version: Option<u16>,
}
