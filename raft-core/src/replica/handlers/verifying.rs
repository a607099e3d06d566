//! Runs verifications, in which the members compare digests of their states. Starts each one (a
//! *round*), and passes its work to the core and the workers. `replica/verification/mod.rs` has the
//! protocol.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::consensus::{Conditions, Integrity};
use crate::entry::kind::VerificationEntry;
use crate::entry::{Findings, Proposal};
use crate::id::{Incarnation, LogId, LogIndex, NodeId};
use crate::replica::Replica;
use crate::replica::api::error::{SnapshotError, StopReason};
use crate::replica::api::events::NodeEvent;
use crate::replica::api::results::ProposeResult;
use crate::replica::output::Output;
use crate::replica::peer_request::PeerRequest;
use crate::replica::requests::pending_proposals::Responder;
use crate::replica::verification::Verifying;
use crate::replica::verification::digesting::{AppliedEntries, Digested};
use crate::replica::verification::message::{Answer, DigestMessage, Need, Statement};
use crate::replica::verification::round::{Action, Round, UNATTENDED_WITHIN, VerifyResult};
use crate::report::RoleName;
use crate::time::{Timestamp, earliest};

const FAULTY_DIGEST: &str = "a member has restored the leader's snapshot, and their digests of that state differ. So the state machine's \
                             digest depends on more than the state, or its snapshot loses a part of it. Until the build changes, nothing is \
                             healed, and every member serves";

impl Replica {
    /// Compares the members' states, after the verification that is in progress. They have `within` for their digests.
    pub fn verify(&mut self, within: Duration, reply: oneshot::Sender<VerifyResult>) {
        let waiting = &mut self.verifying().waiting;
        waiting.retain(|(_, reply)| !reply.is_closed());
        waiting.push((within, reply));
    }

    /// The time of the next verification by the schedule or by `verify_interval`.
    pub(crate) fn verification_scheduled(&self) -> Option<Timestamp> {
        let by_interval = self
            .verifying
            .as_ref()
            .and_then(|verifying| verifying.scheduled);
        earliest([self.schedule.deadline(), by_interval])
    }

    /// Starts or stops the periodic rounds of `verify_interval`. The first one comes after a random
    /// part of the interval, so that the groups of a host do not all verify at once, and so that
    /// leader changes do not always postpone it.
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

    /// Does the next thing that is due for a verification, a healing or a repair. Returns whether
    /// it did anything.
    #[inline(never)]
    pub(crate) fn continue_verification(&mut self) -> bool {
        self.begin_round();
        let Some(verifying) = &mut self.verifying else {
            return false;
        };

        let round = verifying.round.as_mut();
        if let Some(action) =
            round.and_then(|round| round.next_action(self.identity.node, &self.raft, self.now))
        {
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
                // If the entry is rejected, it is proposed again after the next snapshot.
                let (reply, _outcome) = oneshot::channel();
                self.propose_verification(&VerificationEntry::Findings(findings), reply);
            }
        } else if !self.continue_healing() && !self.continue_remedies() {
            // Free the memory, because most groups of a host do not need it again.
            if !self.has_remedies() {
                self.verifying.take_if(|verifying| verifying.is_unused());
            }
            return false;
        }
        true
    }

    /// Whether an unrequested round may begin. It must wait for a healing, because it would not
    /// cover that member.
    pub(super) fn may_compare(&mut self) -> bool {
        let mut requests = self.remedies().requests.values();
        !requests.any(|request| request.need == Need::Heal) && self.may_amend()
    }

    fn begin_round(&mut self) {
        if !self.may_amend() {
            return;
        }
        let verifying = self.verifying.get_or_insert_default();
        let mut within = verifying.waiting.iter().map(|(within, _)| *within).max();
        if verifying.scheduled.is_some_and(|due| due <= self.now) {
            within.get_or_insert(UNATTENDED_WITHIN);
        }

        let follows_up = std::mem::take(&mut verifying.follows_up);
        let (within, is_asked) = match within {
            Some(within) => (within, true),
            None if follows_up => (UNATTENDED_WITHIN, false),
            None => return,
        };
        let callers = verifying.waiting.drain(..).map(|(_, reply)| reply);
        let round = Round::new(callers.collect(), self.now + within, is_asked);
        verifying.round = Some(Box::new(round));
    }

    fn end_round(&mut self, result: &VerifyResult) {
        let Some(round) = self.verifying().round.take() else {
            return;
        };
        let is_asked = round.is_asked;
        self.schedule.abandon_timing();

        let next = self
            .raft
            .config()
            .verify_interval
            .map(|pause| self.now + pause);
        let now = self.now;
        let verifying = self.verifying();
        if is_asked && verifying.scheduled.is_some_and(|due| due <= now) {
            verifying.scheduled = next;
        }
        for caller in round.callers {
            // Fails if the caller has gone.
            let _ = caller.send(result.clone());
        }
        let verification = match result {
            Ok(verification) => verification,
            Err(error) if is_asked => return log!(self, warn, %error, "failed to verify the state"),
            Err(error) => return tracing::debug!(%error, "the states are compared later"),
        };
        let group = self.identity.group;
        if round.finds_faulty_digest {
            tracing::error!(%group, "{FAULTY_DIGEST}");
            self.publish(NodeEvent::FaultyDigest);
        }
        if self.has_faulty_digest() && !is_asked {
            return self.tell_compared(verification);
        }

        if verification.has_mismatch() {
            tracing::error!(%group, "the members' states differ: {verification}");
        } else {
            log!(self, info, "verified the state: {verification}");
        }
        // The machine may have lost its digest since it was last compared.
        self.schedule.has_digest = verification
            .members
            .iter()
            .any(|member| member.digest.is_some());

        self.tell_compared(verification);
        self.publish(NodeEvent::Verified(verification.clone()));
    }

    pub(super) fn propose_verification(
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
        let missing = |reason: &str| Some(Answer::Missing(reason.into()));
        let answer = match self.raft.integrity() {
            Integrity::Missing => missing("its state is being repaired"),
            Integrity::New => missing("it waits for its first snapshot"),
            Integrity::Outdated => missing("it waits for an upgrade"),
            Integrity::Healing { .. } => missing("its state is being healed"),
            Integrity::Intact | Integrity::InDoubt => {
                self.verifying().digesting.answer(at, applied)
            }
        };
        let Some(answer) = answer else {
            return self.tell_peer(to, PeerRequest::Digest(DigestMessage::Working(at)));
        };

        let tracked = self.builds.as_ref().map(|tracker| tracker.build());
        let statement = Statement {
            answer: answer.clone(),
            build: tracked.or(self.verifying().digesting.build()),
            restored: self.healing().restored,
            has_place_for_copies: self.has_place_for_copies,
        };
        self.tell_peer(
            to,
            PeerRequest::Digest(DigestMessage::Statement(at, statement)),
        );
        self.tell_peer(to, PeerRequest::Digest(DigestMessage::Answer(at, answer)));
    }

    pub(super) fn on_digest_message(
        &mut self,
        from: NodeId,
        incarnation: Incarnation,
        message: DigestMessage,
    ) {
        if let DigestMessage::Question(at) = message {
            return self.answer_with_digest(from, at);
        }
        let Verifying { round, healing, .. } = self.verifying();
        let Some(round) = round else {
            return;
        };

        if let DigestMessage::Statement(_, statement) = &message
            && statement
                .restored
                .is_some_and(|restored| healing.contradicts_sent(restored))
        {
            round.note_faulty_digest();
        }
        round.hear(from, incarnation, message);
    }

    pub(super) fn on_digested(&mut self, digested: Box<Digested>) {
        if digested.is_of_snapshot {
            return self.on_snapshot_digested(&digested);
        }

        let at = digested.at;
        self.schedule.stop_timing(self.now);
        self.verifying().digesting.finish(digested);
        if let Some(leader) = self.raft.leadership().leader {
            self.answer_with_digest(leader, at);
        }
    }

    #[cold]
    pub(super) fn on_verification_applied(&mut self, applied: AppliedEntries) {
        if let Some(has_digest) = applied.has_digest {
            self.on_digest_probed(has_digest);
        }
        if let Some(copy) = applied.copy {
            self.on_copy_frozen(copy.0, copy.1);
        }
        if let Some(job) = applied.of_snapshot {
            self.output(Output::Digest(job));
        }
        if let Some(job) = applied.job {
            self.verifying().remedies.digested_at = job.at.index;
            self.verifying().digesting.push(job);
        }
        if let Some(findings) = applied.findings {
            self.verifying().recorded = applied.recorded;
            if findings.is_complete() && findings.at == self.remedies().digested_at {
                self.schedule.note_compared(findings.at);
            } else if !findings.is_complete() && !findings.suspects.is_empty() {
                // The suspects count as compared, and request no further round. In an idle group
                // only the schedule can still trigger their healing.
                self.schedule.note_change(findings.at, self.now);
            }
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
        // Stop for corruption only now that a majority is known to have a good state, so the group
        // can repair this member. A check that fails on every member stops none of them.
        if corruption.is_some() {
            self.verifying().corruption = corruption;
        }
        self.snapshotting.reject_all(&SnapshotError::Diverged);
        if !had_diverged {
            tracing::error!(group = %self.identity.group, "{}", SnapshotError::Diverged);
        }
    }

    /// Called when a snapshot ends at this index. Snapshots do not contain the findings, so the
    /// leader is asked to append them again before they are purged.
    pub(super) fn keep_findings_after(&mut self, snapshot: LogIndex) {
        if self
            .raft
            .findings()
            .is_some_and(|findings| findings.must_last())
            && self.verifying().recorded < snapshot
            && let Some(leader) = self.raft.leadership().leader
        {
            self.tell_findings(leader);
        }
    }

    /// The members whose state is suspect: those that have diverged if `has_diverged`, and
    /// otherwise the disputed ones.
    pub(super) fn suspects(&self, has_diverged: bool) -> Vec<NodeId> {
        let suspects = self
            .raft
            .findings()
            .into_iter()
            .flat_map(|found| found.suspects);
        let suspects = suspects.filter(|suspect| suspect.has_diverged == has_diverged);
        suspects.map(|suspect| suspect.node).collect()
    }

    pub(crate) fn verifying(&mut self) -> &mut Verifying {
        self.verifying.get_or_insert_default()
    }
}
