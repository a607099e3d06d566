//! The messages that nodes send each other.
//!
//! Messages may be lost, repeated, delayed and reordered, so each can be judged alone. Every message
//! asserts its sender's term, except [`Body::PreVote`] and a granting [`Body::PreVoteReply`].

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
    /// The incarnation of the sender. A node whose disk was wiped has a new one (rule 25).
    pub incarnation: Incarnation,
    /// The bootstrap id of the group that the sender's data belongs to; `None` while it has no data.
    pub founding: Option<FoundingId>,
    /// The receiver.
    pub to: NodeId,
    /// The sender's term. In a pre-vote and its grant: the term that is asked about.
    pub term: Term,
    /// The content.
    pub body: Body,
}

/// Counts a leader's rounds of heartbeats. A reply to round `n` was sent after the round began, so it
/// confirms the leadership for every read that was asked before the round (thesis §6.4).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Round(pub u64);

impl Round {
    /// Marks a heartbeat that the link between two hosts has carried. A leader's rounds begin with 1.
    pub(crate) const RELAYED: Self = Self(0);
}

/// Names a read barrier at the node that it was requested on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ReadId(pub u64);

/// Names proposals at the node that forwarded them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ForwardId(pub u64);

/// The reason why a leader rejected forwarded proposals. They are in no log, and never will be.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Rejection {
    /// It no longer leads; the named node may.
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
        /// The latest version that the member knows; `None` if it has not told this leader yet.
        known: Option<u16>,
    },
    /// No quorum has room on its disks.
    DiskFull,
}

/// The promise that a leader relies on: the follower's log was durable through this entry.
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
    /// Asks whether the receiver would vote for the sender in this term. Changes nothing at the receiver
    /// (thesis §9.6).
    PreVote {
        /// The candidate's last entry.
        last: LogId,
        /// The leader has asked the sender whether it can take over ([`Body::PrepareToLead`]). The receiver
        /// then grants the question only if it hears the leader, and whatever the sender's log: the leader completes
        /// that log first.
        transfer: bool,
    },
    /// The answer to [`Body::PreVote`].
    PreVoteReply {
        /// A grant carries the term that was asked about, a rejection the receiver's own.
        granted: bool,
        /// Whether the question belonged to a transfer. Such a grant does not count in any other election.
        transfer: bool,
        /// Set if the candidate was removed from the group: the committed entry whose membership does not
        /// contain it.
        removed: Option<LogId>,
    },
    /// RequestVote: asks for a vote in this term (thesis §3.4).
    #[doc(alias("RequestVote", "MsgVote"))]
    Vote {
        /// The candidate's last entry.
        last: LogId,
        /// The leader itself asked for this election, so the receiver votes although it hears that leader
        /// (thesis §4.2.3).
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
        /// The last entry at which the logs may agree: the receiver's last entry that is neither after
        /// `previous.index` nor of a greater term than `previous.term`.
        hint: LogId,
    },
    /// The leader is alive. Never waits for a disk (rule 7).
    Heartbeat {
        /// The round.
        round: Round,
        /// An entry through which everything is committed. Usually the last such entry; a receiver that
        /// waits for an earlier one is sent that one. The receiver commits through it only if its log holds
        /// this very entry.
        commit: ChainLink,
        /// The entries that the receiver has acknowledged to this leader, as far as the leader knows.
        acknowledged: Option<Acknowledged>,
    },
    /// The answer to [`Body::Heartbeat`]. Promises nothing about the disk.
    HeartbeatReply {
        /// The round that this answers.
        round: Round,
        /// The last index received in this term and found to equal the leader's log. It shows the leader
        /// that entries arrive, however slow the disk is.
        verified: LogIndex,
        /// Whether the sender could take over the leadership: it has a vote, its disk is working, it
        /// restores no snapshot, and it has applied all but the latest committed entries.
        may_lead: bool,
        /// The former incarnation of the sender that still has its vote in the group, if that one is over:
        /// its data was corrupt, and the sender's stores were rebuilt.
        supersedes: Option<Incarnation>,
        /// The index after which the sender's log lacks entries that it had acknowledged: its disk is an old copy,
        /// or has ignored an fsync. The greatest index means instead that its disk is nearly full, and the one
        /// before it that its state machine has not caught up.
        lost_after: Option<LogIndex>,
        /// The latest command version that the sender's state machine knows.
        command_version: u16,
    },
    /// A snapshot was installed durably. The log continues after it.
    SnapshotInstalled {
        /// The last entry that the snapshot contains, or the receiver's commit index if that is already
        /// greater.
        through: LogIndex,
    },
    /// Become leader without waiting for the election timeout (thesis §3.10).
    TimeoutNow,
    /// A follower asks for the index at which it may serve a linearizable read (thesis §6.4). It is sent after the
    /// read began, so its term confirms the leader for that read, as the reply to a heartbeat would.
    ReadIndex {
        /// Names the read at the follower.
        read: ReadId,
        /// Whether the leader may answer from its lease, without a round of heartbeats.
        lease: bool,
        /// The largest age of the entry at the index. Set if the time of that entry is read too.
        time_within: Option<Duration>,
    },
    /// The answer to [`Body::ReadIndex`].
    ReadIndexReply {
        /// The read that this answers.
        read: ReadId,
        /// The index to apply before the read is served; `None` if the sender does not lead.
        index: Option<LogIndex>,
    },
    /// Appends these commands, in this order. Only the leader of the message's term does so.
    Propose {
        /// Names the commands at the sender, among all that it has forwarded.
        forward: ForwardId,
        /// The commands, at least one.
        commands: Vec<Proposal>,
    },
    /// The answer to [`Body::Propose`]: the first `count` commands are in the log, in the message's term.
    /// They may not be durable yet.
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
    /// Asks the receiver to find out whether the others would follow it, because leadership is to be
    /// transferred to it. The leader continues as before until [`Body::ReadyToLead`].
    PrepareToLead,
    /// The answer to [`Body::PrepareToLead`]: a majority hears the sender and would follow it.
    ReadyToLead,
    /// The sender's state machine has applied commands that the receiver had forwarded to it. Valid in
    /// every term, because applied commands are committed.
    Responses {
        /// The entries of the commands, each with the state machine's response.
        responses: Vec<(LogId, Bytes)>,
    },
    /// A member has told the sender that it is reached at a different address than the membership says. From a
    /// follower to its leader, which the member may not know.
    MemberMoved {
        /// The member that has moved.
        node: NodeId,
        /// Where it is reached now.
        address: String,
    },
}

impl Body {
    /// Whether the message travels on the lane for heartbeats and votes, which no large message may use
    /// (rule 7).
    ///
    /// An append without entries is small, and still travels on the lane for entries: it asks how many of
    /// them have arrived, and must not overtake them.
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
pub const MESSAGE_BYTES: usize = 128;

/// The size that a command in [`Body::Propose`] is taken to have besides its payload, in bytes.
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
