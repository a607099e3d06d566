//! The actions that the model checker can try in a state, such as a timeout, the delivery of a
//! message or a crash. Each happens at one node. This file also turns an action into that node's
//! input, and into a line of a counterexample.
//!
//! Nodes are named by their *position*, from 0 on.

use std::fmt;

use raft_core::change::MembershipChange;
use raft_core::id::NodeId;
use raft_core::internal::sim::Contact;
use raft_core::membership::Membership;
use raft_core::message::Body;

use super::bounds::Bounds;
use super::network::{Parcel, Parcels};
use super::node::{Kept, Stimulus};
use super::table::Id;

/// An action of one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Action {
    /// The position of the node, from 0 on.
    pub(super) actor: u8,
    pub(super) what: ActionKind,
}

/// The kind of the action.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) enum ActionKind {
    /// The node's election timeout expires.
    Timeout,
    Heartbeat,
    /// The message or snapshot with this number in `Parcels` arrives.
    Arrives(Id),
    /// All pending writes become durable.
    SyncsAll,
    /// Only the oldest pending write becomes durable.
    SyncsFirst,
    Crashes(Kept),
    /// The state machine runs its next job.
    MachineWorks,
    Proposes(u8),
    Reads(u8),
    /// Transfers the leadership to the node at this position.
    Transfers(u8),
    /// Removes the voter at this position.
    Removes(u8),
    /// Removes the voters at this position and the one before it, which takes a joint membership.
    RemovesTwo(u8),
    /// Adds a voter at this position.
    Adds(u8),
    /// Removes the voter at this position and adds it again, in one change.
    Readds(u8),
    LosesDisk,
    /// The node restarts on an earlier image of its disk (see `Bounds::old_copies`).
    GetsOldCopy,
    /// The node's host reports this state of contact with the node at this position.
    LearnsContact(u8, Contact),
    /// The node's transport reports that messages to the node at this position were lost. Only the
    /// liveness check uses this action.
    LearnsOfLoss(u8),
}

/// The kinds of actions, by name.
pub(super) const KINDS: [&str; 13] = [
    "election timeouts",
    "heartbeats",
    "deliveries",
    "syncs",
    "crashes with a restart",
    "tasks of state machines",
    "proposals",
    "transfers",
    "changes of membership",
    "new disks",
    "old copies of disks",
    "changes of a contact",
    "reads",
];

impl ActionKind {
    /// The position of this kind in [`KINDS`].
    pub(super) const fn kind(self) -> usize {
        match self {
            Self::Timeout => 0,
            Self::Heartbeat => 1,
            Self::Arrives(_) => 2,
            Self::SyncsAll | Self::SyncsFirst => 3,
            Self::Crashes(_) => 4,
            Self::MachineWorks => 5,
            Self::Proposes(_) => 6,
            Self::Transfers(_) => 7,
            Self::Removes(_) | Self::RemovesTwo(_) | Self::Adds(_) | Self::Readds(_) => 8,
            Self::LosesDisk => 9,
            Self::GetsOldCopy => 10,
            Self::LearnsContact(..) | Self::LearnsOfLoss(_) => 11,
            Self::Reads(_) => 12,
        }
    }

    /// The position of the other node that the action refers to, if any.
    pub(super) const fn names(self) -> Option<u8> {
        match self {
            Self::Transfers(place)
            | Self::Removes(place)
            | Self::RemovesTwo(place)
            | Self::Adds(place)
            | Self::Readds(place)
            | Self::LearnsOfLoss(place)
            | Self::LearnsContact(place, _) => Some(place),
            Self::Timeout
            | Self::Heartbeat
            | Self::Arrives(_)
            | Self::SyncsAll
            | Self::SyncsFirst
            | Self::Crashes(_)
            | Self::MachineWorks
            | Self::Proposes(_)
            | Self::Reads(_)
            | Self::LosesDisk
            | Self::GetsOldCopy => None,
        }
    }

    /// The event that the node receives.
    pub(super) fn stimulus(self, parcels: &Parcels, bounds: &Bounds) -> Option<Stimulus> {
        Some(match self {
            Self::Timeout => Stimulus::Timeout,
            Self::Heartbeat => Stimulus::Heartbeat,
            Self::Arrives(parcel) => Stimulus::Arrives(parcels.get(parcel)?.clone()),
            Self::SyncsAll => Stimulus::Synced(usize::MAX),
            Self::SyncsFirst => Stimulus::Synced(1),
            Self::Crashes(kept) => Stimulus::Crash(kept),
            Self::MachineWorks => Stimulus::MachineWorks,
            Self::Proposes(number) => Stimulus::Propose(number),
            Self::Reads(number) => Stimulus::Read(number),
            Self::Transfers(place) => Stimulus::Transfer(node_at(place)),
            Self::Removes(place) => {
                Stimulus::Change(MembershipChange::new().remove(node_at(place)))
            }
            Self::RemovesTwo(place) => {
                let change = MembershipChange::new().remove(node_at(place.checked_sub(1)?));
                Stimulus::Change(change.remove(node_at(place)))
            }
            Self::Adds(place) => {
                let change = MembershipChange::new();
                Stimulus::Change(change.add_voter(node_at(place), address(place)))
            }
            Self::Readds(place) => {
                let change = MembershipChange::new().remove(node_at(place));
                Stimulus::Change(change.add_voter(node_at(place), address(place)))
            }
            Self::LosesDisk => Stimulus::NewDisk(bounds.bootstraps().then(|| members(bounds))),
            Self::GetsOldCopy => Stimulus::OldCopy,
            Self::LearnsOfLoss(place) => Stimulus::Unreachable(node_at(place)),
            Self::LearnsContact(place, contact) => Stimulus::Contact(node_at(place), contact),
        })
    }
}

/// The node at a position.
pub(super) fn node_at(place: u8) -> NodeId {
    NodeId::new(u64::from(place) + 1)
}

/// The position of a node.
pub(super) fn place_of(node: NodeId, bounds: &Bounds) -> Option<u8> {
    (0..bounds.nodes).find(|place| node_at(*place) == node)
}

/// The address of a node.
fn address(place: u8) -> String {
    format!("node-{}", node_at(place))
}

/// All nodes as members, without incarnations.
pub(super) fn members(bounds: &Bounds) -> Membership {
    let member = |place| (node_at(place), address(place));
    let voters = (0..bounds.voters()).map(member);
    let learners = (bounds.voters()..bounds.nodes).map(member);
    Membership::new(voters, learners).expect("there are voters, and they differ")
}

/// Formats an action for a counterexample.
pub(super) struct ActionText<'a>(pub(super) Action, pub(super) &'a Parcels);

impl fmt::Display for ActionText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self(Action { actor, what }, parcels) = self;
        let node = node_at(*actor);
        let asked = |f: &mut fmt::Formatter<'_>, to: &str, place: u8, rest: &str| {
            write!(f, "node {node} is asked to {to} {}{rest}", node_at(place))
        };

        match what {
            ActionKind::Timeout => write!(f, "node {node}: the election timeout expires"),
            ActionKind::Heartbeat => write!(f, "node {node} sends heartbeats"),
            ActionKind::Arrives(parcel) => match parcels.get(*parcel) {
                Some(parcel) => write!(f, "node {node} receives {}", ParcelText(parcel)),
                None => write!(f, "node {node} receives something unknown"),
            },
            ActionKind::SyncsAll => write!(f, "node {node} fsyncs all pending writes"),
            ActionKind::SyncsFirst => write!(f, "node {node} fsyncs its oldest pending write"),
            ActionKind::Crashes(Kept::Nothing) => write!(f, "node {node} crashes and restarts"),
            ActionKind::Crashes(Kept::HardState) => write!(
                f,
                "node {node} crashes and restarts, with the newest term and vote but no entry \
                 written since"
            ),
            ActionKind::Crashes(Kept::Torn) => write!(
                f,
                "node {node} crashes and restarts, with all but the last entry of its oldest write"
            ),
            ActionKind::MachineWorks => {
                write!(f, "node {node}: the state machine runs its next task")
            }
            ActionKind::Proposes(number) => write!(f, "node {node} receives proposal {number}"),
            ActionKind::Reads(number) => write!(f, "node {node} begins read {number}"),
            ActionKind::Transfers(to) => asked(f, "transfer leadership to node", *to, ""),
            ActionKind::Removes(place) => asked(f, "remove voter", *place, ""),
            ActionKind::RemovesTwo(place) => {
                asked(f, "remove voter", *place, " and the one before it")
            }
            ActionKind::Readds(place) => asked(f, "remove voter", *place, " and add it again"),
            ActionKind::LosesDisk => write!(f, "node {node} restarts on a new, empty disk"),
            ActionKind::GetsOldCopy => write!(f, "node {node} restarts on an old copy of its disk"),
            ActionKind::Adds(place) => asked(f, "add voter", *place, ""),
            ActionKind::LearnsOfLoss(place) => {
                write!(f, "node {node} loses its connection to {}", node_at(*place))
            }
            ActionKind::LearnsContact(place, contact) => {
                let peer = node_at(*place);
                write!(
                    f,
                    "node {node}: the contact with node {peer} is {contact:?}"
                )
            }
        }
    }
}

/// Formats a message briefly, for a counterexample.
struct ParcelText<'a>(&'a Parcel);

impl fmt::Display for ParcelText<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let message = match self.0 {
            Parcel::Message(message) => message,
            Parcel::Snapshot {
                from,
                term,
                snapshot,
                ..
            } => {
                return write!(f, "{} of term {term} from node {from}", snapshot.0);
            }
            Parcel::SnapshotArrived { from, last, .. } => {
                return write!(f, "the acknowledgement of snapshot {last} from node {from}");
            }
        };

        let (name, term, from) = (message.body.name(), message.term, message.from);
        write!(f, "{name} of term {term} from node {from}")?;
        match &message.body {
            Body::PreVote { last, .. } | Body::Vote { last, .. } => {
                write!(f, ": its log ends at {last}")
            }
            Body::PreVoteReply { granted, .. } | Body::VoteReply { granted } => {
                f.write_str(if *granted { ": granted" } else { ": rejected" })
            }
            Body::Append {
                previous,
                entries,
                commit,
            } => {
                write!(f, ": after {previous}")?;
                for entry in entries {
                    write!(f, ", {}", entry.id())?;
                }
                write!(f, ", committed {commit}")
            }
            Body::AppendAccepted { matched } => write!(f, ": through {matched}"),
            Body::AppendRejected { previous, hint } => {
                write!(f, ": lacks {previous}, hint {hint}")
            }
            Body::Heartbeat { round, commit, .. } => {
                write!(f, ": round {}, committed {commit}", round.0)
            }
            Body::HeartbeatReply {
                round, verified, ..
            } => write!(f, ": round {}, verified {verified}", round.0),
            Body::SnapshotInstalled { through } => write!(f, ": through {through}"),
            Body::ReadIndexReply { index, .. } => match index {
                Some(index) => write!(f, ": index {index}"),
                None => f.write_str(": rejected"),
            },
            Body::TimeoutNow
            | Body::PrepareToLead
            | Body::ReadyToLead
            | Body::MemberMoved { .. }
            | Body::ReadIndex { .. }
            | Body::Propose { .. }
            | Body::ProposeReply { .. }
            | Body::Responses { .. } => Ok(()),
        }
    }
}
