//! The checkers' own quorum arithmetic, independent of the core's. It collects the voters' answers,
//! and counts only those from the incarnation that the membership records.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::{Incarnation, NodeId};
use raft_core::membership::Membership;

/// The greatest value that each incarnation of each node has answered with.
#[derive(Clone, Debug, Default)]
pub(super) struct Tally<T>(BTreeMap<(NodeId, Incarnation), T>);

const FEW_VOTERS: usize = 8;

impl<T: Copy + Default + Ord> Tally<T> {
    pub(super) fn note(&mut self, from: NodeId, incarnation: Incarnation, value: T) {
        let known = self.0.entry((from, incarnation)).or_default();
        *known = value.max(*known);
    }

    /// The greatest value that a majority has reached, in both voter sets if the membership is
    /// joint. `leader` counts with the value `own`.
    pub(super) fn of_quorum(&self, membership: &Membership, leader: NodeId, own: T) -> T {
        let value = |voter: &NodeId| {
            if *voter == leader {
                return own;
            }
            let recorded = membership.incarnation(*voter);
            let value = recorded.and_then(|recorded| self.0.get(&(*voter, recorded)));
            value.copied().unwrap_or_default()
        };
        let of_half = |half: &BTreeSet<NodeId>| {
            // This runs in many steps, so it allocates only for a large group.
            let mut few = [T::default(); FEW_VOTERS];
            let mut many = Vec::new();
            let values = few.get_mut(..half.len()).unwrap_or_else(|| {
                many.resize(half.len(), T::default());
                &mut many
            });
            for (place, voter) in values.iter_mut().zip(half) {
                *place = value(voter);
            }
            values.sort_unstable_by(|a, b| b.cmp(a));
            values.get(half.len() / 2).copied()
        };
        let halves = [membership.voters(), membership.outgoing()];
        halves.into_iter().filter_map(of_half).min().unwrap_or(own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_recorded_incarnation_of_a_voter_counts() {
        let [leader, recorded, unrecorded] = [1, 2, 3].map(NodeId::new);
        let voters = [(leader, "a"), (recorded, "b"), (unrecorded, "c")];
        let membership = Membership::of_voters(voters).unwrap();
        let membership = membership.with_incarnations([(recorded, Incarnation::new(2))]);
        let mut tally = Tally::default();
        tally.note(recorded, Incarnation::new(102), 8);
        tally.note(unrecorded, Incarnation::new(3), 8);
        assert_eq!(tally.of_quorum(&membership, leader, 9), 0);
        tally.note(recorded, Incarnation::new(2), 5);
        assert_eq!(tally.of_quorum(&membership, leader, 9), 5);
    }
}
