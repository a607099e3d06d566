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
    /// The leader asks for the digest at this entry.
    Question(LogId),
    /// The sender has not reached the entry, or still computes the digest.
    Working(LogId),
    /// The answer alone. It is sent after each `Statement`, for an older leader that cannot read
    /// that variant.
    Answer(LogId, Answer),
    Statement(LogId, Statement),
}

/// An answer, with the facts that the leader needs to *heal* a member, that is, to replace its
/// diverged state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Statement {
    pub(crate) answer: Answer,
    /// `None` if the sender does not know its build.
    pub(crate) build: Option<BuildId>,
    /// The digest of the snapshot that has last healed the sender, right after its restore.
    pub(crate) restored: Option<(LogId, Digest)>,
    /// Whether the sender can save a copy of its state, which must precede a healing.
    pub(crate) has_place_for_copies: bool,
}

/// A message between a leader and a member whose state is in doubt. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum RemedyMessage {
    /// A member's request for help, repeated once per election timeout. With the index that a
    /// snapshot for the member must reach. Only a new replica adds an offer of its database (see
    /// `first_state.rs`).
    Needs(Need, LogIndex, Option<Offer>),
    /// The leader's state has passed the checks of a snapshot at this index.
    CheckPassed(LogIndex),
    /// A verification has compared the receiver's state.
    Compared { agrees: bool },
    /// The sender's verification findings, which the receiver may have purged from its log.
    Findings(Findings),
    /// The leader cannot send its state at the moment.
    NoSnapshot,
    /// No member has a state, and the leader has chosen among their databases.
    Chosen(Choice),
    /// The sender has started, and has changes that no comparison has covered. It asks the leader
    /// for one.
    Uncompared,
    /// The comparison at this entry has ordered the sender to heal. Repeated once per election
    /// timeout. Includes the record of the sender's saved copy once that is durable.
    Heal(LogIndex, Option<Healed>),
}

/// The help that a member needs from its leader. Add variants only at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Need {
    /// The member's state has failed an integrity check. The leader is to run the same check,
    /// because it may fail there too.
    Check,
    /// The member has no state, and needs a snapshot.
    Snapshot,
    /// A verification has found the member's state suspect, and that state may have changed since.
    Verification,
    /// The member's program cannot understand a committed entry.
    Upgrade,
    /// The member's state differs from the others'. It asks by [`RemedyMessage::Heal`].
    Heal,
}

/// A member's final answer about its state at an entry. Add variants only at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Answer {
    Digest(Digest),
    Corrupt(String),
    /// The member has no digest, for this reason.
    Missing(String),
}
