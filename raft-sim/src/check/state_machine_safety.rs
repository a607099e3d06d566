//! Checks state machine safety: no two nodes commit or apply different entries at the same index
//! (thesis §3.6.3). The first commit of an index defines the history, with which all later commits
//! and states are compared.

use std::ops::Range;

use raft_core::consensus::Raft;
use raft_core::id::{LogIndex, NodeId};

use super::{CheckResult, Checks, broken};
use crate::node::machine::Machine;

const PROPERTY: &str = "state machine safety";

impl Checks {
    /// A node considers the entries in `new` committed. The reason may be an append, a heartbeat, a
    /// snapshot, or, on a leader, its own count. Only a leader can be the first to commit an entry.
    pub(crate) fn commits(
        &mut self,
        (node, leads): (NodeId, bool),
        raft: &Raft,
        new: Range<LogIndex>,
    ) -> CheckResult {
        self.note_landing(node, raft)?;
        for index in new.start.max(raft.purged()).get()..new.end.get() {
            let index = LogIndex::new(index);
            let Some(ours) = raft.link_at(index) else {
                continue;
            }; // Purged, because a snapshot contains it.

            match self.committed_entry(index) {
                Some(known) if known != ours => {
                    let detail = format!("node {node} commits {ours}, but {known} is committed");
                    return broken(PROPERTY, detail);
                }
                Some(_) => {}
                None if self.is_void(index) => {}
                None if !leads => {
                    let detail =
                        format!("node {node} commits {ours}, which no leader has committed");
                    return broken(PROPERTY, detail);
                }
                None if index == self.committed().next() => {
                    self.committed_log.push(ours);
                    self.founding = self.founding.or(raft.membership().founding());
                    if self.memberships.contains(&ours.id) {
                        self.committed_memberships.push(ours.id);
                    }
                }
                None => {
                    let known = self.committed();
                    let detail =
                        format!("node {node} commits {ours}, but nothing after {known} is");
                    return broken(PROPERTY, detail);
                }
            }
        }
        Ok(())
    }

    /// Checks that the last entry which a state machine has applied is committed.
    pub(crate) fn applied_through(&self, node: NodeId, machine: &Machine) -> CheckResult {
        let last = machine.last;
        if self.committed_entry(last.id.index) == Some(last) {
            return Ok(());
        }
        let detail = format!("node {node} has applied {last}, which is not committed");
        broken(PROPERTY, detail)
    }

    /// Checks that all state machines have the same `hash` after `index`.
    pub(crate) fn state_is(&mut self, node: NodeId, index: LogIndex, hash: u32) -> CheckResult {
        match self.states.insert(index, hash) {
            Some(known) if known != hash => broken(
                PROPERTY,
                format!("node {node} has state {hash:08x} after {index}, another had {known:08x}"),
            ),
            Some(_) | None => Ok(()),
        }
    }
}
