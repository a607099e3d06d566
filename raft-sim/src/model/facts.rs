//! Connects the model checker to the simulator's checkers. A node's step yields *facts*, such as a
//! vote or a commit, and this file checks them against the rest of the trace and against the other
//! nodes' disks.

use raft_core::id::NodeId;
use raft_core::membership::Membership;

use super::node::{Fact, Node};
use crate::check::{CheckResult, Checks, broken};

/// Adds the facts of one step of `node` to `checks`.
pub(super) fn note(checks: &mut Checks, node: &Node, facts: &[Fact]) -> CheckResult {
    let (id, raft) = (node.id, &node.raft);
    for fact in facts {
        match fact {
            Fact::Appended(entries) => checks.appended(entries)?,
            Fact::Voted(term, candidate) => {
                checks.voted((id, node.incarnation()), *term, *candidate)?;
            }
            Fact::LossFound(_) => {} // `check_disks` compares it with the other nodes.
            Fact::Elected(term) => {
                checks.elected(*term, id)?;
                checks.leads(id, *term, raft)?;
            }
            Fact::Committed {
                from,
                through,
                decided,
            } => checks.commits((id, decided.is_some()), raft, from.next()..through.next())?,
            Fact::ReadBegan(read) => checks.read_begins(id, *read),
            Fact::ReadConfirmed {
                reader,
                read,
                index,
            } => checks.read_is_told(*reader, *read, *index)?,
            Fact::ReadServed(read, index) => checks.read_reflects(id, *read, *index)?,
            Fact::State(index, hash) => checks.state_is(id, *index, *hash)?,
        }
    }
    Ok(())
}

/// Whether a fact must be compared with the disks of other nodes.
pub(super) fn concerns_disks(fact: &Fact) -> bool {
    matches!(
        fact,
        Fact::LossFound(_)
            | Fact::Committed {
                decided: Some(_),
                ..
            }
    )
}

/// Compares a fact of `node` with the disks of the group. `find` returns a node by its id.
///
/// The entries that a leader has committed must be on the disks of a quorum. The quorum belongs to the
/// membership before the step, or to the one that the step has appended.
pub(super) fn check_disks<'a>(
    node: &Node,
    fact: &Fact,
    find: impl Fn(NodeId) -> Option<&'a Node>,
    lost: &[&Node],
) -> CheckResult {
    match fact {
        Fact::LossFound(id) if !find(*id).is_some_and(|node| node.was_rolled_back) => {
            let detail = format!("node {} reports that node {id} lost entries", node.id);
            broken("no loss among correct disks", detail)
        }
        Fact::Committed {
            through,
            decided: Some([before, after]),
            ..
        } => {
            let Some(link) = node.raft.link_at(*through) else {
                return Ok(()); // The entry was purged since. It was checked when it was committed.
            };
            let of = |membership: &Membership| {
                let counts = |disk: &Node| {
                    membership.admits(disk.id, disk.incarnation()) && disk.durable().holds(link)
                };
                // An acknowledgement may arrive after its sender has lost the disk, so lost disks
                // count too.
                let holds = |voter: &NodeId| {
                    let lost = lost.iter().copied().filter(|disk| disk.id == *voter);
                    find(*voter).is_some_and(counts) || lost.into_iter().any(counts)
                };
                Checks::committed_by_leader(node.id, link, membership, holds)
            };
            of(before).or_else(|_| of(after))
        }
        _ => Ok(()),
    }
}
