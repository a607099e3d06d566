//! Keeps clients away from a state machine whose data (its *state*) is corrupt, missing or
//! diverged, and gets the leader's help to replace that state. The Raft log and the vote are never
//! touched.
//!
//! A *finding* marks a member as suspect after a comparison of the members' states (see
//! `replica/verification/mod.rs`).
//!
//! | the member's state | it serves | the leader | then |
//! |---|---|---|---|
//! | has failed a check | yes | takes a snapshot, which runs the same check | if that passes, the member stops for its repair |
//! | is missing | no | sends a snapshot | the member restores it |
//! | has a finding, and may have changed | unless it has diverged | verifies the group | agreement ends the finding |
//! | differs (`healing`) | unless it has diverged | sends a snapshot | the member restores it |
//! | is halted at an unknown entry (`outdated`) | no | reports it | the operator upgrades the member |
//!
//! A leader whose own state has diverged or is corrupt first transfers its leadership. If no member
//! has a better state, nothing changes.

use std::sync::Arc;

use tokio::sync::oneshot;

use crate::consensus::Integrity;
use crate::entry::Findings;
use crate::id::{LogIndex, NodeId};
use crate::message::{Body, Message};
use crate::replica::Replica;
use crate::replica::api::error::{ReadError, SnapshotError, StopReason};
use crate::replica::api::verification::{Agreement, Verification};
use crate::replica::peer_request::PeerRequest;
use crate::replica::verification::first_state::Offer;
use crate::replica::verification::message::{Need, RemedyMessage};
use crate::replica::verification::remedies::{Remedies, Work};
use crate::replica::workers::jobs::Delivery;
use crate::report::RoleName;
use crate::state_machine::StateMachineError;

impl Replica {
    /// The error for reads, if this replica's state must not be served.
    #[inline]
    pub(super) fn withheld_reason(&self) -> Option<ReadError> {
        self.verifying.as_ref()?;
        match self.raft.integrity() {
            Integrity::Missing => Some(ReadError::Repairing),
            Integrity::Outdated => Some(ReadError::Outdated),
            Integrity::Intact | Integrity::InDoubt | Integrity::New | Integrity::Healing { .. } => {
                self.raft.has_diverged().then_some(ReadError::Diverged)
            }
        }
    }

    /// The error for new snapshots and backups, if this replica must not take any.
    pub(super) fn snapshot_rejection(&self) -> Option<SnapshotError> {
        let withheld = || Some(SnapshotError::Failed(self.withheld_reason()?.to_string()));
        self.bad_state_rejection().or_else(withheld)
    }

    /// The error for sending a stored snapshot, if even those must not leave this replica.
    pub(super) fn bad_state_rejection(&self) -> Option<SnapshotError> {
        if let Some((error, _)) = &self.verifying.as_ref()?.remedies.failed_check {
            return Some(rejection_for(error));
        }
        if self.raft.integrity() == Integrity::Missing {
            return Some(SnapshotError::Failed(ReadError::Repairing.to_string()));
        }
        if self.is_new() {
            return Some(SnapshotError::NothingApplied);
        }
        self.raft.has_diverged().then_some(SnapshotError::Diverged)
    }

    /// Whether the state of a member is known to have failed a check, or to be missing.
    #[inline]
    pub(crate) fn is_corrupt(&self, node: NodeId) -> bool {
        let Some(verifying) = &self.verifying else {
            return false;
        };
        if node == self.identity.node {
            return matches!(
                self.raft.integrity(),
                Integrity::InDoubt | Integrity::Missing
            );
        }
        let request = verifying.remedies.requests.get(&node);
        request.is_some_and(|request| {
            matches!(request.need, Need::Check | Need::Snapshot) && request.offer.is_none()
        })
    }

    /// Whether `verifying` must be kept, because this replica's state is not intact or there are
    /// lasting findings.
    pub(crate) fn has_remedies(&self) -> bool {
        self.raft.integrity() != Integrity::Intact
            || self.raft.last_findings().is_some_and(Findings::must_last)
    }

    /// Tells the handles whether the state may be read. Call it after the findings or the integrity
    /// may have changed.
    pub(crate) fn review_reads(&mut self) {
        let reason = self.withheld_reason();
        self.published.set_withheld(reason.is_some());
        if let Some(reason) = reason {
            self.pending.proposals.fail_reads(&reason);
        }
    }

    /// A query has found corruption.
    pub fn report_corruption(&mut self, error: StateMachineError) {
        let can_ask = self.raft.leadership().leader.is_some()
            && self.raft.membership_in_force().1.members().len() > 1;
        if can_ask && error.is_corruption() {
            self.doubt_state(error);
        } else {
            self.stop_for(StopReason::StateMachine(Arc::new(error)));
        }
    }

    /// The check of a snapshot has found corruption.
    pub(super) fn on_check_failed(&mut self, error: StateMachineError) {
        let rejection = rejection_for(&error);
        self.doubt_state(error);
        self.on_snapshot_ended(&Err(rejection));
    }

    /// Marks the state as possibly corrupt. It stays in use, because the check may fail on every
    /// member.
    fn doubt_state(&mut self, error: StateMachineError) {
        if self.raft.integrity() != Integrity::Intact {
            return;
        }

        tracing::error!(group = %self.identity.group, "{error}; the state stays until a different member shows an intact one");
        self.snapshotting.reject_all(&rejection_for(&error));
        self.remedies().failed_check = Some((error, self.applied));
        self.raft.set_in_doubt(true);
    }

    fn end_doubt(&mut self) {
        if self.remedies().failed_check.take().is_some() {
            self.raft.set_in_doubt(false);
        }
    }

    /// A snapshot or a backup has replaced the state.
    pub(super) fn note_new_state(&mut self) {
        if self.verifying.is_some() {
            let applied = self.applied;
            self.remedies().forget_comparisons(applied);
            self.give_up_healing();
            self.end_doubt();
            self.review_reads();
        }
    }

    /// Does the next thing that is due: reports a finished check to a member, or sends this
    /// member's own request. Returns whether it did anything.
    pub(super) fn continue_remedies(&mut self) -> bool {
        let now = self.now;
        let leads = self.leads();
        self.remedies()
            .requests
            .retain(|_, request| leads && now < request.expires);
        let halted = self.remedies().halted_members();
        self.raft.set_halted_peers(halted);

        if let Some((member, result)) = self.remedies().take_check() {
            if let Ok(snapshot) = result {
                self.tell_remedy(member, RemedyMessage::CheckPassed(snapshot.id().index));
            }
            return true;
        }

        if self.is_new() {
            return self.seek_first_state();
        }
        let Some(need) = self.need() else {
            self.remedies().asks_at = None;
            return false;
        };
        let timeout = self.raft.config().election_timeout;
        if !self.remedies().is_time_to_ask(need, now, timeout) {
            return false;
        }

        if let Some(leader) = self.raft.leadership().leader {
            let base = self.applied.max(self.committed_foreign_end());
            self.tell_remedy(leader, RemedyMessage::Needs(need, base, None));
        }
        true
    }

    /// The help that this member must request from its leader, if any.
    fn need(&mut self) -> Option<Need> {
        match self.raft.integrity() {
            Integrity::Missing | Integrity::New => Some(Need::Snapshot),
            Integrity::InDoubt => Some(Need::Check),
            Integrity::Outdated => Some(Need::Upgrade),
            Integrity::Healing { .. } => None,
            Integrity::Intact if self.remedies().is_compared() => None,
            Integrity::Intact => self
                .raft
                .suspect(self.identity.node)
                .map(|_| Need::Verification),
        }
    }

    pub(super) fn on_remedy_message(&mut self, from: NodeId, message: RemedyMessage) {
        match message {
            RemedyMessage::Needs(need, applied, offer) if self.leads() => {
                self.help(from, need, applied, offer);
            }
            RemedyMessage::CheckPassed(index) => {
                // The leader's check counts only if its state is at least as recent. An earlier one
                // may lack a command after which the check fails on every member.
                let failed = self.remedies().failed_check.take_if(|(_, at)| *at <= index);
                if let Some((error, _)) = failed {
                    self.stop_for(StopReason::StateMachine(Arc::new(error)));
                }
            }
            RemedyMessage::Compared { agrees } => {
                self.remedies().note_compared(agrees);
                if agrees {
                    self.end_doubt();
                }
            }
            RemedyMessage::Findings(findings) => self.hear_findings(from, findings),
            RemedyMessage::NoSnapshot => {
                self.measure_database();
                self.rebuild_locally();
                self.on_healing_declined();
            }
            RemedyMessage::Chosen(choice) => self.hear_choice(choice),
            RemedyMessage::Uncompared if self.leads() => self.require_verification(),
            RemedyMessage::Heal(order, copy) if self.leads() => {
                self.help_to_heal(from, order, copy);
            }
            // This node does not lead. The member will ask the next leader, or that leader compares
            // the states on its own schedule.
            RemedyMessage::Needs(..) | RemedyMessage::Uncompared | RemedyMessage::Heal(..) => {}
        }
    }

    /// On a leader: serves a member's request, with backoff. A snapshot for the member must reach
    /// the index `applied`.
    fn help(&mut self, member: NodeId, need: Need, applied: LogIndex, offer: Option<Offer>) {
        if offer.is_some() {
            self.measure_database();
        }
        if need == Need::Snapshot
            && (self.snapshot_rejection().is_some() || self.remedies().keeps_failing(member))
        {
            self.tell_remedy(member, RemedyMessage::NoSnapshot);
        }

        let is_able = match need {
            Need::Check => self.snapshot_rejection().is_none(),
            Need::Snapshot => {
                self.snapshot_rejection().is_none()
                    && self.applied >= applied
                    && !self.raft.sends_snapshot_to(member)
            }
            Need::Verification => self.may_compare(),
            Need::Heal => false,    // It has a message of its own.
            Need::Upgrade => false, // Only the operator can help.
        };
        let now = self.now;
        let timeout = self.raft.config().election_timeout;
        let request = self.remedies().hear(member, need, now, timeout);
        request.offer = offer;
        if !is_able || !request.begin_attempt(now) {
            return;
        }

        match need {
            Need::Check => {
                let (reply, result) = oneshot::channel();
                request.work = Some(Work::Checking(result));
                self.snapshot(reply);
            }
            Need::Snapshot => {
                request.work = Some(Work::Sending);
                self.send_state(member, applied);
            }
            Need::Verification => self.verifying().follows_up = true,
            Need::Upgrade | Need::Heal => {} // No attempt begins.
        }
    }

    /// Sends a snapshot from which a log that begins after `base` can continue.
    pub(super) fn send_state(&mut self, member: NodeId, base: LogIndex) {
        let delivery = Delivery {
            to: self.peers.with(member, Clone::clone),
            term: self.raft.leadership().term,
            // Require no index here, because a snapshot that is too old is not a fault of this
            // node. The member declines it, and asks again.
            reaches: LogIndex::ZERO,
        };
        self.deliver_through(base, delivery);
    }

    /// The sending of a snapshot has ended, whatever its outcome.
    pub(super) fn note_delivery_end(&mut self, to: NodeId) {
        let Some(verifying) = &mut self.verifying else {
            return;
        };

        if let Some(request) = verifying.remedies.requests.get_mut(&to) {
            request.work.take_if(|work| matches!(work, Work::Sending));
        }
    }

    /// Tells the members that were compared, so that they request no further verification.
    pub(super) fn tell_compared(&mut self, verification: &Verification) {
        for member in &verification.members {
            if member.agreement != Agreement::Unknown {
                let agrees = member.agreement == Agreement::Agrees;
                self.tell_remedy(member.id, RemedyMessage::Compared { agrees });
            }
        }
    }

    /// On a leader: answers a read or a command from a diverged member with the findings, which that member may have lost with
    /// its log. Returns whether it has done so.
    #[cold]
    pub(super) fn intercept_diverged(&mut self, message: &Message) -> bool {
        let is_intercepted = matches!(message.body, Body::ReadIndex { .. } | Body::Propose { .. })
            && self.leads()
            && self
                .raft
                .suspect(message.from)
                .is_some_and(|suspect| suspect.has_diverged);
        if is_intercepted {
            self.tell_findings(message.from);
        }
        is_intercepted
    }

    pub(super) fn tell_findings(&mut self, to: NodeId) {
        if let Some(findings) = self.raft.findings() {
            self.tell_remedy(to, RemedyMessage::Findings(findings));
        }
    }

    fn hear_findings(&mut self, from: NodeId, findings: Findings) {
        if self.raft.findings().is_some_and(|own| own.at > findings.at) {
            return self.tell_findings(from);
        }

        self.on_findings(findings);
        self.verifying().must_repeat = self.leads();
    }

    pub(super) fn tell_remedy(&mut self, to: NodeId, message: RemedyMessage) {
        self.tell_peer(to, PeerRequest::Remedy(message));
    }

    pub(super) fn leads(&self) -> bool {
        self.raft.leadership().role == RoleName::Leader
    }

    pub(super) fn remedies(&mut self) -> &mut Remedies {
        &mut self.verifying().remedies
    }
}

fn rejection_for(failed_check: &StateMachineError) -> SnapshotError {
    SnapshotError::Failed(format!(
        "{failed_check}. Use a different member. If all have this fault, fix its cause, and run `raftctl verify`"
    ))
}
