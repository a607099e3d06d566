//! The result of a verification, which compares the members' states. The leader replicates it, so
//! that every member and every later leader knows whose state is suspect.

use serde::{Deserialize, Serialize};

use super::build_id::BuildId;
use crate::id::{Incarnation, LogIndex, NodeId};

/// The result of a verification: the members whose state may be wrong, and what is done about them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// The entry at which the states were compared.
    pub(crate) at: LogIndex,
    pub(crate) suspects: Vec<Suspect>,
    /// Stored only in the log, in a separate kind of entry. `None` if some member is too old to
    /// read that kind.
    #[serde(skip)]
    pub(crate) conclusion: Option<Conclusion>,
}

/// A member whose state is corrupt, or differs from that of a different member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Suspect {
    pub(crate) node: NodeId,
    /// The incarnation that was compared.
    pub(crate) incarnation: Incarnation,
    /// Whether a majority agrees on a different state. If not, this state may be the right one.
    pub(crate) has_diverged: bool,
}

/// What the leader has decided after a verification, and the history of earlier healings. To *heal*
/// a member is to replace its diverged state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Conclusion {
    /// Counts the leader's updates of this conclusion, so that an older copy never replaces a newer
    /// one.
    pub(crate) revision: u32,
    /// Whether every member was compared. Then no further verification is needed until a new
    /// command is applied.
    pub(crate) is_complete: bool,
    /// The members whose state counts as correct. Those in `to_heal` get that state.
    pub(crate) reference: Vec<NodeId>,
    pub(crate) to_heal: Vec<NodeId>,
    /// The build of the program to which `healed` and `has_faulty_digest` apply. `None` if the
    /// members have run different builds.
    pub(crate) build: Option<BuildId>,
    /// The first and the latest healing of each member.
    pub(crate) healed: Vec<Healed>,
    /// Whether a healed member's digest still differed from its leader's, which means that the
    /// state machine's digest or snapshot has a bug.
    pub(crate) has_faulty_digest: bool,
}

/// A member whose state had diverged, and was replaced by the state of the majority or the leader.
///
/// The library cannot know which state was right, so the member keeps a copy of its old one.
/// `raftctl restore COPY --raw` makes that copy the state of the whole group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Healed {
    /// The entry at which the states differed.
    pub index: LogIndex,
    /// The member.
    pub node: NodeId,
    /// The absolute path of the file, on that member's machine, with the snapshot of its former
    /// state.
    pub copy: String,
    /// The last entry that the copy includes.
    pub copied_at: LogIndex,
}

impl Findings {
    /// Stores these findings in `known`, unless that has newer ones.
    pub(crate) fn update(self, known: &mut Option<Box<Self>>) {
        if known.as_ref().is_none_or(|known| known.age() <= self.age()) {
            *known = Some(Box::new(self));
        }
    }

    /// A key that orders findings from older to newer.
    fn age(&self) -> (LogIndex, Option<u32>) {
        let conclusion = self.conclusion.as_ref();
        (self.at, conclusion.map(|conclusion| conclusion.revision))
    }

    /// Whether the findings have anything that must survive a purge of the log.
    pub(crate) fn must_last(&self) -> bool {
        !self.suspects.is_empty() || self.conclusion.as_ref().is_some_and(Conclusion::has_report)
    }

    pub(crate) fn has_faulty_digest(&self) -> bool {
        let conclusion = self.conclusion.as_ref();
        conclusion.is_some_and(|conclusion| conclusion.has_faulty_digest)
    }

    pub(crate) fn is_complete(&self) -> bool {
        let conclusion = self.conclusion.as_ref();
        conclusion.is_some_and(|conclusion| conclusion.is_complete)
    }
}

impl Conclusion {
    /// Whether there is anything to report to an operator.
    pub(crate) fn has_report(&self) -> bool {
        self.has_faulty_digest || !self.healed.is_empty()
    }

    /// Adds a healing. The member's first one stays, because its copy has the state from before any
    /// healing.
    pub(crate) fn record(&mut self, healed: Healed) {
        let positions = self.healed.iter().enumerate();
        let mut own = positions.filter(|(_, earlier)| earlier.node == healed.node);
        if let Some((second, _)) = own.nth(1) {
            self.healed.remove(second);
        }
        self.healed.push(healed);
    }
}
