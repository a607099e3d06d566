//! The status of a node, with its counters.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::latency::Latencies;
use crate::consensus::health::verdict::MemberLag;
use crate::hard_state::Identity;
use crate::id::NodeId;
use crate::report::RaftStatus;
use crate::state_machine::meter::SessionUsage;
use crate::time::Timestamp;

/// The status of a node, from [`Node::status`](crate::node::Node::status). All fields describe the
/// same moment.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[doc(alias = "RaftMetrics")]
pub struct Status {
    /// The cluster, group, node and incarnation that the node's data belongs to.
    pub identity: Identity,
    /// The state of the protocol.
    pub raft: RaftStatus,
    /// The node's counters since it started.
    pub counters: Counters,
    /// How long the parts of the node's work have taken since it started.
    pub latencies: Latencies,
    /// The number of this node's proposals that are not applied yet: in the log, or
    /// [queued outside it](crate::node::Node::propose).
    pub proposals_waiting: usize,
    /// The arrival time of the oldest proposal that is held outside the log.
    pub(crate) held_since: Option<Timestamp>,
    /// Whether this node has only its initial membership, and has recently heard a member that has data.
    pub(crate) has_heard_group: bool,
    /// The free space on the node's disk, in bytes, if it is known. Measured once a second.
    pub disk_free: Option<u64>,
    /// The time from the last entry of the newest snapshot to [`RaftStatus::time`]. `None` if there is no snapshot.
    pub snapshot_age: Option<Duration>,
    /// The number of open connections with other nodes, in both directions, if the transport has connections.
    pub peer_connections: Option<u64>,
    /// The size of the session tables. `None` if the machine has no [sessions](crate::sessions).
    pub sessions: Option<SessionUsage>,
    /// The members whose state has [diverged](crate::node::Agreement::Diverged), as far as this
    /// node knows. A member leaves the list when it agrees in a later
    /// [verification](crate::node::Node::verify). It requests one after each start, after each
    /// restore and, with backoff, after further commands.
    pub diverged: Vec<NodeId>,
    /// As [`Status::diverged`], for the members whose state is [disputed](crate::node::Agreement::Disputed).
    pub disputed: Vec<NodeId>,
    /// The members whose diverged state was replaced, with the first and the latest such *healing*
    /// of each. A healing hides a bug in the program, so it is reported until the program's build
    /// changes, or until it is [dismissed](crate::node::Node::dismiss_healings).
    pub healed: Vec<crate::node::Healed>,
    /// Whether this node's state has diverged and is being replaced. Its callers wait meanwhile.
    pub is_healing: bool,
    /// Set if this node's state has diverged and cannot be healed: a message that says why the node
    /// cannot first save a copy of it.
    pub healing_obstacle: Option<String>,
    /// Whether the state machine's digest or snapshot has a bug: a healed member had a different
    /// digest than its leader, although no command was applied in between. Until the program's
    /// build changes, nothing is healed, and every member serves.
    pub has_faulty_digest: bool,
    /// The members whose state has failed an integrity check, or is being replaced. A follower
    /// knows this only of itself.
    pub corrupt: Vec<NodeId>,
    /// Whether this node currently has no state, and so serves no client.
    pub lacks_state: bool,
    /// The members that have not [caught up](crate::node::Node::caught_up): they still load a
    /// snapshot, or apply a backlog of entries. A follower knows this only of itself. A leader also
    /// lists the members that have not reported yet.
    pub catching_up: Vec<NodeId>,
    /// On a leader: the members that have lacked an entry for some seconds.
    #[doc(hidden)]
    pub lagging: Vec<MemberLag>,
    /// The members whose program is too old to apply a committed entry, and that wait for an
    /// upgrade. A follower knows this only of itself.
    pub outdated: Vec<NodeId>,
    /// Set if this node waits for an upgrade: a message that names the committed entry that its
    /// program cannot understand, and the reason.
    pub unknown_entry: Option<String>,
    /// The error message of this node's last snapshot. `None` unless that snapshot failed. The node
    /// retries with a backoff from 10 s to an hour. If the snapshot did not fit on the disk, it
    /// retries when there is more free space.
    pub snapshot_failure: Option<String>,
    /// As [`Status::snapshot_failure`], if the state [does not load](crate::StateMachineError::unloadable) from its own snapshot.
    pub unloadable_snapshot: Option<String>,
    /// If this node leads a group that cannot begin with the databases of its voters: the reason and the remedies, as text.
    #[doc(hidden)]
    pub start_obstacle: Option<String>,
    /// The [restore](crate::node::Node::restore_backup) in which this node takes part. `None` if there is none.
    pub restore: Option<RestoreStatus>,
}

/// The progress of a restore on one node.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RestoreStatus {
    /// The current step.
    pub phase: RestorePhase,
    /// The part of the backup that this node has, in bytes.
    pub staged_bytes: u64,
    /// The size of the backup, in bytes.
    pub total_bytes: u64,
    /// On the leader: the members that have yet to confirm that the backup loads.
    pub awaited: Vec<NodeId>,
}

/// A step of a restore. A failure before the last one leaves the old state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestorePhase {
    /// The leader prepares to move its log beyond the backup's last index, or waits for a voter to
    /// catch up.
    Preparing,
    /// The members store the backup.
    Staging,
    /// The members check that the backup loads, and that their disks have room for it.
    Trying,
    /// The entry that replaces the state is in the log.
    Switching,
}

impl RestorePhase {
    /// The name in lower case, as in the admin API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Preparing => "preparing",
            Self::Staging => "staging",
            Self::Trying => "trying",
            Self::Switching => "switching",
        }
    }
}

/// Counters since the node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
#[non_exhaustive]
pub struct Counters {
    /// The number of times that the event loop woke up.
    pub wake_ups: u64,
    /// Events given to the core.
    pub steps: u64,
    /// Messages given to the transport.
    pub messages_sent: u64,
    /// Writes to the log or the stable store that the core requested.
    pub writes: u64,
    /// The number of fsyncs of the log. Many writes may share one (group commit).
    pub log_syncs: u64,
    /// Entries given to the state machine.
    pub entries_applied: u64,
    /// Proposals that were appended to the log.
    pub proposals_accepted: u64,
    /// Proposals that were rejected, or dropped because their callers gave up before they were
    /// appended.
    pub proposals_refused: u64,
    /// Proposals that were forwarded to the leader.
    pub proposals_forwarded: u64,
    /// Proposals whose callers were told that the [outcome is unknown](crate::node::Outcome::Unknown).
    pub proposals_failed: u64,
    /// How often the node has learnt of a new leader.
    pub leader_changes: u64,
    /// Snapshots that could not be taken.
    pub snapshots_failed: u64,
    /// How often a [duplicate of a member](crate::node::NodeEvent::DuplicateNode) was reported.
    pub duplicate_nodes: u64,
}
