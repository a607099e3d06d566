//! Detects members whose state has diverged. Raft gives all members the same log, but a
//! nondeterministic `apply` or a corrupt database still makes their states differ.
//!
//! A *verification* lets every member digest its state at the same log entry, and the leader
//! compares the digests. Its result, the *findings*, is replicated through the log:
//!
//! ```text
//!  leader                                    each member
//!    | -- entry: digest ---------------------> |  freezes its state there, and digests it on a different thread
//!    | -- question, each election timeout ---> |
//!    | <------------------ working, or answer  |
//!    | -- entry: findings -------------------> |  knows who has diverged, also after a restart
//! ```
//!
//! `schedule` decides when. `round` is the leader's part, `digesting` a member's, and `compare` and
//! `conclusion` have the rules. `replica/handlers/verifying.rs` connects them with the core, and
//! `replica/handlers/healing.rs` replaces a state that differs. Nothing here uses threads, timers
//! or I/O.

mod compare;
mod conclusion;
pub(crate) mod digest;
pub(crate) mod digesting;
pub(crate) mod first_state;
pub(crate) mod healing;
pub(crate) mod message;
pub(crate) mod remedies;
pub(crate) mod round;
pub(crate) mod schedule;

use std::time::Duration;

use tokio::sync::oneshot;

use self::digesting::Digesting;
use self::healing::Healing;
use self::remedies::Remedies;
use self::round::{Round, VerifyResult};
use crate::id::LogIndex;
use crate::state_machine::StateMachineError;
use crate::time::{Timestamp, earliest};

/// The verifications of one replica.
#[derive(Debug, Default)]
pub(crate) struct Verifying {
    /// On a leader: the verification in progress.
    pub(crate) round: Option<Box<Round>>,
    /// The callers of the next round, each with the time that it gives the members.
    pub(crate) waiting: Vec<(Duration, oneshot::Sender<VerifyResult>)>,
    /// Whether the automatic schedule, or a member whose state is suspect, has requested the next
    /// round.
    pub(crate) follows_up: bool,
    /// The time of the next round by `verify_interval`. `None` unless this node leads.
    pub(crate) scheduled: Option<Timestamp>,
    pub(crate) digesting: Digesting,
    /// Corruption that this member's digest has found. It stops the replica, after the callers have
    /// got the result.
    pub(crate) corruption: Option<StateMachineError>,
    /// The last applied entry with findings.
    pub(crate) recorded: LogIndex,
    /// Whether this leader must append the findings again, so that they survive a purge of the log.
    pub(crate) must_repeat: bool,
    pub(crate) remedies: Remedies,
    pub(crate) healing: Healing,
}

impl Verifying {
    /// The time at which there is something to do, unless input comes earlier.
    pub(crate) fn deadline(&self) -> Option<Timestamp> {
        let round = self.round.as_ref().map_or(self.scheduled, |it| it.due());
        // No round begins while an entry with amended findings is in flight. That entry's result
        // starts the waiting round, so no timer is needed.
        let round = round.filter(|_| self.healing.amendment.is_none());
        earliest([round, self.remedies.deadline(), self.healing.due])
    }

    /// Whether nothing is in progress, and nothing has to be remembered for a member whose state is intact.
    pub(crate) fn is_unused(&self) -> bool {
        self.round.is_none()
            && self.waiting.is_empty()
            && !self.follows_up
            && self.scheduled.is_none()
            && self.digesting.is_unused()
            && self.remedies.requests.is_empty()
            && self.healing.is_unused()
    }
}
