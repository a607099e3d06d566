//! Gives an empty replica a snapshot, so that it does not replay commands that an earlier build has
//! applied, possibly with different results. `replica/builds/mod.rs` has the design.

use crate::entry::build_id::BuildId;
use crate::id::{Incarnation, LogIndex, NodeId};
use crate::replica::Replica;
use crate::replica::builds::message::BuildMessage;
use crate::replica::peer_request::PeerRequest;

impl Replica {
    /// Called when an append from `leader` begins beyond the end of this log. If the log is new,
    /// tells the leader so. The message arrives before the rejection of the append, which follows
    /// on the same lane. If only this message is lost, the replica replays the log.
    #[cold]
    pub(super) fn announce_new_log(&mut self, leader: NodeId) {
        let is_new = self.raft.last_index() <= LogIndex::FIRST || self.raft.is_repairing();
        if let Some(tracker) = self.builds.as_ref().filter(|_| is_new) {
            self.tell_peer(
                leader,
                PeerRequest::Build(tracker.build(), BuildMessage::NewLog),
            );
        }
    }

    /// Handles the message of a member that runs `build`.
    pub(super) fn on_build_message(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        build: BuildId,
        message: BuildMessage,
    ) {
        let log_end = self.raft.last_index();
        let Some(tracker) = &self.builds else {
            return;
        };
        let builds_differ = build != tracker.build();
        let own_foreign = tracker.foreign_through();

        match message {
            // No snapshot can be taken during a backup restore, and the restore may need this
            // member to finish. So let the member replay the log.
            BuildMessage::NewLog if self.restoring.is_some() => {}
            BuildMessage::NewLog => {
                let floor = if builds_differ { log_end } else { own_foreign };
                self.raft.set_replay_floor(from, incarnation, floor);
            }
            BuildMessage::Question { .. }
            | BuildMessage::Answer { .. }
            | BuildMessage::Unverified
            | BuildMessage::Verified { .. } => {} // The schedule compares the end of a rollout.
        }
    }

    /// The last committed entry that is *foreign*: already in the log when the current build first
    /// started. A snapshot for this replica must reach it, so that no such command is replayed.
    pub(super) fn committed_foreign_end(&self) -> LogIndex {
        let committed = self.raft.term_and_commit().1;
        self.builds.as_ref().map_or(LogIndex::ZERO, |tracker| {
            tracker.foreign_through().min(committed)
        })
    }

    /// Called when the leader has no snapshot for this replica. Falls back on rebuilding the state
    /// from the local stores, if possible: replaying an earlier build's commands is better than
    /// having no state.
    pub(super) fn rebuild_locally(&mut self) {
        if let Some(reason) = self
            .builds
            .as_mut()
            .and_then(|tracker| tracker.local_rebuild.take())
        {
            self.stop_for(*reason);
        }
    }
}
