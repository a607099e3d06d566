//! The bookkeeping of a member that asks for help with its state, and of the leader that gives it,
//! with backoff. `replica/handlers/remedies.rs` has the protocol.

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

#[derive(Debug, Default)]
pub(crate) struct Remedies {
    /// The check that this member's state has failed, with the applied index then.
    pub(crate) failed_check: Option<(StateMachineError, LogIndex)>,
    /// The entry at which this member waits for an upgrade, and the reason, as text.
    pub(crate) unknown_entry: Option<Box<str>>,
    /// The last command that this member has applied.
    pub(crate) changed_at: LogIndex,
    /// The entry of its last digest.
    pub(crate) digested_at: LogIndex,
    /// The entry at which its state was last compared. `None` if it was not since its start and its last restore.
    compared_at: Option<LogIndex>,
    /// How often in a row its state has changed since a comparison, and has still not agreed.
    mismatches: u32,
    /// The time at which this member next tells its need. `None` if it has none.
    pub(crate) asks_at: Option<Timestamp>,
    /// On a leader: the current request of each member.
    pub(crate) requests: BTreeMap<NodeId, HelpRequest>,
    pub(crate) first_state: FirstState,
}

#[derive(Debug)]
pub(crate) struct HelpRequest {
    pub(crate) need: Need,
    /// Set if the member is new, and so has no fault.
    pub(crate) offer: Option<Offer>,
    /// The time at which the request ends, unless the member repeats it.
    pub(crate) expires: Timestamp,
    pub(crate) work: Option<Work>,
    retry_at: Timestamp,
    pause: Duration,
    attempts: u32,
}

/// An attempt of the leader that is in progress.
#[derive(Debug)]
pub(crate) enum Work {
    Checking(oneshot::Receiver<Result<SnapshotMeta, SnapshotError>>),
    Sending,
}

/// A request lasts for this many election timeouts.
const REQUEST_TIMEOUTS: u32 = 4;
/// After this many attempts, a member is told to help itself if it can.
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

    pub(crate) fn note_compared(&mut self, agrees: bool) {
        if agrees {
            self.mismatches = 0;
        } else if self.compared_at.is_some() && !self.is_compared() {
            self.mismatches = self.mismatches.saturating_add(1);
        }

        self.compared_at = Some(self.digested_at);
        self.asks_at = None;
    }

    /// No comparison counts for the state at `applied`, as after a different state has replaced the one that was compared.
    pub(crate) fn forget_comparisons(&mut self, applied: LogIndex) {
        self.changed_at = applied;
        self.digested_at = LogIndex::ZERO;
        self.compared_at = None;
        self.asks_at = None;
        self.mismatches = 0;
    }

    /// Whether this member tells its need now. If so, it repeats that after an election timeout.
    pub(crate) fn is_time_to_ask(&mut self, need: Need, now: Timestamp, timeout: Duration) -> bool {
        let first_pause = match need {
            Need::Upgrade => Duration::ZERO,
            Need::Verification => timeout
                .saturating_mul(RECHECK_FACTOR.saturating_pow(self.mismatches))
                .min(RECHECK_PAUSE_MAX),
            // `Compared` may be on its way.
            Need::Check | Need::Snapshot | Need::Heal => timeout,
        };

        // The pause of a different need may be longer.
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

    /// The members whose requests show that their state machines have halted. A new member only catches up.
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

    /// Ends one check that has a result. Returns the member that waits for it.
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
