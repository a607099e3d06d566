//! Lets a leader send a new replica a snapshot although its log still has the entries. The replica
//! may run a different build, which could give old commands different results (rule 249).
//!
//! A follower's *replay floor* is the last entry that it should not apply itself. The leader treats
//! the entries through it as purged. That is only a preference: if the snapshot keeps failing, the
//! follower gets the entries.

use crate::consensus::Raft;
use crate::consensus::state::NodeState;
use crate::consensus::state::role::{Leader, Role};
use crate::id::{Incarnation, LogIndex, NodeId};

/// After this many failed snapshots in a row, the replay floor is ignored. With the backoff between
/// them, that takes about 130 heartbeat intervals.
const SNAPSHOT_FAILURES_MAX: u32 = 8;

impl Raft {
    /// If this node leads: sets the replay floor for one incarnation of a member. It never rises,
    /// because the member would then need one snapshot after the other.
    pub(crate) fn set_replay_floor(
        &mut self,
        member: NodeId,
        incarnation: Incarnation,
        floor: LogIndex,
    ) {
        let Role::Leader(leader) = &mut self.role else {
            return;
        };

        let membership = self.state.membership();
        leader.replay_floors.retain(|(id, of), _| {
            membership.contains(*id) && (*id != member || *of == incarnation)
        });
        if floor > LogIndex::ZERO {
            leader
                .replay_floors
                .entry((member, incarnation))
                .or_insert(floor);
        }
    }

    /// The entry that a snapshot for `member` should reach, if there is one.
    pub(crate) fn replay_floor(&self, member: NodeId) -> Option<LogIndex> {
        self.role.as_leader()?.replay_floor(&self.state, member)
    }
}

impl Leader {
    #[inline]
    pub(super) fn replay_floor(&self, state: &NodeState, member: NodeId) -> Option<LogIndex> {
        if self.replay_floors.is_empty() {
            return None; // Every append comes here.
        }

        let progress = self.peers.get(&member)?;
        let floor = self.replay_floors.get(&(member, progress.incarnation?))?;
        // Cap the floor at the applied index. A snapshot can reach no further, and the later
        // entries may need this member's acknowledgement to be committed.
        (progress.snapshot_failures < SNAPSHOT_FAILURES_MAX)
            .then_some(state.apply.applied.min(*floor))
    }
}
