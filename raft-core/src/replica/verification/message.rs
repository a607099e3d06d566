//! The messages of a verification. `replica/peer_request/mod.rs` encodes them.

use serde::{Deserialize, Serialize};

use super::digest::Digest;
use super::first_state::{Choice, Offer};
use crate::entry::build_id::BuildId;
use crate::entry::{Findings, Healed};
use crate::id::{LogId, LogIndex};

/// A message about the digest at an entry. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum DigestMessage {
    Question(LogId),
    /// The sender has not reached the entry, or still computes the digest.
    Working(LogId),
    /// Follows each `Statement`, for a leader that does not know that.
    Answer(LogId, Answer),
    Statement(LogId, Statement),
}

/// An answer with the facts that healing needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) answer: Answer,
    /// `None` if the sender does not know its build.
    pub(crate) build: Option<BuildId>,
    /// The digest of the snapshot that has last healed the sender, right after its restore.
    pub(crate) restored: Option<(LogId, Digest)>,
    pub(crate) has_place_for_copies: bool,
}

/// A message between a leader and a member whose state is in doubt. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RemedyMessage {
    /// A member repeats this in each election timeout, with the index that a snapshot for it must reach. Only a new replica
    /// adds an offer.
    Needs(Need, LogIndex, Option<Offer>),
    /// The leader's state has passed the checks of a snapshot at this index.
    CheckPassed(LogIndex),
    /// A verification has compared the receiver's state.
    Compared { agrees: bool },
    /// The sender's findings, which the receiver may have purged.
    Findings(Findings),
    /// The leader cannot send its state at the moment.
    NoSnapshot,
    /// No member has a state, and the leader has chosen among their databases.
    Chosen(Choice),
    /// The sender has started, and has changes that no comparison has covered.
    Uncompared,
    /// The comparison at this entry has told the sender to heal. It repeats this in each election timeout, with its copy once that
    /// is durable.
    Heal(LogIndex, Option<Healed>),
}

/// The help that a member needs from its leader. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Need {
    /// Its state has failed a check, which may fail on the leader too.
    Check,
    /// It lacks its state.
    Snapshot,
    /// There is a finding against it, and its state may have changed since.
    Verification,
    /// Its program cannot understand a committed entry.
    Upgrade,
    /// Its state differs. It asks by [`RemedyMessage::Heal`].
    Heal,
}

/// A member's final answer about its state at an entry. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Digest(Digest),
    Corrupt(String),
    /// It has no digest, for this reason.
    Missing(String),
}
