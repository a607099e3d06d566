//! Confirms a follower's read without a round of heartbeats, where that follower and the leader are
//! a quorum.
//!
//! A reply to a heartbeat shows that its sender was still in the leader's term after the read
//! began. The request for a read index shows the same of the member that asks, for the reads in
//! that request. `docs/internals/divergences.md` has the proof.

use crate::consensus::state::{NodeState, Replica, quorum};
use crate::id::NodeId;

impl NodeState {
    /// Whether this node and `reader` form a quorum of the membership in force. Only the reader's
    /// recorded incarnation counts, because a different incarnation does not know how the recorded
    /// one has voted.
    pub(super) fn is_quorum_with(&self, (reader, incarnation): Replica) -> bool {
        let membership = self.membership();
        let is_recorded = membership.admits(reader, incarnation);
        let confirms = |voter: NodeId| voter == self.id || (voter == reader && is_recorded);
        quorum::has_majority(membership, confirms)
    }
}
