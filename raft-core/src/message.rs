//! The messages that nodes send each other.
//!
//! Messages may be lost, repeated, delayed and reordered, so each can be handled on its own. Every
//! message carries its sender's current term, except [`Body::PreVote`] and a granting
//! [`Body::PreVoteReply`].

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::entry::{Entries, Entry, Proposal};
use crate::id::{ChainLink, FoundingId, GroupId, Incarnation, LogId, LogIndex, NodeId, Term};

/// One message between two nodes of a group.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Message {
    /// The group that the message belongs to.
    pub group: GroupId,
    /// The sender.
    pub from: NodeId,
    /// The incarnation of the sender. A node whose disk was wiped has a new one.
    pub incarnation: Incarnation,
    /// The bootstrap ID of the group that the sender's data belongs to; `None` while it has no
    /// data.
    pub founding: Option<FoundingId>,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. In a pre-vote and its grant: the term that the candidate would start.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// Counts a leader's rounds of heartbeats. A reply to round `n` was sent after the round began, so
/// it confirms the leadership for every read that was asked before the round (thesis §6.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u64);

impl Round {
    /// Marks a heartbeat that has travelled inside the heartbeat between two hosts, and needs no
    /// reply. A leader's real rounds begin with 1.
    pub(crate) const RELAYED: Self = Self(0);
}

/// Identifies a read barrier at the node where it was requested.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// Identifies a batch of forwarded proposals at the follower that sent it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ForwardId(pub u64);

/// The reason why a leader rejected forwarded proposals. They are in no log, and never will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Rejection {
    /// The node is no longer the leader. It names the new one if it knows it.
    NotLeader(Option<NodeId>),
    /// Too many proposals are waiting there.
    Overloaded,
    /// The first command is larger than the leader accepts.
    TooLarge {
        /// The size of the command, in bytes.
        bytes: u64,
        /// The largest size that is accepted, in bytes.
        bytes_max: u64,
    },
    /// Leadership is being transferred to this node.
    Transferring(NodeId),
    /// The first command has a version that a member may not know.
    TooNew {
        /// The version of the command.
        version: u16,
        /// The member.
        member: NodeId,
        /// The latest version that the member knows; `None` if it has not reported it to this
        /// leader yet.
        known: Option<u16>,
    },
    /// No quorum has room on its disks.
    DiskFull,
}

/// What a follower has acknowledged as durable, according to its leader. The follower compares it
/// with its log, to detect that it has lost entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Acknowledged {
    /// The incarnation of the follower that acknowledged it.
    pub incarnation: Incarnation,
    /// The last entry that the follower has acknowledged in the message's term.
    pub through: LogIndex,
}

/// The content of a message.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[doc(alias = "RPC")]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in this term. Changes nothing at the
    /// receiver (thesis §9.6).
    PreVote {
        /// The candidate's last entry.
        last: LogId,
        /// Set if the sender prepares a leadership transfer ([`Body::PrepareToLead`]). The receiver
        /// then grants the pre-vote only if it hears from the leader. It ignores the sender's log,
        /// because the leader brings that up to date before the transfer.
        transfer: bool,
    },
    /// The answer to [`Body::PreVote`].
    PreVoteReply {
        /// Whether the pre-vote is granted. A grant carries the term of the request, and a
        /// rejection the receiver's own term.
        granted: bool,
        /// Whether the request was for a transfer. Such a grant does not count in any other
        /// election.
        transfer: bool,
        /// Set if the candidate was removed from the group: the committed entry whose membership
        /// does not contain it.
        removed: Option<LogId>,
    },
    /// RequestVote: asks for a vote in this term (thesis §3.4).
    #[doc(alias("RequestVote", "MsgVote"))]
    Vote {
        /// The candidate's last entry.
        last: LogId,
        /// The leader itself asked for this election, so the receiver votes although it hears that
        /// leader (thesis §4.2.3).
        transfer: bool,
    },
    /// The answer to [`Body::Vote`].
    VoteReply {
        /// Whether the candidate has the vote. A granted vote is durable.
        granted: bool,
    },
    /// AppendEntries: sends entries, or asks where the logs agree (thesis §3.5).
    #[doc(alias("AppendEntries", "MsgApp"))]
    Append {
        /// The entry right before `entries`.
        previous: LogId,
        /// The entries, contiguous. May be empty.
        entries: Entries,
        /// The leader's commit index.
        commit: LogIndex,
    },
    /// The follower's log equals the leader's through `matched`, durably.
    AppendAccepted {
        /// The last index that the accepted message covered.
        matched: LogIndex,
    },
    /// The follower does not have the entry `previous` of the message.
    AppendRejected {
        /// The index of `previous` in the rejected message.
        previous: LogIndex,
        /// The last entry at which the logs may agree: the receiver's last entry that is neither
        /// after `previous.index` nor of a greater term than `previous.term`.
        hint: LogId,
    },
    /// Tells a follower that the leader is alive. It is separate from [`Body::Append`], so that it
    /// never waits for a disk.
    Heartbeat {
        /// The round.
        round: Round,
        /// An entry through which everything is committed. Usually the last such entry; a receiver
        /// that waits for an earlier one is sent that one. The receiver commits through it only if
        /// its log holds this very entry.
        commit: ChainLink,
        /// The entries that the receiver has acknowledged to this leader, as far as the leader
        /// knows.
        acknowledged: Option<Acknowledged>,
    },
    /// The answer to [`Body::Heartbeat`]. Promises nothing about the disk.
    HeartbeatReply {
        /// The round that this answers.
        round: Round,
        /// The last index that the sender has received in this term and found to match the leader's
        /// log, durable or not. It shows the leader that entries arrive, however slow the disk is.
        verified: LogIndex,
        /// Whether the sender could take over the leadership: it has a vote, its disk is working,
        /// it restores no snapshot, and it has applied all but the latest committed entries.
        may_lead: bool,
        /// Set if the sender's stores were rebuilt after corruption, and the membership still
        /// records its former incarnation as the voter. Names that incarnation.
        supersedes: Option<Incarnation>,
        /// Set if the sender has lost entries that it had acknowledged, because its disk is an old
        /// copy or has ignored an fsync. The log is intact up to this index.
        ///
        /// Two special values mean something else: the largest index says that the sender's disk is
        /// nearly full, and the one before it that its state machine has not caught up.
        lost_after: Option<LogIndex>,
        /// The latest command version that the sender's state machine knows.
        command_version: u16,
    },
    /// A snapshot was installed durably. The log continues after it.
    SnapshotInstalled {
        /// The last entry that the snapshot contains, or the receiver's commit index if that is
        /// already greater.
        through: LogIndex,
    },
    /// Become leader without waiting for the election timeout (thesis §3.10).
    TimeoutNow,
    /// A follower asks for the index at which it may serve a linearizable read (thesis §6.4). The
    /// request is sent after the read began, so the leader can count it like the sender's reply to
    /// a heartbeat when it confirms its leadership for that read.
    ReadIndex {
        /// Names the read at the follower.
        read: ReadId,
        /// Whether the leader may answer from its lease, without a round of heartbeats.
        lease: bool,
        /// Set if the read also needs the group's time. The entry at the returned index must then
        /// be at most this old.
        time_within: Option<Duration>,
    },
    /// The answer to [`Body::ReadIndex`].
    ReadIndexReply {
        /// The read that this answers.
        read: ReadId,
        /// The index to apply before the read is served; `None` if the sender does not lead.
        index: Option<LogIndex>,
    },
    /// Forwards commands from a follower to the leader, which appends them in this order. Only the
    /// leader of the message's term does so.
    Propose {
        /// Names the commands at the sender, among all that it has forwarded.
        forward: ForwardId,
        /// The commands, at least one.
        commands: Vec<Proposal>,
    },
    /// The answer to [`Body::Propose`]: the first `count` commands are in the log, in the message's
    /// term. They may not be durable yet.
    ProposeReply {
        /// The commands that this answers.
        forward: ForwardId,
        /// The index of the first of them.
        first: LogIndex,
        /// The number of commands that were appended.
        count: u32,
        /// The reason why the remaining commands were rejected, if there are any.
        refused: Option<Rejection>,
    },
    /// Prepares a leadership transfer: asks the receiver to check by a pre-vote whether a majority
    /// would elect it. The leader continues as before until it gets [`Body::ReadyToLead`].
    PrepareToLead,
    /// The answer to [`Body::PrepareToLead`]: a majority hears the sender and would follow it.
    ReadyToLead,
    /// The sender's state machine has applied commands that the receiver had forwarded to it. Valid
    /// in every term, because applied commands are committed.
    Responses {
        /// The entries of the commands, each with the state machine's response.
        responses: Vec<(LogId, Bytes)>,
    },
    /// Tells the leader that a member has a different address than the membership says. A follower
    /// passes this on, because the member that has moved may not know the leader.
    MemberMoved {
        /// The member that has moved.
        node: NodeId,
        /// Where it is reached now.
        address: String,
    },
}

impl Body {
    /// Whether the message travels on the lane for heartbeats and votes. No large message may use
    /// that lane, because it could delay a heartbeat and cause an election.
    ///
    /// An append without entries is small, and still travels on the lane for entries: it asks how
    /// many of them have arrived, and must not overtake them.
    pub fn is_control(&self) -> bool {
        match self {
            Self::Append { .. } | Self::Propose { .. } => false,
            Self::Responses { responses } => {
                response_bytes(responses) <= CONTROL_RESPONSE_BYTES_MAX
            }
            Self::PreVote { .. }
            | Self::PreVoteReply { .. }
            | Self::Vote { .. }
            | Self::VoteReply { .. }
            | Self::AppendAccepted { .. }
            | Self::AppendRejected { .. }
            | Self::Heartbeat { .. }
            | Self::HeartbeatReply { .. }
            | Self::SnapshotInstalled { .. }
            | Self::TimeoutNow
            | Self::ReadIndex { .. }
            | Self::ReadIndexReply { .. }
            | Self::ProposeReply { .. }
            | Self::PrepareToLead
            | Self::ReadyToLead
            | Self::MemberMoved { .. } => true,
        }
    }

    /// The name of the message's kind, as human-readable text.
    pub fn name(&self) -> &'static str {
        match self {
            Self::PreVote { .. } => "pre-vote",
            Self::PreVoteReply { .. } => "pre-vote reply",
            Self::Vote { .. } => "vote",
            Self::VoteReply { .. } => "vote reply",
            Self::Append { .. } => "append",
            Self::AppendAccepted { .. } => "append accepted",
            Self::AppendRejected { .. } => "append rejected",
            Self::Heartbeat { .. } => "heartbeat",
            Self::HeartbeatReply { .. } => "heartbeat reply",
            Self::SnapshotInstalled { .. } => "snapshot installed",
            Self::TimeoutNow => "timeout now",
            Self::ReadIndex { .. } => "read index",
            Self::ReadIndexReply { .. } => "read index reply",
            Self::Propose { .. } => "propose",
            Self::ProposeReply { .. } => "propose reply",
            Self::PrepareToLead => "prepare to lead",
            Self::ReadyToLead => "ready to lead",
            Self::Responses { .. } => "responses",
            Self::MemberMoved { .. } => "member moved",
        }
    }
}

/// Larger responses travel on the lane for entries.
const CONTROL_RESPONSE_BYTES_MAX: usize = 4 << 10;

/// The size of `responses` in a message, in bytes.
pub(crate) fn response_bytes(responses: &[(LogId, Bytes)]) -> usize {
    const FIXED: usize = 24;
    let each = |(_, response): &(LogId, Bytes)| FIXED + response.len();
    responses.iter().map(each).sum()
}

/// The size that a message is taken to have besides its entries, in bytes.
#[doc(hidden)]
pub const MESSAGE_BYTES: usize = 128;

/// The size that a command in [`Body::Propose`] is taken to have besides its payload, in bytes.
#[doc(hidden)]
pub const COMMAND_BYTES: usize = 10;

impl Message {
    /// The size of the message in memory, and roughly on the wire, in bytes. Queues count by it.
    pub fn bytes(&self) -> usize {
        match &self.body {
            Body::Append { entries, .. } => {
                MESSAGE_BYTES + entries.iter().map(Entry::record_bytes).sum::<usize>()
            }
            Body::Propose { commands, .. } => {
                let each = |command: &Proposal| COMMAND_BYTES + command.len();
                MESSAGE_BYTES + commands.iter().map(each).sum::<usize>()
            }
            Body::Responses { responses } => MESSAGE_BYTES + response_bytes(responses),
            _ => MESSAGE_BYTES,
        }
    }
}
