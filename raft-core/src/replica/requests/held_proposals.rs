//! Holds proposals outside the log during an overload, until the state machine can apply them soon
//! (see `handlers/admission.rs`). Unlike an entry, a held proposal can be dropped when its caller
//! gives up.
//!
//! They stay on the caller's node, because only that node notices when the caller leaves.

use std::collections::BTreeSet;
use std::time::Duration;

use super::commit_window::CommitWindow;
use super::pending_proposals::Responder;
use super::waiting_line::{NOTICED_WITHIN, QueueTicket, WaitingLine};
use crate::consensus::Conditions;
use crate::entry::Proposal;
use crate::id::LogIndex;
use crate::replica::api::error::ProposeError;
use crate::time::{Timestamp, earliest};

/// The calls that wait for room.
#[derive(Debug, Default)]
pub(crate) struct HeldProposals {
    line: WaitingLine<Call>,
    deadlines: BTreeSet<(Timestamp, QueueTicket)>,
    count: usize,
    bytes: usize,
    /// The time of the next search for callers that have left.
    search_at: Timestamp,
    /// The position at which that search continues. `None` for the start of the queue.
    search_from: Option<QueueTicket>,
    /// The time from the append of a proposal to its commit.
    commit_time: Duration,
    /// The entry whose commit is being timed, and the time of its append.
    timed: Option<(LogIndex, Timestamp)>,
    /// Limits the bytes that go to a slow quorum.
    pub(crate) window: CommitWindow,
}

/// The proposals of one call, which enter the log together. They have one caller and one deadline.
#[derive(Debug)]
pub(crate) struct Call {
    pub(crate) proposals: Vec<(Proposal, Responder)>,
    pub(crate) conditions: Conditions,
}

/// One search looks at this many calls, so that a long line does not delay the event loop.
const SEARCHED_MAX: usize = 8_192;

impl HeldProposals {
    pub(crate) fn is_empty(&self) -> bool {
        self.line.is_empty()
    }

    /// The number of proposals.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// The size of their commands, in bytes.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The arrival of the call that has waited longest.
    pub(crate) fn since(&self) -> Option<Timestamp> {
        self.line.oldest().map(|place| place.since)
    }

    pub(crate) fn hold(&mut self, call: Call, now: Timestamp) {
        let Some(caller) = call.caller() else {
            return;
        };
        let origin = caller.reply.origin();
        let deadline = caller.deadline;

        if self.is_empty() {
            self.search_at = now + NOTICED_WITHIN;
        }
        self.count += call.proposals.len();
        self.bytes += call.bytes();

        let place = self.line.join(origin, call, now);
        self.deadlines.extend(deadline.map(|at| (at, place)));
    }

    /// Takes the call whose turn it is. Adds the proposals of callers that have given up before it to `rejected`.
    pub(crate) fn next(&mut self, now: Timestamp, rejected: &mut u64) -> Option<Call> {
        loop {
            let (place, call) = self.line.next(now)?;
            if call.is_wanted(now) {
                let call = self.line.serve(place)?;
                self.forget(place, &call);
                return Some(call);
            }
            *rejected += self.reject(place, now);
        }
    }

    /// The time at which [`Self::expire`] is to be called.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let caller = self.deadlines.first().map(|(deadline, _)| *deadline);
        let search = Some(self.search_at).filter(|_| !self.is_empty());
        earliest([caller, search])
    }

    /// Rejects the calls whose callers have given up. Returns the number of their proposals.
    pub(crate) fn expire(&mut self, now: Timestamp) -> u64 {
        let due = self.deadlines.iter().take_while(|(at, _)| *at <= now);
        let mut over = Vec::from_iter(due.map(|(_, place)| *place));

        if self.search_at <= now {
            let from = self.search_from.unwrap_or(QueueTicket::FIRST);
            let mut calls = self.line.iter_from(from);
            let searched = calls.by_ref().take(SEARCHED_MAX);
            over.extend(
                searched
                    .filter(|(_, call)| !call.is_wanted(now))
                    .map(|(place, _)| place),
            );

            self.search_from = calls.next().map(|(place, _)| place);
            self.search_at = now + NOTICED_WITHIN;
        }

        over.into_iter().map(|place| self.reject(place, now)).sum()
    }

    /// Answers every caller with `error`.
    pub(crate) fn fail_all(mut self, error: &ProposeError) {
        while let Some(call) = self
            .line
            .oldest()
            .and_then(|oldest| self.line.serve(oldest))
        {
            call.fail(error);
        }
    }

    /// The time that a proposal spends on the network and the disks. A follower's takes about two commits.
    pub(crate) fn travel(&self) -> Duration {
        2 * self.commit_time
    }

    /// A proposal of this node has become the entry at `index`.
    pub(crate) fn appended(&mut self, index: LogIndex, now: Timestamp) {
        self.timed.get_or_insert((index, now));
    }

    pub(crate) fn committed(&mut self, through: LogIndex, now: Timestamp) {
        if let Some((_, since)) = self.timed.take_if(|(index, _)| *index <= through) {
            // A stall of the quorum is no reason to admit more proposals, so one commit can only
            // about double the estimate.
            let confirmed = 2 * self.commit_time + Duration::from_millis(10);
            self.commit_time = now.since(since).min(confirmed);
        }
    }

    /// Fails a held call as overloaded. Returns the number of its proposals.
    fn reject(&mut self, place: QueueTicket, now: Timestamp) -> u64 {
        let Some(call) = self.line.give_up(place, now) else {
            return 0;
        };
        self.forget(place, &call);

        let count = call.proposals.len() as u64;
        call.fail(&ProposeError::Overloaded);
        count
    }

    fn forget(&mut self, place: QueueTicket, call: &Call) {
        self.count -= call.proposals.len();
        self.bytes -= call.bytes();
        if let Some(deadline) = call.caller().and_then(|caller| caller.deadline) {
            self.deadlines.remove(&(deadline, place));
        }
    }
}

impl Call {
    fn caller(&self) -> Option<&Responder> {
        self.proposals.first().map(|(_, responder)| responder)
    }

    pub(crate) fn bytes(&self) -> usize {
        self.proposals
            .iter()
            .map(|(proposal, _)| proposal.len())
            .sum()
    }

    fn is_wanted(&self, now: Timestamp) -> bool {
        self.caller().is_some_and(|caller| {
            !caller.reply.is_closed() && caller.deadline.is_none_or(|deadline| now < deadline)
        })
    }

    fn fail(self, error: &ProposeError) {
        for (_, responder) in self.proposals {
            responder.answer(Err(error.clone()));
        }
    }
}
