//! Checks that a linearizable read reflects everything that was committed when it began (thesis
//! §6.4).
//!
//! The model check has no clients, so it checks this in place of `linearizability`.

use raft_core::id::{LogIndex, NodeId};
use raft_core::message::ReadId;

use super::{CheckResult, Checks, broken};

impl Checks {
    /// Records the commit index when a read begins at `node`, or when its request is sent. A
    /// repeated request keeps the index of the first.
    pub(crate) fn read_begins(&mut self, node: NodeId, read: ReadId) {
        let floor = self.committed();
        self.read_floors.entry((node, read)).or_insert(floor);
    }

    /// Checks a read that `node` serves from the state after `index`.
    pub(crate) fn read_reflects(&self, node: NodeId, read: ReadId, index: LogIndex) -> CheckResult {
        match self.read_floors.get(&(node, read)) {
            Some(floor) if index < *floor => broken(
                "linearizability",
                format!(
                    "a read at node {node} began after {floor} was committed, and gets {index}"
                ),
            ),
            Some(_) | None => Ok(()),
        }
    }

    /// Checks the read index that a leader sends to `node`. This finds a stale read some actions
    /// before it is served. It is skipped once a jump entry exists (see `jumps.rs`), because a read
    /// index may then name the jump in place of the higher index at which the log continues.
    pub(crate) fn read_is_told(&self, node: NodeId, read: ReadId, index: LogIndex) -> CheckResult {
        if !self.jumps.is_empty() {
            return Ok(()); // The index of a jump stands for that of its landing.
        }
        self.read_reflects(node, read, index)
    }
}
