//! Begins verifications, and connects them with the core and the workers. `node/verification` has the protocol.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::Replica;
use super::output::Output;
use crate::consensus::{Conditions, Integrity, RoleName};
use crate::entry::kind::VerificationEntry;
use crate::entry::{Findings, Proposal};
use crate::id::{Incarnation, LogId, LogIndex, NodeId};
use crate::node::error::{SnapshotError, StopReason};
use crate::node::events::NodeEvent;
use crate::node::peer_request::PeerRequest;
use crate::node::requests::pending_proposals::Responder;
use crate::node::results::ProposeResult;
use crate::node::verification::Verifying;
use crate::node::verification::digesting::{AppliedEntries, Digested};
use crate::node::verification::message::{Answer, DigestMessage};
use crate::node::verification::round::{Action, Occasion, Round, UNATTENDED_WITHIN, VerifyResult};
use crate::time::Timestamp;

impl Replica {
    /// Compares the members' states, after the verification that is in progress. They have `within` for their digests.
    pub fn verify(&mut self, within: Duration, reply: oneshot::Sender<VerifyResult>) {
        let waiting = &mut self.verifying().waiting;
        waiting.retain(|(_, reply)| !reply.is_closed());
        waiting.push((within, reply));
    }

    /// The time of the next scheduled verification.
    pub(crate) fn verification_scheduled(&self) -> Option<Timestamp> {
        self.verifying.as_ref()?.scheduled
    }

    /// Begins or ends the schedule. Its phase is random, so that the groups of a host take turns, and so that changes
    /// of the leader do not always postpone it.
    pub(super) fn schedule_verification(&mut self, interval: Option<Duration>) {
        let leadership = self.raft.leadership();
        if let Some(interval) = interval.filter(|_| leadership.role == RoleName::Leader) {
            let random = xxh3_64_with_seed(&leadership.term.get().to_le_bytes(), self.seed);
            let nanos = u64::try_from(interval.as_nanos()).unwrap_or(u64::MAX);
            self.verifying().scheduled = Some(self.now + Duration::from_nanos(random % nanos));
        } else if let Some(verifying) = &mut self.verifying {
            verifying.scheduled = None;
        }
    }

    /// Takes the next step that is due. Returns whether there was one.
    #[inline(never)]
    pub(super) fn continue_verification(&mut self) -> bool {
        self.begin_round();
        let Some(verifying) = &mut self.verifying else {
            return false;
        };

        let round = verifying.round.as_mut();
        if let Some(action) = round.and_then(|it| it.next_action(&self.raft, self.now)) {
            match action {
                Action::Propose(entry, reply) => self.propose_verification(&entry, reply),
                Action::Ask(at, members) => self.ask_for_digests(at, members),
                Action::End(result) => self.end_round(&result),
            }
        } else if let Some(job) = verifying.digesting.next_job() {
            self.output(Output::Digest(job));
        } else if let Some(corruption) = verifying.corruption.take() {
            self.stop_for(StopReason::StateMachine(Arc::new(corruption)));
        } else if std::mem::take(&mut verifying.must_repeat) {
            if let Some(findings) = self.raft.findings() {
                // If the entry is rejected, the next snapshot repeats it.
                let (reply, _outcome) = oneshot::channel();
                self.propose_verification(&VerificationEntry::Findings(findings), reply);
            }
        } else {
            return self.continue_remedies();
        }
        true
    }

    fn begin_round(&mut self) {
        let Some(verifying) = self.verifying.as_mut().filter(|it| it.round.is_none()) else {
            return;
        };
        let mut within = verifying.waiting.iter().map(|(within, _)| *within).max();
        if verifying.scheduled.is_some_and(|due| due <= self.now) {
            within.get_or_insert(UNATTENDED_WITHIN);
        }

        let follows_up = std::mem::take(&mut verifying.follows_up);
        let (within, occasion) = match within {
            Some(within) => (within, Occasion::Asked),
            None if follows_up => (UNATTENDED_WITHIN, Occasion::FollowUp),
            None => return,
        };
        let callers = verifying.waiting.drain(..).map(|(_, reply)| reply);
        let round = Round::new(callers.collect(), self.now + within, occasion);
        verifying.round = Some(Box::new(round));
    }

    fn end_round(&mut self, result: &VerifyResult) {
        let occasion = self.verifying().round.as_ref().map(|round| round.occasion);
        let is_asked = occasion == Some(Occasion::Asked);
        if occasion == Some(Occasion::NewBuild) {
            self.end_build_verification(result);
        }

        let next = self.raft.config().verify_interval.map(|it| self.now + it);
        let now = self.now;
        let verifying = self.verifying();
        if is_asked && verifying.scheduled.is_some_and(|due| due <= now) {
            verifying.scheduled = next;
        }
        for caller in verifying.round.take().into_iter().flat_map(|it| it.callers) {
            // Fails if the caller has gone.
            let _ = caller.send(result.clone());
        }
        let verification = match result {
            Ok(verification) => verification,
            Err(error) => return log!(self, warn, %error, "failed to verify the state"),
        };
        let group = self.identity.group;
        if !verification.has_mismatch() {
            log!(self, info, "verified the state: {verification}");
        } else if is_asked {
            tracing::error!(%group, "the members' states differ: {verification}");
        } else {
            tracing::warn!(%group, "the members' states may differ, so follow the steps in docs/operate/repair.md#after-a-mismatch: {verification}");
        }

        self.tell_compared(verification);
        self.publish(NodeEvent::Verified(verification.clone()));
    }

    fn propose_verification(
        &mut self,
        entry: &VerificationEntry,
        reply: oneshot::Sender<ProposeResult>,
    ) {
        let responder = Responder {
            reply: reply.into(),
            deadline: None,
        };
        self.queue_proposal(
            Proposal::new(entry.payload()),
            responder,
            Conditions::default(),
        );
        self.flush();
    }

    fn ask_for_digests(&mut self, at: LogId, members: Vec<NodeId>) {
        for member in members {
            self.tell_peer(member, PeerRequest::Digest(DigestMessage::Question(at)));
        }
    }

    fn answer_with_digest(&mut self, to: NodeId, at: LogId) {
        let applied = self.applied;
        let missing = |reason: &str| DigestMessage::Answer(at, Answer::Missing(reason.into()));
        let reply = match self.raft.integrity() {
            Integrity::Missing => missing("its state is being repaired"),
            Integrity::New => missing("it waits for its first snapshot"),
            Integrity::Outdated => missing("it waits for an upgrade"),
            Integrity::Intact | Integrity::InDoubt => self.verifying().digesting.reply(at, applied),
        };
        self.tell_peer(to, PeerRequest::Digest(reply));
    }

    pub(super) fn on_digest_message(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        message: DigestMessage,
    ) {
        if let DigestMessage::Question(at) = message {
            self.answer_with_digest(from, at);
        } else if let Some(round) = &mut self.verifying().round {
            round.hear(from, incarnation, message);
        }
    }

    pub(super) fn on_digested(&mut self, digested: Box<Digested>) {
        let at = digested.at;
        self.verifying().digesting.finish(digested);
        if let Some(leader) = self.raft.leadership().leader {
            self.answer_with_digest(leader, at);
        }
    }

    #[cold]
    pub(super) fn on_verification_applied(&mut self, applied: AppliedEntries) {
        if let Some(job) = applied.job {
            self.verifying().remedies.digested_at = job.at.index;
            self.verifying().digesting.push(job);
        }
        if let Some(findings) = applied.findings {
            self.verifying().recorded = applied.recorded;
            self.on_findings(*findings);
        }
        if let Some(unknown_entry) = applied.unknown_entry {
            self.await_upgrade(unknown_entry);
            self.abandon_proposals();
        }
    }

    pub(super) fn on_findings(&mut self, findings: Findings) {
        let corruption = self.verifying().digesting.end(findings.at);
        let had_diverged = self.raft.has_diverged();
        self.raft.note_findings(findings);
        self.review_reads();
        if !self.raft.has_diverged() {
            return;
        }
        // Only now is it certain that the group can repair this member. A check that fails everywhere stops nobody.
        if corruption.is_some() {
            self.verifying().corruption = corruption;
        }
        self.snapshotting.refuse_all(&SnapshotError::Diverged);
        if !had_diverged {
            tracing::error!(group = %self.identity.group, "{}", SnapshotError::Diverged);
        }
    }

    /// A snapshot ends at this index. No snapshot has the findings, so the leader is asked to append them again before they
    /// are purged.
    pub(super) fn keep_findings_after(&mut self, snapshot: LogIndex) {
        if self
            .raft
            .findings()
            .is_some_and(|it| !it.suspects.is_empty())
            && self.verifying().recorded < snapshot
            && let Some(leader) = self.raft.leadership().leader
        {
            self.tell_findings(leader);
        }
    }

    /// The members whose state is in doubt: those that have diverged, or the others.
    pub(super) fn suspects(&self, has_diverged: bool) -> Vec<NodeId> {
        let suspects = self.raft.findings().into_iter().flat_map(|it| it.suspects);
        let suspects = suspects.filter(|it| it.has_diverged == has_diverged);
        suspects.map(|it| it.node).collect()
    }

    pub(super) fn verifying(&mut self) -> &mut Verifying {
        self.verifying.get_or_insert_default()
    }
}
