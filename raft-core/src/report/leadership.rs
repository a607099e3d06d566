//! Who leads, and who should lead next.

use super::reasons::LeadershipReason;
use crate::id::{NodeId, Term};

/// Role, term and known leader of a node. They change rarely.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The role.
    pub role: RoleName,
    /// The term.
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// The reason why the last leader that this node knew no longer leads.
    pub reason: LeadershipReason,
}

impl Leadership {
    /// Whether this node is the leader, and `term` is its term.
    pub(crate) fn leads_in(&self, term: Term) -> bool {
        self.role == RoleName::Leader && self.term == term
    }
}

/// The role of a node, as others see it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[doc(alias("RaftState", "ServerState", "StateRole"))]
pub enum RoleName {
    /// Follows a leader, or waits for one.
    Follower,
    /// Asks whether it could win an election.
    PreCandidate,
    /// Asks for votes in a new term.
    Candidate,
    /// Leads.
    Leader,
}

impl RoleName {
    /// The name of the role, as in logs and the admin API.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Follower => "follower",
            Self::PreCandidate => "pre-candidate",
            Self::Candidate => "candidate",
            Self::Leader => "leader",
        }
    }
}

/// The target of a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransferTarget {
    /// The best voter that answers and has caught up: the one with the highest
    /// [`crate::membership::Priority`], and among equals the one that stores most of the log.
    Best,
    /// This voter.
    Node(NodeId),
}
