//! Checks that a command proposed once is applied at most once, and that a rejected command is
//! never applied. Every write has a unique value, so the checker records the index at which each
//! value was applied.

use bytes::Bytes;
use raft_core::id::{LogId, LogIndex};

use super::{CheckResult, Checks, broken};

const PROPERTY: &str = "at most once";

impl Checks {
    /// Records that a client's write was rejected, which promises that it is in no log and never
    /// will be.
    pub(crate) fn rejected(&mut self, value: u64) -> CheckResult {
        self.rejected.insert(value);
        match self.written.get(&value) {
            Some(index) => {
                let detail = format!("write {value} is applied at {index}, and is rejected");
                broken(PROPERTY, detail)
            }
            None => Ok(()),
        }
    }

    /// Checks that a client was answered with its own write's entry and response. The simulator's
    /// state machine responds with the written value.
    pub(crate) fn answered(&self, value: u64, id: LogId, response: &Bytes) -> CheckResult {
        let is_its_own = self.written.get(&value) == Some(&id.index);
        if is_its_own && response.as_ref() == value.to_le_bytes() {
            return Ok(());
        }
        let detail = format!("write {value} is answered by {response:02x?} of entry {id}");
        broken("a write is answered by its own entry", detail)
    }

    /// The number of different writes that any node has applied.
    pub(crate) fn commands_applied(&self) -> usize {
        self.written.len()
    }

    /// Records that a node applied a write, and checks that the write was not rejected or applied
    /// at a different index.
    pub(crate) fn applied(&mut self, value: u64, index: LogIndex) -> CheckResult {
        if self.rejected.contains(&value) {
            let detail = format!("write {value} was rejected, and is applied at {index}");
            return broken(PROPERTY, detail);
        }
        let first = *self.written.entry(value).or_insert(index);
        if first != index {
            let detail = format!("write {value} is applied at {first} and at {index}");
            return broken(PROPERTY, detail);
        }
        Ok(())
    }
}
