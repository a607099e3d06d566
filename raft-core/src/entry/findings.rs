//! The findings of the last comparison of the members' states.

use serde::{Deserialize, Serialize};

use crate::id::{Incarnation, LogIndex, NodeId};

/// The members whose state is in doubt.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Findings {
    /// The entry at which the states were compared.
    pub(crate) at: LogIndex,
    pub(crate) suspects: Vec<Suspect>,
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

impl Findings {
    /// Takes the place of `known`, unless those are of a later verification.
    pub(crate) fn update(self, known: &mut Option<Box<Self>>) {
        if known.as_ref().is_none_or(|known| known.at <= self.at) {
            *known = Some(Box::new(self));
        }
    }
}
