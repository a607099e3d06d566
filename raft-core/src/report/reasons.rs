//! Explanations for operators: why the last leader was lost, and why no new one is elected.

use std::collections::BTreeSet;
use std::fmt;
use std::time::Duration;

use crate::id::NodeId;
use crate::remedy::ON_A_HOST;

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
    /// The node was the leader. A quorum answered its heartbeats, but its entries kept getting
    /// lost.
    EntriesLost,
}

impl fmt::Display for LeadershipReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started => f.write_str("no leader was known since this node started"),
            Self::LeaderSilent => f.write_str("the leader was not heard for an election timeout"),
            Self::QuorumLost => {
                f.write_str("this node was the leader and lost contact with a quorum")
            }
            Self::DiskStalled(time) => {
                write!(
                    f,
                    "this node was the leader and its disk stalled for {time:.1?}"
                )
            }
            Self::HandedOver(to) => write!(f, "leadership was transferred to node {to}"),
            Self::HigherTerm(from) => write!(f, "node {from} reported a higher term"),
            Self::Removed => f.write_str("this node was the leader and is no longer a voter"),
            Self::Stopped => f.write_str("this node has stopped"),
            Self::EntriesLost => f.write_str(
                "this node was the leader and its entries did not arrive, although its heartbeats did: check its network for \
                 the loss of large packets, as with a wrong MTU",
            ),
        }
    }
}

/// The reason why a running node cannot elect a leader. Its `Display` text says what to do.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum Obstacle {
    /// The group is not bootstrapped yet. The first election needs the vote of every initial
    /// member, and these have not answered.
    FoundersMissing(BTreeSet<NodeId>),
    /// This node is the only initial member, and waits to be told to bootstrap. It has no peer that
    /// could tell it whether the group exists already.
    FoundsAlone,
    /// This node's stores are new, and another member has data of the group.
    GroupExists {
        /// The member.
        member: NodeId,
    },
    /// This node's stores were corrupt, and may have held data of the group. It does not bootstrap
    /// a group, and does not vote in a bootstrap election.
    DamagedFounder,
    /// These voters have lost their stores, and the others do not form a quorum. So the reachable
    /// disks may lack committed entries, and no leader can be elected.
    MajorityReplaced(BTreeSet<NodeId>),
}

impl Obstacle {
    /// A short name, for tables and counters.
    pub fn name(&self) -> &'static str {
        match self {
            Self::FoundersMissing(_) => "founders missing",
            Self::FoundsAlone => "not told to found alone",
            Self::GroupExists { .. } => "new stores in a founded group",
            Self::DamagedFounder => "damaged founder",
            Self::MajorityReplaced(_) => "majority replaced",
        }
    }
}

impl fmt::Display for Obstacle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::FoundersMissing(missing) => write!(
                f,
                "the group is not bootstrapped yet: the first election needs every initial member, and no answer \
                 came from {}",
                list(missing)
            ),
            Self::FoundsAlone => write!(
                f,
                "the stores are empty and the initial membership names this node alone: if the group is new, \
                 bootstrap it (`raftctl bootstrap`, or Node::found); if it existed, bring its data back, \
                 because a new group would start empty"
            ),
            Self::GroupExists { member } => write!(
                f,
                "the group exists (node {member} has data of it) and the stores of this node are new: it does not \
                 bootstrap a group, but waits for a leader and gets the data from it"
            ),
            Self::DamagedFounder => write!(
                f,
                "the stores of this node were found corrupt before it heard a leader, and may have held data of \
                 the group: it waits for a member that has the data, and does not vote in a bootstrap election. If \
                 no member has an intact log, stop the nodes and join their logs (`raftctl recover DIRECTORY \
                 --from OTHER`). If a recovery plan names this node, use `--follow PLAN` instead. Only if the \
                 group never held data, move the directory of this node aside and start it again. {ON_A_HOST}"
            ),
            Self::MajorityReplaced(replaced) => write!(
                f,
                "the stores of {} are new, and the remaining voters do not form a quorum, so the group cannot \
                 commit. Bring the old disks back if they exist. If they are permanently lost, recover the group \
                 from the node with the longest log (raft_core::recover, or the program's `recover` command). If \
                 their logs were corrupt, add their directories with --from",
                list(replaced)
            ),
        }
    }
}

/// `node 3`, or `nodes 2, 3`.
fn list(nodes: &BTreeSet<NodeId>) -> String {
    let plural = if nodes.len() == 1 { "" } else { "s" };
    let nodes: Vec<String> = nodes.iter().map(NodeId::to_string).collect();
    format!("node{plural} {}", nodes.join(", "))
}
