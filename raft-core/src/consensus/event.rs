//! The inputs of the core. Its driver turns everything that happens (messages, calls, completed
//! I/O, the passing of time) into an [`Event`].

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;

use crate::change::MembershipChange;
use crate::config::Config;
use crate::entry::{Entry, Proposal};
use crate::id::{LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::message::{Message, ReadId};
use crate::report::TransferTarget;
use crate::snapshot::SnapshotMeta;

/// An input of [`super::Raft::step`]. Events report what has happened, so their names are in the
/// past tense.
#[derive(Clone, Debug)]
pub enum Event {
    /// The time [`super::Raft::deadline`] may have come. If not, this event changes nothing.
    TimePassed,
    /// A message arrived.
    Received(Message),
    /// Every [`super::Write`] through this sequence is durable.
    Persisted(Sequence),
    /// Commands were proposed on this node, in this order and under these conditions. The same step
    /// answers all of them, in order: each [`super::Effect::Accepted`], [`super::Effect::Refused`]
    /// and [`super::Effect::Forwarded`] answers the next ones.
    Proposed(Conditions, Vec<Proposal>),
    /// This leader's state machine has responded to commands that another node had forwarded
    /// ([`super::Effect::TakenFrom`]). The core sends the responses to that node, which then need
    /// not wait for its own state machine.
    Responded {
        /// The node that forwarded them.
        to: NodeId,
        /// The entries, each with its response.
        responses: Vec<(LogId, Bytes)>,
    },
    /// Linearizable reads were requested on this node. Each is answered by
    /// [`super::Effect::ReadReady`] or [`super::Effect::ReadFailed`].
    ReadsRequested(Vec<ReadId>),
    /// As [`Event::ReadsRequested`], but a leader with a lease confirms them without a round of
    /// heartbeats. This is so on the leader itself, and also if this node asks the leader.
    LeaseReadsRequested(Vec<ReadId>),
    /// As [`Event::ReadsRequested`], for reads that also return the group's time, which is the time
    /// of the last applied entry. That entry must not be older than this duration when the reads
    /// are served.
    TimedReadsRequested(Vec<ReadId>, Duration),
    /// As [`Event::ReadsRequested`], but the reads need to see only entries that were committed
    /// this long ago or earlier. Answered at once if this node has applied all of those.
    BoundedReadsRequested(Vec<ReadId>, Duration),
    /// Reads that need to see everything through this index, and nothing later. No leader is asked.
    /// Answered as [`Event::ReadsRequested`].
    AppliedAwaited(Vec<ReadId>, LogIndex),
    /// The state machine has applied everything through this index.
    Applied(LogIndex),
    /// Entries that [`super::Effect::Fetch`] requested. They begin at the start of its range. There
    /// is at least one, and there may be fewer than the range has.
    Fetched {
        /// The reader that requested them.
        reader: Reader,
        /// The start of the requested range.
        from: LogIndex,
        /// The entries.
        entries: Vec<Entry>,
    },
    /// The requested entries have been purged meanwhile.
    FetchPurged {
        /// The reader that requested them.
        reader: Reader,
    },
    /// A snapshot of this node's own state machine is durable.
    SnapshotTaken(SnapshotMeta),
    /// No snapshot could be taken. The core requests another one later.
    SnapshotNotTaken,
    /// A snapshot from a leader is durable in this node's snapshot store.
    SnapshotReceived {
        /// The sender.
        from: NodeId,
        /// The sender's term.
        term: Term,
        /// The description of the snapshot.
        meta: SnapshotMeta,
    },
    /// The receiver of a snapshot that this node sends has confirmed more of it.
    SnapshotProgressed {
        /// The receiver.
        to: NodeId,
        /// The term in which it is sent.
        term: Term,
        /// The number of bytes of the snapshot that the receiver has.
        confirmed: u64,
    },
    /// A snapshot that this node has sent is durable at its receiver.
    SnapshotSent {
        /// The receiver.
        to: NodeId,
        /// The term of [`super::Effect::SendSnapshot`]. Results from an earlier leadership are
        /// ignored.
        term: Term,
        /// The snapshot's last entry.
        last: LogId,
    },
    /// A snapshot could not be sent.
    SnapshotNotSent {
        /// The receiver.
        to: NodeId,
        /// The term of [`super::Effect::SendSnapshot`].
        term: Term,
        /// The snapshot's last entry.
        last: LogId,
    },
    /// A snapshot could not be sent because it cannot be read on this node: it is corrupt or
    /// missing.
    SnapshotUnreadable {
        /// The receiver.
        to: NodeId,
        /// The term of [`super::Effect::SendSnapshot`].
        term: Term,
    },
    /// The disk of this node is nearly full, or has room again.
    DiskSpaceChanged {
        /// Whether it is nearly full.
        is_full: bool,
    },
    /// The connection to this node broke, so messages to it may be lost.
    Unreachable(NodeId),
    /// A membership change was requested. The step answers it by [`super::Effect::ChangeAnswered`].
    ChangeRequested(MembershipChange),
    /// A leadership transfer was requested. Ends with [`super::Effect::TransferEnded`].
    TransferRequested(TransferTarget),
    /// An operator or a test requests an election.
    CampaignRequested,
    /// A member has told this node a different address than the one in the membership. A follower
    /// reports it to the leader.
    MemberMoved {
        /// The member.
        node: NodeId,
        /// The new address.
        address: String,
    },
    /// The group was recovered into this epoch, and this node, which has no data, joins it.
    EpochJoined(RecoveryEpoch),
    /// The settings were changed. They must be [valid](Config::validate), and every
    /// [change](Config::changes_to) must be one that needs no restart.
    ConfigChanged(Box<Config>),
}

/// The conditions under which commands are proposed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Conditions {
    /// Accept them only in this term, and reject them in any other.
    pub expected_term: Option<Term>,
    /// If this node does not lead, forward them to its leader.
    pub forward: bool,
    /// Keep their order: once one is rejected, reject all later ones, and forward at most one
    /// message. The log then gets a prefix of the commands.
    pub in_order: bool,
}

/// The number of a [`super::Write`]. A report about one write covers all earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Sequence(pub u64);

/// The reader that needs entries which are no longer in memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Reader {
    /// The state machine.
    StateMachine,
    /// A follower that lags behind.
    Peer(NodeId),
}

/// A range of indexes, half open.
pub type IndexRange = Range<LogIndex>;
