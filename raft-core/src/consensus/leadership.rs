//! The reasons why a leader was lost, for people.

use std::fmt;
use std::time::Duration;

use crate::id::NodeId;

/// The reason why the last known leader no longer leads, as far as the node can tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LeadershipReason {
    /// The node has known no leader since it started.
    Started,
    /// The node was a follower, and has not heard the leader for an election timeout.
    LeaderSilent,
    /// The node was the leader, and has not heard a majority for an election timeout.
    QuorumLost,
    /// The node was the leader, and its oldest write had been waiting for the disk for this long.
    DiskStalled(Duration),
    /// The leader has transferred its leadership to the named node.
    HandedOver(NodeId),
    /// The named node has sent a message with a greater term.
    HigherTerm(NodeId),
    /// The node was the leader, and has committed a membership in which it has no vote.
    Removed,
    /// The node has stopped.
    Stopped,
}

impl fmt::Display for LeadershipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("none was known since this node started"),
            Self::LeaderSilent => f.write_str("the leader was not heard for an election timeout"),
            Self::QuorumLost => f.write_str("this node led, and lost contact with a majority"),
            Self::DiskStalled(time) => {
                write!(f, "this node led, and its disk stood still for {time:.1?}")
            }
            Self::HandedOver(to) => write!(f, "leadership was handed over to node {to}"),
            Self::HigherTerm(from) => write!(f, "node {from} told of a higher term"),
            Self::Removed => f.write_str("this node led, and has no vote any more"),
            Self::Stopped => f.write_str("this node has stopped"),
        }
    }
}
