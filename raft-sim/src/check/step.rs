//! The checkers' input: one step of a consensus core, with its event, its effects, and the state
//! before and after. The core consumes the event and changes in place, so what the checkers need of
//! both is copied beforehand.

use std::sync::Arc;

use raft_core::config::Config;
use raft_core::consensus::{Effect, Event, Raft, Sequence};
use raft_core::entry::Entry;
use raft_core::id::{GroupId, Incarnation, LogId, LogIndex, NodeId, Term};
use raft_core::internal::sim::{self, Belief, Brief, Replica};
use raft_core::membership::Membership;
use raft_core::message::{Body, Message, ReadId, Round};
use raft_core::node::RoleName;
use raft_core::time::Timestamp;

/// One step of one node, for the checkers.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Step<'a> {
    pub(crate) node: NodeId,
    pub(crate) replica: &'a Replica,
    /// The core after the step.
    pub(crate) raft: &'a Raft,
    pub(crate) config: &'a Config,
    pub(crate) moment: &'a BeforeStep,
    pub(crate) after: &'a Brief,
    pub(crate) effects: &'a [Effect],
}

/// The event of a step, and the core's state before it.
#[derive(Clone, Debug)]
pub(crate) struct BeforeStep {
    /// The time of the node's own clock.
    pub(crate) local: Timestamp,
    pub(crate) before: Brief,
    /// The event that the core received.
    pub(crate) took: StepEvent,
    /// The leader that the node followed.
    pub(crate) leader: Option<NodeId>,
    /// On a leader, the replication progress of the message's sender.
    pub(crate) belief: Option<Belief>,
    pub(crate) membership: Arc<Membership>,
    pub(crate) membership_at: LogId,
    pub(crate) election_deadline: Option<Timestamp>,
    /// The candidate for which the node had voted in its term.
    pub(crate) vote: Option<NodeId>,
    /// The last index of the received append.
    pub(crate) covers: Option<LogIndex>,
    /// The event, if it concerns heartbeat rounds.
    pub(crate) heard: Option<RoundEvent>,
    /// The incarnation that has sent the message.
    pub(crate) sender: Option<Incarnation>,
    /// An earlier incarnation of the sender, which the message reports as ended.
    pub(crate) claims_over: Option<Incarnation>,
    /// The last index of the received snapshot.
    pub(crate) snapshot: Option<LogIndex>,
    pub(crate) is_message: bool,
    /// Whether the node had stopped applying entries, to have its diverged state replaced.
    pub(crate) is_healing: bool,
}

/// The event of a step, in the detail that the checkers need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StepEvent {
    TimePassed,
    Message {
        from: NodeId,
        term: Term,
        says: MessageKind,
    },
    /// A message of a different group.
    Foreign,
    /// This follower has received more of the leader's snapshot, or all of it.
    Receives(NodeId),
    Unreachable(NodeId),
    /// The snapshot that a follower needs cannot be read.
    Unreadable,
    Persisted(Sequence),
    /// A new snapshot of the node's own state machine is on its disk.
    OwnSnapshot,
    Other,
}

/// The content of a message, in the detail that the checkers need.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MessageKind {
    PreVote {
        last: LogId,
        transfer: bool,
    },
    PreVoteReply,
    Vote {
        last: LogId,
        transfer: bool,
    },
    /// An append, a heartbeat or a snapshot: something that only a leader sends.
    Leads,
    /// A follower's reply to its leader, other than a rejected append.
    Follows,
    /// A follower rejects the append that follows the index `previous`.
    Rejects {
        previous: LogIndex,
    },
    TimeoutNow,
    Other,
}

/// An event that concerns heartbeat rounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RoundEvent {
    /// A follower answers this round.
    Answer(NodeId, Round),
    /// A follower asks for a read without a lease.
    Read(NodeId, ReadId),
}

impl BeforeStep {
    pub(crate) fn new(raft: &Raft, group: GroupId, local: Timestamp, event: &Event) -> Self {
        let took = match event {
            // A snapshot that is no newer than the node's last one purges no entries, so the check
            // of the log's size does not apply.
            Event::SnapshotTaken(meta) if raft.status().snapshot >= Some(meta.id()) => {
                StepEvent::Other
            }
            _ => StepEvent::of(group, event),
        };
        let from = match took {
            StepEvent::Message { from, .. } => Some(from),
            _ => None,
        };

        Self {
            local,
            before: raft.status_brief(),
            took,
            leader: raft.leadership().leader,
            belief: from.and_then(|from| raft.belief(from)),
            membership: raft.membership(),
            membership_at: raft.membership_at(),
            election_deadline: raft.election_deadline(),
            vote: raft.vote(),
            covers: match event {
                Event::Received(message) => covered(&message.body),
                _ => None,
            },
            heard: RoundEvent::of(event),
            sender: match event {
                Event::Received(message) => Some(message.incarnation),
                _ => None,
            },
            claims_over: match event {
                Event::Received(Message {
                    body: Body::HeartbeatReply { supersedes, .. },
                    ..
                }) => *supersedes,
                _ => None,
            },
            snapshot: match event {
                Event::SnapshotReceived { meta, .. } => Some(meta.id().index),
                _ => None,
            },
            is_message: matches!(event, Event::Received(_)),
            is_healing: sim::is_healing(raft),
        }
    }

    /// Whether the step received a message of this term.
    pub(crate) fn is_of(&self, wanted: Term) -> bool {
        matches!(self.took, StepEvent::Message { term, .. } if term == wanted)
    }
}

impl StepEvent {
    fn of(group: GroupId, event: &Event) -> Self {
        match event {
            Event::TimePassed => Self::TimePassed,
            Event::Received(message) if message.group != group => Self::Foreign,
            Event::Received(Message {
                from, term, body, ..
            }) => Self::Message {
                from: *from,
                term: *term,
                says: MessageKind::of(body),
            },
            Event::SnapshotReceived { from, term, .. } => Self::Message {
                from: *from,
                term: *term,
                says: MessageKind::Leads,
            },
            Event::SnapshotSent { to, .. } | Event::SnapshotProgressed { to, .. } => {
                Self::Receives(*to)
            }
            Event::Unreachable(peer) => Self::Unreachable(*peer),
            Event::SnapshotUnreadable { .. } => Self::Unreadable,
            Event::Persisted(sequence) => Self::Persisted(*sequence),
            Event::SnapshotTaken(_) => Self::OwnSnapshot,
            _ => Self::Other,
        }
    }
}

impl MessageKind {
    fn of(body: &Body) -> Self {
        match body {
            Body::PreVote { last, transfer } => Self::PreVote {
                last: *last,
                transfer: *transfer,
            },
            Body::PreVoteReply { .. } => Self::PreVoteReply,
            Body::Vote { last, transfer } => Self::Vote {
                last: *last,
                transfer: *transfer,
            },
            Body::Append { .. } | Body::Heartbeat { .. } => Self::Leads,
            Body::AppendAccepted { .. }
            | Body::HeartbeatReply { .. }
            | Body::SnapshotInstalled { .. } => Self::Follows,
            Body::AppendRejected { previous, .. } => Self::Rejects {
                previous: *previous,
            },
            Body::TimeoutNow => Self::TimeoutNow,
            _ => Self::Other,
        }
    }
}

impl Step<'_> {
    /// Whether the node was elected in this step.
    pub(crate) fn is_elected(&self) -> bool {
        self.after.is_leader && !self.moment.before.is_leader
    }

    /// Whether the node began to campaign in this step.
    pub(crate) fn campaigns(&self) -> bool {
        let (before, after) = (&self.moment.before, self.after);
        match after.role {
            RoleName::PreCandidate => before.role == RoleName::Follower,
            RoleName::Candidate => before.role != after.role || before.term != after.term,
            RoleName::Follower | RoleName::Leader => false,
        }
    }
}

impl RoundEvent {
    pub(crate) fn of(event: &Event) -> Option<Self> {
        let Event::Received(message) = event else {
            return None;
        };
        match message.body {
            Body::HeartbeatReply { round, .. } => Some(Self::Answer(message.from, round)),
            Body::ReadIndex {
                read, lease: false, ..
            } => Some(Self::Read(message.from, read)),
            _ => None,
        }
    }
}

/// The last index that an append covers.
fn covered(body: &Body) -> Option<LogIndex> {
    match body {
        Body::Append {
            previous, entries, ..
        } => Some(entries.last().map_or(previous.index, Entry::index)),
        _ => None,
    }
}

/// Whether a step rejects an append of `from`.
pub(crate) fn rejects(effects: &[Effect], from: NodeId) -> bool {
    effects.iter().any(|effect| match effect {
        Effect::Send(message) => {
            message.to == from && matches!(message.body, Body::AppendRejected { .. })
        }
        _ => false,
    })
}
