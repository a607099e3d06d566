//! Heals a member whose state has diverged, for example because `apply` is not deterministic. The
//! member saves a copy of its state, and then gets the state of the majority, or else of the
//! leader. Its log and its vote are never touched.
//!
//! ```text
//!  leader                                          member
//!    | -- entry: findings, with the order --------> |  stops applying, and writes a copy of its state
//!    | <------------ request, each election timeout |
//!    | -- entry: findings, with the durable copy -> |
//!    | -- snapshot -------------------------------> |  restores it, and asks for a comparison
//! ```
//!
//! Until the snapshot arrives, the member still has its state. It resumes with that if the copy fails, or the leader changes or
//! cannot help. So healing never leaves a group without a member that serves.
//!
//! Leader and member both digest the state at that snapshot, before any further command. If those
//! digests differ, the digest or the snapshot is faulty, and no healing can help.
//!
//! The *findings* are the replicated result of the last comparison (see
//! `replica/verification/mod.rs`). An *amendment* appends them again, with a healing added or with
//! all healings dismissed.

use tokio::sync::oneshot;

use crate::consensus::{Event, Integrity};
use crate::entry::kind::VerificationEntry;
use crate::entry::{Conclusion, Healed};
use crate::id::{LogIndex, NodeId};
use crate::replica::Replica;
use crate::replica::api::events::NodeEvent;
use crate::replica::output::Output;
use crate::replica::verification::digesting::Digested;
use crate::replica::verification::healing::{Amendment, Attempt, Dismissal, Healing};
use crate::replica::verification::message::{Need, RemedyMessage};
use crate::replica::verification::remedies::Work;
use crate::replica::workers::applier::copying::CopyOrder;
use crate::replica::workers::jobs::Job;
use crate::state_machine::SnapshotView;

impl Replica {
    /// The healings that no operator has dismissed.
    pub(crate) fn healed(&self) -> &[Healed] {
        self.conclusion()
            .map_or(&[], |conclusion| &conclusion.healed)
    }

    pub(crate) fn has_faulty_digest(&self) -> bool {
        self.conclusion()
            .is_some_and(|conclusion| conclusion.has_faulty_digest)
    }

    pub(super) fn is_healing(&self) -> bool {
        matches!(self.raft.integrity(), Integrity::Healing { .. })
    }

    /// A message that says why this member cannot be healed, if it should be.
    pub(crate) fn healing_obstacle(&self) -> Option<String> {
        self.raft.suspect(self.identity.node)?;
        self.verifying.as_ref()?.healing.obstacle.clone()
    }

    /// The leader's decisions after the last comparison, unless they are known to concern a
    /// different build.
    fn conclusion(&self) -> Option<&Conclusion> {
        let conclusion = self.raft.last_findings()?.conclusion.as_ref()?;
        let own = self.builds.as_ref().map(|tracker| tracker.build());
        own.is_none_or(|own| conclusion.build == Some(own))
            .then_some(conclusion)
    }

    /// The last comparison, if it covers this member's current state. One from before a restart
    /// does not.
    fn own_comparison(&self) -> Option<(LogIndex, &Conclusion)> {
        let at = self.raft.last_findings()?.at;
        let is_own = self.verifying.as_ref()?.remedies.digested_at == at;
        Some((at, self.conclusion().filter(|_| is_own)?))
    }

    /// Does the next thing that is due for an amendment or for this member's healing. Returns
    /// whether it did anything.
    pub(super) fn continue_healing(&mut self) -> bool {
        if self.continue_amendments() {
            return true;
        }

        let leadership = self.raft.leadership();
        let (own, now) = (self.identity.node, self.now);
        let leader = leadership.leader.filter(|leader| *leader != own);
        let is_restoring = self.restores > 0;
        match &self.healing().attempt {
            Some(_) if is_restoring => self.healing().due = None,
            Some(attempt) if (Some(attempt.leader), attempt.term) != (leader, leadership.term) => {
                self.give_up_healing();
                return true;
            }
            Some(attempt) => {
                let (to, request) = (attempt.leader, attempt.request());
                if self.healing().due.is_some_and(|due| due <= now) {
                    self.healing().due = Some(now + self.raft.config().election_timeout);
                    self.tell_remedy(to, request);
                    return true;
                }
            }
            None => return self.begin_healing(leader),
        }
        false
    }

    fn begin_healing(&mut self, leader: Option<NodeId>) -> bool {
        self.healing().due = None;
        let is_ready = self.raft.integrity() == Integrity::Intact
            && self.restores == 0
            && self.restoring.is_none()
            && !self.healing().is_copying;
        let (Some(leader), Some((order, conclusion)), true) =
            (leader, self.own_comparison(), is_ready)
        else {
            return false;
        };
        if !conclusion.to_heal.contains(&self.identity.node) {
            return false;
        }

        let (now, may_begin_at) = (self.now, self.healing().may_begin_at());
        if now < may_begin_at {
            self.healing().due = Some(may_begin_at);
            return false;
        }

        let attempt = Attempt {
            order,
            leader,
            term: self.raft.leadership().term,
            copied_at: LogIndex::ZERO,
            copy: None,
        };
        self.healing().begin(attempt, now);
        self.raft
            .set_healing(Integrity::Healing { has_copy: false });
        self.output(Output::Apply(Job::FreezeCopy));
        true
    }

    /// Requests the copy, now that the applier has frozen the state after the entry `at`.
    pub(super) fn on_copy_frozen(&mut self, at: LogIndex, view: SnapshotView) {
        let Some(attempt) = &mut self.healing().attempt else {
            self.healing().is_copying = false;
            return;
        };
        attempt.copied_at = at;
        let order = attempt.order;

        let reported = self.healed();
        let own = reported
            .iter()
            .filter(|healed| healed.node == self.identity.node);
        let order = CopyOrder {
            view,
            since: reported.first().map_or(order, |first| first.index),
            spared: own.map(|healed| healed.copy.clone()).collect(),
        };
        self.output(Output::KeepCopy(Box::new(order)));
    }

    pub(super) fn on_copied(&mut self, result: Result<String, String>) {
        let (group, node, now) = (self.identity.group, self.identity.node, self.now);
        let is_current = self.is_healing() && self.restores == 0;
        let healing = self.healing();
        healing.is_copying = false;

        let copy = match result {
            Ok(copy) => copy,
            Err(reason) => {
                tracing::error!(%group, "this member's state differs, and is not healed, because it cannot keep a copy: {reason}");
                healing.obstacle = Some(reason);
                return self.give_up_healing();
            }
        };
        healing.obstacle = None;

        if let Some(attempt) = healing.attempt.as_mut().filter(|_| is_current) {
            tracing::warn!(%group, copy, "this member's state differs, so it has kept a copy, and takes the leader's");
            attempt.copy = Some(Healed {
                index: attempt.order,
                node,
                copy,
                copied_at: attempt.copied_at,
            });
            healing.due = Some(now);
            self.raft.set_healing(Integrity::Healing { has_copy: true });
        }
    }

    /// Abandons the healing and resumes with this member's own state, unless a snapshot is already
    /// replacing that.
    pub(super) fn give_up_healing(&mut self) {
        if self.restores == 0 && self.healing().attempt.take().is_some() && self.is_healing() {
            self.raft.set_healing(Integrity::Intact);
            self.push_event(Event::Applied(LogIndex::ZERO));
        }
    }

    /// The leader cannot help, so the next attempt needs a new comparison.
    pub(super) fn on_healing_declined(&mut self) {
        if self.is_healing() && self.restores == 0 {
            self.give_up_healing();
            let applied = self.applied;
            self.remedies().forget_comparisons(applied);
        }
    }

    /// On a leader: serves the request of a member that the comparison at `order` has told to heal.
    /// `copy` is set once the member's copy of its state is durable.
    pub(super) fn help_to_heal(&mut self, member: NodeId, order: LogIndex, copy: Option<Healed>) {
        if !self.may_heal(member, order) {
            self.remedies().requests.remove(&member);
            return self.tell_remedy(member, RemedyMessage::NoSnapshot);
        }

        let (now, timeout) = (self.now, self.raft.config().election_timeout);
        self.remedies().hear(member, Need::Heal, now, timeout);
        let Some(copy) = copy.filter(|copy| copy.node == member) else {
            return;
        };
        // The log names the copy before any state is replaced, so no crash hides a healing.
        if !self.healed().contains(&copy) {
            if self.may_amend() {
                self.amend(Some(copy), Vec::new());
            }
            return;
        }

        let is_able = self.applied >= copy.copied_at && !self.raft.sends_snapshot_to(member);
        let request = self.remedies().hear(member, Need::Heal, now, timeout);
        if !is_able || !request.begin_attempt(now) {
            return;
        }
        request.work = Some(Work::Sending);

        let base = copy.copied_at.max(self.verifying().recorded);
        self.send_state(member, base);
    }

    /// Called when a snapshot begins. Any snapshot may be the one that heals a member, so the state
    /// is digested with it.
    pub(super) fn digest_for_healing(&mut self) {
        let is_awaited = self.verifying.as_ref().is_some_and(|verifying| {
            let mut requests = verifying.remedies.requests.values();
            requests.any(|request| request.need == Need::Heal)
        });
        if is_awaited {
            self.output(Output::Apply(Job::DigestSnapshot));
        }
    }

    fn may_heal(&mut self, member: NodeId, order: LogIndex) -> bool {
        let own = self.identity.node;
        let is_ordered = self.own_comparison().is_some_and(|(at, conclusion)| {
            at == order
                && conclusion.reference.contains(&own)
                && conclusion.to_heal.contains(&member)
        });
        let is_allowed = self.conclusion().is_some_and(|conclusion| {
            conclusion.build.is_some()
                && !conclusion.has_faulty_digest
                && !conclusion.to_heal.contains(&own)
        });

        // A later comparison does not interrupt a healing, which may take longer than `verify_interval`.
        let request = self.remedies().requests.get(&member);
        let has_begun = request.is_some_and(|request| request.need == Need::Heal);

        (is_ordered || has_begun)
            && is_allowed
            && self.snapshot_rejection().is_none()
            && !self.remedies().keeps_failing(member)
    }

    /// Records the digest of the state at a snapshot that this member has sent as the leader, or
    /// has restored.
    pub(super) fn on_snapshot_digested(&mut self, digested: &Digested) {
        let Some(digest) = digested.digest() else {
            return;
        };

        if self.leads() {
            self.healing().note_sent((digested.at, digest));
        } else {
            self.healing().restored = Some((digested.at, digest));
        }
    }

    /// Ends the report of all healings. Their copies stay.
    pub(super) fn dismiss_healings(&mut self, reply: Dismissal) {
        let dismissals = &mut self.healing().dismissals;
        dismissals.retain(|reply| !reply.is_closed());
        dismissals.push(reply);
    }

    /// Whether no verification round or amendment is in progress. Only one runs at a time, so that
    /// each builds on the previous findings.
    pub(super) fn may_amend(&mut self) -> bool {
        self.verifying().round.is_none() && self.healing().amendment.is_none()
    }

    fn continue_amendments(&mut self) -> bool {
        if !self.healing().dismissals.is_empty() && self.may_amend() {
            let dismissals = std::mem::take(&mut self.healing().dismissals);
            self.amend(None, dismissals);
            return true;
        }

        let amendment = &mut self.healing().amendment;
        let Some(outcome) = amendment
            .as_mut()
            .and_then(|amendment| amendment.outcome.try_recv().ok())
        else {
            return false;
        };
        let Some(Amendment {
            healed, dismissals, ..
        }) = amendment.take()
        else {
            return false;
        };

        for reply in dismissals {
            // Fails if the caller has gone.
            let _ = reply.send(outcome.clone().map(drop));
        }
        if let Some(healed) = healed.filter(|_| outcome.is_ok()) {
            tracing::error!(
                group = %self.identity.group,
                "the state of node {} has differed at entry {}, and is replaced. Its copy is {} on that node. Find the cause: \
                 see docs/operate/repair.md#after-a-mismatch",
                healed.node,
                healed.index,
                healed.copy.replace(char::is_control, " "),
            );
            self.publish(NodeEvent::Healed(healed.clone()));
            if self.leads() {
                self.help_to_heal(healed.node, healed.index, Some(healed));
            }
        }
        true
    }

    /// Appends the findings again, with the healing `healed` added. With `None`, it appends them
    /// without any healings.
    fn amend(&mut self, healed: Option<Healed>, dismissals: Vec<Dismissal>) {
        let mut findings = self.raft.findings().unwrap_or_default();
        if let Some(conclusion) = &mut findings.conclusion {
            conclusion.revision = conclusion.revision.saturating_add(1);
            match &healed {
                Some(healed) => conclusion.record(healed.clone()),
                None => conclusion.healed.clear(),
            }
        }

        let (reply, outcome) = oneshot::channel();
        self.healing().amendment = Some(Amendment {
            outcome,
            healed,
            dismissals,
        });
        self.propose_verification(&VerificationEntry::Findings(findings), reply);
    }

    pub(super) fn healing(&mut self) -> &mut Healing {
        &mut self.verifying().healing
    }
}
