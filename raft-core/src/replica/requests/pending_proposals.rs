//! Callers that wait for proposals, by index and term, and for reads, by id.
//!
//! Every caller in here is answered: by the state machine's response, a rejection, a loss of
//! leadership, its deadline, or the node's stop.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::reply_queue::ReplySender;
use crate::collections::queue::ShortQueue;
use crate::consensus::{IndexRange, Refusal};
use crate::id::{LogId, LogIndex, Term};
use crate::message::ReadId;
use crate::replica::api::error::{Outcome, ProposeError, ReadError, StopReason};
use crate::replica::api::results::{Applied, ProposeResult, ReadPoint, ReadResult};
use crate::time::Timestamp;

/// Answers one proposal. Does nothing if the caller has gone.
#[derive(Debug)]
pub struct Responder {
    /// Where the result goes.
    pub reply: ReplySender<ProposeResult>,
    /// The time at which the caller stops waiting, if it has a deadline.
    pub deadline: Option<Timestamp>,
}

/// All callers that wait for the event loop.
#[derive(Debug, Default)]
pub(crate) struct PendingProposals {
    /// The proposals that the core has not yet accepted, rejected or forwarded, in order.
    proposed: ShortQueue<Responder>,
    /// Proposals in the log, by rising index. The responder is `None` if it was answered early.
    accepted: ShortQueue<(LogId, Option<Responder>)>,
    /// The deadlines in `accepted`. An index belongs to one responder: an earlier one at the same index was
    /// answered when its leader lost the leadership.
    deadlines: BTreeSet<(Timestamp, LogIndex)>,
    /// The index through which the state machine was given entries. They are committed, so only the machine
    /// answers them.
    applying: LogIndex,
    reads: BTreeMap<ReadId, ReplySender<ReadResult>>,
    next_read: u64,
}

impl PendingProposals {
    /// The number of proposals that wait to be applied.
    pub(crate) fn proposals(&self) -> usize {
        self.accepted.len()
    }

    /// The number of proposals that the core has not answered yet.
    pub(crate) fn queued(&self) -> usize {
        self.proposed.len()
    }

    /// Whether reads wait.
    pub(crate) fn has_reads(&self) -> bool {
        !self.reads.is_empty()
    }

    /// Frees the memory of the queues in which no caller waits.
    pub(crate) fn shrink(&mut self) {
        self.proposed.shrink();
        self.accepted.shrink();
    }

    /// Stores the caller before the core gets its proposal. The core answers proposals in the same
    /// order.
    pub(crate) fn propose(&mut self, responder: Responder) {
        self.proposed.push_back(responder);
    }

    /// The core has appended the oldest queued proposals as these entries.
    pub(crate) fn accepted(&mut self, term: Term, indexes: &IndexRange) {
        let mut index = indexes.start;
        while index < indexes.end {
            if let Some(responder) = self.proposed.pop_front() {
                if let Some(deadline) = responder.deadline {
                    self.deadlines.insert((deadline, index));
                }
                self.accepted
                    .push_back((LogId::new(term, index), Some(responder)));
            }
            index = index.next();
        }
    }

    /// The core has rejected the `count` oldest queued proposals. They are in no log.
    pub(crate) fn refused(&mut self, count: usize, reason: &Refusal) {
        for responder in self.take_proposed(count) {
            responder.answer(Err(ProposeError::refused(reason)));
        }
    }

    /// Takes the `count` oldest queued proposals, which the core has forwarded to the leader.
    pub(crate) fn take_proposed(&mut self, count: usize) -> impl Iterator<Item = Responder> {
        self.proposed.pop_each().take(count)
    }

    /// The state machine gets everything through `index`. It will answer, or the node stops.
    pub(crate) fn applying(&mut self, index: LogIndex) {
        self.applying = self.applying.max(index);
    }

    /// The state machine has applied `id`.
    pub(crate) fn applied(&mut self, id: LogId, response: Bytes) {
        while let Some((next, _)) = self.accepted.front()
            && next.index <= id.index
        {
            let Some((at, responder)) = self.accepted.pop_front() else {
                return;
            };
            let Some(responder) = responder else { continue };
            self.forget_deadline(&responder, at.index);
            if at == id {
                responder.answer(Ok(Applied { id, response }));
                return;
            }
            // Another entry has replaced this one: the leadership was lost without notice.
            responder.answer(Err(ProposeError::LeadershipLost { appended: at }));
        }
    }

    /// The leadership of `term` was lost. Entries that were not committed may still be.
    pub(crate) fn leadership_lost(&mut self, term: Term) {
        let applying = self.applying;
        let mut kept = ShortQueue::default();
        for (id, responder) in std::mem::take(&mut self.accepted).pop_each() {
            if id.term > term || id.index <= applying {
                kept.push_back((id, responder));
            } else if let Some(responder) = responder {
                self.forget_deadline(&responder, id.index);
                responder.answer(Err(ProposeError::LeadershipLost { appended: id }));
            }
        }
        self.accepted = kept;
    }

    /// Adds a read.
    pub(crate) fn read(&mut self, reply: ReplySender<ReadResult>) -> ReadId {
        let id = ReadId(self.next_read);
        self.next_read = self.next_read.wrapping_add(1);
        self.reads.insert(id, reply);
        id
    }

    /// These reads may be served.
    pub(crate) fn reads_ready(&mut self, reads: &[ReadId], point: ReadPoint) {
        for reply in reads.iter().filter_map(|id| self.reads.remove(id)) {
            reply.send(Ok(point));
        }
    }

    /// These reads cannot be served.
    pub(crate) fn reads_failed(&mut self, reads: &[ReadId], reason: &Refusal) {
        for reply in reads.iter().filter_map(|id| self.reads.remove(id)) {
            reply.send(Err(ReadError::refused(reason)));
        }
    }

    /// No read can be served.
    pub(crate) fn fail_reads(&mut self, error: &ReadError) {
        for reply in std::mem::take(&mut self.reads).into_values() {
            reply.send(Err(error.clone()));
        }
    }

    /// The earliest deadline.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.deadlines.first().map(|(deadline, _)| *deadline)
    }

    /// Answers every caller whose deadline has passed.
    pub(crate) fn expire(&mut self, now: Timestamp) {
        while let Some((deadline, index)) = self.deadlines.first().copied()
            && deadline <= now
        {
            self.deadlines.pop_first();
            let position = self.accepted.partition_point(|(id, _)| id.index < index);
            let found = self.accepted.get_mut(position);
            let Some((id, responder)) = found.filter(|(id, _)| id.index == index) else {
                continue;
            };
            let appended = Some(*id);
            if let Some(responder) = responder.take() {
                responder.answer(Err(ProposeError::TimedOut { appended }));
            }
        }
    }

    /// Fails the callers of all proposals in the log, because the state machine has halted.
    pub(crate) fn abandon(&mut self) {
        for (appended, responder) in self.accepted.pop_each() {
            if let Some(responder) = responder {
                responder.answer(Err(ProposeError::ResponseLost { appended }));
            }
        }
        self.deadlines.clear();
    }

    /// Answers every caller, because the node stops.
    pub(crate) fn fail_all(&mut self, reason: &StopReason) {
        let accepted = self
            .accepted
            .pop_each()
            .filter_map(|(_, responder)| responder);
        for responder in self.proposed.pop_each().chain(accepted) {
            responder.answer(Err(ProposeError::Stopped {
                reason: reason.clone(),
                outcome: Outcome::Unknown,
            }));
        }
        self.deadlines.clear();
        self.fail_reads(&ReadError::Stopped(reason.clone()));
    }

    fn forget_deadline(&mut self, responder: &Responder, index: LogIndex) {
        if let Some(deadline) = responder.deadline {
            self.deadlines.remove(&(deadline, index));
        }
    }
}

impl Responder {
    /// Sends the answer.
    pub(crate) fn answer(self, result: ProposeResult) {
        self.reply.send(result);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot;

    use super::*;

    type Answer = oneshot::Receiver<ProposeResult>;

    fn id(index: u64, term: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    fn range(start: u64, end: u64) -> IndexRange {
        LogIndex::new(start)..LogIndex::new(end)
    }

    fn propose(pending: &mut PendingProposals, deadline: Option<u64>) -> Answer {
        let (reply, answer) = oneshot::channel();
        let deadline = deadline.map(Timestamp::from_millis);
        let reply = reply.into();
        pending.propose(Responder { reply, deadline });
        answer
    }

    fn three_accepted(deadline: Option<u64>) -> (PendingProposals, Vec<Answer>) {
        let mut pending = PendingProposals::default();
        let answers = (0..3).map(|_| propose(&mut pending, deadline)).collect();
        pending.accepted(Term::new(2), &range(5, 8));
        (pending, answers)
    }

    #[test]
    fn the_first_are_accepted_and_the_rest_refused() {
        let mut pending = PendingProposals::default();
        let mut answers: Vec<Answer> = (0..3).map(|_| propose(&mut pending, None)).collect();
        pending.accepted(Term::new(2), &range(5, 6));
        pending.refused(2, &Refusal::Overloaded);
        assert!(answers[0].try_recv().is_err(), "answered before it applied");
        for answer in &mut answers[1..] {
            let error = answer.try_recv().unwrap().unwrap_err();
            assert!(matches!(error, ProposeError::Overloaded));
            assert_eq!(error.outcome(), Outcome::NeverApplied);
        }
        pending.applied(id(5, 2), Bytes::from_static(b"done"));
        assert_eq!(answers[0].try_recv().unwrap().unwrap().id, id(5, 2));
    }

    #[test]
    fn entries_of_others_between_ours_change_nothing() {
        let (mut pending, mut answers) = three_accepted(None);
        pending.applied(id(4, 1), Bytes::new());
        pending.applied(id(6, 2), Bytes::from_static(b"six"));
        let error = answers[0].try_recv().unwrap().unwrap_err();
        assert!(matches!(error, ProposeError::LeadershipLost { appended } if appended == id(5, 2)));
        assert_eq!(answers[1].try_recv().unwrap().unwrap().response, "six");
        assert_eq!(pending.proposals(), 1);
    }

    #[test]
    fn lost_leadership_leaves_the_outcome_unknown_unless_the_entry_is_being_applied() {
        let (mut pending, mut answers) = three_accepted(Some(9));
        pending.applying(LogIndex::new(5));
        pending.leadership_lost(Term::new(2));
        assert!(
            answers[0].try_recv().is_err(),
            "committed, so it is answered by the machine"
        );
        let error = answers[1].try_recv().unwrap().unwrap_err();
        assert_eq!(error.outcome(), Outcome::Unknown);
        pending.applied(id(5, 2), Bytes::new());
        assert!(answers[0].try_recv().unwrap().is_ok());
        assert_eq!(pending.deadline(), None);
    }

    #[test]
    fn a_passed_deadline_names_the_entry_and_leaves_the_others_waiting() {
        let (mut pending, mut answers) = three_accepted(None);
        let mut late = propose(&mut pending, Some(20));
        pending.accepted(Term::new(2), &range(9, 10));
        pending.expire(Timestamp::from_millis(19));
        assert!(late.try_recv().is_err());
        pending.expire(Timestamp::from_millis(20));
        let error = late.try_recv().unwrap().unwrap_err();
        assert!(matches!(error, ProposeError::TimedOut { appended } if appended == Some(id(9, 2))));
        pending.applied(id(7, 2), Bytes::new());
        assert!(answers[2].try_recv().unwrap().is_ok());
        pending.applied(id(9, 2), Bytes::new());
        assert_eq!(pending.proposals(), 0);
    }

    #[test]
    fn a_stop_answers_everybody() {
        let (mut pending, mut answers) = three_accepted(Some(9));
        answers.push(propose(&mut pending, None));
        let (reply, mut read) = oneshot::channel();
        pending.read(reply.into());
        pending.fail_all(&StopReason::Shutdown);
        for answer in &mut answers {
            let error = answer.try_recv().unwrap().unwrap_err();
            assert_eq!(error.outcome(), Outcome::Unknown);
        }
        assert!(matches!(read.try_recv(), Ok(Err(ReadError::Stopped(_)))));
        assert_eq!((pending.proposals(), pending.reads.len()), (0, 0));
    }
}
