//! The status of a node, and the modes of reading.

use std::time::Duration;

use super::latency::Latencies;
use super::session_usage::SessionUsage;
use serde::{Deserialize, Serialize};

use crate::consensus::RaftStatus;
use crate::hard_state::Identity;
use crate::id::LogIndex;
use crate::time::ClusterTime;

/// One consistent view of a node, taken between two steps.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Status {
    /// The owner of the node's data.
    pub identity: Identity,
    /// The state of the protocol.
    pub raft: RaftStatus,
    /// The node's counters since it started.
    pub counters: Counters,
    /// How long the parts of the node's work have taken since it started.
    pub latencies: Latencies,
    /// Proposals in the log that wait to be applied.
    pub proposals_waiting: usize,
    /// The free space on the disk of the node, in bytes, if it is known. Measured once in a second.
    pub disk_free: Option<u64>,
    /// The time from the last entry of the newest snapshot to [`RaftStatus::time`]. `None` if there is no snapshot.
    pub snapshot_age: Option<Duration>,
    /// The number of open connections with other nodes, in both directions, if the transport has connections.
    pub peer_connections: Option<u64>,
    /// The size of the session tables. `None` without a [meter](super::NodeBuilder::session_meter).
    pub sessions: Option<SessionUsage>,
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
    /// The number of syncs of the log. Many writes may share one.
    pub log_syncs: u64,
    /// Entries given to the state machine.
    pub entries_applied: u64,
    /// Proposals that were appended to the log.
    pub proposals_accepted: u64,
    /// Proposals that were refused.
    pub proposals_refused: u64,
    /// Proposals that were forwarded to the leader.
    pub proposals_forwarded: u64,
    /// Proposals whose callers were told that the [outcome is unknown](super::Outcome::Unknown).
    pub proposals_failed: u64,
    /// How often the node has learnt of a new leader.
    pub leader_changes: u64,
    /// Snapshots that could not be taken.
    pub snapshots_failed: u64,
    /// How often a [duplicate of a member](super::NodeEvent::DuplicateNode) was reported.
    pub duplicate_nodes: u64,
}

/// The state that a node's state machine has when it may be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadPoint {
    /// The index through which the machine has applied the log, at least.
    pub index: LogIndex,
    /// The time of the last applied entry. Later entries never have an earlier time, under any leader.
    pub time: ClusterTime,
}

/// The required freshness of a read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ReadMode {
    /// Sees every write that was acknowledged before the read began, by any node (read index, thesis §6.4).
    /// Costs one round of messages, which all waiting reads share. While reads are frequent, the leader asks only
    /// the majority that answers first. If one of those voters stalls, reads wait a tenth of
    /// [`heartbeat_interval`](crate::config::Config::heartbeat_interval) before the others are asked.
    #[default]
    Linearizable,
    /// As [`ReadMode::Linearizable`], and returns the group's time
    /// ([`Node::read_point`](super::Node::read_point)), which is at most `within` old. Use it to judge
    /// whether something has expired, such as a lease or an entry of a cache, without a command. If nothing
    /// was written for `within`, the leader appends an empty entry, one for all such reads.
    Timed {
        /// The largest permitted age of the time. The smaller it is, the more entries an idle group writes
        /// because of reads.
        within: Duration,
    },
    /// As [`ReadMode::Linearizable`], but without a round of messages if
    /// [`crate::config::Config::lease_reads`] is on and a quorum has answered the leader recently. The
    /// leader then answers at once, and any other member after it has asked the leader. This relies on the
    /// clocks of the group: they may not drift more than configured, and must continue while the machine
    /// sleeps (thesis §6.4.1). Without a lease this is a linearizable read.
    Lease,
    /// Sees every write that was acknowledged at least `lag` before the read began, by any node. It costs
    /// nothing if this node has begun a linearizable read, or a bounded one with a question to the leader,
    /// less than `lag` ago. So each member asks once for all its reads within `lag`. It relies only on this
    /// node's own clock. If no leader answers for two election timeouts, it fails, and says how old the
    /// node's state may be.
    Bounded {
        /// The largest permitted age. Must be more than zero.
        lag: Duration,
    },
    /// Sees everything through this index, for instance that of an acknowledged write. Costs no message,
    /// and may have to wait.
    AtLeast(LogIndex),
    /// Sees the entries that this node has applied, however old its state is. Costs nothing.
    Local,
}
