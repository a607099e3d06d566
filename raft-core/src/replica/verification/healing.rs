//! The state of a *healing*, which replaces a member's diverged state by the leader's snapshot, on
//! the member and on its leader. `replica/handlers/healing.rs` has the protocol.
//!
//! The member first saves a copy of its state. The leader records that copy with an *amendment*: it
//! appends the last verification's findings again, with that change.

use std::time::Duration;

use tokio::sync::oneshot;

use super::digest::Digest;
use super::message::RemedyMessage;
use crate::entry::Healed;
use crate::id::{LogId, LogIndex, NodeId, Term};
use crate::replica::api::error::ProposeError;
use crate::replica::api::results::ProposeResult;
use crate::time::Timestamp;

/// Answers a caller of `dismiss_healings`, which clears the report of past healings.
pub(crate) type Dismissal = oneshot::Sender<Result<(), ProposeError>>;

#[derive(Debug, Default)]
pub(crate) struct Healing {
    pub(crate) attempt: Option<Attempt>,
    /// Whether a copy is being written, possibly for an attempt that was given up.
    pub(crate) is_copying: bool,
    /// The time of the next attempt or request. `None` if there is nothing to do.
    pub(crate) due: Option<Timestamp>,
    /// The beginning of the last attempt, and the pause after it.
    last: Option<(Timestamp, Duration)>,
    /// The reason why the last copy has failed, as text.
    pub(crate) obstacle: Option<String>,
    /// The digest of the snapshot that this member has restored, before any command.
    pub(crate) restored: Option<(LogId, Digest)>,
    /// On a leader: the digests of its state at the snapshots that it has sent.
    sent: Vec<(LogId, Digest)>,
    /// On a leader: the amendment of the findings that is on its way through the log.
    pub(crate) amendment: Option<Amendment>,
    /// The callers of `dismiss_healings` that wait until no verification or amendment is in
    /// progress.
    pub(crate) dismissals: Vec<Dismissal>,
}

/// One attempt to heal this member, during which it applies no entries.
#[derive(Debug)]
pub(crate) struct Attempt {
    /// The index of the comparison that has ordered this healing.
    pub(crate) order: LogIndex,
    pub(crate) leader: NodeId,
    pub(crate) term: Term,
    /// The last entry in the copied state. Zero until that state is frozen.
    pub(crate) copied_at: LogIndex,
    /// Set when the copy is durable.
    pub(crate) copy: Option<Healed>,
}

/// An entry with changed findings that this leader has proposed.
#[derive(Debug)]
pub(crate) struct Amendment {
    pub(crate) outcome: oneshot::Receiver<ProposeResult>,
    /// The healing that the entry records. `None` if the entry dismisses all healings.
    pub(crate) healed: Option<Healed>,
    pub(crate) dismissals: Vec<Dismissal>,
}

/// Each attempt writes a whole state and transfers one, so the pause between two doubles within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(10);
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);
/// After this time without an attempt, the backoff is reset.
const CALM: Duration = Duration::from_secs(24 * 60 * 60);
/// The number of digests that `Healing::sent` keeps. More members are seldom healed at once.
const SENT_MAX: usize = 8;

impl Healing {
    /// The earliest time of the next attempt.
    pub(crate) fn may_begin_at(&self) -> Timestamp {
        self.last
            .map_or(Timestamp::ZERO, |(begun, pause)| begun + pause)
    }

    pub(crate) fn begin(&mut self, attempt: Attempt, now: Timestamp) {
        let recent = self.last.filter(|(begun, _)| now.since(*begun) < CALM);
        let pause = recent.map_or(PAUSE_MIN, |(_, pause)| PAUSE_MAX.min(2 * pause));
        self.last = Some((now, pause));

        self.attempt = Some(attempt);
        self.is_copying = true;
        self.due = Some(now);
    }

    pub(crate) fn note_sent(&mut self, digest: (LogId, Digest)) {
        self.sent.insert(0, digest);
        self.sent.truncate(SENT_MAX);
    }

    /// Whether a member has restored a snapshot of this leader, and has got a different digest of that very state.
    pub(crate) fn contradicts_sent(&self, (at, restored): (LogId, Digest)) -> bool {
        let mut sent = self.sent.iter();
        sent.any(|(sent_at, digest)| *sent_at == at && digest.contradicts(restored))
    }

    /// Whether there is nothing to remember, so that this value can be dropped.
    pub(crate) fn is_unused(&self) -> bool {
        self.last.is_none()
            && self.sent.is_empty()
            && self.amendment.is_none()
            && self.dismissals.is_empty()
    }
}

impl Attempt {
    /// The member's request to its leader. It is sent even before the copy is durable, so that the
    /// leader begins no comparison meanwhile.
    pub(crate) fn request(&self) -> RemedyMessage {
        RemedyMessage::Heal(self.order, self.copy.clone())
    }
}
