//! Keeps a node that has lost its data from breaking the promises that it has forgotten.
//!
//! Such a node may have voted, or acknowledged entries. So it continues under a new incarnation,
//! and its new stores record which incarnations have ended.

use serde::{Deserialize, Serialize};

use crate::hard_state::Identity;
use crate::id::Incarnation;

/// The earlier incarnations of a node whose stores were found corrupt.
///
/// Their votes and acknowledgements are forgotten, so they no longer count. The node continues
/// under a new incarnation with rebuilt stores and gets the lost data from the other members. It
/// takes no part in elections where a vote in its name could contradict a forgotten one, until the
/// group has recorded the new incarnation.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FormerIncarnations {
    /// The owner of the corrupt data, if it could still be read.
    pub identity: Option<Identity>,
    /// Incarnations before that one. Their stores were corrupt too, and the group may not know yet
    /// that they have ended.
    pub earlier: Vec<Incarnation>,
    /// Whether the earlier incarnations could not be read. Then every incarnation but the current
    /// one counts as ended.
    pub unknown: bool,
    /// The corruption that was found, as human-readable text.
    pub reason: String,
    /// The group has recorded the new incarnation, and this record no longer has any effect.
    pub is_repaired: bool,
    /// The stores were empty when this incarnation began, and no corruption was found. The node may
    /// be new, or its disk was replaced or is missing: only the group can tell. Every other
    /// incarnation of the node has ended.
    pub stores_were_empty: bool,
}

/// The largest number of earlier incarnations that are listed. With more, every incarnation but the
/// current one counts as ended.
const EARLIER_MAX: usize = 16;

impl FormerIncarnations {
    /// Describes corrupt stores that belonged to `identity` and held the record `before`. Each is
    /// `None` if it cannot be read, or was never there.
    pub fn new(
        identity: Option<Identity>,
        before: Option<Self>,
        reason: impl Into<String>,
    ) -> Self {
        let mut earlier = Vec::new();
        let mut unknown = identity.is_none();
        // Keep the earlier owner if the stores have not recorded one since the last rebuild.
        let whose = before.as_ref().and_then(|before| before.identity);
        let before = before.filter(|before| !before.is_repaired);
        if let Some(before) = before {
            earlier = before.earlier;
            earlier.extend(before.identity.map(|identity| identity.incarnation));
            unknown |= before.unknown || earlier.len() > EARLIER_MAX;
        }
        Self {
            identity: identity.or(whose),
            earlier,
            unknown,
            reason: reason.into(),
            is_repaired: false,
            stores_were_empty: false,
        }
    }

    /// The record of a node that starts on empty stores. If the group knows the node, it has lost
    /// its disk.
    #[doc(hidden)]
    pub fn of_empty_stores() -> Self {
        Self {
            stores_were_empty: true,
            ..Self::new(
                None,
                None,
                "the stores were empty, though the group knows this node: its disk was replaced, or is not mounted",
            )
        }
    }

    /// Whether `incarnation`, which is not this node's current one, is known to have ended.
    #[doc(hidden)]
    pub fn include(&self, incarnation: Incarnation) -> bool {
        let latest = self.identity.map(|identity| identity.incarnation);
        self.unknown || latest == Some(incarnation) || self.earlier.contains(&incarnation)
    }

    /// Whether the stores were rebuilt after corruption, and the repair is not complete.
    pub fn is_rebuilding(&self) -> bool {
        !self.is_repaired && !self.stores_were_empty
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{ClusterId, GroupId, NodeId, RecoveryEpoch};

    fn identity(incarnation: u64) -> Identity {
        Identity {
            cluster: ClusterId::new(1),
            group: GroupId::new(0),
            node: NodeId::new(3),
            incarnation: Incarnation::new(incarnation),
            epoch: RecoveryEpoch::default(),
        }
    }

    fn over(incarnations: &FormerIncarnations) -> Vec<u64> {
        let numbers = 1..=4;
        let is_over = |incarnation: &u64| incarnations.include(Incarnation::new(*incarnation));
        numbers.filter(is_over).collect()
    }

    #[test]
    fn corruption_during_a_repair_forgets_no_earlier_incarnation() {
        let first = FormerIncarnations::new(Some(identity(1)), None, "");
        let second = FormerIncarnations::new(Some(identity(2)), Some(first.clone()), "");
        assert_eq!((over(&first), over(&second)), (vec![1], vec![1, 2]));
        let repaired = FormerIncarnations {
            is_repaired: true,
            ..second
        };
        let third = FormerIncarnations::new(Some(identity(3)), Some(repaired), "");
        assert_eq!(over(&third), [3]);
    }

    #[test]
    fn whose_the_stores_are_is_not_forgotten_by_corruption_before_they_say_so_again() {
        let first = FormerIncarnations::new(Some(identity(1)), None, "");
        let second = FormerIncarnations::new(None, Some(first), "");
        assert_eq!((second.identity, second.unknown), (Some(identity(1)), true));
    }

    #[test]
    fn if_nothing_could_be_read_every_other_incarnation_is_over() {
        let unknown = FormerIncarnations::new(None, None, "");
        assert_eq!(over(&unknown), [1, 2, 3, 4]);
        let later = FormerIncarnations::new(Some(identity(2)), Some(unknown), "");
        assert_eq!(over(&later), [1, 2, 3, 4]);
    }
}
