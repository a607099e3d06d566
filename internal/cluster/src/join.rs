//! The decisions of a node that joins a group by itself.
//!
//! The node joins as a learner, and asks to be promoted when it has caught up. So a node that never
//! catches up blocks no other change. The priority [`JOINING`] marks such a learner in the
//! membership. That distinguishes it from a spare, even after a restart or the loss of its disk.
//!
//! A node that knows a membership never asks to be added: if the group does not contain it, an
//! operator has removed it. A member that has lost its data does not know that it is a member. The
//! group does, and sends it everything again.
//!
//! There is no clock and no I/O here, so the simulator runs the same code as the background task.

use raft_core::address::AddressHost;
use raft_core::membership::Priority;

use crate::api::{ChangeRequest, MemberReport, NewMember, NodeReport, NodeView};
use crate::health::{Fault, Verdict};

/// The priority of a learner that wants a vote. Priorities have no effect on learners, and every membership stores them.
/// The number is one that operators are unlikely to choose.
const JOINING: Priority = Priority::new(97);

/// The next step of a node.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Step {
    /// Check again later.
    Wait,
    /// Do a linearizable read, which succeeds when the node has caught up. Then decide again.
    Read,
    /// Get the views of all nodes from a member, and send the [`request`] that follows from them.
    Ask,
    /// The node has its vote, or is a spare.
    Done,
}

/// Decides the next step from the node's own report. `has_read` says whether a linearizable read
/// has just succeeded. Without one, the node's membership may be arbitrarily stale.
pub fn next_step(own: &NodeReport, has_read: bool) -> Step {
    match () {
        () if own.members.is_empty() => Step::Ask,
        () if own.leader.is_none() => Step::Wait,
        () if !has_read => Step::Read,
        () if own.membership_at.index.get() > own.committed => Step::Wait,
        () if is_marked(own, own.id) => Step::Ask,
        () => Step::Done,
    }
}

/// The membership change that the node should ask for, or `None` if it only has to wait. `address`
/// is where the other nodes reach it.
///
/// # Errors
///
/// Returns a human-readable reason why the node cannot ask.
pub fn request(
    own: &NodeReport,
    address: &str,
    nodes: &[NodeView],
) -> Result<Option<ChangeRequest>, String> {
    let verdict = Verdict::of(nodes).ok_or("no leader answers")?;
    let (id, fault) = (own.id, verdict.fault(own.id));
    let is_silent = matches!(fault, Some(Fault::Silent(_)));
    let new = NewMember {
        id,
        address: address.to_owned(),
    };

    let mut request = ChangeRequest::default();
    match member(verdict.leader, id) {
        _ if !own.members.is_empty() && own.disk_is_full => {
            return Err(format!("this node {}", Fault::DiskFull));
        }
        _ if !own.members.is_empty() => {
            request.promote.push(id);
            unmark_promoted(&mut request, own);
            // An operator may have made this node a spare in the meantime.
            request.unchanged_since = Some(own.membership_at);
        }
        None if AddressHost::of(address).is_ok_and(AddressHost::is_wildcard) => {
            return Err(format!(
                "others cannot reach this node at {address}: set `advertise` in [raft.network], or use `raftctl add {id} HOST:PORT`"
            ));
        }
        None => {
            request.add_learners.push(new);
            request.set_priority.push((id, JOINING));
        }
        Some(member) if member.address != address && !is_silent => {
            let address = &member.address;
            return Err(format!(
                "node {id} runs at {address} already: give this node an id of its own"
            ));
        }
        Some(member) if member.address != address => request.set_address.push(new),
        Some(_) if is_silent => {
            return Err(format!(
                "the group knows node {id}, and has not reached it yet: can the other machines connect to {address}?"
            ));
        }
        // The node is already a member, so the leader sends it the data without a request.
        Some(_) => return Ok(None),
    }

    Ok(Some(request))
}

/// Resets the priority of each joining learner that `request` promotes. The learner then stays a
/// spare if the promotion is aborted, or if it is demoted later.
pub fn unmark_promoted(request: &mut ChangeRequest, report: &NodeReport) {
    for id in request.promote.iter().filter(|id| is_marked(report, **id)) {
        // Insert at the front, so that a priority that the caller has set overrides this one.
        request.set_priority.insert(0, (*id, Priority::default()));
    }
}

/// Whether the node is a learner with the priority `JOINING`.
fn is_marked(report: &NodeReport, id: u64) -> bool {
    member(report, id).is_some_and(|member| !member.voter && member.priority == JOINING.get())
}

fn member(report: &NodeReport, id: u64) -> Option<&MemberReport> {
    report.members.iter().find(|member| member.id == id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::samples::{leader, views};

    #[test]
    fn a_node_that_listens_at_a_wildcard_is_told_to_advertise_an_address() {
        let own = NodeReport {
            id: 4,
            ..NodeReport::default()
        };

        let error = request(&own, "0.0.0.0:7004", &views(&[leader([0, 0])])).unwrap_err();
        assert!(error.contains("`advertise`"), "{error}");
    }
}
