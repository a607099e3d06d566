//! The leader's part in one verification: it appends the entry at which all members digest their
//! state, collects the digests, and appends the findings.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;

use super::conclusion::Heard;
use super::message::DigestMessage;
use crate::consensus::Raft;
use crate::entry::kind::VerificationEntry;
use crate::id::{Incarnation, LogId, NodeId};
use crate::replica::api::error::ProposeError;
use crate::replica::api::results::ProposeResult;
use crate::replica::api::verification::Verification;
use crate::report::RoleName;
use crate::time::Timestamp;

/// The result of a request for a verification.
pub type VerifyResult = Result<Verification, ProposeError>;

/// One verification, from its first entry until its findings are applied.
#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) callers: Vec<oneshot::Sender<VerifyResult>>,
    /// Whether a caller or `verify_interval` has requested the round. Such a round may declare a
    /// member diverged even if the members run different builds.
    pub(crate) is_asked: bool,
    /// Whether this round is the first to find that the state machine's digest itself is faulty.
    pub(crate) finds_faulty_digest: bool,
    /// The time after which no answer is awaited.
    deadline: Timestamp,
    /// The time of the next proposal or question.
    due: Timestamp,
    stage: Stage,
}

#[derive(Debug)]
enum Stage {
    /// The round appends an entry: first the request for digests, and in the end the findings.
    Appending {
        entry: VerificationEntry,
        /// `None` until the entry is proposed.
        outcome: Option<oneshot::Receiver<ProposeResult>>,
        /// The result to report once the findings are applied. `None` for the first entry.
        result: Option<Verification>,
    },
    /// The round collects the members' digests at the entry `at`.
    Asking {
        at: LogId,
        heard: Heard,
        /// For each member that is awaited, the number of questions since it has last replied.
        awaited: BTreeMap<NodeId, u32>,
    },
}

/// Work for the replica.
pub(crate) enum Action {
    Propose(VerificationEntry, oneshot::Sender<ProposeResult>),
    Ask(LogId, Vec<NodeId>),
    End(VerifyResult),
}

/// The time that the members have for a verification for which no caller has set one.
pub(crate) const UNATTENDED_WITHIN: Duration = Duration::from_secs(60 * 60);

/// A member that ignores this many questions in a row is down, or does not know them.
const QUESTIONS_MAX: u32 = 10;

impl Round {
    pub(crate) fn new(
        callers: Vec<oneshot::Sender<VerifyResult>>,
        deadline: Timestamp,
        is_asked: bool,
    ) -> Self {
        let stage = Stage::Appending {
            entry: VerificationEntry::Digest { build: None },
            outcome: None,
            result: None,
        };
        Self {
            callers,
            is_asked,
            finds_faulty_digest: false,
            deadline,
            due: Timestamp::ZERO,
            stage,
        }
    }

    /// The time at which there is a next action, unless input comes earlier.
    pub(crate) fn due(&self) -> Option<Timestamp> {
        match &self.stage {
            Stage::Appending { outcome, .. } => outcome.is_none().then_some(self.due),
            Stage::Asking { .. } => Some(self.due.min(self.deadline)),
        }
    }

    /// Records a member's reply. A reply that arrives before the first question is dropped, and the
    /// member is asked again.
    pub(crate) fn hear(&mut self, from: NodeId, incarnation: Incarnation, reply: DigestMessage) {
        let Stage::Asking { at, heard, awaited } = &mut self.stage else {
            return;
        };
        let is_awaited = |entry| entry == *at && awaited.contains_key(&from);

        match reply {
            DigestMessage::Statement(entry, statement) if is_awaited(entry) => {
                heard.answers.insert(from, (incarnation, statement.answer));
                heard.builds.insert(from, statement.build);
                if !statement.has_place_for_copies {
                    heard.unhealable.push(from);
                }
                awaited.remove(&from);
            }
            DigestMessage::Answer(entry, answer) if is_awaited(entry) => {
                heard.answers.insert(from, (incarnation, answer));
                // A plain answer may have overtaken the member's `Statement`, without which nobody
                // is healed. So wait for that until the next question is due.
                awaited.insert(from, QUESTIONS_MAX);
            }
            DigestMessage::Working(entry) if entry == *at => {
                awaited.entry(from).and_modify(|questions| *questions = 0);
            }
            // A duplicate, or a reply for an earlier verification.
            DigestMessage::Question(_)
            | DigestMessage::Working(_)
            | DigestMessage::Answer(..)
            | DigestMessage::Statement(..) => {}
        }
    }

    /// A healed member has had a different digest than this leader, with no command in between.
    pub(crate) fn note_faulty_digest(&mut self) {
        if let Stage::Asking { heard, .. } = &mut self.stage {
            heard.has_faulty_digest = true;
        }
    }

    pub(crate) fn next_action(
        &mut self,
        own: NodeId,
        raft: &Raft,
        now: Timestamp,
    ) -> Option<Action> {
        let membership = raft.membership_in_force().1;
        let leads = raft.leadership().role == RoleName::Leader;

        self.stage = match &mut self.stage {
            Stage::Appending {
                entry,
                outcome: outcome @ None,
                ..
            } if self.due <= now => {
                let (reply, receiver) = oneshot::channel();
                *outcome = Some(receiver);
                return Some(Action::Propose(entry.clone(), reply));
            }
            Stage::Appending {
                outcome, result, ..
            } => {
                let at = match outcome.as_mut()?.try_recv().ok()? {
                    Ok(applied) => applied.id,
                    Err(ProposeError::Overloaded) if now < self.deadline => {
                        *outcome = None;
                        self.due = now + raft.config().heartbeat_interval;
                        return None;
                    }
                    Err(error) => return Some(Action::End(Err(error))),
                };
                if let Some(verification) = result.take() {
                    return Some(Action::End(Ok(verification)));
                }
                let awaited = membership.members().keys().map(|id| (*id, 0)).collect();
                Stage::Asking {
                    at,
                    heard: Heard::default(),
                    awaited,
                }
            }
            Stage::Asking { at, awaited, .. }
                if leads && now < self.deadline && !awaited.is_empty() =>
            {
                if now < self.due {
                    return None;
                }
                self.due = now + raft.config().election_timeout;
                awaited.retain(|_, questions| *questions < QUESTIONS_MAX);
                for questions in awaited.values_mut() {
                    *questions += 1;
                }
                return Some(Action::Ask(*at, awaited.keys().copied().collect()));
            }
            // If this node no longer leads, the rejection of the entry tells the callers who does.
            Stage::Asking { at, heard, .. } => {
                let former = raft.findings().unwrap_or_default();
                let was_faulty = former.has_faulty_digest();
                let group = (own, membership);
                let (verification, findings) =
                    heard.conclude(at.index, group, former, self.is_asked);
                self.finds_faulty_digest = findings.has_faulty_digest() && !was_faulty;
                Stage::Appending {
                    entry: VerificationEntry::Findings(findings),
                    outcome: None,
                    result: Some(verification),
                }
            }
        };

        self.due = now;
        self.next_action(own, raft, now)
    }
}
