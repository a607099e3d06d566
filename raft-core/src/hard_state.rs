//! What a node must never forget besides its log: its term and vote, and its own identity.

pub(crate) mod former_incarnations;

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::id::{ClusterId, GroupId, Incarnation, NodeId, RecoveryEpoch, Term};

/// The current term and vote. They are stored atomically, and made durable before any message that
/// depends on them is sent (thesis §3.8, figure 3.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct HardState {
    /// The latest term the node has seen.
    pub term: Term,
    /// The node that it voted for in that term.
    pub vote: Option<NodeId>,
}

impl HardState {
    /// Raises the term to `term`, that of the log's last entry, if it is lower. A term is normally
    /// stored before its entries. The exceptions are a group's initial entries, and a received
    /// snapshot that was stored before its term. In both cases the node has not voted in that term.
    pub(crate) fn at_least(self, term: Term) -> Self {
        match self.term >= term {
            true => self,
            false => Self { term, vote: None },
        }
    }
}

/// Identifies the owner of the data in a node's stores. Written when the stores are first used, and
/// by a recovery of the group; checked at every start and in every handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Identity {
    /// The cluster.
    pub cluster: ClusterId,
    /// The group within it.
    pub group: GroupId,
    /// The node.
    pub node: NodeId,
    /// The incarnation of the node: a wiped disk begins a new one.
    pub incarnation: Incarnation,
    /// The latest recovery of the group that the node has taken part in; zero if there was none.
    pub epoch: RecoveryEpoch,
}

impl fmt::Display for HardState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.vote {
            Some(vote) => write!(f, "term {} vote {vote}", self.term),
            None => write!(f, "term {}", self.term),
        }
    }
}

impl fmt::Display for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "node {} of group {} in cluster {}",
            self.node, self.group, self.cluster
        )
    }
}
