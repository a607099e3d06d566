//! Keeps a group alive whose disks are nearly full (rule 188).
//!
//! The leader rejects commands while no quorum has room for them. Every other entry is appended, and a follower
//! stores every entry, so the group can still elect a leader, serve reads and add members. A leader with a full
//! disk transfers its leadership to a voter that has room (`priority`), and every node with a full disk purges
//! as much of its log as it can (`compaction`).

use super::quorum;
use super::role::Leader;
use super::state::NodeState;
use crate::entry::Proposal;
use crate::id::{LogIndex, NodeId};
use crate::restoration::Restoration;

/// A follower reports a full disk by this value of `lost_after` in its replies to heartbeats. No loss has this
/// value, so a leader that does not know the report ignores it.
pub(super) const DISK_IS_FULL: LogIndex = LogIndex::new(u64::MAX);

impl Leader {
    /// Records whether `node` has reported a full disk.
    pub(super) fn note_room(&mut self, node: NodeId, is_full: bool) {
        self.full_disks.retain(|full| *full != node);
        self.full_disks.extend(is_full.then_some(node));
    }

    /// A voter with a full disk, if the running voters that have room for `proposal` do not form a quorum.
    pub(super) fn full_voter(&self, state: &NodeState, proposal: &Proposal) -> Option<NodeId> {
        if !state.disk_is_full && self.full_disks.is_empty() {
            return None; // Every proposal comes here.
        }
        let own = state.disk_is_full.then_some(state.id);
        let full = || own.into_iter().chain(self.full_disks.iter().copied());
        let voter = full().find(|node| state.membership().is_voter(*node))?;
        let has_room = |voter| {
            let progress = self.counted_progress(state, voter);
            let is_running = voter == state.id || progress.is_some_and(|it| state.has_heard(it));
            is_running && full().all(|node| node != voter)
        };
        // An abort makes room, because no member takes a snapshot during a restore.
        let part = proposal.payload().as_restoration();
        let is_abort = matches!(part, Some(Restoration::Abort { .. }));
        (!is_abort && !quorum::has_majority(state.membership(), has_room)).then_some(voter)
    }
}
