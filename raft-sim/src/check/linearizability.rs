//! Checks linearizability: every operation takes effect at one moment between its call and its
//! answer (thesis §6.3, §6.4).
//!
//! Each answer contains the index that it reflects, and other checkers compare the states after each index.
//! So only the order in real time remains to be checked. An operation reflects at least everything that any
//! client was told before the operation began.
//!
//! Weaker reads guarantee less. A read with bounded staleness reflects at least everything that clients
//! were told before that time, and a read of an entry at least that entry. A local read reflects some
//! prefix of the committed log. Within one process of a node, the prefix never becomes shorter.

use raft_core::id::{ChainLink, LogId, LogIndex, NodeId};

use super::{CheckResult, Checks, broken};
use crate::node::machine::Machine;

const PROPERTY: &str = "linearizability";

impl Checks {
    /// The index that an operation which begins now must at least reflect.
    pub(crate) fn floor(&self) -> LogIndex {
        self.completed
    }

    /// Checks an acknowledged write. `floor` is the result of `floor()` when the write began.
    pub(crate) fn wrote(&mut self, id: LogId, floor: LogIndex) -> CheckResult {
        if self
            .committed_entry(id.index)
            .is_none_or(|link| link.id != id)
        {
            return broken(
                PROPERTY,
                format!("write {id} was acknowledged, and is not committed"),
            );
        }
        if id.index <= floor {
            let detail = format!("write {id} began after {floor} was known, and precedes it");
            return broken(PROPERTY, detail);
        }
        self.completed = self.completed.max(id.index);
        Ok(())
    }

    /// Checks a read that reflects the log through `index`. It must reflect at least `floor`.
    pub(crate) fn read(&mut self, index: LogIndex, floor: LogIndex) -> CheckResult {
        if index < floor {
            let detail = format!("a read is to reflect {floor}, and reflects {index}");
            return broken(PROPERTY, detail);
        }
        self.completed = self.completed.max(index);
        Ok(())
    }

    /// A local read returned the state of a node. `earlier` is the index of the previous local read in the
    /// same process.
    pub(crate) fn read_locally(
        &mut self,
        node: NodeId,
        machine: &Machine,
        earlier: LogIndex,
    ) -> CheckResult {
        let last = machine.last;
        let index = last.id.index;
        let is_prefix = last == ChainLink::ORIGIN || self.committed_entry(index) == Some(last);
        if !is_prefix {
            let detail =
                format!("node {node} shows the state after {last}, which is not committed");
            return broken("a local read shows what is committed", detail);
        }
        if index < earlier {
            let detail =
                format!("node {node} shows {index}, and has shown {earlier} in this process");
            return broken("a local read never goes back", detail);
        }
        self.completed = self.completed.max(index);
        Ok(())
    }
}
