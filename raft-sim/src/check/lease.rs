//! Checks that no node is elected while an earlier leader still holds a lease, with which it could
//! answer a stale read (thesis §6.4.1).

use raft_core::time::Timestamp;

use super::step::Step;
use super::{CheckResult, Checks, Cores, Nodes, broken};

impl Checks {
    /// Checks, when a node is elected, that no earlier leader holds a lease by its own clock. That
    /// includes a paused leader, which may resume at any moment.
    pub(crate) fn no_lease_excludes(
        &self,
        step: &Step<'_>,
        now: Timestamp,
        nodes: Nodes<'_>,
        cores: Cores<'_>,
    ) -> CheckResult {
        if !step.config.lease_reads {
            return Ok(());
        }
        let (id, term) = (step.node, step.after.term);
        // Only earlier terms count: a node that learns late of its election in an old term commits
        // nothing that a newer leader's reads could miss.
        for (led, other) in self.leaders.range(..term) {
            let holds = nodes(*other).is_some_and(|node| {
                cores(*other).is_some_and(|raft| {
                    raft.leadership().term == *led && raft.has_lease_at(node.local(now))
                })
            });
            if holds {
                let detail = format!("node {id} leads term {term}, and {other} holds a lease");
                return broken("lease exclusivity", detail);
            }
        }
        Ok(())
    }
}
