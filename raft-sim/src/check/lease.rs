//! No node is elected while another leader could answer a read by its lease (thesis §6.4.1).

use std::collections::BTreeMap;

use raft_core::id::NodeId;
use raft_core::time::Timestamp;

use super::step::Step;
use super::{Held, broken};
use crate::node::SimNode;

impl Step<'_> {
    /// Compares the leases by the clock of each leader, because a paused leader may be the next to run.
    pub(crate) fn is_not_excluded_by_a_lease(
        &self,
        now: Timestamp,
        nodes: &BTreeMap<NodeId, SimNode>,
    ) -> Held {
        if !self.config.lease_reads {
            return Ok(());
        }
        for (other, node) in nodes {
            // A leader that was elected in an earlier term, and hears of it only now, knows nothing newer.
            let older = node.raft.as_ref();
            let older = older.filter(|raft| raft.leadership().term < self.after.term);
            let holds = older.is_some_and(|raft| raft.has_lease_at(node.local(now)));
            if holds && *other != self.node {
                let (id, term) = (self.node, self.after.term);
                let detail = format!("node {id} leads term {term}, and {other} holds a lease");
                return broken("lease exclusivity", detail);
            }
        }
        Ok(())
    }
}
