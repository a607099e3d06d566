//! The status and the events of a host, and the list of its groups.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::error::GroupError;
use super::health::{Finding, GroupHealth, HealthSums};
use super::machines::GroupInfo;
use crate::id::{GroupId, LogIndex, NodeId};
use crate::membership::Membership;
use crate::node::{Healed, Latencies, StopReason};
use crate::report::Leadership;
use crate::transport::HostIdentity;

/// One consistent view of a host. Its size, and the time to make it, do not grow with the number of
/// groups.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct HostStatus {
    /// The host.
    pub identity: HostIdentity,
    /// The number of replicas in each state.
    pub groups: GroupCounts,
    /// The sums of the replicas' health verdicts.
    pub health: HealthSums,
    /// The hosts that share a group with this one.
    pub peers: Vec<PeerHost>,
    /// Whether the host is [drained](super::Host::drain).
    pub is_draining: bool,
    /// The free space on the disk, in bytes, if it is known. Measured once in a second.
    pub disk_free: Option<u64>,
    /// Whether that is less than the [reserve](crate::config::Config::disk_reserve).
    pub disk_is_full: bool,
    /// Whether a commit of the store has waited for an fsync [too
    /// long](crate::config::Config::disk_stall_timeout). No replica leads meanwhile.
    pub disk_is_stalled: bool,
    /// The size of the entries in memory, in bytes.
    pub cached_bytes: usize,
    /// The size of the proposals that are not applied yet, in bytes.
    pub unapplied_bytes: usize,
    /// The number of elections, creations and transfers that are under way.
    pub campaigns: usize,
    /// An upper bound of the number of those that wait for their turn.
    pub campaigns_waiting: usize,
    /// The number of open connections with other hosts, if the transport has connections.
    pub peer_connections: Option<u64>,
    /// The sums over all groups since the host started.
    pub counters: HostCounters,
    /// The durations in all groups since the host started.
    pub latencies: Latencies,
}

/// The number of a host's replicas in each [`GroupState`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct GroupCounts {
    /// [`GroupState::Starting`].
    pub starting: usize,
    /// [`GroupState::Leader`].
    pub leader: usize,
    /// [`GroupState::Follower`].
    pub follower: usize,
    /// [`GroupState::Leaderless`].
    pub leaderless: usize,
    /// [`GroupState::Stopped`].
    pub stopped: usize,
    /// [`GroupState::Deleting`].
    pub deleting: usize,
    /// The leaders that have a member which is [behind](GroupSummary::behind).
    pub behind: usize,
    /// The groups whose replica was deleted. Each keeps a tombstone of about 100 bytes.
    pub deleted: usize,
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum GroupState {
    /// Its state machine and its stores are being opened.
    Starting,
    /// It leads its group.
    Leader,
    /// It knows the leader.
    Follower,
    /// It runs, and knows no leader.
    Leaderless,
    /// It was shut down, has failed, or did not start. It can be [restarted](super::Host::restart).
    Stopped,
    /// Its data is being removed.
    Deleting,
}

/// A different host, as seen from this one.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct PeerHost {
    /// Its node id.
    pub id: NodeId,
    /// The address at which it is dialed. Empty if only the transport knows it.
    pub address: String,
    /// The state of the link with it.
    pub link: LinkState,
    /// The time since the link last worked in both directions. `None` if it never has.
    pub last_contact: Option<Duration>,
    /// The number of this host's running replicas whose group includes that host.
    pub groups: usize,
    /// The number of those groups that it leads.
    pub leaders: usize,
    /// Whether it has reported that it is [drained](super::Host::drain).
    pub is_draining: bool,
}

/// The state of the link between two hosts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum LinkState {
    /// Each host hears the other's heartbeats, so their idle groups send none of their own.
    Up,
    /// The other host is not heard, or does not hear this one.
    Down,
    /// The other end is a lone node, which gets the heartbeats of its group.
    Lone,
}

/// Counters since a host started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct HostCounters {
    /// The iterations of the event loop.
    pub wake_ups: u64,
    /// Messages of groups that were given to the transport.
    pub messages_sent: u64,
    /// Heartbeats that were sent to other hosts.
    pub host_heartbeats_sent: u64,
    /// Writes that the groups have requested.
    pub writes: u64,
    /// Commits of the store. Each makes the writes of many groups durable, usually with one fsync.
    pub commits: u64,
    /// Proposals that were appended to a log.
    pub proposals_accepted: u64,
    /// Proposals that were rejected.
    pub proposals_refused: u64,
    /// Entries that were given to state machines.
    pub entries_applied: u64,
    /// How often a replica has learnt of a new leader.
    pub leader_changes: u64,
    /// Election timeouts that have taken effect.
    pub election_timeouts: u64,
    /// Replicas that were created.
    pub groups_created: u64,
    /// Replicas that were deleted.
    pub groups_deleted: u64,
    /// How often a new replica was declined, because of a limit or its state machine.
    pub groups_declined: u64,
    /// How often a link that was up has ended.
    pub links_ended: u64,
    /// Snapshots that could not be taken.
    pub snapshots_failed: u64,
}

/// One replica in a list. For more, ask its [`Node`](crate::node::Node).
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct GroupSummary {
    /// The group.
    pub info: GroupInfo,
    /// The state of the replica.
    pub state: GroupState,
    /// A human-readable explanation of why the replica is stopped, why it ignores a member, or why
    /// its snapshot does not load.
    pub problem: Option<String>,
    /// Role, term and leader. `None` unless it runs.
    pub leadership: Option<Leadership>,
    /// The membership in force. `None` unless it runs.
    pub membership: Option<Arc<Membership>>,
    /// The commit index. Zero unless it runs.
    pub committed: LogIndex,
    /// The index through which its state machine has applied the log. Zero unless it runs.
    pub applied: LogIndex,
    /// The size of its newest snapshot and of the entries that it has applied since, in bytes. That
    /// is about what a new replica must receive, except that a placeholder (a snapshot that records
    /// only a position) does not count the state machine's data. Zero unless it runs.
    pub size_bytes: u64,
    /// On a leader: the members that do not answer, or that are catching up from the disk or by a
    /// snapshot.
    pub behind: Vec<NodeId>,
    /// Its health verdict.
    pub health: GroupHealth,
}

/// Selects a page of a host's groups. A group must meet every condition that is set.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GroupQuery {
    /// Only groups with a greater id. Set it to [`GroupPage::next`] for the next page.
    pub after: Option<GroupId>,
    /// The largest number of groups on the page. Default 1,000; at least 1 and at most 10,000.
    pub limit: usize,
    /// Only replicas in this state.
    pub state: Option<GroupState>,
    /// Only leaders with a member that is [behind](GroupSummary::behind).
    pub is_behind: bool,
    /// Only running replicas with this finding.
    pub finding: Option<Finding>,
    /// Only running replicas of groups that have been recovered from a lost quorum, so that their
    /// epoch is not 0.
    pub is_recovered: bool,
    /// Only groups whose label contains this text.
    pub label: Option<String>,
    /// Only running replicas whose membership contains this node.
    pub member: Option<NodeId>,
    /// Only running replicas that know this node as their leader.
    pub leader: Option<NodeId>,
}

/// Groups in the order of their ids.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct GroupPage {
    /// The groups.
    pub groups: Vec<GroupSummary>,
    /// The value of [`GroupQuery::after`] for the next page, which may be empty. `None` if this is
    /// the last one.
    pub next: Option<GroupId>,
}

/// Something that has happened on a host. Each replica has [events of its
/// own](crate::node::Node::events) too.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum HostEvent {
    /// A replica runs, so [`Host::node`](super::Host::node) finds it.
    Started(GroupId),
    /// A group that was created on this host has a leader, and has committed its membership.
    Created(GroupId),
    /// A replica's role, term or leader has changed.
    LeadershipChanged {
        /// The group.
        group: GroupId,
        /// The new state.
        leadership: Leadership,
    },
    /// A replica has stopped, and its stores and its state machine are closed.
    Stopped {
        /// The group.
        group: GroupId,
        /// The reason.
        reason: StopReason,
    },
    /// A replica did not start, or could not be deleted.
    Failed {
        /// The group.
        group: GroupId,
        /// The reason.
        error: GroupError,
    },
    /// A replica's data is removed.
    Deleted(GroupId),
    /// Describes a deletion, just before its event [`Deleted`](Self::Deleted).
    #[non_exhaustive]
    Erased {
        /// The group, with its label.
        group: GroupInfo,
        /// Whether the whole group was destroyed. Otherwise only this replica is deleted.
        is_destroyed: bool,
    },
    /// A member of a group that this host leads is healed, as in
    /// [`NodeEvent::Healed`](crate::node::NodeEvent::Healed).
    Healed {
        /// The group.
        group: GroupId,
        /// The member and its copy.
        healed: Healed,
    },
    /// The state machine's digest is [faulty](crate::node::Status::has_faulty_digest) in a group
    /// that this host leads.
    FaultyDigest(GroupId),
    /// The link with a different host has changed.
    LinkChanged {
        /// The other host.
        peer: NodeId,
        /// The new state.
        link: LinkState,
    },
}

impl HostEvent {
    /// The group that the event concerns. `None` for that of a link.
    pub(super) fn group(&self) -> Option<GroupId> {
        match self {
            Self::Started(group)
            | Self::Created(group)
            | Self::LeadershipChanged { group, .. }
            | Self::Stopped { group, .. }
            | Self::Failed { group, .. }
            | Self::Healed { group, .. }
            | Self::FaultyDigest(group)
            | Self::Deleted(group) => Some(*group),
            Self::Erased { group, .. } => Some(group.id),
            Self::LinkChanged { .. } => None,
        }
    }
}

impl GroupCounts {
    /// The number of replicas, in any state.
    pub fn total(&self) -> usize {
        self.starting + self.leader + self.follower + self.leaderless + self.stopped + self.deleting
    }

    pub(super) fn of(&mut self, state: GroupState) -> &mut usize {
        match state {
            GroupState::Starting => &mut self.starting,
            GroupState::Leader => &mut self.leader,
            GroupState::Follower => &mut self.follower,
            GroupState::Leaderless => &mut self.leaderless,
            GroupState::Stopped => &mut self.stopped,
            GroupState::Deleting => &mut self.deleting,
        }
    }
}

impl Default for GroupQuery {
    fn default() -> Self {
        Self {
            after: None,
            limit: 1_000,
            state: None,
            is_behind: false,
            finding: None,
            is_recovered: false,
            label: None,
            member: None,
            leader: None,
        }
    }
}
