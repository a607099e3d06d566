//! Implements the product's `StateMachine` trait for the simulator's own [`Machine`]. The node's
//! real applier owns one handle. The simulator keeps a second, to see what was applied and to
//! inject nondeterminism.

use std::io::Read;
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use raft_core::id::{LogId, LogIndex};
use raft_core::internal::program::not_understood;
use raft_core::internal::sim::Position;
use raft_core::membership::Membership;
use raft_core::snapshot::SnapshotMeta;
use raft_core::state_machine::{
    CommandVersions, Committed, DigestView, SnapshotView, StateMachine, StateMachineError,
};

use super::machine::{Machine, RELAXED_KEY};

/// A handle to the state machine of one process of a node. The applier has another handle.
#[derive(Clone, Debug, Default)]
pub(crate) struct OwnMachine {
    record: Arc<Mutex<MachineRecord>>,
    /// The latest version of commands that it knows.
    knows: u16,
    /// Whether it cannot decode a [relaxed key](RELAXED_KEY).
    is_strict: bool,
}

/// The state behind the handles, with a record of the calls so far.
#[derive(Debug, Default)]
struct MachineRecord {
    machine: Machine,
    executed: Vec<Executed>,
    /// A value that affects the digest, but is not part of the state.
    local_value: Option<u64>,
    /// A value that the next command also writes, to simulate nondeterminism.
    stray_value: Option<u64>,
    /// The entry of the last membership that it was given.
    membership: Option<LogId>,
}

/// An executed command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Executed {
    pub(crate) index: LogIndex,
    /// The written value.
    pub(crate) value: u64,
    /// The hash of the state after it.
    pub(crate) hash: u32,
}

impl OwnMachine {
    pub(crate) fn new(knows: u16) -> Self {
        let record = Arc::default();
        Self {
            record,
            knows,
            is_strict: false,
        }
    }

    /// The machine of a node that waits for an upgrade at an entry that it cannot understand. With
    /// version 0 it cannot decode keys that have the bit `RELAXED_KEY`.
    pub(crate) fn of_service(knows: u16) -> Self {
        Self {
            is_strict: knows == 0,
            ..Self::new(knows)
        }
    }

    /// The state at this position in the log.
    pub(crate) fn at(&self, position: &Position) -> Machine {
        let mut machine = self.record.lock().machine.clone();
        machine.move_to(position);
        machine
    }

    /// The commands that were executed since the last call.
    pub(crate) fn take_executed(&self) -> Vec<Executed> {
        std::mem::take(&mut self.record.lock().executed)
    }

    /// Makes the next command also write this value, like an `apply` that reads a clock.
    pub(crate) fn set_stray_value(&self, value: Option<u64>) {
        self.record.lock().stray_value = value;
    }

    /// Makes the digest depend on a value that is in no snapshot, so that no healing removes the difference.
    pub(crate) fn set_local_value(&self, value: Option<u64>) {
        self.record.lock().local_value = value;
    }

    /// The membership that it considers to be in force.
    pub(crate) fn membership(&self) -> Option<LogId> {
        self.record.lock().membership
    }
}

impl StateMachine for OwnMachine {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let record = &mut *self.record.lock();
        let execute = |one: &Committed| {
            let is_relaxed = one
                .command
                .first()
                .is_some_and(|key| key & RELAXED_KEY != 0);
            if self.is_strict && is_relaxed {
                return Err(not_understood(format!("entry {}: invalid key", one.id)));
            }

            let written = record.machine.execute(one.id, one.time, &one.command);
            if let Some(stray) = record.stray_value.take() {
                record.machine.stray(stray);
            }

            let value = written.unwrap_or_default();
            record.executed.push(Executed {
                index: one.id.index,
                value,
                hash: record.machine.hash,
            });
            Ok(Bytes::copy_from_slice(&value.to_le_bytes()))
        };
        batch.iter().map(execute).collect()
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        Ok(SnapshotView::of_bytes(self.record.lock().machine.encode()))
    }

    fn restore(
        &mut self,
        meta: &SnapshotMeta,
        from: &mut dyn Read,
    ) -> Result<(), StateMachineError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        let machine = Machine::default().decoded(&bytes.into());
        let unreadable = || StateMachineError::new(format!("{meta} is no state of this machine"));
        self.record.lock().machine = machine.ok_or_else(unreadable)?.restored();
        Ok(())
    }

    fn digest_view(&mut self) -> Result<Option<DigestView>, StateMachineError> {
        let state = self.record.lock().machine.encode();
        let local = self.record.lock().local_value.unwrap_or(0).to_le_bytes();
        Ok(Some(DigestView::new(move |hasher| {
            hasher.add(&[&state, &local])
        })))
    }

    fn command_versions(&self) -> CommandVersions {
        CommandVersions::new(self.knows, |_| Some(0))
    }

    fn membership_changed(&mut self, at: LogId, _: &Membership) {
        self.record.lock().membership = Some(at);
    }

    fn may_block(&self) -> bool {
        false
    }
}
