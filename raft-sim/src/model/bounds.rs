//! The limits of a model check. The state space is infinite, so the search allows only a few
//! timeouts, crashes and other actions of each kind in one trace.

use std::time::Duration;

use raft_core::config::Config;

/// The size of the searched space. Messages have no bound: each may be delayed, lost, reordered, and
/// duplicated any number of times.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Bounds {
    /// The initial state. The default is [`Start::New`].
    pub start: Start,
    /// The number of nodes, from 1 to [`NODES_MAX`]. The default is 3.
    pub nodes: u8,
    /// The number of nodes that begin as learners. They are the last ones, and the first node is always a voter. The
    /// default is 0.
    pub learners: u8,
    /// The maximum number of actions in a trace. The default is 12.
    pub depth: u32,
    /// The number of election timeouts of all nodes together. This also limits the number of terms. The
    /// default is 2.
    pub timeouts: u8,
    /// The number of election timeouts of each single node. The default is the number for all nodes
    /// together.
    pub timeouts_each: u8,
    /// The number of heartbeats of a leader after its first ones. The default is 1.
    pub heartbeats: u8,
    /// The number of proposed commands. The default is 1.
    pub proposals: u8,
    /// The number of linearizable reads, each at any node. The default is 0.
    pub reads: u8,
    /// The number of crashes. Each node restarts at once, because a stopped node looks like a slow one to
    /// the others. The default is 1.
    pub crashes: u8,
    /// The number of requested leadership transfers. The default is 0.
    pub transfers: u8,
    /// The number of requested membership changes. Each removes a voter or adds it again. The
    /// default is 0.
    pub changes: u8,
    /// The number of requested membership changes that remove a voter and add it again in one step. The
    /// default is 0.
    pub readditions: u8,
    /// The number of requested membership changes that remove two neighbouring voters, through a joint membership. The
    /// default is 0.
    pub joint_changes: u8,
    /// The number of times that a node loses its disk and restarts on an empty one, as a new incarnation.
    /// From [`Start::Bootstrap`] it restarts with the initial members, and a majority keeps its disks:
    /// otherwise the empty nodes would rightly bootstrap a new group. The default is 0.
    pub new_disks: u8,
    /// The number of times that a node restarts on an old copy of its disk. Raft tolerates that only if the
    /// node forgets no vote, and every other node has the entries that it forgets. So the copy is the disk
    /// at the node's last vote, and the action is tried only in such states. The default is 0.
    pub old_copies: u8,
    /// The number of times that a host changes a node's view of a peer, whether or not the new view
    /// is true. The peer is then down, or delegated (the hosts' heartbeats replace the group's), or
    /// watched by the group's heartbeats again. The default is 0.
    pub contacts: u8,
    /// Whether to check that the group recovers from every state. The messages in flight are lost, and all
    /// later ones arrive. Then every member must apply a new command and every voter must have its vote,
    /// unless a quorum of disks is lost. The [`Report`](super::Report)'s counts of node states, steps,
    /// messages, elections and commits then include these runs. The default is `false`.
    pub liveness: bool,
    /// Whether nodes take a snapshot of every two entries, and purge their logs. The default is `false`.
    pub snapshots: bool,
    /// Whether writes become durable one by one, each by a separate fsync. Otherwise they are durable
    /// at once, and no crash loses a write. The default is `true`.
    pub slow_disks: bool,
    /// Whether applying entries is a separate action. Otherwise they are applied at once. The default is
    /// `false`.
    pub slow_machines: bool,
    /// Whether pre-votes and their replies are sent like other messages. Otherwise all nodes reply at
    /// once. The default is `false`.
    pub pre_votes: bool,
    /// The search ends when it has found this many states. The default is 20 million.
    pub states_max: usize,
}

/// The initial state of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Start {
    /// A group that has done nothing yet. Every log contains only the membership.
    #[default]
    New,
    /// Two leaders have each stored an entry at index 2, only in their own logs. The first node led term 2,
    /// and the last node led term 3 with the votes of all others (thesis figure 3.7, b). All nodes have
    /// just been restarted. With fewer than three nodes this equals [`Start::New`].
    TwoRivals,
    /// A group before its first election. Every log contains the initial members, whose incarnations are
    /// not recorded yet. With one node this equals [`Start::New`].
    Bootstrap,
    /// The first node leads, and all nodes have committed its first entry. No message is in flight.
    Elected,
    /// As [`Start::TwoRivals`], but the first node's entry is a *jump*: it ends the restore of a
    /// backup, and makes the log skip to a far higher index. Applying it is a separate action.
    RivalJump,
    /// As [`Start::Elected`], but the smallest quorum of the last voters has since elected one of them, and committed its first
    /// entry. The other nodes know nothing of that, so the first one still leads. With fewer than three voters this equals
    /// [`Start::Elected`].
    Deposed,
}

/// The largest group that can be searched.
pub const NODES_MAX: u8 = 5;

/// How often each limited action has happened in the trace so far.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct Spent {
    pub(super) timeouts: u8,
    pub(super) timeouts_of: [u8; NODES_MAX as usize],
    pub(super) heartbeats: u8,
    pub(super) proposals: u8,
    pub(super) reads: u8,
    pub(super) crashes: u8,
    pub(super) transfers: u8,
    pub(super) changes: u8,
    pub(super) readditions: u8,
    pub(super) joint_changes: u8,
    pub(super) new_disks: u8,
    pub(super) old_copies: u8,
    pub(super) contacts: u8,
}

impl Default for Bounds {
    fn default() -> Self {
        Self {
            start: Start::New,
            nodes: 3,
            learners: 0,
            depth: 12,
            timeouts: 2,
            timeouts_each: u8::MAX,
            heartbeats: 1,
            proposals: 1,
            reads: 0,
            crashes: 1,
            transfers: 0,
            changes: 0,
            readditions: 0,
            joint_changes: 0,
            new_disks: 0,
            old_copies: 0,
            contacts: 0,
            liveness: false,
            snapshots: false,
            slow_disks: true,
            slow_machines: false,
            pre_votes: false,
            states_max: 20_000_000,
        }
    }
}

impl Bounds {
    /// The number of nodes that begin as voters.
    pub(super) fn voters(&self) -> u8 {
        self.nodes.saturating_sub(self.learners).max(1)
    }

    /// Whether the search begins with a bootstrap, whose membership records no incarnations. A
    /// single voter never does, because it would wait for an operator.
    pub(super) fn bootstraps(&self) -> bool {
        self.start == Start::Bootstrap && self.voters() > 1
    }

    /// The configuration of the cores. The election timeout is the shortest possible time. So a node's
    /// clock only distinguishes "now" from "long ago", and no duration is random. An append contains one
    /// entry.
    pub(super) fn config(&self) -> Config {
        let mut config = Config::default();
        config.heartbeat_interval = Duration::ZERO;
        config.election_timeout = ELECTION_TIMEOUT;
        config.disk_stall_timeout = Duration::MAX;
        config.append_bytes_max = 1;
        config.snapshot_entries = if self.snapshots { 2 } else { u64::MAX };
        config.trailing_entries = 0;
        config
    }
}

/// The model's election timeout. It is too short to show in the timestamps of log entries.
pub(super) const ELECTION_TIMEOUT: Duration = Duration::from_nanos(1);
