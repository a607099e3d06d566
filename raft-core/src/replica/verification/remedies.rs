//! Request and retry state for a member whose state machine is corrupt, missing or possibly
//! diverged, and for the leader that answers it. `replica/handlers/remedies.rs` has the protocol.
//!
//! The member repeats its request, a `Need`, once per election timeout. The leader makes *attempts*
//! to serve it, with exponential backoff.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::sync::oneshot;

use super::first_state::{Database, FirstState, Offer};
use super::message::Need;
use crate::id::{LogIndex, NodeId, Term};
use crate::replica::api::error::SnapshotError;
use crate::snapshot::SnapshotMeta;
use crate::state_machine::StateMachineError;
use crate::time::Timestamp;

/// This replica's own request, and on a leader the requests of the members.
#[derive(Debug, Default)]
pub(crate) struct Remedies {
    /// The error of the integrity check that this member's state has failed, with the applied index
    /// at that time.
    pub(crate) failed_check: Option<(StateMachineError, LogIndex)>,
    /// Set while this member waits for an upgrade: a message that names the entry that it cannot
    /// apply, and the reason.
    pub(crate) unknown_entry: Option<Box<str>>,
    /// The index of the last command that this member has applied.
    pub(crate) changed_at: LogIndex,
    /// The index at which this member has last digested its state for a verification.
    pub(crate) digested_at: LogIndex,
    /// The index at which this member's state was last compared. `None` if it has not been compared
    /// since the replica started, or since a snapshot or backup replaced the state.
    compared_at: Option<LogIndex>,
    /// The number of consecutive comparisons in which this member still disagreed, although its
    /// state had changed since the previous one. Each lengthens the pause before the next request.
    mismatches: u32,
    /// The time at which this member next sends its request. `None` if it needs nothing.
    pub(crate) asks_at: Option<Timestamp>,
    /// On a leader: the current request of each member.
    pub(crate) requests: BTreeMap<NodeId, HelpRequest>,
    /// A new replica's progress towards the group's first state.
    pub(crate) first_state: FirstState,
}

/// A member's request, as its leader tracks it.
#[derive(Debug)]
pub(crate) struct HelpRequest {
    pub(crate) need: Need,
    /// Set if the member is new: it lacks a state without being faulty, and offers its database as
    /// the first one.
    pub(crate) offer: Option<Offer>,
    /// The time at which the request ends, unless the member repeats it.
    pub(crate) expires: Timestamp,
    /// The attempt in progress.
    pub(crate) work: Option<Work>,
    /// The earliest time of the next attempt.
    retry_at: Timestamp,
    /// The current backoff between two attempts.
    pause: Duration,
    attempts: u32,
}

/// An attempt of the leader that is in progress.
#[derive(Debug)]
pub(crate) enum Work {
    /// The leader takes a snapshot, which runs the integrity check on its own state.
    Checking(oneshot::Receiver<Result<SnapshotMeta, SnapshotError>>),
    /// The leader sends the member a snapshot.
    Sending,
}

/// A request expires after this many election timeouts, unless the member repeats it.
const REQUEST_TIMEOUTS: u32 = 4;
/// After this many attempts, the leader answers `NoSnapshot`, so that the member falls back on its
/// own data if it can.
const ATTEMPTS_BEFORE_FALLBACK: u32 = 4;
/// Each attempt reads a whole state, so the pause between two doubles up to this.
const PAUSE_MAX: Duration = Duration::from_secs(600);
/// A state that keeps changing and keeps differing is compared again after pauses that grow by this factor.
const RECHECK_FACTOR: u32 = 4;
const RECHECK_PAUSE_MAX: Duration = Duration::from_secs(3_600);

impl Remedies {
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        self.requests
            .values()
            .map(|request| request.expires)
            .chain(self.asks_at)
            .min()
    }

    /// Whether a verification has compared the state that this member has now.
    pub(crate) fn is_compared(&self) -> bool {
        self.compared_at.is_some_and(|at| at >= self.changed_at)
    }

    /// Records the leader's verdict on this member's last digest.
    pub(crate) fn note_compared(&mut self, agrees: bool) {
        if agrees {
            self.mismatches = 0;
        } else if self.compared_at.is_some() && !self.is_compared() {
            self.mismatches = self.mismatches.saturating_add(1);
        }

        self.compared_at = Some(self.digested_at);
        self.asks_at = None;
    }

    /// Forgets all earlier comparisons, for example because a snapshot has replaced the state.
    /// `applied` is the last entry of the current state.
    pub(crate) fn forget_comparisons(&mut self, applied: LogIndex) {
        self.changed_at = applied;
        self.digested_at = LogIndex::ZERO;
        self.compared_at = None;
        self.asks_at = None;
        self.mismatches = 0;
    }

    /// Whether this member must send its request now. If so, the next one is due after the election
    /// timeout `timeout`.
    pub(crate) fn is_time_to_ask(&mut self, need: Need, now: Timestamp, timeout: Duration) -> bool {
        let first_pause = match need {
            Need::Upgrade => Duration::ZERO,
            Need::Verification => timeout
                .saturating_mul(RECHECK_FACTOR.saturating_pow(self.mismatches))
                .min(RECHECK_PAUSE_MAX),
            // Wait first, because a `Compared` message that ends the need may be in flight.
            Need::Check | Need::Snapshot | Need::Heal => timeout,
        };

        // `asks_at` may have been set for a different need with a longer pause, so cap it.
        let latest = now + first_pause.max(timeout);
        let due = self.asks_at.unwrap_or(now + first_pause).min(latest);
        let is_due = due <= now;

        self.asks_at = Some(if is_due { now + timeout } else { due });
        is_due
    }

    /// Records or renews a member's request.
    pub(crate) fn hear(
        &mut self,
        from: NodeId,
        need: Need,
        now: Timestamp,
        election_timeout: Duration,
    ) -> &mut HelpRequest {
        self.requests
            .retain(|id, request| *id != from || request.need == need);
        let request = self.requests.entry(from).or_insert(HelpRequest {
            need,
            offer: None,
            expires: now,
            work: None,
            retry_at: now,
            pause: election_timeout,
            attempts: 0,
        });
        request.expires = now + REQUEST_TIMEOUTS * election_timeout;
        request
    }

    /// The database that a member has offered in this term.
    pub(crate) fn offer_of(&self, member: NodeId, term: Term) -> Option<Database> {
        let offer = self.requests.get(&member)?.offer?;
        offer.database().filter(|_| offer.term == term)
    }

    /// The members whose requests show that their state machines have halted. A new member does not
    /// count, because it is only catching up.
    pub(crate) fn halted_members(&self) -> Vec<NodeId> {
        self.requests
            .iter()
            .filter(|(_, request)| matches!(request.need, Need::Upgrade | Need::Snapshot))
            .filter(|(_, request)| request.offer.is_none())
            .map(|(member, _)| *member)
            .collect()
    }

    /// Whether several attempts for this member have ended, and it still needs help.
    pub(crate) fn keeps_failing(&self, member: NodeId) -> bool {
        self.requests.get(&member).is_some_and(|request| {
            request.work.is_none() && request.attempts >= ATTEMPTS_BEFORE_FALLBACK
        })
    }

    /// Takes the result of one finished integrity check, with the member that waits for it.
    pub(crate) fn take_check(&mut self) -> Option<(NodeId, Result<SnapshotMeta, SnapshotError>)> {
        self.requests.iter_mut().find_map(|(member, request)| {
            let Some(Work::Checking(result)) = &mut request.work else {
                return None;
            };
            let result = result.try_recv().ok()?;
            request.work = None;
            Some((*member, result))
        })
    }
}

impl HelpRequest {
    /// Counts an attempt, if one is due. Returns whether it is.
    pub(crate) fn begin_attempt(&mut self, now: Timestamp) -> bool {
        if self.work.is_some() || now < self.retry_at {
            return false;
        }

        self.pause = (2 * self.pause).min(PAUSE_MAX);
        self.retry_at = now + self.pause;
        self.attempts = self.attempts.saturating_add(1);
        true
    }
}
