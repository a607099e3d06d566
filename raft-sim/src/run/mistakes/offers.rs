//! Records which snapshots leaders have offered to whom, in runs with mistakes. A snapshot whose
//! membership leaves the receiver out is a valid cause for its host to set the replica aside. The
//! witness asks here before it reports such a deletion.

use std::collections::{BTreeMap, BTreeSet};

use raft_core::id::{LogIndex, NodeId};

/// The offers within one group.
#[derive(Default)]
pub(super) struct Offers {
    /// The greatest last index, by the receiver and the snapshot's voters.
    ends: BTreeMap<(NodeId, BTreeSet<NodeId>), LogIndex>,
}

impl Offers {
    pub(super) fn note(&mut self, to: NodeId, last: LogIndex, voters: &BTreeSet<NodeId>) {
        let end = self.ends.entry((to, voters.clone())).or_insert(last);
        *end = last.max(*end);
    }

    /// Whether an offered snapshot leaves `id` out: `id` is one of `voters`, and the snapshot ends
    /// after `committed` and has neither `id` nor most of `voters` among its voters. The snapshot
    /// may come from a forked history that has `id` as a learner, so there may be no membership
    /// that removes `id`.
    pub(super) fn leave_out(
        &self,
        id: NodeId,
        committed: LogIndex,
        voters: &BTreeSet<NodeId>,
    ) -> bool {
        voters.contains(&id)
            && self
                .ends
                .iter()
                .filter(|((to, _), end)| *to == id && **end > committed)
                .map(|((_, offered), _)| offered)
                .filter(|offered| !offered.contains(&id))
                .any(|offered| 2 * voters.difference(offered).count() > voters.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nodes(ids: &[u64]) -> BTreeSet<NodeId> {
        ids.iter().copied().map(NodeId::new).collect()
    }

    #[test]
    fn only_a_later_snapshot_without_the_voter_and_most_of_its_peers_leaves_it_out() {
        let id = NodeId::new(5);
        let committed = LogIndex::new(15);

        for (case, own, to, last, offered, expected) in [
            ("a fork", nodes(&[1, 2, 5]), 5, 18, nodes(&[1]), true),
            (
                "a demotion",
                nodes(&[1, 2, 5]),
                5,
                18,
                nodes(&[1, 2]),
                false,
            ),
            ("half remain", nodes(&[1, 5]), 5, 18, nodes(&[1]), false),
            (
                "still a voter",
                nodes(&[1, 2, 5]),
                5,
                18,
                nodes(&[5]),
                false,
            ),
            (
                "never a voter",
                nodes(&[1, 2, 3]),
                5,
                18,
                nodes(&[1]),
                false,
            ),
            ("nothing new", nodes(&[1, 2, 5]), 5, 15, nodes(&[1]), false),
            ("to a peer", nodes(&[1, 2, 5]), 2, 18, nodes(&[1]), false),
        ] {
            let mut offers = Offers::default();
            offers.note(NodeId::new(to), LogIndex::new(last), &offered);

            assert_eq!(offers.leave_out(id, committed, &own), expected, "{case}");
        }
    }
}
