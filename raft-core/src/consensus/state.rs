//! The state of a node in every role: the box "State" in figure 2 of the Raft paper, and later additions.
//!
//! This file has only data, and does not depend on the roles. The documentation of each part names the file
//! with its functions in backquotes.

use std::collections::{BTreeMap, VecDeque};
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use super::dedup::Seen;
use super::leadership::LeadershipReason;
use super::log_view::LogView;
use super::memberships::Memberships;
use super::obstacle::Obstacle;
use super::pending::Pending;
use super::progress::Progress;
use super::timer::Timers;
use crate::config::Config;
use crate::former_incarnations::FormerIncarnations;
use crate::hard_state::HardState;
use crate::id::{GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::message::{ForwardId, ReadId};
use crate::time::Timestamp;

/// The state of a node in every role.
#[derive(Clone, Debug, Hash)]
pub(super) struct NodeState {
    /// The id of this node.
    pub(super) id: NodeId,
    /// The incarnation of this node. A node whose disk was wiped has another one.
    pub(super) incarnation: Incarnation,
    pub(super) group: GroupId,
    pub(super) config: Config,
    /// The latest version of commands that this node's state machine knows.
    pub(super) command_version: u16,

    /// The current term and the vote. They are on disk before a message that depends on them is sent.
    pub(super) hard_state: HardState,
    /// The terms and checksums of the whole log, and the newest entries. The log store has all entries.
    pub(super) log: LogView,
    /// The memberships in the log (thesis §4.1).
    pub(super) memberships: Memberships,
    /// Writes that are not durable yet, and the messages that wait for them.
    pub(super) pending: Pending,
    /// The latest recovery of the group from the loss of its quorum.
    pub(super) epoch: RecoveryEpoch,

    /// The index through which everything is committed, as far as this node knows.
    pub(super) committed: LogIndex,
    /// The last entry on which the last leader relied, whether this log has it or not: its commit, or an entry
    /// that this node has acknowledged and lost (`lost_entries`).
    pub(super) relied_on: LogId,
    pub(super) apply: ApplyQueue,
    pub(super) compaction: Compaction,
    pub(super) reads: Reads,
    pub(super) forwards: Forwards,

    /// The time of the current step.
    pub(super) now: Timestamp,
    pub(super) timers: Timers,
    /// The reason why the last known leader was lost.
    pub(super) lost_leader: LostLeader,
    /// The only node that this one may vote for, and the end of that promise, if the group reads by lease.
    pub(super) promise: Option<(NodeId, Timestamp)>,
    /// Until this time a promise from before the start may bind this node, to a leader that it does not know.
    pub(super) former_promise: Timestamp,
    /// The transfer of leadership that this node has begun, until it ends.
    pub(super) transfer: Option<Transfer>,
    /// The number of election timeouts that this node has left to nodes of higher priority.
    pub(super) backoff: PriorityBackoff,
    /// The nodes that did not take over after a transfer of leadership, or that fell silent as leaders.
    pub(super) failures: BTreeMap<NodeId, Failures>,
    /// The reason why no leader was elected when this node last campaigned.
    pub(super) obstacle: Option<Obstacle>,

    /// The member that has data of the group, and the time at which it was last heard. `None` when this
    /// node has data itself.
    pub(super) group_heard: Option<(NodeId, Timestamp)>,
    /// Whether this node has let one election timeout pass since its start to hear members of an existing
    /// group.
    pub(super) has_listened: bool,
    /// The number of this node's question for the terms of the other founders, and those that have answered.
    pub(super) greeting: (ReadId, Vec<NodeId>),
    /// Whether an operator has told this node to found a group of one.
    pub(super) may_found_alone: bool,
    /// The entry since which this node no longer belongs to the group, if it knows of one.
    pub(super) removed: Option<LogId>,
    /// The incarnation of this node that has the vote in place of the present one, as it was last reported.
    pub(super) superseded_by: Option<Incarnation>,
    /// The repair of damaged or empty stores. `None` when the group counts this incarnation.
    pub(super) repair: Option<Repair>,

    /// Whether the free space on the disk is below the reserve (`full_disk`).
    pub(super) disk_is_full: bool,
    /// The number of invalid messages that were dropped.
    pub(super) dropped: u64,
    /// Whether this node has stopped, because going on would lose data.
    pub(super) halted: bool,
}

/// The entries that the state machine has, and those on their way to it (`apply`).
#[derive(Clone, Debug, Hash)]
pub(super) struct ApplyQueue {
    /// The index through which entries were given to the state machine.
    pub(super) handed: LogIndex,
    /// The index through which the state machine has applied entries.
    pub(super) applied: LogIndex,
    /// The batches that the state machine was given and has not applied: the last index and the bytes of
    /// each.
    pub(super) outstanding: VecDeque<(LogIndex, usize)>,
    /// The size of all those batches, in bytes.
    pub(super) outstanding_bytes: usize,
    /// Whether entries for the state machine are being read from the log store.
    pub(super) fetching: bool,
    /// The last index of the snapshot that the state machine is restoring.
    pub(super) restoring: Option<LogIndex>,
    /// The bytes applied since the last snapshot.
    pub(super) bytes_since_snapshot: u64,
    /// Set while the state machine is behind: a commit index that it has not reached, and the time at which
    /// that index was noted.
    pub(super) behind: Option<(Timestamp, LogIndex)>,
}

/// The newest snapshot, and whether another is being taken (`compaction`).
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Compaction {
    /// The last entry of the newest snapshot.
    pub(super) snapshot: Option<LogId>,
    /// The size of that snapshot, in bytes.
    pub(super) snapshot_bytes: u64,
    /// The last entry of the snapshot before it. The node falls back to that one if the newest is corrupt.
    pub(super) previous: Option<LogId>,
    /// Whether a snapshot is being taken.
    pub(super) is_taking: bool,
    /// The index through which the log can be purged as soon as no follower needs the entries.
    pub(super) purge_through: LogIndex,
    /// The applied index when an attempt to take a snapshot last failed. The entries up to it do not ask for
    /// another attempt.
    pub(super) failed_at: LogIndex,
    /// Until this time the node does not campaign, because its newest snapshot cannot be read and a new one
    /// is being taken.
    pub(super) no_campaign_until: Timestamp,
}

/// The messages by which this node has forwarded commands to a leader, and those that it has received as a
/// leader (`forward`).
#[derive(Clone, Debug, Hash)]
pub(super) struct Forwards {
    /// The number of the next message with commands.
    pub(super) next: ForwardId,
    /// The messages that the leader has not answered, the oldest first.
    pub(super) waiting: BTreeMap<ForwardId, SentForward>,
    /// The size of the commands in those messages, in bytes.
    pub(super) waiting_bytes: usize,
    /// The last term that this node has led.
    pub(super) led: Term,
    /// The numbers of the messages with commands that this node has received in that term, by sender. A
    /// repeated message is ignored.
    pub(super) taken: BTreeMap<NodeId, Seen>,
}

/// A message with commands that the leader has not answered.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct SentForward {
    pub(super) to: NodeId,
    /// The number of commands in it.
    pub(super) count: u32,
    pub(super) bytes: usize,
    /// The time at which this node stops waiting for the answer.
    pub(super) until: Timestamp,
}

/// Reads that were requested on this node (`read`). Those that it has to confirm as the leader are in
/// `UnconfirmedReads`.
#[derive(Clone, Debug, Hash)]
pub(super) struct Reads {
    /// Confirmed reads that wait until the state machine has applied this index.
    pub(super) confirmed: BTreeMap<LogIndex, Vec<ReadBatch>>,
    /// Reads for which the leader was asked for an index, by the number of the request.
    pub(super) forwarded: BTreeMap<ReadId, ReadBatch>,
    /// The number of the next request.
    pub(super) next_request: ReadId,
    /// The number of waiting reads, in every stage.
    pub(super) count: usize,
    /// This node has applied everything that was committed at this time on any node. `None` until that is
    /// known for some time.
    pub(super) complete_as_of: Option<Timestamp>,
}

/// Reads that were requested together, and are answered together.
#[derive(Clone, Debug, Hash)]
pub(super) struct ReadBatch {
    pub(super) reads: Vec<ReadId>,
    pub(super) freshness: Freshness,
    /// The time of the request.
    pub(super) requested_at: Timestamp,
    /// The time at which they began to wait for the leader's answer, or, after it, for the state machine.
    pub(super) stage_since: Timestamp,
}

/// The required freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum Freshness {
    Linearizable,
    /// Linearizable. A leader with a lease confirms it without a round of heartbeats.
    Lease,
    /// Linearizable, and the last applied entry has at most this age, because the read returns the time of
    /// that entry too.
    Timed(Duration),
    /// Sees everything that was committed this long ago.
    Bounded(Duration),
    /// Sees everything through an index that the caller knows. No leader is asked.
    Known,
}

/// The reason why the last known leader was lost, and the time (`lost_leader`).
///
/// It is for reports, and for the preference among leaders (`priority`). Safety does not depend on it, so
/// states that differ only in it have the same hash, and the model check visits one of them.
#[derive(Clone, Copy, Debug)]
pub(super) struct LostLeader {
    pub(super) reason: LeadershipReason,
    /// The time since which no leader is known.
    pub(super) since: Timestamp,
    /// The number of election timeouts since then.
    pub(super) timeouts: u32,
}

/// How far a node has deferred to others since a leader was last heard (`priority`).
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct PriorityBackoff {
    /// The number of election timeouts since the last leader that this node has left to others.
    pub(super) turns: u32,
    /// The last leader. This node does not defer to it, because it is lost when an election timeout passes.
    pub(super) lost: Option<NodeId>,
}

/// How often a node has failed in a row: it did not take over after a transfer of leadership, or fell silent
/// as a leader (`priority`).
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(super) struct Failures {
    pub(super) count: u32,
    /// Until this time no leader transfers its leadership to that node because of its priority.
    pub(super) until: Timestamp,
}

/// A transfer of leadership (`transfer`). It is part of the state of every role, because the old leader
/// becomes a follower before it knows whether the target has taken over.
#[derive(Clone, Copy, Debug, Hash)]
pub(super) struct Transfer {
    pub(super) to: NodeId,
    pub(super) stage: TransferStage,
}

/// The stage of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum TransferStage {
    /// The target gets the entries through this index, which was the end of the log when the transfer began.
    /// The leader accepts proposals.
    CatchingUp(LogIndex),
    /// The target asks the other voters whether they would follow it. The leader accepts proposals.
    Asking,
    /// A majority would follow the target. The leader refuses proposals, and the target gets the last
    /// entries.
    HandingOver,
    /// The target has the whole log and was ordered to campaign. The leader refuses proposals.
    Ordered,
}

/// The repair of a node whose stores were damaged or empty (`repair`).
#[derive(Clone, Debug, Hash)]
pub(super) struct Repair {
    /// The incarnations whose data was lost.
    pub(super) former: FormerIncarnations,
    /// Whether the repair was reported by [`Effect::Rebuilding`](super::Effect::Rebuilding).
    pub(super) is_announced: bool,
    /// Whether this node has everything that was committed when the leader last reported it.
    pub(super) has_all: bool,
    /// Whether the repair is suspended, because the node has all data and is not a voter in the membership
    /// that it knows. That membership may be old, so the node keeps the record of its former incarnations,
    /// and the repair continues if one of them turns out to have a vote.
    pub(super) is_suspended: bool,
}

/// A node with its incarnation.
pub(super) type Replica = (NodeId, Incarnation);

impl Hash for LostLeader {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl NodeState {
    pub(super) fn term(&self) -> Term {
        self.hard_state.term
    }

    pub(super) fn membership(&self) -> &Arc<Membership> {
        self.memberships.current()
    }

    /// Whether the follower with this progress was heard within an election timeout.
    pub(super) fn has_heard(&self, progress: &Progress) -> bool {
        self.now.since(progress.last_contact) < self.config.election_timeout
    }

    /// Every other member.
    pub(super) fn peers(&self) -> Vec<NodeId> {
        self.membership()
            .members()
            .keys()
            .copied()
            .filter(|peer| *peer != self.id)
            .collect()
    }
}
