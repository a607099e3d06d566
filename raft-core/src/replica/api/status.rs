//! The status of a node, with its counters.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::latency::Latencies;
use crate::consensus::RaftStatus;
use crate::consensus::health::verdict::MemberLag;
use crate::hard_state::Identity;
use crate::id::NodeId;
use crate::state_machine::meter::SessionUsage;
use crate::time::Timestamp;

/// One consistent view of a node, taken between two steps.
#[derive(Clone, Debug)]
#[non_exhaustive]
#[doc(alias = "RaftMetrics")]
pub struct Status {
    /// The owner of the node's data.
    pub identity: Identity,
    /// The state of the protocol.
    pub raft: RaftStatus,
    /// The node's counters since it started.
    pub counters: Counters,
    /// How long the parts of the node's work have taken since it started.
    pub latencies: Latencies,
    /// Proposals of this node that wait to be applied, in the log or [before it](crate::node::Node::propose).
    pub proposals_waiting: usize,
    /// The arrival of the oldest proposal that waits before the log.
    pub(crate) held_since: Option<Timestamp>,
    /// Whether this node has only its initial membership, and has recently heard a member that has data.
    pub(crate) has_heard_group: bool,
    /// The free space on the disk of the node, in bytes, if it is known. Measured once in a second.
    pub disk_free: Option<u64>,
    /// The time from the last entry of the newest snapshot to [`RaftStatus::time`]. `None` if there is no snapshot.
    pub snapshot_age: Option<Duration>,
    /// The number of open connections with other nodes, in both directions, if the transport has connections.
    pub peer_connections: Option<u64>,
    /// The size of the session tables. `None` if the machine has no [sessions](crate::sessions).
    pub sessions: Option<SessionUsage>,
    /// The members that have [diverged](crate::node::Agreement::Diverged), as far as this node knows. A member leaves the list
    /// when it agrees in a later [verification](crate::node::Node::verify), which it requests after each start, each restore
    /// and, with backoff, after further commands.
    pub diverged: Vec<NodeId>,
    /// As [`Status::diverged`], for the members whose state is [disputed](crate::node::Agreement::Disputed).
    pub disputed: Vec<NodeId>,
    /// The first and the latest healing of each member. Healing hides a fault of the program, so they are reported until its build
    /// changes, or until they are [dismissed](crate::node::Node::dismiss_healings).
    pub healed: Vec<crate::node::Healed>,
    /// Whether this node's state is being replaced, because it differs. Its callers wait meanwhile.
    pub is_healing: bool,
    /// The reason why this node, whose state differs, cannot keep the copy that healing needs. For people.
    pub healing_obstacle: Option<String>,
    /// Whether a healed member has had a different digest than its leader, with no command in between. So the digest or the
    /// snapshot is faulty. Until the build changes, nothing is healed, and every member serves.
    pub has_faulty_digest: bool,
    /// The members whose state has failed a check or is being replaced. Only a leader knows that of other members.
    pub corrupt: Vec<NodeId>,
    /// Whether this node has no state at present, and so answers no client.
    pub lacks_state: bool,
    /// The members that have not [caught up](crate::node::Node::caught_up): they still load a snapshot, or apply a backlog of entries.
    /// Only a leader knows that of other members, and it also lists those that have not told it yet.
    pub catching_up: Vec<NodeId>,
    /// On a leader: the members that have lacked an entry for some seconds.
    #[doc(hidden)]
    pub lagging: Vec<MemberLag>,
    /// The members that wait for an upgrade. Only a leader knows that of other members.
    pub outdated: Vec<NodeId>,
    /// If this node waits for an upgrade: the committed entry that its program cannot understand, and the reason, for people.
    pub unknown_entry: Option<String>,
    /// The error with which this node's last snapshot has failed, for people. `None` if a snapshot was stored since. The node
    /// tries again after pauses that double from 10 s to an hour, or when its disk has gained room if the snapshot did not fit.
    pub snapshot_failure: Option<String>,
    /// As [`Status::snapshot_failure`], if the state [does not load](crate::StateMachineError::unloadable) from its own snapshot.
    pub unloadable_snapshot: Option<String>,
    /// If this node leads a group that cannot begin with the databases of its voters: the reason and the remedies, for people.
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
    /// On the leader: the members whose trial it waits for.
    pub awaited: Vec<NodeId>,
}

/// A step of a restore. A failure before the last one leaves the old state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum RestorePhase {
    /// The leader asks whether the members know jumps, fills its log up to the backup's index, or waits for a voter.
    Preparing,
    /// The members store the backup.
    Staging,
    /// The members show that it loads, and that their disks have room for it.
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
    /// Proposals that were rejected, or dropped because their callers gave up while they waited before the log.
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
