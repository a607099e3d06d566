//! Compares the members' builds, and begins the verifications that follow from that. `node/builds` has the design.

use tokio::sync::oneshot;

use super::Replica;
use crate::build_id::BuildId;
use crate::id::{Incarnation, LogIndex, NodeId};
use crate::node::builds::message::BuildMessage;
use crate::node::builds::tracker::Backoff;
use crate::node::peer_request::PeerRequest;
use crate::node::verification::report::Agreement;
use crate::node::verification::round::{Occasion, Round, UNATTENDED_WITHIN, VerifyResult};

// The longest pauses, in election timeouts.
const LONE_RESEND_TIMEOUTS: u32 = 4;
/// A host has many groups, and notices a member's restart by its link.
const HOSTED_RESEND_TIMEOUTS: u32 = 128;
const RETRY_TIMEOUTS: u32 = 2_048;

impl Replica {
    /// Sends the messages that are due, and queues a verification that is ready. Returns whether it has sent any.
    #[inline(never)]
    pub(super) fn continue_build_checks(&mut self) -> bool {
        self.review_builds();

        let waits = self.verifier().is_some();
        let Some(tracker) = &mut self.builds else {
            return false;
        };
        if !waits {
            tracker.resend = Backoff::default();
            return false;
        }

        let is_due = tracker.resend.is_due(self.now);
        if is_due {
            self.send_build_messages();
        }
        is_due
    }

    /// Adapts the tracker to the current leader and members.
    fn review_builds(&mut self) {
        let Some(tracker) = &mut self.builds else {
            return;
        };
        let own = self.identity.node;
        let leadership = self.raft.leadership();
        let membership = self.raft.membership_in_force().1;
        let peers = || membership.members().keys().copied().filter(|id| *id != own);

        if let Some(pending) = tracker
            .pending
            .as_mut()
            .filter(|pending| pending.term != leadership.term)
        {
            pending.term = leadership.term;
            pending.same_build.clear();
            tracker.resend = Backoff::default();
        }

        if leadership.leader == Some(own) {
            if peers().next().is_none() {
                // A sole member differs from nobody.
                tracker.note_verified(self.raft.last_index().next());
            }
            tracker.queue_if_ready(peers(), self.now);
        }
    }

    /// The leader, if a verification is pending and could be queued. While a host is down, its groups need no timers.
    fn verifier(&self) -> Option<NodeId> {
        let pending = self.builds.as_ref()?.pending.as_ref()?;
        let members = self.raft.membership_in_force().1.members();
        if pending.is_queued || members.keys().any(|id| self.raft.is_down(*id)) {
            return None;
        }
        self.raft.leadership().leader
    }

    fn send_build_messages(&mut self) {
        let own = self.identity.node;
        let verifier = self.verifier();
        let Some(tracker) = &mut self.builds else {
            return;
        };

        let timeouts_max = if self.is_hosted {
            HOSTED_RESEND_TIMEOUTS
        } else {
            LONE_RESEND_TIMEOUTS
        };
        tracker
            .resend
            .restart(self.now, self.raft.config().election_timeout, timeouts_max);

        let polled = tracker.pending.as_ref().filter(|_| verifier == Some(own));
        let mut messages = Vec::new();
        for member in self.raft.membership_in_force().1.members().keys().copied() {
            if member == own {
                continue;
            }

            if polled.is_some_and(|pending| !pending.same_build.contains(&member)) {
                messages.push((member, BuildMessage::Question { applied_from: None }));
            }
            if verifier == Some(member) {
                messages.push((member, BuildMessage::Unverified));
            }
        }

        for (member, message) in messages {
            self.tell_build(member, message);
        }
    }

    /// An append from `leader` begins beyond the end of this log. If the log is new, the leader learns so before the
    /// rejection, which follows on the same lane. If only this message is lost, the replica replays the log.
    #[cold]
    pub(super) fn announce_new_log(&mut self, leader: NodeId) {
        if self.raft.last_index() <= LogIndex::FIRST || self.raft.is_repairing() {
            self.tell_build(leader, BuildMessage::NewLog);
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
        let leads = self.leads();
        let log_end = self.raft.last_index();
        let Some(tracker) = &mut self.builds else {
            return;
        };
        let builds_differ = build != tracker.build();
        let own_foreign = tracker.foreign_through();

        // A member with a new disk has no foreign entries, and learns only in this way that the build is changing.
        if builds_differ {
            tracker.require_verification(log_end);
        }
        tracker.note_build(from, build);

        match message {
            BuildMessage::Question { .. } => {
                let foreign_through = own_foreign;
                self.tell_build(from, BuildMessage::Answer { foreign_through });
            }
            BuildMessage::Answer { .. } => {} // Only its build matters.
            // No snapshot can be taken during a restore, which may need this member to end.
            BuildMessage::NewLog if self.restoring.is_some() => {}
            BuildMessage::NewLog => {
                let floor = if builds_differ { log_end } else { own_foreign };
                self.raft.set_replay_floor(from, incarnation, floor);
            }
            BuildMessage::Unverified => {
                if leads {
                    tracker.require_verification(log_end);
                }
            }
            BuildMessage::Verified { at } => tracker.note_verified(at),
        }
    }

    /// The states must be compared after the entries that the log has now.
    pub(super) fn require_verification(&mut self) {
        if let Some(tracker) = &mut self.builds {
            tracker.renew_verification(self.raft.last_index());
        }
    }

    /// The queued verification has its turn. `reply` is dropped if the verification does not begin.
    pub(super) fn verify_build(&mut self, reply: oneshot::Sender<VerifyResult>) {
        if self.builds.as_ref().is_none_or(|it| it.pending.is_none()) {
            return;
        }
        if !self.leads() || self.verifying().round.is_some() {
            return self.postpone_build_verification();
        }

        log!(
            self,
            info,
            "verifying the state, because the build of the program has changed, or a command is new"
        );
        let round = Round::new(
            vec![reply],
            self.now + UNATTENDED_WITHIN,
            Occasion::NewBuild,
        );
        self.verifying().round = Some(Box::new(round));
    }

    /// Ends the pending verification on all members, unless one of them was not compared.
    pub(super) fn end_build_verification(&mut self, result: &VerifyResult) {
        self.postpone_build_verification();
        let Ok(verification) = result else {
            return;
        };

        let members = &verification.members;
        let has_digest = members.iter().any(|member| member.digest.is_some());
        if has_digest && members.iter().any(|it| it.agreement == Agreement::Unknown) {
            return;
        }

        for member in members {
            self.tell_build(
                member.id,
                BuildMessage::Verified {
                    at: verification.index,
                },
            );
        }
    }

    fn postpone_build_verification(&mut self) {
        if let Some(pending) = self
            .builds
            .as_mut()
            .and_then(|tracker| tracker.pending.as_mut())
        {
            pending.is_queued = false;
            pending.same_build.clear();
            pending.retry.restart(
                self.now,
                self.raft.config().election_timeout,
                RETRY_TIMEOUTS,
            );
        }
    }

    /// The entry that a snapshot must reach, so that this replica replays no foreign command after it.
    pub(super) fn committed_foreign_end(&self) -> LogIndex {
        let committed = self.raft.term_and_commit().1;
        self.builds.as_ref().map_or(LogIndex::ZERO, |tracker| {
            tracker.foreign_through().min(committed)
        })
    }

    /// The leader has no snapshot for this replica. A state from foreign commands is better than none.
    pub(super) fn rebuild_locally(&mut self) {
        if let Some(reason) = self
            .builds
            .as_mut()
            .and_then(|tracker| tracker.local_rebuild.take())
        {
            self.stop_for(*reason);
        }
    }

    fn tell_build(&mut self, to: NodeId, message: BuildMessage) {
        if let Some(tracker) = &self.builds {
            self.tell_peer(to, PeerRequest::Build(tracker.build(), message));
        }
    }
}
