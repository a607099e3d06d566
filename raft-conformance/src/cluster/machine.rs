//! The state machine that the cluster tests replicate: a set of numbers, which shows exactly which
//! writes a replica has applied.

use std::collections::BTreeSet;
use std::io::Read;
use std::sync::Arc;

use bytes::{Buf, Bytes};
use parking_lot::{Mutex, MutexGuard};
use raft_core::snapshot::SnapshotMeta;
use raft_core::{Committed, SnapshotView, StateMachine, StateMachineError};

/// A set to which each command adds a number, so commands are idempotent. A clone is a handle to the same set.
#[derive(Clone, Default)]
pub(super) struct Numbers(Arc<Mutex<BTreeSet<u64>>>);

impl Numbers {
    pub(super) fn command(number: u64) -> Bytes {
        number.to_be_bytes().to_vec().into()
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, BTreeSet<u64>> {
        self.0.lock()
    }
}

impl StateMachine for Numbers {
    fn apply(&mut self, batch: &[Committed]) -> Result<Vec<Bytes>, StateMachineError> {
        let numbers = batch.iter().map(|entry| entry.command.clone().get_u64());
        self.lock().extend(numbers);
        Ok(vec![Bytes::new(); batch.len()])
    }

    fn snapshot(&mut self) -> Result<SnapshotView, StateMachineError> {
        let bytes: Bytes = self
            .lock()
            .iter()
            .flat_map(|number| number.to_be_bytes())
            .collect();
        Ok(SnapshotView::of_bytes(bytes))
    }

    fn restore(&mut self, _: &SnapshotMeta, from: &mut dyn Read) -> Result<(), StateMachineError> {
        let mut bytes = Vec::new();
        from.read_to_end(&mut bytes)?;
        *self.lock() = bytes.chunks(8).map(|mut number| number.get_u64()).collect();
        Ok(())
    }
}
