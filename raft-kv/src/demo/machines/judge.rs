//! Checks the recorded history: no acknowledged write is lost, and each key is linearizable.
//!
//! A recovery from a lost majority may discard committed writes on purpose. Those that its plan
//! names are exempt, so the history is checked in two parts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;

use raft_admin::failure::Failure;
use raft_admin::terminal::{Table, thousands};
use raft_core::id::LogId;

use super::history::{Operation, OperationResult};
use crate::linearizability::{Moment, Register, Value};

/// A recovery on a node that may lack some committed entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct Recovery {
    /// A moment between the loss of the majority and the recovery, when nothing could commit.
    pub(super) at: Moment,
    /// The last entry of the recovered node. Its plan says that everything after it may be lost.
    pub(super) last: LogId,
}

impl Recovery {
    /// Whether the recovered node lacks this committed entry.
    fn gives_up(&self, entry: LogId) -> bool {
        entry.index > self.last.index || entry.term > self.last.term
    }
}

/// The result of the checks.
#[derive(Debug, Default)]
pub(super) struct Verdict {
    acknowledged: u64,
    unknown: u64,
    not_written: u64,
    reads: u64,
    keys: usize,
    /// Acknowledged writes that were only on the lost disks, and that the recovery plan discards.
    given_up: u64,
    violations: Vec<String>,
}

impl Verdict {
    /// Checks the operations of all clients. A history with a recovery is checked twice: until the
    /// recovery, and without the writes that were given up.
    pub(super) fn of(operations: &[Operation], recovery: Recovery) -> Self {
        let mut verdict = Self::default();
        verdict.count(operations);
        let until = |operation: &Operation| before(operation, recovery.at);
        verdict.judge(
            "before the last recovery",
            operations.iter().filter_map(until),
        );
        let given_up: BTreeSet<Value> = operations
            .iter()
            .filter_map(|operation| match operation.told {
                OperationResult::Written { value, by }
                    if operation.ended < recovery.at && recovery.gives_up(by) =>
                {
                    Some(value)
                }
                _ => None,
            })
            .collect();
        verdict.given_up = given_up.len() as u64;
        let kept = after(operations, recovery.at, &given_up);
        verdict.judge("with what followed the last recovery", kept);
        verdict
    }

    /// A failure with the first violations, if there are any.
    pub(super) fn or_fail(&self) -> Result<(), Failure> {
        if self.violations.is_empty() {
            return Ok(());
        }
        let first: Vec<&str> = self
            .violations
            .iter()
            .map(String::as_str)
            .take(SHOWN)
            .collect();
        Err(Failure::new(format!(
            "the history of the clients is not linearizable, {} violations:\n  {}",
            self.violations.len(),
            first.join("\n  ")
        )))
    }

    fn count(&mut self, operations: &[Operation]) {
        let keys: BTreeSet<&str> = operations.iter().map(|one| one.key.as_ref()).collect();
        self.keys = keys.len();
        for operation in operations {
            let counter = match operation.told {
                OperationResult::Written { .. } => &mut self.acknowledged,
                OperationResult::Unknown { .. } => &mut self.unknown,
                OperationResult::NotWritten { .. } => &mut self.not_written,
                OperationResult::Read { .. } => &mut self.reads,
            };
            *counter += 1;
        }
    }

    fn judge(&mut self, when: &str, operations: impl Iterator<Item = Operation>) {
        let mut registers: BTreeMap<Arc<str>, Register> = BTreeMap::new();
        for Operation {
            key,
            began,
            ended,
            told,
        } in operations
        {
            let register = registers.entry(key).or_default();
            match told {
                OperationResult::Written { value, .. } => register.write(value, began, Some(ended)),
                OperationResult::Unknown { value } => register.write(value, began, None),
                // Leave the write out, so that reading its value is a violation.
                OperationResult::NotWritten { .. } => {}
                OperationResult::Read { value } => register.read(value, began, ended),
            }
        }
        for (key, register) in &registers {
            let found = register.violations().into_iter();
            self.violations
                .extend(found.map(|violation| format!("{when}, key {key:?}: {violation}")));
        }
    }
}

/// The operation as it was known at the moment `at`: a write that was still running has an unknown
/// outcome. `None` for an operation that had not begun, and for a read that had not ended.
fn before(operation: &Operation, at: Moment) -> Option<Operation> {
    if operation.began > at {
        return None;
    }
    let told = match operation.told {
        OperationResult::Written { value, .. } if operation.ended > at => {
            OperationResult::Unknown { value }
        }
        OperationResult::Read { .. } if operation.ended > at => return None,
        told => told,
    };
    Some(Operation {
        told,
        ..operation.clone()
    })
}

/// The operations without the writes that the recovery at `at` has discarded. An earlier read is
/// kept only if its write was acknowledged and kept, because it is unknown whether any other write
/// has survived.
fn after(
    operations: &[Operation],
    at: Moment,
    given_up: &BTreeSet<Value>,
) -> impl Iterator<Item = Operation> {
    let acknowledged: BTreeSet<Value> = operations
        .iter()
        .filter_map(|operation| match operation.told {
            OperationResult::Written { value, .. } if operation.ended < at => Some(value),
            _ => None,
        })
        .collect();
    let stays = move |operation: &&Operation| match operation.told {
        OperationResult::Written { value, .. } => !given_up.contains(&value),
        OperationResult::Read { value: Some(value) } if operation.ended < at => {
            acknowledged.contains(&value) && !given_up.contains(&value)
        }
        OperationResult::Read { .. }
        | OperationResult::Unknown { .. }
        | OperationResult::NotWritten { .. } => true,
    };
    operations.iter().filter(stays).cloned()
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut table = Table::plain();
        let mut row = |what: &str, count: u64| table.row([what, &thousands(count)]);
        row("writes acknowledged", self.acknowledged);
        row("  of these discarded by a recovery plan", self.given_up);
        row("writes with an unknown outcome", self.unknown);
        row(
            "writes that were not done, as the client was told",
            self.not_written,
        );
        row("reads", self.reads);
        row("keys", self.keys as u64);
        row(
            "violations of linearizability",
            self.violations.len() as u64,
        );
        table.fmt(f)
    }
}

const SHOWN: usize = 5;

#[cfg(test)]
mod tests {
    use raft_core::id::{LogIndex, Term};

    use super::*;

    fn operation(began: Moment, ended: Moment, told: OperationResult) -> Operation {
        let key = "city".into();
        Operation {
            key,
            began,
            ended,
            told,
        }
    }

    fn written(value: Value, began: Moment, index: u64) -> Operation {
        let by = entry(2, index);
        operation(began, began + 1, OperationResult::Written { value, by })
    }

    fn read(value: Value, began: Moment) -> Operation {
        operation(
            began,
            began + 1,
            OperationResult::Read { value: Some(value) },
        )
    }

    fn entry(term: u64, index: u64) -> LogId {
        LogId::new(Term::new(term), LogIndex::new(index))
    }

    /// The recovery of a node that had ten entries.
    fn recovery() -> Recovery {
        let last = entry(2, 10);
        Recovery { at: 100, last }
    }

    #[test]
    fn a_recovery_may_lose_what_its_plan_gives_up_and_nothing_else() {
        let history = [
            written(1, 1, 10),
            written(2, 3, 11),
            read(2, 5),
            read(1, 101),
        ];
        let verdict = Verdict::of(&history, recovery());
        assert_eq!((verdict.violations.len(), verdict.given_up), (0, 1));
        let history = [
            written(1, 1, 9),
            written(2, 3, 10),
            read(2, 5),
            read(1, 101),
        ];
        assert!(Verdict::of(&history, recovery()).or_fail().is_err());
    }

    #[test]
    fn what_was_given_up_never_comes_back() {
        let history = [written(1, 1, 10), written(2, 3, 11), read(2, 101)];
        assert!(Verdict::of(&history, recovery()).or_fail().is_err());
    }

    #[test]
    fn a_write_that_was_told_not_to_be_done_is_never_read() {
        let history = [
            operation(1, 2, OperationResult::NotWritten { value: 1 }),
            read(1, 3),
        ];
        assert!(Verdict::of(&history, recovery()).or_fail().is_err());
    }
}
