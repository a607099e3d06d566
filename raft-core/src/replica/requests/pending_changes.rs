//! Callers that wait for a change of membership, or for a transfer of leadership.
//!
//! The replica first stores the caller here, and then passes the request to the consensus core. The
//! core's effects either answer the caller at once, or show that the operation has begun. If this
//! node loses its leadership during a change, the caller waits for a while for the next leader's
//! outcome to appear in the log.

use std::collections::BTreeSet;
use std::sync::Arc;

use tokio::sync::oneshot;

use crate::entry::{Entry, Payload};
use crate::id::{LogId, NodeId};
use crate::membership::Membership;
use crate::replica::api::error::{ChangeMembershipError, StopReason, TransferLeadershipError};
use crate::report::{ChangeRefusal, TransferError};
use crate::time::Timestamp;

/// The result of a change of the membership.
pub type ChangeResult = Result<LogId, ChangeMembershipError>;
/// The result of a transfer of the leadership.
pub type TransferResult = Result<NodeId, TransferLeadershipError>;

/// The waiting callers. Each is answered, even if the leadership is lost or the node stops.
#[derive(Debug, Default)]
pub(crate) struct PendingChanges {
    /// The caller whose membership change the consensus core is handling now.
    changing: Option<oneshot::Sender<ChangeResult>>,
    /// The callers whose changes have begun and not ended.
    changes: Vec<BegunChange>,
    /// The membership in force, if it has changed since the replica started.
    membership: Option<Arc<Membership>>,
    /// The caller whose transfer request the consensus core is handling now.
    transferring: Option<oneshot::Sender<TransferResult>>,
    /// The caller whose transfer has begun and not ended.
    transfer: Option<oneshot::Sender<TransferResult>>,
}

/// A caller whose change has begun.
#[derive(Debug)]
struct BegunChange {
    reply: oneshot::Sender<ChangeResult>,
    /// The first entry of the change.
    begun: LogId,
    /// The voters that the change aims for. If the final membership has different ones, the change
    /// was aborted.
    voters: BTreeSet<NodeId>,
    /// Set once this node no longer leads: the time until which the caller waits for the next leader.
    until: Option<Timestamp>,
    /// A joining voter that turned out to have the data of a different group, which explains an
    /// abort.
    foreign: Option<NodeId>,
}

impl BegunChange {
    /// Answers the caller, given the final `membership` and its entry `at`.
    fn settle(self, at: LogId, membership: &Membership) {
        let answer = match self.foreign {
            _ if *membership.voters() == self.voters => Ok(at),
            Some(node) => Err(ChangeMembershipError::DifferentGroup { node }),
            None => Err(ChangeMembershipError::Aborted { at }),
        };
        // Sending fails only if the caller has gone, here and in the rest of this file.
        drop(self.reply.send(answer));
    }

    /// Tells the caller that the leadership was lost, so the outcome is unknown.
    fn give_up(self) {
        let begun = self.begun;
        drop(
            self.reply
                .send(Err(ChangeMembershipError::LeadershipLost { begun })),
        );
    }
}

impl PendingChanges {
    /// Stores the caller just before the core gets its change. The core's answer arrives in
    /// `change_answered`.
    pub(crate) fn change_asked(&mut self, reply: oneshot::Sender<ChangeResult>) {
        self.changing = Some(reply);
    }

    /// Whether the core has neither begun nor rejected the last requested change.
    pub(crate) fn awaits_answer(&self) -> bool {
        self.changing.is_some()
    }

    /// Stores the caller just before the core gets its transfer request. The core may end the
    /// transfer at once.
    pub(crate) fn transfer_asked(&mut self, reply: oneshot::Sender<TransferResult>) {
        self.transferring = Some(reply);
    }

    /// Whether a transfer that ends now is the one that was just requested.
    pub(crate) fn answers_caller(&self) -> bool {
        self.transferring.is_some()
    }

    /// Called after the core has handled a transfer request. Unless it has ended that transfer at
    /// once, the transfer is now in progress.
    pub(crate) fn transfer_begun(&mut self) {
        if let Some(reply) = self.transferring.take() {
            self.transfer = Some(reply);
        }
    }

    /// A different membership is in force.
    pub(crate) fn membership_changed(&mut self, membership: &Arc<Membership>) {
        self.membership = Some(Arc::clone(membership));
    }

    /// Handles the core's answer to the requested change: its first entry, whose membership is now
    /// in force, or a rejection.
    pub(crate) fn change_answered(&mut self, answer: Result<LogId, ChangeRefusal>) {
        let Some(reply) = self.changing.take() else {
            return;
        };
        let end = |first: &Membership| {
            first
                .goal()
                .map_or(first.voters(), |goal| &goal.voters)
                .clone()
        };
        match answer {
            Ok(begun) => self.changes.push(BegunChange {
                reply,
                begun,
                voters: self.membership.as_deref().map(end).unwrap_or_default(),
                until: None,
                foreign: None,
            }),
            Err(rejection) => drop(reply.send(Err(ChangeMembershipError::Refused(rejection)))),
        }
    }

    /// `node` has the data of a different group, so a change that waits for it is aborted.
    pub(crate) fn note_foreign(&mut self, node: NodeId) {
        let membership = self.membership.as_ref();
        if membership.is_some_and(|current| current.joining().contains(&node)) {
            for change in &mut self.changes {
                change.foreign = Some(node);
            }
        }
    }

    /// This leader has committed the final membership of a change, in the entry `at`. Answers the
    /// callers whose changes began in this leadership.
    pub(crate) fn settled(&mut self, at: LogId) {
        if let Some(membership) = &self.membership {
            let own = self.changes.extract_if(.., |change| change.until.is_none());
            own.for_each(|change| change.settle(at, membership));
        }
    }

    /// This node no longer leads, which is usual if the change removes its own vote. The next
    /// leader continues the changes, so the callers wait until `until` for the outcome to appear in
    /// the log.
    pub(crate) fn leadership_lost(&mut self, until: Timestamp) {
        for change in &mut self.changes {
            change.until.get_or_insert(until);
        }
    }

    /// Looks in newly committed entries for the outcome of changes that a later leader has
    /// completed or overwritten.
    pub(crate) fn committed(&mut self, entries: &[Entry]) {
        if self.deadline().is_none() {
            return;
        }
        for entry in entries {
            let at = entry.id();
            let is_replaced = |it: &mut BegunChange| it.begun.index == at.index && it.begun != at;
            self.changes
                .extract_if(.., is_replaced)
                .for_each(BegunChange::give_up);
            if let Payload::Membership { membership, .. } = entry.payload()
                && membership.goal().is_none()
            {
                let ended = self
                    .changes
                    .extract_if(.., |change| change.begun.index <= at.index);
                ended.for_each(|change| change.settle(at, membership));
            }
        }
    }

    /// The time at which the next caller stops waiting for a later leader.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.changes.iter().filter_map(|change| change.until).min()
    }

    /// Fails each caller that waits for a later leader, if `is_over` holds for its deadline.
    pub(crate) fn give_up(&mut self, is_over: impl Fn(Timestamp) -> bool) {
        let over = self
            .changes
            .extract_if(.., |change| change.until.is_some_and(&is_over));
        over.for_each(BegunChange::give_up);
    }

    /// A transfer has ended: the one that was just requested, or otherwise the one in progress.
    pub(crate) fn transfer_ended(&mut self, outcome: Result<NodeId, TransferError>) {
        if let Some(reply) = self.transferring.take().or_else(|| self.transfer.take()) {
            drop(reply.send(outcome.map_err(TransferLeadershipError::Failed)));
        }
    }

    /// Answers every caller, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        let changes = self.changes.drain(..).map(|changing| changing.reply);
        for reply in changes.chain(self.changing.take()) {
            drop(reply.send(Err(ChangeMembershipError::Stopped(reason.clone()))));
        }
        for reply in self
            .transferring
            .take()
            .into_iter()
            .chain(self.transfer.take())
        {
            drop(reply.send(Err(TransferLeadershipError::Stopped(reason.clone()))));
        }
    }
}
