//! The findings of the last comparison of the members' states.

use serde::{Deserialize, Serialize};

use crate::build_id::BuildId;
use crate::id::{Incarnation, LogIndex, NodeId};

/// The members whose state is in doubt.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// The entry at which the states were compared.
    pub(crate) at: LogIndex,
    pub(crate) suspects: Vec<Suspect>,
    /// Only the log carries it, in an entry of its own kind. `None` if a member would not read that entry.
    #[serde(skip)]
    pub(crate) conclusion: Option<Conclusion>,
}

/// A member whose state is corrupt, or differs from that of a different member.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Suspect {
    pub(crate) node: NodeId,
    /// The incarnation that was compared.
    pub(crate) incarnation: Incarnation,
    /// Whether a majority agrees on a different state. Otherwise this one may be the best.
    pub(crate) has_diverged: bool,
}

/// The consequences of a comparison, and the healings before it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub(crate) struct Conclusion {
    /// Counts the leader's amendments, so that a repeated entry undoes none.
    pub(crate) revision: u32,
    /// Whether every member was compared, so that the schedule can wait for a further command.
    pub(crate) is_complete: bool,
    /// The members with the state that those in `to_heal` get.
    pub(crate) reference: Vec<NodeId>,
    pub(crate) to_heal: Vec<NodeId>,
    /// The build that the following fields concern. `None` if the members have run several.
    pub(crate) build: Option<BuildId>,
    /// The first and the latest healing of each member.
    pub(crate) healed: Vec<Healed>,
    pub(crate) has_faulty_digest: bool,
}

/// A member whose state has differed, and is replaced by that of the majority or the leader.
///
/// The library cannot know which state was right. `raftctl restore COPY --raw` makes the copy the state of the whole group.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Healed {
    /// The entry at which the states have differed.
    pub index: LogIndex,
    /// The member.
    pub node: NodeId,
    /// The absolute path of the file, on that member's machine, with the snapshot of its former state.
    pub copy: String,
    /// The last entry that the copy includes.
    pub copied_at: LogIndex,
}

impl Findings {
    /// Takes the place of `known`, unless those are later.
    pub(crate) fn update(self, known: &mut Option<Box<Self>>) {
        if known.as_ref().is_none_or(|known| known.age() <= self.age()) {
            *known = Some(Box::new(self));
        }
    }

    fn age(&self) -> (LogIndex, Option<u32>) {
        let conclusion = self.conclusion.as_ref();
        (self.at, conclusion.map(|conclusion| conclusion.revision))
    }

    /// Whether they have anything that must outlast a purge of the log.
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
    /// Whether an operator has anything to see.
    pub(crate) fn has_report(&self) -> bool {
        self.has_faulty_digest || !self.healed.is_empty()
    }

    /// Adds a healing. The member's first one stays, because its copy has the state from before any healing.
    pub(crate) fn record(&mut self, healed: Healed) {
        let positions = self.healed.iter().enumerate();
        let mut own = positions.filter(|(_, earlier)| earlier.node == healed.node);
        if let Some((second, _)) = own.nth(1) {
            self.healed.remove(second);
        }
        self.healed.push(healed);
    }
}
