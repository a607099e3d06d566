//! The replica's side of a restore, which replaces the group's state by a backup.
//! `node/restore/mod.rs` has the steps.

pub(super) mod attempt;
pub(crate) mod conversion;
mod gap;
pub(crate) mod identifiers;
mod initial_state;
pub(super) mod parts;
mod poll;

pub(crate) use initial_state::InitialState;

use std::sync::Arc;

use self::attempt::{Attempt, Placeholders};
use self::parts::Answer;
use super::api::error::{Outcome, RestoreError, StopReason};
use super::peer_request::restore::Readiness;
use super::requests::restore_order::RestoreResult;
use crate::id::{LogId, NodeId};
use crate::restoration::Unfinished;
use crate::time::Timestamp;

/// The progress of a restore. It exists only during one, so that other replicas pay nothing for it.
#[derive(Default)]
pub(super) struct Restoring {
    /// On the leader: the restore that it runs.
    pub(super) attempt: Option<Attempt>,
    pub(super) abort: Option<Abort>,
    /// The time at which the attempt or the abort is next advanced. They have timeouts, and an idle
    /// replica of a host would not run otherwise.
    pub(super) wakes_at: Timestamp,
    /// The restore whose first entry the state machine has applied, and whose last one it has not.
    pub(super) open: Option<Unfinished>,
    /// The disk space that it still needs on this node, in bytes.
    pub(super) needed_bytes: u64,
    /// This member's check that the backup loads.
    pub(super) trial: Option<OwnTrial>,
}

/// The entry that cancels a restore. While a restore is open in the log, no member takes a
/// snapshot. So the abort is proposed again until it is in the log, or until the term ends, which
/// has the same effect.
pub(super) struct Abort {
    pub(super) begin: LogId,
    /// The result of the last proposal of the abort.
    pub(super) answer: Option<Answer>,
    pub(super) due: Timestamp,
}

/// This member's check that a backup loads (see `workers/trial.rs`), and the leader that has asked
/// for it.
pub(super) struct OwnTrial {
    pub(super) leader: NodeId,
    pub(super) begin: LogId,
    pub(super) readiness: Readiness,
    /// Dropping this cancels the check.
    pub(super) _interest: Arc<()>,
}

impl Restoring {
    pub(super) fn deadline(&self) -> Option<Timestamp> {
        let callers = self
            .attempt
            .as_ref()
            .and_then(|attempt| attempt.order.deadline);
        let due = callers.map_or(self.wakes_at, |due| due.min(self.wakes_at));
        self.is_leading().then_some(due)
    }

    /// Records that the state machine has returned a placeholder snapshot, which holds only its
    /// position.
    pub(super) fn note_placeholder(&mut self) {
        if let Some(attempt) = &mut self.attempt {
            attempt.placeholders = Placeholders::Used;
        }
    }

    /// Answers the caller, because the node stops.
    pub(super) fn fail(self, reason: &StopReason) {
        let Some(attempt) = self.attempt else { return };
        let outcome = match attempt.end() {
            Some(_) => Outcome::Unknown,
            None => Outcome::NeverApplied,
        };
        let reason = reason.clone();
        let error = RestoreError::Stopped { reason, outcome };
        attempt.order.answer(Err(error));
    }

    pub(super) fn is_leading(&self) -> bool {
        self.attempt.is_some() || self.abort.is_some()
    }

    pub(super) fn end_attempt(&mut self, result: RestoreResult) {
        let Some(attempt) = self.attempt.take() else {
            return;
        };
        // An abort has no effect if the end is in the log, or the begin is not.
        if let Some(begin) = attempt.begin {
            self.abort = Some(Abort {
                begin,
                answer: None,
                due: Timestamp::ZERO,
            });
        }
        attempt.order.answer(result);
    }
}
