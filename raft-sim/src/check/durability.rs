//! Checks that every entry a leader commits is on the disks of a quorum. It looks at the simulated
//! disks, not at what the nodes believe.

use raft_core::id::{ChainLink, NodeId};
use raft_core::membership::Membership;

use super::step::Step;
use super::{CheckResult, Checks, Nodes, broken};

impl Step<'_> {
    /// Checks that a quorum has the leader's last committed entry on disk. The quorum may be of the
    /// membership before the step, or of the one that the step has appended.
    pub(crate) fn commits_what_a_quorum_has(&self, nodes: Nodes<'_>) -> CheckResult {
        let Some(link) = self.raft.link_at(self.after.committed) else {
            return Ok(());
        };
        let by = |membership: &Membership| {
            Checks::committed_by_leader(self.node, link, membership, |voter| {
                let recorded = membership.incarnation(*voter);
                let node = nodes(*voter).zip(recorded);
                node.is_some_and(|(node, incarnation)| node.has_held(incarnation, link))
            })
        };
        by(&self.moment.membership).or_else(|_| by(&self.raft.membership()))
    }
}

impl Checks {
    /// Checks that a majority of each voter set of `membership` (a joint one has two) has the entry
    /// that a leader committed. `holds` tells whether a voter's disk has it.
    pub(crate) fn committed_by_leader(
        leader: NodeId,
        link: ChainLink,
        membership: &Membership,
        holds: impl Fn(&NodeId) -> bool,
    ) -> CheckResult {
        for half in [membership.voters(), membership.outgoing()] {
            let holding = half.iter().filter(|voter| holds(voter)).count();
            if holding * 2 <= half.len() && !half.is_empty() {
                let detail =
                    format!("leader {leader} commits {link}, on {holding} disks, of {membership}");
                return broken("durability", detail);
            }
        }
        Ok(())
    }
}
