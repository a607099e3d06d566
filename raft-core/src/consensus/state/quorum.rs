//! Majorities, of one set of voters or of two (joint consensus). Knows nothing of Raft.

use std::collections::BTreeSet;

use crate::id::NodeId;
use crate::membership::Membership;

/// The greatest value that a majority of the voters has reached; in a joint membership, a majority
/// of each half (thesis §4.3).
///
/// For indexes, this is the index that may be committed. For rounds, it is the confirmed round; for
/// times, the last contact with a quorum; and for `bool`, whether a majority agrees.
pub(crate) fn agreed<T: Ord + Copy>(
    membership: &Membership,
    value_of: impl Fn(NodeId) -> T,
) -> Option<T> {
    let incoming = majority(membership.voters(), &value_of);
    match majority(membership.outgoing(), &value_of) {
        Some(outgoing) => incoming.map(|value| value.min(outgoing)),
        None => incoming,
    }
}

/// Whether a majority agrees. In a joint membership it must be one of each half.
pub(crate) fn has_majority(membership: &Membership, says_yes: impl Fn(NodeId) -> bool) -> bool {
    agreed(membership, says_yes).unwrap_or(false)
}

fn majority<T: Ord + Copy>(
    voters: &BTreeSet<NodeId>,
    value_of: &impl Fn(NodeId) -> T,
) -> Option<T> {
    let mut each = voters.iter().map(|voter| value_of(*voter));
    // Groups of the usual sizes need no allocation.
    let (mut few, mut many);
    let values = if voters.len() <= 7 {
        few = [each.next()?; 7];
        (few.iter_mut().skip(1).zip(each)).for_each(|(place, value)| *place = value);
        few.get_mut(..voters.len())?
    } else {
        many = Vec::from_iter(each);
        &mut many
    };
    values.sort_unstable_by(|a, b| b.cmp(a));
    // Of n voters, n / 2 + 1 are a majority, and all voters before this rank have reached its
    // value.
    values.get(voters.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(voters: u64) -> Membership {
        Membership::of_voters((1..=voters).map(|id| (id, "a"))).unwrap()
    }

    #[test]
    fn a_value_is_agreed_when_more_than_half_have_reached_it() {
        for voters in 1..=9_u64 {
            for reached in 0..=voters {
                let agreed = agreed(&group(voters), |id| u64::from(id.get() <= reached));
                let majority = reached * 2 > voters;
                assert_eq!(agreed, Some(u64::from(majority)), "{reached} of {voters}");
            }
        }
    }

    #[test]
    fn the_agreed_value_is_the_median_or_the_one_below_it() {
        let matched = [5, 9, 2, 7];
        let value = |id: NodeId| matched[usize::try_from(id.get()).unwrap() - 1];
        assert_eq!(agreed(&group(3), value), Some(5));
        assert_eq!(agreed(&group(4), value), Some(5));
    }
}
