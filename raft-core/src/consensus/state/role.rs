//! The roles, each with its data. The functions that change the role are in `transitions`.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::ReadBatch;
use super::append_times::AppendTimes;
use super::disk_speed::{DiskRace, Unhashed};
use super::progress::Progress;
use super::snapshot_attempts::SnapshotAttempts;
use crate::collections::node_map::NodeMap;
use crate::collections::queue::ShortQueue;
use crate::id::{Incarnation, LogId, LogIndex, NodeId, Term};
use crate::message::{ReadId, Round};
use crate::report::RoleName;
use crate::time::{ClusterTime, Timestamp};

/// A node's role. Its data is dropped when the node leaves the role.
#[derive(Clone, Debug, Hash)]
pub(crate) enum Role {
    Follower(Follower),
    /// Asks whether it could win an election, before it disturbs other nodes (thesis §9.6).
    PreCandidate(VoteTally),
    Candidate(VoteTally),
    Leader(Box<Leader>),
}

/// Follows a leader, or waits for one.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Follower {
    /// The leader of this term, if it was heard.
    pub(crate) leader: Option<NodeId>,
    /// The time at which the leader was last heard. `None` if it was not heard, or if the
    /// connection to it broke.
    pub(crate) last_contact: Option<Timestamp>,
    /// The index through which the log was found equal to the leader's. It may not be on disk yet.
    pub(crate) verified: LogIndex,
    /// The index through which this node has acknowledged the log, according to the last heartbeat.
    pub(crate) acknowledged: LogIndex,
    /// Whether this node has rejected an append since that heartbeat, because it lacked an entry
    /// that it had acknowledged (`lost_entries`).
    pub(crate) has_rejected_acknowledged: bool,
    /// Whether the last append was ignored, because a bootstrap is not committed yet (`bootstrap`).
    pub(crate) awaits_bootstrap: bool,
    /// The last acknowledged entry whose loss was reported.
    pub(crate) lost: Option<LogIndex>,
    /// Set while the leader wants to transfer its leadership to this node: the time at which this
    /// node began to ask the voters, and their answers.
    pub(crate) readiness: Option<(Timestamp, Box<VoteTally>)>,
    /// Whether the host watches the leader, in place of the election timer (`hosted`).
    pub(crate) is_delegated: bool,
}

/// The answers of the voters to a candidate, a pre-candidate, or the target of a transfer. Each
/// voter counts once.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct VoteTally {
    /// The nodes that have granted their vote, each with its incarnation.
    pub(crate) granted: BTreeMap<NodeId, Incarnation>,
    pub(crate) refused: BTreeSet<NodeId>,
    /// Voters that answered, but whose answer does not count: the vote belongs to another
    /// incarnation of the node, or the group has recorded none yet.
    pub(crate) replaced: BTreeSet<NodeId>,
    /// The leader that ordered this election to transfer its leadership. `None` for an ordinary
    /// election.
    pub(crate) ordered_by: Option<NodeId>,
    /// For a candidate: the start of its election.
    pub(crate) began: Unhashed<Timestamp>,
    /// For a pre-candidate: the votes of its earlier, undecided election in the current term. Late
    /// votes from voters with slow disks may still win that election.
    pub(crate) candidacy: Option<Box<VoteTally>>,
    /// For a pre-candidate: whether it lets a rival pre-candidate go first, to avoid a split vote.
    pub(crate) yields: bool,
}

/// Leads one term.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct Leader {
    /// The term in which the leader was elected. All its entries have this term (rule 3).
    pub(crate) term: Term,
    /// The first entry of the term. Before it is committed, the leader serves no read and changes
    /// no membership.
    pub(crate) first: LogIndex,
    /// The state of each other member, and for a while of removed ones, as far as this leader knows
    /// (`progress`).
    pub(crate) peers: NodeMap<Progress>,
    /// The peers that the host watches, in place of heartbeats (`hosted`).
    pub(crate) delegated: Vec<NodeId>,
    /// The snapshots that the leader is sending.
    pub(crate) snapshots: SnapshotAttempts,
    /// For each new replica, the last entry that it should receive in a snapshot and not apply
    /// itself (`replay_floor`).
    pub(crate) replay_floors: BTreeMap<(NodeId, Incarnation), LogIndex>,
    /// The last round of heartbeats that has begun.
    pub(crate) round: Round,
    /// The reads that wait until a round of heartbeats has confirmed the leadership.
    pub(crate) unconfirmed_reads: UnconfirmedReads,
    /// The voters that are asked to confirm frequent reads.
    pub(crate) read_quorum: ReadQuorum,
    /// Proposals that this node's state machine has not applied yet: the last index and the bytes
    /// of each batch.
    pub(crate) unapplied: ShortQueue<(LogIndex, usize)>,
    /// The size of all those batches, in bytes.
    pub(crate) unapplied_bytes: usize,
    /// The time of the election, by the clock of this node.
    pub(crate) elected_at: Timestamp,
    /// The commit index at the election.
    pub(crate) committed_at_election: Unhashed<LogIndex>,
    /// The times of the entries that some member lacks (`lag`).
    pub(crate) append_times: Unhashed<AppendTimes>,
    /// The group's time at the election, which the leader counts on from there.
    pub(crate) time_at_election: ClusterTime,
    /// Until this time the leader does not step down for lack of a quorum. Set after a pause of
    /// this process, because replies that came meanwhile have not been read yet.
    pub(crate) grace_until: Timestamp,
    /// The times at which the last rounds were sent, for the lease.
    pub(crate) sent_rounds: VecDeque<(Round, Timestamp)>,
    /// The progress of nodes that are to get a vote.
    pub(crate) catching_up: BTreeMap<NodeId, CatchUp>,
    /// The start of the timeout for a membership change: the time of the election, or of the
    /// change's last step or progress.
    pub(crate) change_waits_since: Timestamp,
    /// The peers whose last reply to a heartbeat reported a full disk.
    pub(crate) full_disks: Vec<NodeId>,
    /// The peers whose state machines are known to have halted (`departure`).
    pub(crate) halted: Vec<NodeId>,
    /// The nodes that have forwarded proposals, each with the last entry that was made from them,
    /// and the nodes whose reads wait for an entry. A node is told as soon as that entry is
    /// committed.
    pub(crate) commit_notices: BTreeMap<NodeId, LogIndex>,
    /// The comparison of this node's disk with those of the followers (`slow_disk`).
    pub(crate) disk_race: DiskRace,
    /// A longer stall timeout that overrides `disk_stall_timeout`, because the whole quorum has
    /// slow disks. Zero if there is none (`slow_disk`).
    pub(crate) stall_allowance: Unhashed<Duration>,
    /// The search for a voter that is preferred as leader.
    pub(crate) preferred: PreferredLeader,
    /// The last membership for which
    /// [`Effect::MembershipSettled`](crate::consensus::Effect::MembershipSettled) was reported.
    pub(crate) last_settled: LogId,
    /// The membership in which nothing is left to do: no change is in progress, and the
    /// incarnations of all voters are recorded. `None` if there was none yet.
    pub(crate) complete_at: Option<LogId>,
    /// Whether the leader has tried to transfer its leadership because the change in progress
    /// removes its vote. It tries only once, so that the change does not wait indefinitely.
    pub(crate) has_tried_transfer: bool,
    /// Whether the caller of the last change has accepted that it may remove the only copy of the
    /// state machine's data (`departure`).
    pub(crate) accepts_loss: bool,
    /// Whether the change that removes this leader's vote is committed. The leader then steps down
    /// at the end of the step.
    pub(crate) steps_down_when_committed: bool,
}

/// The search of a leader for a voter of higher priority that is ready to lead (`priority`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct PreferredLeader {
    /// The best voter of higher priority that is ready to lead, and the time since which this has
    /// been so.
    pub(crate) successor: Option<(NodeId, Timestamp)>,
    /// The commit index one heartbeat ago. A node that stores the log through it counts as caught
    /// up.
    pub(crate) caught_up_from: LogIndex,
    /// The nodes whose last reply to a heartbeat said that they could not lead.
    pub(crate) unable_to_lead: BTreeSet<NodeId>,
    /// The node that has transferred its leadership to this leader, until it first replies to a
    /// heartbeat.
    pub(crate) predecessor: Option<NodeId>,
}

/// Reads that a leader has not confirmed yet, the oldest first.
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct UnconfirmedReads {
    /// Reads that wait for a round of heartbeats.
    pub(crate) queue: VecDeque<UnconfirmedRead>,
    /// Reads that need no further round, but whose `timed_by` is not committed yet.
    pub(crate) uncommitted: Vec<UnconfirmedRead>,
}

/// A leader's choice of the peers that confirm reads (`read_quorum`).
#[derive(Clone, Debug, Default, Hash)]
pub(crate) struct ReadQuorum {
    /// The number of rounds that reads have needed since the last round to all peers. It saturates
    /// at the number from which reads count as frequent.
    pub(crate) rounds: u32,
    /// The voters that answered first and, with the leader, formed a majority. `None` while all
    /// peers are asked.
    pub(crate) chosen: Option<Vec<NodeId>>,
}

/// Reads that were requested together on one node. A round of heartbeats must confirm them.
#[derive(Clone, Debug, Hash)]
pub(crate) struct UnconfirmedRead {
    pub(crate) origin: ReadOrigin,
    /// The commit index when the reads were requested, and at least the leader's first entry.
    pub(crate) index: LogIndex,
    /// The round that confirms the reads: the first one that begins after they were requested.
    pub(crate) round: Round,
    /// The entry whose time the reads return. It must be committed before they are answered,
    /// because another leader could replace it by one with an earlier time. Zero for reads without
    /// a time.
    pub(crate) timed_by: LogIndex,
}

/// The node on which reads were requested.
#[derive(Clone, Debug, Hash)]
pub(crate) enum ReadOrigin {
    /// This node.
    Local(ReadBatch),
    /// Another member.
    Remote(NodeId, ReadId),
}

/// The catching up of a node that is to get a vote. It takes rounds, and each covers the log as it
/// was when the round began. The last round must be shorter than an election timeout, so that the
/// new voter does not delay the group (thesis §4.2.1).
#[derive(Clone, Copy, Debug, Hash)]
pub(crate) struct CatchUp {
    /// The last index of the round.
    pub(crate) through: LogIndex,
    /// The start of the round.
    pub(crate) since: Timestamp,
    /// The number of rounds that took too long.
    pub(crate) rounds: u32,
}

impl Role {
    pub(crate) fn name(&self) -> RoleName {
        match self {
            Self::Follower(_) => RoleName::Follower,
            Self::PreCandidate(_) => RoleName::PreCandidate,
            Self::Candidate(_) => RoleName::Candidate,
            Self::Leader(_) => RoleName::Leader,
        }
    }

    /// The votes of this node's election in the current term, while that is undecided.
    pub(crate) fn candidacy(&mut self) -> Option<&mut VoteTally> {
        match self {
            Self::Candidate(tally) => Some(tally),
            Self::PreCandidate(tally) => tally.candidacy.as_deref_mut(),
            Self::Follower(_) | Self::Leader(_) => None,
        }
    }

    pub(crate) fn as_leader(&self) -> Option<&Leader> {
        match self {
            Self::Leader(leader) => Some(leader),
            Self::Follower(_) | Self::PreCandidate(_) | Self::Candidate(_) => None,
        }
    }
}
