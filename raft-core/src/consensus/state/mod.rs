//! The state of a node in every role: the box "State" in figure 2 of the Raft paper, and this
//! implementation's additions.
//!
//! This file has only data, and does not depend on the roles. Where a comment ends with a name in
//! parentheses, such as (`jump`), that module has the functions for the field.

pub(super) mod append_times;
mod dedup;
pub(super) mod disk_speed;
pub(super) mod log_view;
pub(super) mod memberships;
pub(super) mod pending;
pub(super) mod progress;
pub(super) mod quorum;
pub(super) mod role;
pub(super) mod snapshot_attempts;
pub(super) mod snapshot_cost;
pub(super) mod timer;

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use self::dedup::Seen;
use bytes::Bytes;

use self::disk_speed::{SlowHistory, Unhashed};
use self::log_view::LogView;
use self::memberships::Memberships;
use self::pending::Pending;
use self::progress::Progress;
use self::snapshot_cost::SnapshotCost;
use self::timer::Timers;
use crate::collections::queue::ShortQueue;
use crate::config::Config;
use crate::entry::{Entry, Findings};
use crate::hard_state::HardState;
use crate::hard_state::former_incarnations::FormerIncarnations;
use crate::id::{ChainLink, GroupId, Incarnation, LogId, LogIndex, NodeId, RecoveryEpoch, Term};
use crate::membership::Membership;
use crate::message::{ForwardId, ReadId};
use crate::report::{LeadershipReason, Obstacle};
use crate::time::Timestamp;

/// The state of a node in every role.
#[derive(Clone, Debug, Hash)]
pub(crate) struct NodeState {
    /// The id of this node.
    pub(crate) id: NodeId,
    /// The incarnation of this node. A node whose disk was wiped has another one.
    pub(crate) incarnation: Incarnation,
    pub(crate) group: GroupId,
    /// The settings. The groups of a host share one copy until a group changes its settings.
    pub(crate) config: Arc<Config>,
    /// The latest version of commands that this node's state machine knows.
    pub(crate) command_version: u16,
    /// The command version that each member last announced, if the driver has supplied them
    /// (`admission`).
    pub(crate) last_versions: Option<Arc<BTreeMap<NodeId, u16>>>,

    /// The current term and the vote. They are on disk before a message that depends on them is
    /// sent.
    pub(crate) hard_state: HardState,
    /// The terms and checksums of the whole log, and the newest entries. The log store has all
    /// entries.
    pub(crate) log: LogView,
    /// The memberships in the log (thesis §4.1).
    pub(crate) memberships: Memberships,
    /// The log's pending jump to a much later index, from its append until it is applied (`jump`).
    pub(crate) jump: Option<Box<Jump>>,
    /// Writes that are not durable yet, and the messages that wait for them.
    pub(crate) pending: Pending,
    /// The latest recovery of the group from the loss of its quorum.
    pub(crate) epoch: RecoveryEpoch,

    /// The index through which everything is committed, as far as this node knows.
    pub(crate) committed: LogIndex,
    /// The last entry that the last leader counted on, even if this log lacks it: its commit index,
    /// or an entry that this node has acknowledged and then lost (`lost_entries`).
    pub(crate) relied_on: LogId,
    pub(crate) apply: ApplyQueue,
    pub(crate) compaction: Compaction,
    pub(crate) reads: Reads,
    pub(crate) forwards: Forwards,

    /// The time of the current step.
    pub(crate) now: Timestamp,
    pub(crate) timers: Timers,
    /// The reason why the last known leader was lost.
    pub(crate) lost_leader: LostLeader,
    /// With lease reads: the leader that this node has promised not to vote against, and when that
    /// promise expires (`lease`).
    pub(crate) promise: Option<(NodeId, Timestamp)>,
    /// Until this time the node grants no vote, because it may have made a lease promise before it
    /// restarted, and does not know to which leader.
    pub(crate) former_promise: Timestamp,
    /// The transfer of leadership that this node has begun, until it ends.
    pub(crate) transfer: Option<Transfer>,
    /// How long this node has let nodes of higher priority campaign first.
    pub(crate) backoff: PriorityBackoff,
    /// The nodes that did not take over after a transfer of leadership, or that fell silent as
    /// leaders.
    pub(crate) failures: BTreeMap<NodeId, Failures>,
    /// The leaderships that this node has given up for its slow disk (`slow_disk`).
    pub(crate) slow_history: SlowHistory,
    /// The reason why no leader was elected when this node last campaigned.
    pub(crate) obstacle: Option<Obstacle>,

    /// The last member that was heard to belong to a bootstrapped group, and when. Updated only
    /// while this node has no data of such a group (`bootstrap`).
    pub(crate) group_heard: Option<(NodeId, Timestamp)>,
    /// Whether this node has let one election timeout pass since its start to hear members of an
    /// existing group.
    pub(crate) has_listened: bool,
    /// The ID of the request by which this node asks the other initial members for their terms
    /// (`bootstrap`).
    pub(crate) greeting: ReadId,
    /// The members that have answered that request.
    pub(crate) greeted_by: Vec<NodeId>,
    /// Whether an operator has told this node to bootstrap a group of one.
    pub(crate) may_bootstrap_alone: bool,
    /// This node's initial state, while it may have to append that as a leader (`first_state`).
    pub(crate) first_state: Option<Box<OwnFirstState>>,
    /// The entry that removed this node from the group, if the node knows of one (`removal`).
    pub(crate) removed: Option<LogId>,
    /// The incarnation of this node that has the vote in place of the current one, as it was last
    /// reported.
    pub(crate) superseded_by: Option<Incarnation>,
    /// The repair of corrupt or empty stores. `None` when the group counts this incarnation.
    pub(crate) repair: Option<Box<Repair>>,

    /// What the host has told this replica. `None` if the node does not run in a host.
    pub(crate) hosting: Option<Hosting>,

    /// Whether the free space on the disk is below the reserve (`admission`).
    pub(crate) disk_is_full: bool,
    /// The findings of the last verification of the state (`divergence`).
    pub(crate) findings: Option<Box<Findings>>,
    /// The number of invalid messages that were dropped.
    pub(crate) dropped: u64,
    /// The time at which this node last stepped down because its entries did not reach the
    /// followers (`lag`).
    pub(crate) undelivered_at: Unhashed<Option<Timestamp>>,
    /// The time at which the disk has last finished a write, or an fsync within one.
    pub(crate) persisted_at: Unhashed<Timestamp>,
    /// The size in bytes of the proposals that have completed since the last call of
    /// `take_delivered_bytes` (`lag`).
    pub(crate) delivered_bytes: Unhashed<usize>,
    /// Whether this node has stopped, because continuing would lose data.
    pub(crate) halted: bool,
}

/// The initial state that this node's own state machine has computed (`first_state`).
#[derive(Clone, Debug, Hash)]
pub(crate) struct OwnFirstState {
    /// That state, encoded as a snapshot.
    pub(crate) snapshot: Bytes,
    /// The latest entry with a non-final part of an initial state, or `LogId::ORIGIN`. If the log
    /// ends there, the initial state in it is incomplete.
    pub(crate) unfinished: LogId,
}

/// An entry after which the log continues at a much later index (`jump`).
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Jump {
    /// The index of the jump entry.
    pub(crate) at: LogIndex,
    /// The position after which the log continues.
    pub(crate) landing: ChainLink,
}

/// The entries that the state machine has, and those on their way to it (`apply`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ApplyQueue {
    /// The index through which entries were given to the state machine.
    pub(crate) handed: LogIndex,
    /// The index through which the state machine has applied entries.
    pub(crate) applied: LogIndex,
    /// The batches that the state machine was given and has not applied: the last index and the
    /// bytes of each.
    pub(crate) outstanding: ShortQueue<(LogIndex, usize)>,
    /// The size of all those batches, in bytes.
    pub(crate) outstanding_bytes: usize,
    /// Whether entries for the state machine are being read from the log store.
    pub(crate) fetching: bool,
    /// The last index of the snapshot that the state machine is restoring.
    pub(crate) restoring: Option<LogIndex>,
    /// The bytes applied since the last snapshot.
    pub(crate) bytes_since_snapshot: u64,
    /// Set while the state machine is behind: a commit index that it has not reached, and the time
    /// at which that index was noted.
    pub(crate) behind: Option<(Timestamp, LogIndex)>,
    /// `None` once the state machine has caught up.
    pub(crate) backlog: Unhashed<Option<Box<Backlog>>>,
    pub(crate) integrity: Integrity,
}

/// The progress of a state machine that catches up (`backlog`).
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Backlog {
    /// The start and the last index of the current round. `None` until the group's commit index is
    /// known.
    pub(crate) round: Option<(Timestamp, LogIndex)>,
    /// The duration of the round before it.
    pub(crate) last_round: Option<Duration>,
    /// The number of rounds that took too long.
    pub(crate) rounds: u32,
}

/// What this node itself knows about the soundness of its state machine's data (its *state*), apart
/// from the findings of a comparison with other members (`divergence`).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Integrity {
    #[default]
    Intact,
    /// An integrity check has failed. It may fail on every member, so the state is still used.
    InDoubt,
    /// The state machine lacks the state at the applied index. It gets no entries until it has
    /// restored a snapshot.
    Missing,
    /// The program cannot understand an entry. Its state machine gets no further work until the
    /// process ends.
    Outdated,
    /// The state machine has a database, and no state of this group yet. It gets no entries until
    /// it has restored a snapshot, or its database was adopted. That is not a fault: it counts as a
    /// backlog.
    New,
    /// The state differs from that of other members, and is being replaced. Meanwhile the state
    /// machine gets no entries, which counts as a backlog too.
    Healing {
        /// Whether a copy of the diverged state has been saved durably. Only then may a snapshot
        /// that ends within the log replace that state.
        has_copy: bool,
    },
}

/// The newest snapshot, and whether another is being taken (`snapshot`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Compaction {
    /// The last entry of the newest snapshot.
    pub(crate) snapshot: Option<LogId>,
    /// The size of that snapshot, in bytes.
    pub(crate) snapshot_bytes: u64,
    pub(crate) cost: SnapshotCost,
    /// The last entry of the stored snapshot before it. The node falls back to that one if the
    /// newest is corrupt.
    pub(crate) previous: Option<LogId>,
    /// The last known index at which a backup replaced the state, or zero. No subscription rebuilds
    /// a session table from entries across that index.
    pub(crate) restored_at: LogIndex,
    /// Whether subscriptions must begin at a snapshot, or at the start of the log, to replay a
    /// session table.
    pub(crate) has_sessions: bool,
    /// Whether a snapshot is being taken.
    pub(crate) is_taking: bool,
    /// The index through which the log can be purged as soon as no follower needs the entries.
    pub(crate) purge_through: LogIndex,
    /// The applied index when a snapshot last failed. Entries up to it do not count towards the
    /// threshold for the next attempt.
    pub(crate) failed_at: LogIndex,
    /// Until this time the node does not campaign, because its newest snapshot cannot be read and a
    /// new one is being taken.
    pub(crate) no_campaign_until: Timestamp,
}

/// The messages by which this node has forwarded commands to a leader, and those that it has
/// received as a leader (`forward`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Forwards {
    /// The number of the next message with commands.
    pub(crate) next: ForwardId,
    /// The messages that the leader has not answered, the oldest first.
    pub(crate) waiting: BTreeMap<ForwardId, SentForward>,
    /// The size of the commands in those messages, in bytes.
    pub(crate) waiting_bytes: usize,
    /// The messages whose commands the leader has appended, and that may not be committed yet, the
    /// oldest first (`lag`).
    pub(crate) placed: Unhashed<ShortQueue<PlacedForward>>,
    /// The messages that have timed out since the last answer (`lag`).
    pub(crate) unanswered: Unhashed<Option<Box<UnansweredForwards>>>,
    /// The last term that this node has led.
    pub(crate) led: Term,
    /// The numbers of the messages with commands that this node has received in that term, by
    /// sender. A repeated message is ignored.
    pub(crate) taken: BTreeMap<NodeId, Seen>,
}

/// A message with commands that the leader has not answered.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct SentForward {
    pub(crate) to: NodeId,
    pub(crate) term: Term,
    /// The number of commands in it.
    pub(crate) count: u32,
    pub(crate) bytes: usize,
    /// The time at which it was sent.
    pub(crate) since: Timestamp,
    /// The time at which this node stops waiting for the answer.
    pub(crate) until: Timestamp,
    /// An earlier deadline, which replaces `until` once a later term has a leader. It equals
    /// `until` unless the connection broke or this node lost the receiver as its leader.
    pub(crate) silent_at: Timestamp,
}

/// A range of messages to the leader of `term` that timed out. On a slow link they may still be in
/// flight.
#[derive(Clone, Copy, Debug)]
pub(crate) struct UnansweredForwards {
    pub(crate) term: Term,
    pub(crate) first: ForwardId,
    pub(crate) last: ForwardId,
    /// The time at which the first was sent.
    pub(crate) since: Timestamp,
}

/// A message whose commands the leader of `term` has appended, through the index `last`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PlacedForward {
    pub(crate) term: Term,
    pub(crate) last: LogIndex,
    pub(crate) bytes: usize,
    /// The time at which it was sent.
    pub(crate) since: Timestamp,
}

/// Reads that were requested on this node (`read`). Those that it has to confirm as the leader are
/// in `UnconfirmedReads`.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Reads {
    /// Confirmed reads that wait until the state machine has applied this index.
    pub(crate) confirmed: BTreeMap<LogIndex, Vec<ReadBatch>>,
    /// Reads for which the leader was asked for an index, by the number of the request.
    pub(crate) forwarded: BTreeMap<ReadId, ReadBatch>,
    /// The number of the next request.
    pub(crate) next_request: ReadId,
    /// The number of waiting reads, in every stage.
    pub(crate) count: usize,
    /// This node has applied everything that the group had committed at this time. `None` until a
    /// leader has confirmed a read.
    pub(crate) complete_as_of: Option<Timestamp>,
}

/// Reads that were requested together, and are answered together.
#[derive(Clone, Debug, Hash)]
pub(crate) struct ReadBatch {
    pub(crate) reads: Vec<ReadId>,
    pub(crate) freshness: Freshness,
    /// The time of the request.
    pub(crate) requested_at: Timestamp,
    /// The time at which they began to wait for the leader's answer, or, after it, for the state
    /// machine.
    pub(crate) stage_since: Timestamp,
}

/// The required freshness of a read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Freshness {
    Linearizable,
    /// Linearizable. A leader with a lease confirms it without a round of heartbeats.
    Lease,
    /// Linearizable, and the last applied entry has at most this age, because the read returns the
    /// time of that entry too.
    Timed(Duration),
    /// Sees everything that was committed this long ago.
    Bounded(Duration),
    /// Sees everything through an index that the caller knows. No leader is asked.
    Known,
}

/// The reason why the last known leader was lost, and the time (`lost_leader`).
///
/// It is for reports, and for the preference among leaders (`priority`). Safety does not depend on
/// it, so states that differ only in it have the same hash, and the model check visits one of them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LostLeader {
    pub(crate) reason: LeadershipReason,
    /// The time since which no leader is known.
    pub(crate) since: Timestamp,
    /// The number of election timeouts since then.
    pub(crate) timeouts: u32,
}

/// How far a node has deferred to others since a leader was last heard (`priority`).
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct PriorityBackoff {
    /// The number of election timeouts that this node has skipped since the last leader, to let
    /// others go first.
    pub(crate) turns: u32,
    /// The last leader. This node does not wait for it, because it has just fallen silent.
    pub(crate) lost: Option<NodeId>,
}

/// How often a node has failed in a row: it did not take over after a transfer of leadership, or
/// fell silent as a leader (`priority`).
#[derive(Clone, Copy, Debug, Default, Hash)]
pub(crate) struct Failures {
    pub(crate) count: u32,
    /// Until this time no leader transfers its leadership to that node because of its priority.
    pub(crate) until: Timestamp,
}

/// A transfer of leadership (`transfer`). It is part of the state of every role, because the old
/// leader becomes a follower before it knows whether the target has taken over.
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct Transfer {
    pub(crate) to: NodeId,
    pub(crate) stage: TransferStage,
}

/// The stage of a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum TransferStage {
    /// The target gets the entries through this index, which was the end of the log when the
    /// transfer began. The leader accepts proposals.
    CatchingUp(LogIndex),
    /// The target asks the other voters whether they would follow it. The leader accepts proposals.
    Asking,
    /// A majority would follow the target. The leader rejects proposals, and the target gets the
    /// last entries.
    HandingOver,
    /// The target has the whole log and was ordered to campaign. The leader rejects proposals.
    Ordered,
}

/// The repair of a node whose stores were corrupt or empty (`repair`).
#[derive(Clone, Debug, Hash)]
pub(crate) struct Repair {
    /// The incarnations whose data was lost.
    pub(crate) former: FormerIncarnations,
    /// Whether the repair was reported by [`Effect::Rebuilding`](super::Effect::Rebuilding).
    pub(crate) is_announced: bool,
    /// Whether this node has everything that was committed when the leader last reported it.
    pub(crate) has_all: bool,
    /// Whether the repair is suspended, because the node has all data and is not a voter in the
    /// membership that it knows. That membership may be old, so the node keeps the record of its
    /// former incarnations, and the repair continues if one of them turns out to have a vote.
    pub(crate) is_suspended: bool,
}

/// The facts that a host has told one of its replicas (`hosted`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Hosting {
    /// The members that cannot be reached.
    pub(crate) down: Vec<NodeId>,
    /// Whether a write of any group has waited for too long.
    pub(crate) is_disk_stalled: bool,
    /// Whether the host is being drained, so that this node declines leadership transfers.
    pub(crate) is_draining: bool,
    /// Whether the host is shutting down. The node then does not campaign, because its leadership
    /// would only cost the group another election.
    pub(crate) is_stopping: bool,
    /// How much longer a leader waits for replies, because messages queue up between the hosts.
    pub(crate) allowance: Duration,
    /// This group's share of the host's limit for proposals that are not applied, in bytes.
    pub(crate) unapplied_bytes_max: Option<usize>,
    /// The index through which this group's log should be purged, because the host's shared log is
    /// full.
    pub(crate) purge_wanted: LogIndex,
}

/// A node with its incarnation.
pub(crate) type Replica = (NodeId, Incarnation);

impl Jump {
    /// The jump that `entry` orders. `None` if it is not a jump entry.
    pub(crate) fn of(entry: &Entry) -> Option<Self> {
        Some(Self {
            at: entry.index(),
            landing: entry.landing()?,
        })
    }
}

impl Hash for LostLeader {
    fn hash<H: Hasher>(&self, _: &mut H) {}
}

impl NodeState {
    pub(crate) fn term(&self) -> Term {
        self.hard_state.term
    }

    pub(crate) fn membership(&self) -> &Arc<Membership> {
        self.memberships.current()
    }

    /// Whether the follower with this progress was heard within an election timeout.
    pub(crate) fn has_heard(&self, progress: &Progress) -> bool {
        self.now.since(progress.last_contact) < self.config.election_timeout
    }

    /// Whether the host has said that `node` cannot be reached.
    pub(crate) fn is_down(&self, node: NodeId) -> bool {
        (self.hosting.as_ref()).is_some_and(|hosting| hosting.down.contains(&node))
    }

    /// Whether the host has asked this group to purge its log, because the shared log is full, and
    /// the purge is not done yet.
    pub(crate) fn is_crowded(&self) -> bool {
        let purged = self.log.base().id.index;
        (self.hosting.as_ref()).is_some_and(|hosting| purged < hosting.purge_wanted)
    }

    /// Every other member.
    pub(crate) fn peers(&self) -> Vec<NodeId> {
        let members = self.membership().members().keys().copied();
        members.filter(|peer| *peer != self.id).collect()
    }
}
