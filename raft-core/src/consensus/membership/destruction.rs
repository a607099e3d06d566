//! The destruction of a group, which is its last membership change.
//!
//! The leader marks it by appending the current membership with a goal that contains none of the
//! members, and accepts no command after it. Once that entry is committed, every later leader has
//! it. The core only reports this; its host deletes the replica.
//!
//! The entry is an ordinary membership, so snapshots carry it.

use crate::consensus::Raft;
use crate::id::LogId;

impl Raft {
    /// The entry that destroys the group, if it is committed. A leader reports the entry only after
    /// all reachable members have stored it, or after an election timeout.
    pub(crate) fn committed_destruction(&self) -> Option<LogId> {
        let state = &self.state;
        if !state.memberships.is_being_destroyed() || state.lacks_recovery() {
            return None;
        }
        let at = state.memberships.current_at();
        let is_sent = self.role.as_leader().is_none_or(|leader| {
            let mut peers = leader.peers.iter();
            state.now.since(leader.change_waits_since) >= state.config.election_timeout
                || peers
                    .all(|(peer, progress)| progress.matched >= at.index || state.is_down(*peer))
        });
        (at.index <= state.committed && is_sent).then_some(at)
    }
}
