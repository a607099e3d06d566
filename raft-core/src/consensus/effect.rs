//! The outputs of the core. The core does no I/O itself: it returns an [`Effect`] for each write,
//! message or call of the state machine, and its driver performs them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::event::{IndexRange, Reader, Sequence};
use crate::entry::Entries;
use crate::hard_state::HardState;
use crate::id::{ChainLink, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::message::{ForwardId, Message, ReadId};
use crate::report::{
    ChangeRefusal, Fault, InvalidMessage, Leadership, LeadershipReason, Obstacle, TransferError,
};
use crate::snapshot::SnapshotMeta;

/// An output of [`super::Raft::step`]. Each may be executed the moment it is returned, because the
/// core keeps back every message that must wait for the disk.
#[derive(Clone, Debug)]
#[doc(alias = "Ready")]
pub enum Effect {
    /// Perform this write in order with the others, make it durable, then report
    /// [`super::Event::Persisted`]. Writes that wait together may be made durable together.
    Persist(Write),
    /// Send this message.
    Send(Message),
    /// Connect to this member, unless a connection exists. Requested by a node that has no leader
    /// and may not campaign. It has no message to send, but a connection tells the others its
    /// current address.
    Connect(NodeId),
    /// Open the newest snapshot and stream it to `to`. Then report [`super::Event::SnapshotSent`],
    /// [`super::Event::SnapshotNotSent`], or, if it cannot be read,
    /// [`super::Event::SnapshotUnreadable`].
    SendSnapshot {
        /// The receiver.
        to: NodeId,
        /// This node's term.
        term: Term,
        /// The index that the snapshot must reach, because the log begins after it.
        reaches: LogIndex,
    },
    /// Read entries from the log store; then report [`super::Event::Fetched`] or
    /// [`super::Event::FetchPurged`].
    Fetch {
        /// The reader that needs them.
        reader: Reader,
        /// Their indexes.
        range: IndexRange,
        /// The size of the records to read, approximately. At least one entry is read.
        bytes_max: usize,
    },
    /// Give these committed entries to the state machine, after all earlier ones. Then report
    /// [`super::Event::Applied`].
    Apply(Entries),
    /// Replace the state machine's state by this snapshot from the node's store, after all earlier
    /// [`Effect::Apply`] and before all later ones. Then report [`super::Event::Applied`] with the
    /// last index of the snapshot.
    Restore(SnapshotMeta),
    /// Take a snapshot of the state machine when it has applied its entries so far. Then report
    /// [`super::Event::SnapshotTaken`] or [`super::Event::SnapshotNotTaken`].
    TakeSnapshot,
    /// The next proposals of this step have become these entries. There are as many proposals as
    /// indexes.
    Accepted {
        /// The leader's term.
        term: Term,
        /// Their indexes.
        indexes: IndexRange,
    },
    /// The next `count` proposals of this step are in no log, and never will be.
    Refused {
        /// The number of proposals.
        count: usize,
        /// The reason.
        reason: Refusal,
    },
    /// The next `count` proposals of this step were forwarded to the leader. This ends with
    /// [`Effect::ForwardAnswered`] or [`Effect::ForwardLost`].
    Forwarded {
        /// Identifies them in later effects.
        forward: ForwardId,
        /// The number of proposals.
        count: usize,
    },
    /// The leader of `term` has appended the first of the forwarded proposals, as many as there are
    /// indexes. It has rejected the others, which are in no log and never will be.
    ///
    /// An appended proposal may still be overwritten by a later leader. That is known to have
    /// happened when an entry of a different term is applied at its index, or one of a later term
    /// at an earlier index.
    ForwardAnswered {
        /// The proposals.
        forward: ForwardId,
        /// The term of their entries.
        term: Term,
        /// Their indexes.
        indexes: IndexRange,
        /// The reason why some of them were rejected, if any were.
        refused: Option<Refusal>,
    },
    /// The leader has applied proposals that this node had forwarded, and returned the responses.
    ForwardResponded {
        /// The entries, each with its response.
        responses: Vec<(LogId, Bytes)>,
    },
    /// This leader has appended proposals that another node forwarded. Report the state machine's
    /// responses to them with [`super::Event::Responded`].
    TakenFrom {
        /// The other node.
        node: NodeId,
        /// The leader's term.
        term: Term,
        /// Their indexes.
        indexes: IndexRange,
    },
    /// The leader has not answered forwarded proposals in time, so they may or may not be in the
    /// log. The timeout is two election timeouts, plus an allowance for their size unless the
    /// connection broke.
    ForwardLost {
        /// The proposals.
        forward: ForwardId,
    },
    /// These reads may be served. The state machine has applied everything through `index`, which
    /// includes all that these reads have to see.
    ReadReady {
        /// The reads.
        reads: Vec<ReadId>,
        /// The index through which everything has been applied.
        index: LogIndex,
    },
    /// These reads cannot be served on this node now.
    ReadFailed {
        /// The reads.
        reads: Vec<ReadId>,
        /// The reason.
        reason: Refusal,
    },
    /// This node no longer leads `term`. Entries that it had accepted in that term and not yet
    /// applied may or may not still be committed.
    LeadershipLost {
        /// The term that it led.
        term: Term,
    },
    /// Role, term or known leader changed.
    StatusChanged(Leadership),
    /// This member has known no leader for some election timeouts. Reported once for each lost
    /// leader.
    Leaderless {
        /// The time since the last leader was lost, or since the node started.
        lasts: Duration,
        /// The reason why the last leader no longer leads.
        reason: LeadershipReason,
    },
    /// A different membership is in force: its entry was appended, or a later membership was
    /// truncated.
    MembershipChanged {
        /// The entry of the membership.
        at: LogId,
        /// The membership.
        membership: Arc<Membership>,
    },
    /// The answer to a requested membership change: the entry with which the change has begun, or
    /// the reason why it was rejected. This leader or a later one will complete a change that has
    /// begun.
    ChangeAnswered(Result<LogId, ChangeRefusal>),
    /// On a leader: the membership of this entry is committed, and no step of the change remains.
    MembershipSettled {
        /// The entry.
        at: LogId,
    },
    /// The leadership transfer has ended. Returns the new leader, which is now known to lead, or
    /// the reason why the transfer failed.
    TransferEnded(Result<NodeId, TransferError>),
    /// The group records a different incarnation of this node as the voter, and only an operator
    /// can change that. Either an old disk was put back, or the stores were empty and
    /// `Config::rejoin_with_empty_stores` is off. The node does not vote, and its acknowledgements
    /// do not count. Reported once, when the node has the whole committed log.
    IncarnationSuperseded {
        /// The incarnation that has the vote.
        by: Incarnation,
    },
    /// The membership of this committed entry, which is in force, does not contain this node. It
    /// was removed from the group, or was not added yet and has lost contact. Reported once. From
    /// then on the node campaigns only rarely.
    Removed {
        /// The entry.
        at: LogId,
    },
    /// This node's stores were corrupt and have been rebuilt, or were empty although the group
    /// knows the node. The node has heard a leader and is fetching the lost data from it. Meanwhile
    /// the node abstains from elections. Reported once.
    Rebuilding {
        /// The corruption that was found.
        reason: String,
    },
    /// The node has all of the lost data again, and its current incarnation has taken the place of
    /// the former one.
    Rebuilt,
    /// The log of this node lacks entries that it has acknowledged: its disk is an old copy, or has
    /// ignored an fsync. The leader sends the entries again. Reported once.
    LossFound {
        /// The last entry that it had acknowledged.
        acknowledged: LogIndex,
        /// The last entry that it certainly has.
        last: LogIndex,
    },
    /// On a leader: another node has lost entries that it had acknowledged. Its acknowledgements no
    /// longer count.
    PeerLostEntries {
        /// The node.
        node: NodeId,
        /// The last entry that it had acknowledged.
        acknowledged: LogIndex,
        /// The last entry that it certainly has.
        last: LogIndex,
    },
    /// This node has campaigned, and has found out why the group cannot elect a leader. Reported
    /// whenever that reason changes.
    Obstructed(Obstacle),
    /// On a leader: a member has a different address than the membership says, according to another
    /// member.
    MemberMoved {
        /// The member that has moved.
        node: NodeId,
        /// The new address.
        address: String,
    },
    /// An invalid message, or another fault of a node or the network, was ignored.
    Dropped(InvalidMessage),
    /// Continuing would lose data. The node must stop, and the core ignores all further events.
    Halt(Fault),
}

/// One write to the stores. Writes are performed in order. Within one, `protective_stop` takes
/// effect first, and then the other fields in their order.
#[derive(Clone, Debug, Default, Hash)]
pub struct Write {
    /// The position of this write in that order.
    pub sequence: Sequence,
    /// Replace term and vote.
    pub hard_state: Option<HardState>,
    /// Remove the entry at this index and all later ones.
    pub truncate_from: Option<LogIndex>,
    /// Purge the log through this entry ([`crate::store::LogStore::purge_prefix`]).
    pub purge_through: Option<ChainLink>,
    /// Append these entries.
    pub append: Entries,
    /// Record that the repair of rebuilt stores is over
    /// ([`crate::FormerIncarnations::is_repaired`]).
    pub repaired: bool,
    /// Store this recovery epoch in the node's identity. Later writes must not reach the disk
    /// before it.
    pub epoch: Option<RecoveryEpoch>,
    /// Record why the node stops to protect its data ([`crate::store::ProtectiveStop`]). The core
    /// never sets this: the node adds it when it stops.
    pub protective_stop: Option<String>,
}

/// Collects the effects of one step, in order.
#[derive(Clone, Debug, Default)]
pub struct Effects {
    queue: Vec<Effect>,
}

/// The reason why a proposal or a read was rejected. It has had no effect.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
#[doc(alias = "Rejection")]
pub enum Refusal {
    /// This node does not lead. The named one may.
    NotLeader(Option<NodeId>),
    /// Too many requests are waiting. Try again later.
    Overloaded,
    /// The command is larger than [`crate::config::Config::entry_bytes_max`].
    TooLarge {
        /// The size of the command, in bytes.
        bytes: usize,
        /// The limit, in bytes.
        bytes_max: usize,
    },
    /// The leader did not confirm the read within two election timeouts.
    TimedOut,
    /// For two election timeouts, no leader has confirmed that this node's state is recent enough
    /// for the read.
    TooStale {
        /// The largest permitted age.
        lag: Duration,
        /// The largest possible age of this node's state, if a leader has ever confirmed it.
        behind: Option<Duration>,
    },
    /// The proposal requires a different term than the current one.
    TermChanged {
        /// The required term.
        expected: Term,
        /// The term of this node.
        current: Term,
    },
    /// The leadership is being transferred to this node. Try again there, or here a little later.
    Transferring(NodeId),
    /// Too few voters have free disk space to form a quorum. The named voter's disk is nearly full.
    /// Try again later.
    DiskFull(NodeId),
    /// The command's version is too new for a member, or that member's version is unknown.
    TooNew {
        /// The version of the command.
        version: u16,
        /// The member.
        member: NodeId,
        /// The latest version that the member knows, if it has reported it in this term.
        known: Option<u16>,
    },
}

impl Effects {
    /// No effects.
    pub fn new() -> Self {
        Self::default()
    }

    /// Takes all effects in order, and keeps the allocated memory.
    pub fn drain(&mut self) -> std::vec::Drain<'_, Effect> {
        self.queue.drain(..)
    }

    /// The effects so far.
    pub fn as_slice(&self) -> &[Effect] {
        &self.queue
    }

    pub(super) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(super) fn push(&mut self, effect: Effect) {
        self.queue.push(effect);
    }

    pub(super) fn insert(&mut self, at: usize, effect: Effect) {
        self.queue.insert(at, effect);
    }
}
