//! The errors that the protocol finds: in a request, in a message, or in stored data.

use crate::change::ChangeError;
use crate::id::{ChainLink, FoundingId, LogId, NodeId, Term};

/// The reason why a membership change was not begun.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// This node does not lead.
    #[error("this node is not the leader; {}", hint(*.0))]
    NotLeader(Option<NodeId>),
    /// The last change, or the leader's own first entry, is not committed yet, or a leadership
    /// transfer is in progress.
    #[error("the leader cannot change the membership at this moment: try again")]
    NotReady,
    /// The change is impossible.
    #[error(transparent)]
    Invalid(ChangeError),
    /// The membership would not fit into an entry.
    #[error("the membership would be too large: {0}")]
    TooLarge(String),
}

/// The reason why a leadership transfer failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// This node does not lead.
    #[error("this node is not the leader; {}", hint(*.0))]
    NotLeader(Option<NodeId>),
    /// The target does not belong to the group.
    #[error("node {0} is not a member of the group: name one of its voters")]
    UnknownNode(NodeId),
    /// The target has no vote, so it cannot lead.
    #[error("node {0} has no vote, so it cannot lead: promote it first, or name a voter")]
    NotVoter(NodeId),
    /// The group has not recorded the target's incarnation yet, or has recorded a different one
    /// than the one that is running.
    #[error(
        "node {0} does not count as a voter yet, or has lost its disk: wait until the membership records its \
         incarnation, or remove it and add it again"
    )]
    NotAdmitted(NodeId),
    /// The target leads already.
    #[error("this node is already the leader")]
    IsLeader,
    /// There is no other voter.
    #[error("there is no other voter to transfer leadership to")]
    NoOtherVoter,
    /// Another transfer is in progress.
    #[error("a leadership transfer to node {0} is already in progress: wait for the outcome")]
    InProgress(NodeId),
    /// The target did not take over within an election timeout. This node still leads.
    #[error("node {0} did not take over in time; this node remains the leader")]
    TargetNotReady(NodeId),
    /// Another node became the leader.
    #[error("node {0} became leader instead")]
    OtherLeader(NodeId),
    /// This node no longer leads, and no leader is known yet.
    #[error("this node stepped down in favour of node {0}, and no leader is known yet")]
    Unknown(NodeId),
}

/// An invalid message from a peer. It is counted and ignored.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum InvalidMessage {
    /// A message for another node or group.
    WrongAddressee {
        /// The sender.
        from: NodeId,
    },
    /// The message's term is too far ahead for real elections to have reached it.
    TermTooFar {
        /// The sender.
        from: NodeId,
        /// The term.
        term: Term,
    },
    /// Entries with a gap, a decreasing term, or a later term than that of the message.
    MalformedEntries {
        /// The sender.
        from: NodeId,
    },
    /// A message from a group that was bootstrapped separately, by members with the same ids. Only
    /// one of the two groups can stay: keep the one whose data you need, and start the nodes of the
    /// other on empty stores.
    OtherFounding {
        /// The sender.
        from: NodeId,
        /// The bootstrap ID of this node's data.
        ours: FoundingId,
        /// The sender's bootstrap ID.
        theirs: FoundingId,
    },
    /// A claim that no correct node makes, such as an acknowledgement of an entry that was never
    /// sent.
    Impossible {
        /// The sender.
        from: NodeId,
        /// The claim.
        claim: &'static str,
    },
}

/// The reason why a node must stop: continuing would lose data, or let its state diverge.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Fault {
    /// The leader's log contradicts an entry that is committed here.
    #[error(
        "the leader of term {term} has entry {theirs} where this node has committed {ours}: one of \
         the two has lost data; stop both and compare their logs"
    )]
    CommittedConflict {
        /// The leader's term.
        term: Term,
        /// The entry that is committed on this node.
        ours: LogId,
        /// The leader's entry at that index.
        theirs: LogId,
    },
    /// The leader's previous entry has the term and index of this node's entry, but a different
    /// checksum.
    #[error(
        "entry {at} differs between this node ({ours:08x}) and its leader {leader} ({theirs:08x}): were the nodes \
         started with different initial memberships, or with a different cluster's data?"
    )]
    Divergence {
        /// The entry at which the logs should agree.
        at: LogId,
        /// The leader.
        leader: NodeId,
        /// This node's checksum.
        ours: u32,
        /// The leader's.
        theirs: u32,
    },
    /// An entry that is to be applied does not follow the last applied one.
    #[error(
        "entry {next} is out of order, because the state machine has applied everything through {applied}: \
         applying it would make this replica diverge; report this bug"
    )]
    OutOfOrder {
        /// The entry.
        next: LogId,
        /// The last entry that was applied.
        applied: LogId,
    },
}

/// Stored parts that do not fit together: the data is corrupt, or comes from several nodes.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum RecoveryError {
    /// An entry does not follow the one before it.
    #[error("entry {found} does not follow {previous}: index, term or checksum chain is broken")]
    BrokenChain {
        /// The earlier entry.
        previous: ChainLink,
        /// The entry that should follow.
        found: LogId,
    },
    /// Entries were purged, but the snapshot that replaces them is missing.
    #[error(
        "the log begins after {purged}, and no snapshot covers what was purged (newest: {snapshot:?})"
    )]
    SnapshotMissing {
        /// The last purged entry.
        purged: LogId,
        /// The last entry of the newest readable snapshot.
        snapshot: Option<LogId>,
    },
    /// The log has a different entry at the snapshot's last index.
    #[error("snapshot {snapshot} and log ({log}) disagree about that entry")]
    SnapshotConflict {
        /// The last entry of the snapshot.
        snapshot: ChainLink,
        /// The log's entry.
        log: ChainLink,
    },
}

fn hint(leader: Option<NodeId>) -> String {
    match leader {
        Some(leader) => format!("ask node {leader}"),
        None => "no leader is known".to_owned(),
    }
}
