//! Answers the callers whose proposals this follower has forwarded to the leader.
//!
//! A caller waits first for the leader's acknowledgement, which names its entry, and then for that
//! entry. It gets the response of the leader's state machine or of this node's, whichever comes
//! first. So a node with a slow disk answers as soon as the others have applied the command. If a
//! different entry is applied here at the same index or a later one, the command's entry will never
//! exist, because terms never decrease along the log (thesis §3.5).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::pending_proposals::Responder;
use crate::consensus::{IndexRange, Refusal};
use crate::id::{LogId, LogIndex, Term};
use crate::message::ForwardId;
use crate::replica::api::error::{Outcome, ProposeError, StopReason};
use crate::replica::api::results::{Applied, ProposeResult};
use crate::time::{Timestamp, earliest};

/// The callers of forwarded proposals. Each has a serial number, by which the maps refer to it.
#[derive(Debug)]
pub(crate) struct Forwarding {
    next: u64,
    /// Each waiting caller, with its entry once the leader has named that.
    slots: BTreeMap<u64, (Responder, Option<LogId>)>,
    /// The callers whose proposal the leader has not acknowledged yet, by message.
    sent: BTreeMap<ForwardId, Vec<u64>>,
    /// The callers whose entry the leader has named.
    placed: BTreeMap<LogId, u64>,
    deadlines: BTreeSet<(Timestamp, u64)>,
    /// The number of *unclaimed* entries: their callers have timed out, but they still count as in
    /// flight. Reset when `last_unclaimed` is applied.
    unclaimed: u32,
    last_unclaimed: LogId,
    /// Recent responses, kept in case the leader's acknowledgement arrives after the response.
    recent: BTreeMap<LogId, Bytes>,
    recent_bytes: usize,
    applied: LogIndex,
    /// The highest term that was applied since the start.
    applied_term: Term,
    /// The time since which no leader is known; `None` if there is one.
    leaderless: Option<Timestamp>,
    leader_wait: Duration,
}

/// The number of responses that are kept for late answers.
const RECENT_MAX: usize = 4_096;
/// The size of these responses, in bytes.
const RECENT_BYTES_MAX: usize = 1 << 20;

impl Forwarding {
    /// A caller whose entry is known fails once there has been no leader for `leader_wait`.
    pub(crate) fn new(leader_wait: Duration, applied: LogIndex) -> Self {
        Self {
            next: 0,
            slots: BTreeMap::new(),
            sent: BTreeMap::new(),
            placed: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            unclaimed: 0,
            last_unclaimed: LogId::ORIGIN,
            recent: BTreeMap::new(),
            recent_bytes: 0,
            applied,
            applied_term: Term::new(0),
            leaderless: None,
            leader_wait,
        }
    }

    /// Sets how long a caller whose entry is known waits without a leader.
    pub(crate) fn set_leader_wait(&mut self, leader_wait: Duration) {
        self.leader_wait = leader_wait;
    }

    /// The number of waiting proposals.
    pub(crate) fn count(&self) -> usize {
        self.slots.len()
    }

    /// The number of proposals that are not known to be applied, including those for which nobody waits any longer.
    pub(crate) fn under_way(&self) -> usize {
        self.slots.len() + self.unclaimed as usize
    }

    /// Stops counting the entries whose callers have timed out. They might otherwise count
    /// permanently: the leader's responses may be lost, and this node's own state machine may hang.
    pub(crate) fn forget_unclaimed(&mut self) {
        self.unclaimed = 0;
        self.last_unclaimed = LogId::ORIGIN;
    }

    /// Records that these proposals are on their way to the leader.
    pub(crate) fn sent(&mut self, forward: ForwardId, slots: impl Iterator<Item = Responder>) {
        let mut numbers = Vec::new();
        for responder in slots {
            let number = self.next;
            self.next += 1;
            if let Some(deadline) = responder.deadline {
                self.deadlines.insert((deadline, number));
            }
            self.slots.insert(number, (responder, None));
            numbers.push(number);
        }
        self.sent.insert(forward, numbers);
    }

    /// Handles the leader's answer: the index of the first proposal, and the reason why others were
    /// rejected.
    pub(crate) fn answered(
        &mut self,
        forward: ForwardId,
        term: Term,
        indexes: &IndexRange,
        refused: Option<&Refusal>,
    ) {
        let numbers = self.sent.remove(&forward).unwrap_or_default();
        let mut index = indexes.start;
        for number in numbers {
            if index >= indexes.end {
                let reason = refused.unwrap_or(&Refusal::Overloaded);
                self.answer(number, Err(ProposeError::refused(reason)));
                continue;
            }

            let id = LogId::new(term, index);
            index = index.next();
            if let Some(response) = self.recent.get(&id).cloned() {
                self.answer(number, Ok(Applied { id, response }));
            } else if id.index <= self.applied {
                self.answer(number, Err(ProposeError::ResponseLost { appended: id }));
            } else if id.term < self.applied_term {
                // In an idle group no further entry is applied, so nothing else would answer.
                self.answer(number, Err(ProposeError::Overwritten { appended: id }));
            } else if let Some((_, place)) = self.slots.get_mut(&number) {
                *place = Some(id);
                self.placed.insert(id, number);
            } else {
                self.add_unclaimed(id);
            }
        }

        self.forget_recent();
    }

    /// Fails the proposals of a message that the leader has not answered. Their outcome is unknown.
    pub(crate) fn lost(&mut self, forward: ForwardId) {
        for number in self.sent.remove(&forward).unwrap_or_default() {
            self.answer(number, Err(ProposeError::ForwardLost));
        }
        self.forget_recent();
    }

    /// The leader's state machine, or this node's, has applied `id`.
    pub(crate) fn applied(&mut self, id: LogId, response: &Bytes) {
        self.pass_unclaimed(id);
        if let Some(number) = self.placed.remove(&id) {
            let response = response.clone();
            self.answer(number, Ok(Applied { id, response }));
        } else if !self.sent.is_empty() {
            self.recent_bytes += response.len();
            let before = self.recent.insert(id, response.clone());
            self.recent_bytes -= before.map_or(0, |before| before.len());
            while self.recent.len() > RECENT_MAX || self.recent_bytes > RECENT_BYTES_MAX {
                let Some((_, oldest)) = self.recent.pop_first() else {
                    return;
                };
                self.recent_bytes -= oldest.len();
            }
        }
    }

    /// Everything through `last` was applied. If `restored`, a snapshot contained it, and the responses are
    /// not available.
    pub(crate) fn applied_through(&mut self, last: LogId, restored: bool) {
        self.applied = self.applied.max(last.index);
        self.applied_term = self.applied_term.max(last.term);
        self.pass_unclaimed(last);
        while let Some(first) = self.placed.first_entry()
            && *first.key() <= last
        {
            let (appended, number) = first.remove_entry();
            let error = if restored {
                ProposeError::ResponseLost { appended }
            } else {
                ProposeError::Overwritten { appended }
            };
            self.answer(number, Err(error));
        }
    }

    /// Records whether a leader is known.
    pub(crate) fn leader_known(&mut self, is_known: bool, now: Timestamp) {
        let since = self.leaderless.unwrap_or(now);
        self.leaderless = (!is_known).then_some(since);
    }

    /// The time at which [`Forwarding::expire`] is to be called.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let caller = self.deadlines.first().map(|(deadline, _)| *deadline);
        earliest([caller, self.lonely_deadline()])
    }

    fn lonely_deadline(&self) -> Option<Timestamp> {
        let is_awaited = !self.placed.is_empty();
        let since = self.leaderless.filter(|_| is_awaited);
        since.map(|since| since + self.leader_wait)
    }

    /// Answers the callers that have waited for too long.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        while let Some((deadline, number)) = self.deadlines.first().copied()
            && deadline <= now
        {
            let place = self.slots.get(&number).and_then(|(_, place)| *place);
            let error = match place {
                Some(_) => ProposeError::TimedOut { appended: place },
                None => ProposeError::ForwardLost,
            };
            if let Some(id) = place {
                self.add_unclaimed(id);
            }
            self.deadlines.pop_first();
            self.answer(number, Err(error));
        }
        if self
            .lonely_deadline()
            .is_some_and(|deadline| deadline <= now)
        {
            for (appended, number) in std::mem::take(&mut self.placed) {
                self.answer(number, Err(ProposeError::LeadershipLost { appended }));
            }
        }
    }

    /// Fails every caller, because this node's state machine has halted, and the leader's responses
    /// may never arrive.
    pub(crate) fn abandon(&mut self) {
        for (responder, place) in std::mem::take(&mut self.slots).into_values() {
            let error = place.map_or(ProposeError::ForwardLost, |appended| {
                ProposeError::ResponseLost { appended }
            });
            responder.answer(Err(error));
        }
        self.placed.clear();
        self.deadlines.clear();
    }

    /// Answers every caller, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        for (responder, _) in std::mem::take(&mut self.slots).into_values() {
            responder.answer(Err(ProposeError::Stopped {
                reason: reason.clone(),
                outcome: Outcome::Unknown,
            }));
        }
    }

    /// Answers a responder, unless it was answered before.
    fn answer(&mut self, number: u64, result: ProposeResult) {
        let Some((responder, place)) = self.slots.remove(&number) else {
            return;
        };
        if let Some(deadline) = responder.deadline {
            self.deadlines.remove(&(deadline, number));
        }
        if let Some(place) = place {
            self.placed.remove(&place);
        }
        responder.answer(result);
    }

    fn add_unclaimed(&mut self, id: LogId) {
        self.unclaimed = self.unclaimed.saturating_add(1);
        self.last_unclaimed = self.last_unclaimed.max(id);
    }

    fn pass_unclaimed(&mut self, applied: LogId) {
        if self.unclaimed > 0 && applied >= self.last_unclaimed {
            self.forget_unclaimed();
        }
    }

    fn forget_recent(&mut self) {
        if self.sent.is_empty() {
            self.recent.clear();
            self.recent_bytes = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::oneshot;

    type Answer = oneshot::Receiver<ProposeResult>;

    const FORWARD: ForwardId = ForwardId(7);

    fn id(index: u64, term: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    fn range(start: u64, end: u64) -> IndexRange {
        LogIndex::new(start)..LogIndex::new(end)
    }

    fn sent(count: usize, deadline: Option<u64>) -> (Forwarding, Vec<Answer>) {
        let mut forwarding = Forwarding::new(Duration::from_millis(100), LogIndex::new(4));
        let (slots, answers): (Vec<Responder>, Vec<Answer>) = (0..count)
            .map(|_| {
                let (reply, answer) = oneshot::channel();
                let deadline = deadline.map(Timestamp::from_millis);
                let reply = reply.into();
                (Responder { reply, deadline }, answer)
            })
            .unzip();
        forwarding.sent(FORWARD, slots.into_iter());
        (forwarding, answers)
    }

    fn error(answer: &mut Answer) -> ProposeError {
        answer.try_recv().unwrap().unwrap_err()
    }

    #[test]
    fn the_first_are_placed_and_the_rest_refused() {
        let (mut forwarding, mut answers) = sent(3, None);
        let full = Some(&Refusal::Overloaded);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 7), full);
        assert!(matches!(error(&mut answers[2]), ProposeError::Overloaded));
        forwarding.applied(id(5, 2), &Bytes::from_static(b"five"));
        forwarding.applied(id(6, 2), &Bytes::from_static(b"six"));
        assert_eq!(answers[0].try_recv().unwrap().unwrap().response, "five");
        assert_eq!(answers[1].try_recv().unwrap().unwrap().id, id(6, 2));
        assert_eq!(forwarding.count(), 0);
    }

    #[test]
    fn another_entry_at_the_index_or_a_later_term_before_it_proves_that_it_never_applies() {
        let (mut forwarding, mut answers) = sent(2, None);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 7), None);
        forwarding.applied(id(5, 3), &Bytes::from_static(b"another"));
        forwarding.applied_through(id(5, 3), false);
        for answer in &mut answers {
            assert_eq!(error(answer).outcome(), Outcome::NeverApplied);
        }
    }

    #[test]
    fn an_answer_after_the_entry_was_applied_finds_its_response() {
        let (mut forwarding, mut answers) = sent(2, None);
        forwarding.applied(id(5, 2), &Bytes::from_static(b"five"));
        forwarding.applied_through(id(5, 2), false);
        forwarding.applied_through(id(9, 3), true);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 7), None);
        assert_eq!(answers[0].try_recv().unwrap().unwrap().response, "five");
        let lost = error(&mut answers[1]);
        assert!(matches!(lost, ProposeError::ResponseLost { appended } if appended == id(6, 2)));
        assert_eq!(lost.outcome(), Outcome::Unknown);
        assert!(forwarding.recent.is_empty());
    }

    #[test]
    fn an_answer_after_a_later_term_was_applied_ends_the_wait() {
        let (mut forwarding, mut answers) = sent(2, None);
        forwarding.applied_through(id(5, 3), false);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 7), None);
        assert_eq!(error(&mut answers[1]).outcome(), Outcome::NeverApplied);
        assert_eq!(forwarding.count(), 0);
    }

    #[test]
    fn the_response_of_the_leader_is_as_good_as_that_of_the_own_machine() {
        let (mut forwarding, mut answers) = sent(2, None);
        forwarding.applied(id(6, 2), &Bytes::from_static(b"six"));
        forwarding.answered(FORWARD, Term::new(2), &range(5, 7), None);
        assert_eq!(answers[1].try_recv().unwrap().unwrap().response, "six");
        assert!(answers[0].try_recv().is_err(), "nobody has applied it yet");
        forwarding.applied(id(5, 2), &Bytes::from_static(b"five"));
        assert_eq!(answers[0].try_recv().unwrap().unwrap().response, "five");
        forwarding.applied_through(id(6, 2), false);
        assert_eq!(forwarding.count(), 0);
    }

    #[test]
    fn a_snapshot_that_may_hold_the_entry_leaves_the_outcome_unknown() {
        let (mut forwarding, mut answers) = sent(1, None);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 6), None);
        forwarding.applied_through(id(9, 2), true);
        assert_eq!(error(&mut answers[0]).outcome(), Outcome::Unknown);
    }

    #[test]
    fn a_deadline_leaves_the_outcome_unknown_wherever_the_proposal_is() {
        let (mut forwarding, mut answers) = sent(1, Some(20));
        forwarding.expire(Timestamp::from_millis(20));
        let lost = error(&mut answers[0]);
        assert!(matches!(lost, ProposeError::ForwardLost), "{lost}");
        let (mut forwarding, mut answers) = sent(1, Some(20));
        forwarding.answered(FORWARD, Term::new(2), &range(5, 6), None);
        forwarding.expire(Timestamp::from_millis(19));
        assert!(answers[0].try_recv().is_err());
        forwarding.expire(Timestamp::from_millis(20));
        let late = error(&mut answers[0]);
        assert!(matches!(late, ProposeError::TimedOut { appended } if appended == Some(id(5, 2))));
        assert!(forwarding.deadline().is_none() && forwarding.placed.is_empty());
    }

    #[test]
    fn a_proposal_is_under_way_until_it_is_applied_although_its_deadline_has_passed() {
        for is_answered_first in [true, false] {
            let (mut forwarding, _answers) = sent(2, Some(20));
            if !is_answered_first {
                forwarding.expire(Timestamp::from_millis(20));
            }
            forwarding.answered(FORWARD, Term::new(2), &range(5, 7), None);
            forwarding.expire(Timestamp::from_millis(20));
            assert_eq!((forwarding.count(), forwarding.under_way()), (0, 2));

            forwarding.applied(id(6, 2), &Bytes::new());
            assert_eq!(forwarding.under_way(), 0);
        }
    }

    #[test]
    fn without_a_leader_nobody_waits_for_ever() {
        let (mut forwarding, mut answers) = sent(1, None);
        forwarding.answered(FORWARD, Term::new(2), &range(5, 6), None);
        forwarding.leader_known(false, Timestamp::from_millis(50));
        forwarding.leader_known(false, Timestamp::from_millis(90));
        assert_eq!(forwarding.deadline(), Some(Timestamp::from_millis(150)));
        forwarding.expire(Timestamp::from_millis(150));
        assert_eq!(error(&mut answers[0]).outcome(), Outcome::Unknown);
    }

    #[test]
    fn a_loss_and_a_stop_answer_everybody() {
        let (mut forwarding, mut answers) = sent(1, None);
        forwarding.lost(FORWARD);
        assert_eq!(error(&mut answers[0]).outcome(), Outcome::Unknown);
        let (mut forwarding, mut answers) = sent(1, None);
        forwarding.fail_all(&StopReason::Shutdown);
        assert!(matches!(
            error(&mut answers[0]),
            ProposeError::Stopped { .. }
        ));
    }
}
